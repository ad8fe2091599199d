/** Machines, and the time that data needs between them. */
import type { Draw, MachinePlan } from './situation.ts'

/** TCP sends a lost packet again after this time, and doubles the time with each further loss. */
const RESEND_MS = 200
const LARGE_PACKETS = 3
const HOP_MS = 0.2
/** A probe that takes longer counts as lost. */
const PROBE_MS_MAX = 1_000

export const STORE = 'store'
export const CLIENTS = 'clients'
export type Place = Machine | typeof STORE | typeof CLIENTS

/** What is wrong with a machine's link. */
export interface BadLink {
  /** Absent: all paths of the machine are bad. */
  readonly onlyTo?: Place
  readonly loss?: number
  readonly delayMs?: number
  readonly dropsLarge?: boolean
}

export class Machine {
  readonly name: string
  readonly plan: MachinePlan
  link: BadLink | undefined
  /** The part of its cores that it gets. */
  quota = 1
  /** The code of authors fails here after this time. Undefined: it works. */
  failsAfterMs: number | undefined
  /** Its processes stand still until then. */
  stoppedUntilMs = 0
  /** No packet reaches or leaves it in this time. */
  cut = { fromMs: 0, untilMs: 0 }

  constructor(name: string, plan: MachinePlan) {
    this.name = name
    this.plan = plan
  }
}

export class Network {
  /** The store runs there, and has a synchronous standby if there is a machine for that. */
  store: { readonly primary: Machine | typeof STORE; readonly standby?: Machine } = {
    primary: STORE,
  }
  readonly #draw: Draw

  constructor(draw: Draw) {
    this.#draw = draw
  }

  /** When data that is sent over TCP at `atMs` is read. Infinity: never. */
  arrival(from: Place, to: Place, atMs: number, isLarge = false): number {
    const sentMs = Math.max(atMs, stoppedUntilMs(from))
    if (from === to) return sentMs
    const link = badLink(from, to)
    if (isLarge && link?.dropsLarge) return Number.POSITIVE_INFINITY
    const loss = 1 - (1 - (link?.loss ?? 0)) ** (isLarge ? LARGE_PACKETS : 1)
    const cutMs = Math.max(cutUntilMs(from), cutUntilMs(to))
    let lastMs = sentMs
    for (let waitMs = RESEND_MS; lastMs < cutMs || (loss > 0 && this.#draw.chance(loss));) {
      if (waitMs > 60_000) return Number.POSITIVE_INFINITY
      lastMs += waitMs
      waitMs *= 2
    }
    const wayMs = HOP_MS + farMs(from) + farMs(to) + (link?.delayMs ?? 0)
    return Math.max(lastMs + wayMs, stoppedUntilMs(to))
  }

  /** When a node has the answer to a write, for which the store itself needs `storeMs`. */
  written(by: Machine, atMs: number, storeMs = 0, isLarge = false): number {
    const { primary, standby = primary } = this.store
    const appliedMs = this.arrival(by, primary, atMs, isLarge) + storeMs
    const copiedMs = this.arrival(
      standby,
      primary,
      this.arrival(primary, standby, appliedMs, isLarge),
    )
    return this.arrival(primary, by, copiedMs)
  }

  /** The same as `arrival` for a datagram, which is not sent again. */
  datagram(from: Machine, to: Machine, atMs: number): number {
    if (from === to) return atMs
    const link = badLink(from, to)
    const isLost =
      atMs < Math.max(from.cut.untilMs, to.cut.untilMs) || this.#draw.chance(link?.loss ?? 0)
    if (isLost) return Number.POSITIVE_INFINITY
    const wayMs = HOP_MS + farMs(from) + farMs(to) + (link?.delayMs ?? 0)
    return Math.max(atMs + wayMs, to.stoppedUntilMs)
  }

  /** The time of a new connection and of a few full packets in each direction. */
  probeMs(from: Machine, to: Machine, atMs: number): number {
    const connectedMs = this.datagram(to, from, this.datagram(from, to, atMs))
    const ms = this.arrival(to, from, this.arrival(from, to, connectedMs, true), true) - atMs
    return ms > PROBE_MS_MAX ? Number.POSITIVE_INFINITY : ms
  }
}

function badLink(a: Place, b: Place): BadLink | undefined {
  const of = (own: Place, other: Place): BadLink | undefined =>
    typeof own !== 'string' && (own.link?.onlyTo ?? other) === other ? own.link : undefined
  return of(a, b) ?? of(b, a)
}

function farMs(place: Place): number {
  return typeof place === 'string' ? 0 : place.plan.farMs
}

function cutUntilMs(place: Place): number {
  return typeof place === 'string' ? 0 : place.cut.untilMs
}

function stoppedUntilMs(place: Place): number {
  return typeof place === 'string' ? 0 : place.stoppedUntilMs
}
