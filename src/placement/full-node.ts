/** Decides when overload outranks the responses that keep workers on a node: see docs/internals/applications.md. */
import { isOverloaded } from './cost.ts'
import { LOOP_FULL } from './limits.ts'
import type { Peer } from './types.ts'

/** A burst is over sooner, and workers without responses have left by then. */
const FULL_MS_MIN = 5_000
/** Workers without responses that have not relieved the node in this time will not do so. */
const OTHERS_FIRST_MS = 15_000
/** With a smaller part of all work, the workers without responses cannot relieve the node. */
const OTHERS_PART_MIN = 0.05
/** A shorter dip in the load does not end an overload. */
const DIP_MS_MAX = 3_000

export class FullNode {
  #sinceMs = 0
  #lastMs = Number.NEGATIVE_INFINITY
  #fullMs = 0

  /** For how long the node has been full. 0: it is not. */
  get fullMs(): number {
    return this.#fullMs
  }

  /** Call it once a round. `roundMs`: the longest time between two rounds. */
  update(load: Peer['load'], nowMs: number, roundMs: number): void {
    const isFull = load.loop >= LOOP_FULL || isOverloaded(load)
    if (isFull && nowMs - this.#lastMs > DIP_MS_MAX + roundMs) this.#sinceMs = nowMs
    if (isFull) this.#lastMs = nowMs
    this.#fullMs = isFull ? nowMs - this.#sinceMs : 0
  }

  /** Whether workers with responses may go. `othersPart`: the part of all work that the movable workers without responses do. */
  givesUpResponses(othersPart: number): boolean {
    return this.#fullMs >= (othersPart < OTHERS_PART_MIN ? FULL_MS_MIN : OTHERS_FIRST_MS)
  }
}
