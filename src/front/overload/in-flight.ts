import { HEAVY } from './client-weights.ts'
import type { GateEntry } from './gate-entry.ts'

/** The requests at the servers that count for the limit. */
export class InFlight {
  /** The oldest first. */
  readonly all = new Set<GateEntry>()
  /** Those whose clients have left. Most servers go on with them. */
  readonly abandoned = new Set<GateEntry>()
  /** The number of those of heavy clients. */
  heavy = 0
  /** How many requests have ever turned out to be in no queue. They have made the numbers in flight look too large. */
  overtaken = 0

  /** Only the response to a new request can then show whether the servers still work on them. */
  get areAllAbandoned(): boolean {
    return this.all.size > 0 && this.all.size === this.abandoned.size
  }

  get oldest(): GateEntry | undefined {
    return this.all.values().next().value
  }

  add(entry: GateEntry): void {
    this.all.add(entry)
    if (entry.clientClass >= HEAVY) this.heavy++
  }

  delete(entry: GateEntry): boolean {
    if (!this.all.delete(entry)) return false
    this.abandoned.delete(entry)
    if (entry.clientClass >= HEAVY) this.heavy--
    return true
  }
}
