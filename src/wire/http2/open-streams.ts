import type { Stream } from './stream.ts'

/** The open streams of a connection, ordered by id. A `Map` would keep closed ones in memory: see `ArraySet`. */
export class OpenStreams {
  readonly list: Stream[] = []

  get(id: number): Stream | undefined {
    const stream = this.list[this.#indexOf(id)]
    return stream?.id === id ? stream : undefined
  }

  /** `stream`: it has the highest id. */
  add(stream: Stream): void {
    this.list.push(stream)
  }

  /** `stream`: it is open. */
  delete(stream: Stream): void {
    const { list } = this
    for (let at = this.#indexOf(stream.id) + 1; at < list.length; at++) list[at - 1] = list[at]!
    list.pop()
  }

  /** The first stream whose id is not lower. */
  #indexOf(id: number): number {
    const { list } = this
    let low = 0
    let high = list.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (list[middle]!.id < id) low = middle + 1
      else high = middle
    }
    return low
  }
}
