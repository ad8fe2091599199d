/** `ctx.storage.kv`: synchronous access to the key-value pairs of an object. */
import { optional, toText } from '../http/arguments.ts'
import type { KeyValues } from './key-values.ts'
import type { KeyRange } from './ordered-keys.ts'

export interface ListOptions extends KeyRange {
  readonly reverse?: boolean | undefined
  readonly limit?: number | undefined
}

export class SyncKvStorage {
  readonly #entries: KeyValues

  constructor(entries: KeyValues) {
    this.#entries = entries
  }

  get(key: string): unknown {
    return this.#entries.get(String(key))
  }

  put(key: string, value: unknown): void {
    // `storage.put` takes an object with pairs, and here they would be lost.
    if (typeof key === 'object' && value === undefined) {
      throw new TypeError('put() of `kv` takes a key and a value')
    }
    this.#entries.put(String(key), value)
  }

  delete(key: string): boolean {
    return this.#entries.delete(String(key))
  }

  /** Changes during the iteration are visible. */
  list(options?: ListOptions): IterableIterator<[string, unknown]> {
    return pairs(this.#entries, checked(options))
  }
}

function* pairs(
  entries: KeyValues,
  { limit, reverse, ...range }: Checked,
): Generator<[string, unknown]> {
  let rest = limit
  for (const key of entries.keys(range, reverse)) {
    if (rest-- <= 0) return
    yield [key, entries.get(key)]
  }
}

interface Checked extends KeyRange {
  readonly reverse: boolean
  readonly limit: number
}

function checked(options: ListOptions | null = {}): Checked {
  if (typeof options !== 'object') throw new TypeError('the options of list() must be an object')
  const range = options ?? {}
  const { reverse, limit } = range
  const [start, startAfter, end, prefix] = [
    range.start,
    range.startAfter,
    range.end,
    range.prefix,
  ].map((key) => optional(key, toText))
  if (start !== undefined && startAfter !== undefined) {
    throw new TypeError('list() cannot be called with both start and startAfter values.')
  }
  const most = limit === undefined ? Number.POSITIVE_INFINITY : Math.trunc(Number(limit))
  if (!(most > 0)) throw new TypeError('List limit must be positive.')
  return { start, startAfter, end, prefix, reverse: Boolean(reverse), limit: most }
}
