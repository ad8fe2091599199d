import { type Claim, type Entry, joinedPlace, type MemberTable, NO_META } from './member-table.ts'
import type { GossipTimes } from './presets.ts'
import type { JoinedNode, Place } from './types.ts'

/**
 * The first claim about a joining node. Every claim that the node sends over gossip is newer and
 * includes its meta.
 */
export function firstClaim(node: JoinedNode): Claim {
  const { id, boot } = node
  const place = joinedPlace(node)
  return { id, state: 'alive', boot, version: 0, meta: NO_META, accusers: [], place }
}

/**
 * How long members that are not in the map are remembered, and the addresses that members announce.
 */
export class JoinedMembers {
  readonly #table: MemberTable
  readonly #times: GossipTimes
  #forgetAtMs = Number.POSITIVE_INFINITY
  #placesChanged = false

  constructor(deps: { table: MemberTable }, init: { times: GossipTimes }) {
    this.#table = deps.table
    this.#times = init.times
  }

  /** Adds an unknown node if it is alive or suspect, and if there is room. */
  admit({ state, place }: Claim, nowMs: number): Entry | undefined {
    if (!place || (state !== 'alive' && state !== 'suspect')) return undefined
    const entry = this.#table.join(place, nowMs)
    if (entry) this.#placesChanged = true
    return entry
  }

  /** A restarted member may have a new address. Returns whether it has. */
  updateAddress(entry: Entry, { boot, place }: Claim): boolean {
    if (entry.joined) {
      if (!place || boot <= entry.boot || isSame(entry.place, place)) return false
      entry.place = place
    } else {
      // Only a later boot can give its own address up.
      const isOld = place ? boot < entry.boot : boot <= entry.boot
      if (isOld || entry.address === place?.host) return false
      entry.address = place?.host
    }
    this.#placesChanged = true
    return true
  }

  /**
   * Removes nodes that have been gone for long. They are not in the map, so they may never return.
   */
  forget(nowMs: number): Entry[] {
    if (nowMs < this.#forgetAtMs) return []
    const gone = this.#table.joined().filter((entry) => this.#untilMs(entry) <= nowMs)
    for (const { place } of gone) this.#table.forget(place.id)
    if (gone.length > 0) this.#placesChanged = true
    this.schedule()
    return gone
  }

  /** Must be called when the state of a joined node changes. */
  schedule(): void {
    this.#forgetAtMs = Number.POSITIVE_INFINITY
    for (const entry of this.#table.joined()) {
      this.#forgetAtMs = Math.min(this.#forgetAtMs, this.#untilMs(entry))
    }
  }

  get nextDeadlineMs(): number {
    return this.#forgetAtMs
  }

  /** Returns whether members or addresses have changed since the last call. */
  takePlacesChanged(): boolean {
    const haveChanged = this.#placesChanged
    this.#placesChanged = false
    return haveChanged
  }

  #untilMs(entry: Entry): number {
    if (!this.#table.others.includes(entry)) return Number.POSITIVE_INFINITY
    if (entry.state === 'left') return entry.sinceMs + this.#times.goneGossipMs
    if (entry.state !== 'unreachable') return Number.POSITIVE_INFINITY
    return entry.sinceMs + (this.#table.joinLimits?.forgetMs ?? 0)
  }
}

export function isSame(a: Omit<Place, 'role'>, b: Omit<Place, 'role'>): boolean {
  return (
    a.host === b.host &&
    a.adminHost === b.adminHost &&
    a.gossipPort === b.gossipPort &&
    a.dataPort === b.dataPort &&
    a.adminPort === b.adminPort
  )
}
