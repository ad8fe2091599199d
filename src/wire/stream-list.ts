/** Gaps that may stay in a short list. */
const GAPS_MIN = 16

/** The open streams of a connection, ordered by id. A `Map` would keep closed ones in memory: see `ArraySet`. */
export class StreamList<Stream extends { readonly id: number }> {
  size = 0
  readonly #ids: number[] = []
  /** A closed stream leaves a gap, so that closing costs the same in a long list. */
  readonly #streams: (Stream | undefined)[] = []
  /** The part of both arrays that is in use. They keep their room. */
  #length = 0

  get(id: number): Stream | undefined {
    const index = this.#indexOf(id)
    return index === -1 ? undefined : this.#streams[index]
  }

  /** Returns a copy. */
  all(): Stream[] {
    return this.#streams.slice(0, this.#length).filter((stream) => stream !== undefined)
  }

  /** `stream`: it has the highest id. */
  add(stream: Stream): void {
    this.#ids[this.#length] = stream.id
    this.#streams[this.#length++] = stream
    this.size++
  }

  /** Returns whether it was open. */
  delete(stream: Stream): boolean {
    const index = this.#indexOf(stream.id)
    if (index === -1 || this.#streams[index] !== stream) return false
    this.#streams[index] = undefined
    this.size--
    if (this.size === 0) this.#length = 0
    else if (this.#length > 2 * this.size + GAPS_MIN) this.#closeGaps()
    return true
  }

  #closeGaps(): void {
    const streams = this.#streams
    const length = this.#length
    this.#length = this.size = 0
    for (let index = 0; index < length; index++) {
      const stream = streams[index]
      streams[index] = undefined
      if (stream !== undefined) this.add(stream)
    }
  }

  #indexOf(id: number): number {
    const ids = this.#ids
    let low = 0
    let high = this.#length
    while (low < high) {
      const middle = (low + high) >> 1
      if (ids[middle] === id) return middle
      if (ids[middle]! < id) low = middle + 1
      else high = middle
    }
    return -1
  }
}
