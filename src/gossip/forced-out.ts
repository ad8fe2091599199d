import type { KnownMember } from './types.ts'

/**
 * Notices that a node has lost its workers in a forced drain, or has given them up because it is sick. Such a node stays alive, so nothing else would end the
 * connections to its hosts, which may hang for minutes.
 */
export class ForcedOut {
  /** The last announcement of each node. Absent before its first incarnation, and before the first after a forced drain. */
  readonly #last = new Map<string, { boot: number; incarnation: number }>()

  /**
   * True when the incarnation of a drained node ends, or the next one begins if that end came before the drain. The drain
   * alone is not enough: a node that has lost the store may still finish its tasks.
   */
  onChange({ id, boot, state, meta }: KnownMember): boolean {
    const { incarnation, draining, sickness } = meta
    const last = this.#last.get(id)
    const isLeaving = draining || sickness === 'out'
    const isForcedOut = isLeaving && last?.boot === boot && last.incarnation !== incarnation
    if (state === 'left' || (isForcedOut && incarnation === 0)) this.#last.delete(id)
    else if (last || incarnation !== 0) this.#last.set(id, { boot, incarnation })
    return isForcedOut
  }
}
