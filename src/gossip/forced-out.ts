import type { KnownMember } from './types.ts'

/**
 * Notices that a node has lost its workers in a forced drain. Such a node stays alive, so nothing else would end the
 * connections to its hosts, which may hang for minutes.
 */
export class ForcedOut {
  /** The process and the incarnation under which each node has last owned workers. */
  readonly #owning = new Map<string, { boot: number; incarnation: number }>()

  /** True once for each incarnation that has ended while its node is drained. */
  onChange({ id, boot, state, meta }: KnownMember): boolean {
    const { incarnation, draining } = meta
    const last = this.#owning.get(id)
    const hasEnded = draining && last?.boot === boot && last.incarnation !== incarnation
    if (hasEnded || state === 'left') this.#owning.delete(id)
    if (incarnation !== 0 && state !== 'left') this.#owning.set(id, { boot, incarnation })
    return hasEnded
  }
}
