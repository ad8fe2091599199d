import type { WorkerId } from '../../base/identity.ts'

/**
 * The workers that this node has accepted and that are not open yet. An opening or a move takes a while, so a limit
 * that counted only open workers would let a whole burst pass.
 */
export class Arrivals {
  /** By class and key: whether the opening or the move is still under way. */
  readonly #expected = new Map<string, Map<string, () => boolean>>()
  readonly #isOpen: (id: WorkerId) => boolean

  constructor(isOpen: (id: WorkerId) => boolean) {
    this.#isOpen = isOpen
  }

  expect(id: WorkerId, isUnderWay: () => boolean): void {
    const keys = this.#expected.get(id.class) ?? new Map()
    this.#expected.set(id.class, keys.set(id.key, isUnderWay))
  }

  /** The number of other workers of its class that are expected. Forgets those that have arrived or failed to. */
  countOthers(id: WorkerId): number {
    const keys = this.#expected.get(id.class)
    if (!keys) return 0
    for (const [key, isUnderWay] of keys) {
      if (!isUnderWay() || this.#isOpen({ class: id.class, key })) keys.delete(key)
    }
    return keys.size - (keys.has(id.key) ? 1 : 0)
  }
}
