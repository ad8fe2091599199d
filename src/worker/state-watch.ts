/**
 * Finds the values of a state that were changed in place, by comparing them with snapshots. Frozen values could not be
 * changed before a `set`, and proxies are slow to read and cannot be cloned.
 *
 * A comparison takes as long as a value is large, however little of it a turn reads. So a process that is short of time
 * compares some large values only now and then, and the watch is then `isBehind`: those that a turn has not got, and those
 * that a GET has got, if they have never been changed in place.
 */
import { decodeSection } from './section.ts'
import { isObject, ValueSnapshot } from './value-snapshot.ts'

/** What each turn compares in any case, in the unit of `ValueSnapshot.cost`: of each value that a GET has got, and of those that a turn has not got. */
const READ_COST_MAX = 1_024
const KEPT_COST_MAX = 256
/** What it costs to come to a value. */
const VALUE_COST = 8
/** The share of its time that a process spends on further comparisons, and how much unused time it may save up. */
const TIME_SHARE = 0.015
const SAVED_MS_MAX = 50
/** A smaller value that was passed to `set` is decoded for the next `get`, which is cheaper than a snapshot. */
const OWN_BYTES_MIN = 256

/** The objects of authors that have become part of a state. If a second state took one, it would save the changes of the first. */
const adopted = new WeakSet<object>()

let savedMs = SAVED_MS_MAX
let savedAtMs = 0

function hasTime(nowMs: number): boolean {
  savedMs = Math.min(SAVED_MS_MAX, savedMs + Math.max(0, nowMs - savedAtMs) * TIME_SHARE)
  savedAtMs = nowMs
  return savedMs > 0
}

interface Watched {
  readonly snapshot: ValueSnapshot
  /** The last search that has compared it. 0: none has. */
  search: number
}

/** What a search compares in any case: the `small` values that the turn has got, each value that it has `got`, or `all`. */
export type Extent = 'small' | 'got' | 'all'

const NONE: readonly string[] = []

export class StateWatch {
  /** Whether a change may be there that the last search has not found. */
  isBehind = false
  /** The values that `get` has returned. Code may keep them, and change them in any later turn. */
  readonly #lent = new Map<string, Watched>()
  /** The author's objects that were passed to `set`. Their later changes do not count. */
  #own: Map<string, ValueSnapshot> | undefined
  /** The entries that have been changed in place without `set`. They are compared after each turn. */
  #suspects: Set<string> | undefined
  #cost = 0
  #search = 0

  lend(name: string, snapshot: ValueSnapshot): void {
    this.forget(name)
    this.#lent.set(name, { snapshot, search: 0 })
    this.#cost += snapshot.cost + VALUE_COST
  }

  /** Whether `get` may return the object that it has in memory: it is not an author's object that has changed since. */
  mayLend(name: string): boolean {
    const own = this.#own?.get(name)
    if (!own) return true
    const { isCurrent } = own
    if (isCurrent) this.lend(name, own)
    else this.forget(name)
    return isCurrent
  }

  /**
   * A turn has stored the value, with this encoded size. `isGot`: `get` has returned it since its `set`. Returns false
   * if it must not stay in memory.
   */
  onStored(name: string, value: object, bytes: number, isGot: boolean): boolean {
    const lent = this.#lent.get(name)?.snapshot.value
    this.forget(name)
    if (lent !== value) {
      // A first value is often made of a constant. Only the changed copy of a large value is worth keeping.
      const isCopy = lent !== undefined && bytes >= OWN_BYTES_MIN
      if (!(isGot || isCopy) || adopted.has(value)) return false
      adopted.add(value)
    }
    if (lent === value || isGot) this.lend(name, new ValueSnapshot(value, bytes))
    else {
      this.#own ??= new Map()
      this.#own.set(name, new ValueSnapshot(value, bytes))
    }
    return true
  }

  get names(): string[] {
    return [...this.#lent.keys(), ...(this.#own?.keys() ?? [])]
  }

  /** The entry goes back to an earlier value. Returns the lent object if it has taken that value, for code that has kept it. */
  rewind(name: string, section: Uint8Array | undefined): object | undefined {
    const lent = this.#lent.get(name)?.snapshot.value
    this.forget(name)
    if (!lent || !section) return undefined
    const value = decodeSection(section)
    if (!isObject(value) || !new ValueSnapshot(value, section.length).copyTo(lent)) return undefined
    this.lend(name, new ValueSnapshot(lent, section.length))
    return lent
  }

  forget(name: string): void {
    this.#own?.delete(name)
    const watched = this.#lent.get(name)
    if (!watched) return
    this.#lent.delete(name)
    this.#cost -= watched.snapshot.cost + VALUE_COST
  }

  /** The entries that were changed in place. `read`: those that the turn has got. `set`: those that it stores anyway. */
  find(
    read: ReadonlySet<string>,
    set: ReadonlyMap<string, unknown>,
    extent: Extent,
  ): readonly string[] {
    this.isBehind = false
    if (this.#lent.size === 0) return NONE
    const search = ++this.#search
    const found: string[] = []
    let done = 0
    const compare = (name: string, watched: Watched | undefined): void => {
      if (!watched || watched.search === search) return
      watched.search = search
      done++
      if (!set.has(name) && !watched.snapshot.isCurrent) found.push(name)
    }
    const startMs = this.#cost > KEPT_COST_MAX ? performance.now() : undefined
    if (startMs === undefined || extent === 'all' || hasTime(startMs)) {
      for (const [name, watched] of this.#lent) compare(name, watched)
      if (startMs !== undefined) savedMs -= performance.now() - startMs
    } else {
      for (const name of [...set.keys(), ...(this.#suspects ?? NONE)])
        compare(name, this.#lent.get(name))
      if (extent === 'got') for (const name of read) compare(name, this.#lent.get(name))
      this.#compareCheap(read, compare)
      this.isBehind = done < this.#lent.size
    }
    for (const name of found) {
      this.#suspects ??= new Set()
      this.#suspects.add(name)
    }
    return found
  }

  #compareCheap(read: Iterable<string>, compare: (name: string, watched: Watched) => void): void {
    for (const name of read) {
      const watched = this.#lent.get(name)
      // A value that was just decoded has cost the turn more than its comparison does.
      if (watched && (watched.search === 0 || watched.snapshot.cost <= READ_COST_MAX))
        compare(name, watched)
    }
    // The oldest first, because `start` is where code keeps values.
    let left = KEPT_COST_MAX
    for (const [name, watched] of this.#lent) {
      left -= VALUE_COST
      if (left < 0) break
      if (watched.snapshot.cost > left) continue
      left -= watched.snapshot.cost
      compare(name, watched)
    }
  }

  /** Undoes all changes in place. `values` then has the lent objects, except for those that could not be restored. */
  undo(values: Map<string, unknown>): void {
    this.isBehind = false
    for (const [name, { snapshot }] of this.#lent) {
      if (snapshot.isCurrent || snapshot.restore()) values.set(name, snapshot.value)
      else {
        values.delete(name)
        this.forget(name)
      }
    }
  }
}
