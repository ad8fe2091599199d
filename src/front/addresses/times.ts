import type { PresetName } from '../../gossip/presets.ts'

export interface AddressTimes {
  /** Interval of the adverts that fronts send each other. */
  readonly advertMs: number
  /** After this silence a front counts as dead. */
  readonly deadMs: number
  /** The kernel removes an address that was not renewed for this long. It counts in whole seconds. */
  readonly lifetimeMs: number
}

/** By `gossip.preset`. Gossip itself is too slow for addresses: on `lan` it takes 5 s and more to find a dead member. */
export const TIMES: Readonly<Record<PresetName, AddressTimes>> = {
  quick: { advertMs: 50, deadMs: 300, lifetimeMs: 2_000 },
  local: { advertMs: 100, deadMs: 600, lifetimeMs: 2_000 },
  lan: { advertMs: 400, deadMs: 2_400, lifetimeMs: 3_000 },
  wan: { advertMs: 2_000, deadMs: 12_000, lifetimeMs: 12_000 },
}
