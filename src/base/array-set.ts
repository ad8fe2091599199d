/**
 * A set of objects that come and go quickly, such as connections and requests.
 *
 * V8 replaces the table of a `Set` as members change, and each old table refers to its successor. Once a table is in the
 * old generation, it keeps all later tables and their members in memory until the next full collection. An array has no
 * such chain.
 */
export class ArraySet<Member extends object> implements Iterable<Member> {
  /** The property of a member with its index in `#members`. */
  readonly #index: symbol
  readonly #members: Indexed[] = []

  /**
   * `role`: no object may be in two sets of the same role at once. These share the property for the index. With one for
   * each set, the members of each would have their own shape, and V8 would use its slow path for all of their fields.
   */
  constructor(role: string) {
    this.#index = Symbol.for(`aries: index among ${role}`)
  }

  get size(): number {
    return this.#members.length
  }

  add(member: Member): void {
    const placed = member as Indexed
    if (placed[this.#index] === undefined) placed[this.#index] = this.#members.push(placed) - 1
  }

  /** Returns whether it was a member. */
  delete(member: Member): boolean {
    const at = (member as Indexed)[this.#index]
    if (at === undefined || this.#members[at] !== member) return false
    ;(member as Indexed)[this.#index] = undefined
    const last = this.#members.pop()!
    if (last !== member) {
      this.#members[at] = last
      last[this.#index] = at
    }
    return true
  }

  /** Members may be deleted during the iteration. The one that moves to their index may be returned twice. */
  *[Symbol.iterator](): Generator<Member> {
    for (let at = this.#members.length - 1; at >= 0; at--) {
      const member = this.#members[at]
      if (member !== undefined) yield member as unknown as Member
    }
  }
}

type Indexed = Record<symbol, number | undefined>
