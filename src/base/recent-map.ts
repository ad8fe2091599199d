/** An approximate LRU cache in O(1). */
export class RecentMap<V> {
  readonly #generationMax: number
  /** New and recently used entries. When this map is full it replaces `#old`, whose entries are dropped. */
  #recent = new Map<string, V>()
  #old = new Map<string, V>()

  constructor(generationMax: number) {
    this.#generationMax = generationMax
  }

  get size(): number {
    return this.#recent.size + this.#old.size
  }

  get(key: string): V | undefined {
    const recent = this.#recent.get(key)
    if (recent !== undefined) return recent
    const old = this.#old.get(key)
    if (old !== undefined) this.set(key, old)
    return old
  }

  set(key: string, value: V): void {
    this.#old.delete(key)
    this.#recent.set(key, value)
    if (this.#recent.size < this.#generationMax) return
    this.#old = this.#recent
    this.#recent = new Map()
  }

  values(): V[] {
    return [...this.#old.values(), ...this.#recent.values()]
  }

  delete(key: string): void {
    this.#recent.delete(key)
    this.#old.delete(key)
  }
}
