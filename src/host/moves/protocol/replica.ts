import { Digest } from './digest.ts'
import type { Update } from './messages.ts'

/**
 * The receiver of a `Copy`, in the target of a move or in a standby. It builds a worker's state from sections that are
 * read while the worker serves requests, and from the changes of its turns. The two may arrive in any order.
 */
export class Replica {
  readonly #digest = new Digest()
  readonly #sections: Map<string, Uint8Array>
  /** The turn of the last update of each name, removed ones too. Older updates are ignored. */
  readonly #lastUpdate = new Map<string, number>()

  /** `sections` collects the copy. It may free the memory of the values. */
  constructor(sections: Map<string, Uint8Array> = new Map()) {
    this.#sections = sections
  }

  get sections(): ReadonlyMap<string, Uint8Array> {
    return this.#sections
  }

  /** Whether the copy matches the digest of the other side; see `Digest`. */
  equals(other: { readonly digest: number; readonly count: number }): boolean {
    return this.#digest.value === other.digest && this.#digest.count === other.count
  }

  /** Applies sections as they were after turn `seq`, and the names that the turn removed. */
  apply({ seq, set = [], remove = [] }: Update & { readonly seq: number }): void {
    // First, because new pages of a database replace the patches that a turn removes.
    for (const name of remove) {
      if (!this.#isNewer(name, seq)) continue
      this.#sections.delete(name)
      this.#digest.remove(name)
    }
    for (const { name, value } of set) {
      if (!this.#isNewer(name, seq)) continue
      this.#digest.set(name, value)
      this.#sections.set(name, value)
    }
  }

  #isNewer(name: string, seq: number): boolean {
    if ((this.#lastUpdate.get(name) ?? -1) > seq) return false
    this.#lastUpdate.set(name, seq)
    return true
  }
}
