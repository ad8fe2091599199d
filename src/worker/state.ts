/**
 * The state of a worker: a map whose entries are committed, replicated and moved one by one. The encoded bytes after
 * the last successful turn are authoritative. Changes inside the objects that `get` has returned count like those of
 * `set`: a turn stores them, and a turn that throws undoes them.
 */
import { AriesError } from '../base/errors.ts'
import { limitError } from '../base/limits.ts'
import { isSectionName, NAME_BYTES_MAX, RECORD_BYTES_MAX } from '../store/arguments.ts'
import type { Section } from '../store/store.ts'
import { copyIfBytes } from './bytes.ts'
import type { Savepoint } from './event-order.ts'
import {
  decodeSection,
  type EntryPosition,
  encodeSection,
  isOfDatabase,
  isReserved,
  positionAfter,
  rankOf,
  SectionMap,
  withRank,
} from './section.ts'
import { type SectionProvider, SparseSections } from './sparse-sections.ts'
import { type Extent, StateWatch } from './state-watch.ts'
import { isObject, ValueSnapshot } from './value-snapshot.ts'

/** `this.state` of a worker. A change in an object that `get` has returned is saved, unless the class is `interleaving`. */
export interface State<S extends object> {
  readonly size: number
  get<K extends keyof S & string>(name: K): S[K] | undefined
  /** Takes effect at the end of the turn. Throws outside a turn, and once the turn has ended. */
  set<K extends keyof S & string>(name: K, value: S[K]): this
  delete(name: keyof S & string): boolean
  has(name: keyof S & string): boolean
  keys(): IterableIterator<keyof S & string>
  entries(): IterableIterator<[keyof S & string, S[keyof S & string]]>
}

/** The changes of one turn, as they are committed. */
export interface Changes {
  readonly set: readonly Section[]
  readonly remove: readonly string[]
  /** `changed`: includes internal sections. `deleted`: deletes the whole worker. */
  readonly reserved?: 'changed' | 'deleted' | undefined
}

/** Internal sections, encoded. Undefined: removed. */
export type ReservedSections = readonly (readonly [name: string, value: Uint8Array | undefined])[]

/** Entries as they were before a turn, encoded. Undefined: there was none. */
export type ReplacedEntries = (readonly [name: string, value: Uint8Array | undefined])[]

interface Deletion {
  readonly survives: (name: string) => boolean
  readonly remainder: () => ReservedSections
}

/** The change of an entry in a turn. `again`: deleted and then set, so that it is last, as in a `Map`. */
type Change = 'set' | 'deleted' | 'again'

const IN_A_READ = 'in a read: with `readsMax` above 1, GET and HEAD requests are read-only'

export const NO_CHANGE: Changes = { set: [], remove: [] }

/** An interleaving worker may change its state at any time: values are copied, and encoded by `set`. */
export interface InterleavingOptions {
  /** Must call `beginTurn` if the worker may change its state now. */
  readonly begin: () => void
  /** See `endTurn`. */
  readonly bytesMax: () => number
}

export class SectionState implements State<Record<string, unknown>> {
  /** How often code outside of turns, such as a timer, has read entries. */
  idleReads = 0
  #sections: SectionMap
  readonly #values = new Map<string, unknown>()
  /** Names of objects that this turn has got, and not set since. */
  readonly #read = new Set<string>()
  readonly #changed = new Map<string, Change>()
  /** Internal sections that this turn set (encoded) or removed (undefined). */
  readonly #reserved = new Map<string, Uint8Array | undefined>()
  /** Set when this turn deletes everything: see `deleteAll`. */
  #deletion: Deletion | undefined
  #size: number
  #mode: 'idle' | 'turn' | 'reads' = 'idle'

  #watch = new StateWatch()
  /** See `compareAllNext`. */
  #isThorough = false
  /** An entry that one of the running reads has changed in place. They all fail, because nothing tells which. */
  #changedByRead: string | undefined
  readonly #isOfEndedTurn: () => boolean
  readonly #interleaving: InterleavingOptions | undefined
  /** Encoded values that this turn has set. Replaces `#values` for an interleaving worker. */
  readonly #copies = new Map<string, Uint8Array>()
  #copiesBytes = 0
  /** Undo log since the first savepoint, newest last. Undefined without a savepoint. */
  #undo: (() => void)[] | undefined
  #savepoints = 0

  /** `isOfEndedTurn`: whether the running code belongs to a turn that has ended. Sparse sections are not copied. */
  constructor(
    sections: Iterable<readonly [string, Uint8Array]> = [],
    isOfEndedTurn: () => boolean = () => false,
    interleaving?: InterleavingOptions,
  ) {
    this.#interleaving = interleaving
    this.#isOfEndedTurn = isOfEndedTurn
    this.#sections = sectionMapOf(sections)
    this.#size = this.#sections.size - this.#sections.reservedCount
  }

  /** Replaces all sections. No turn may be running. */
  reset(sections: Iterable<readonly [string, Uint8Array]>): void {
    this.#sections = sectionMapOf(sections)
    for (const name of this.#watch.names) this.#watch.rewind(name, this.#sections.get(name))
    this.#values.clear()
    this.rollBack()
  }

  /** Gives entries the values that they had before a turn that has ended. Changes of a running turn stay. */
  restore(entries: ReplacedEntries): void {
    for (const [name, value] of entries) {
      const had = this.has(name)
      if (value) this.#sections.set(name, value)
      else this.#sections.delete(name)
      this.#size += Number(this.has(name)) - Number(had)
      const kept = this.#watch.rewind(name, value)
      if (this.#changed.has(name)) continue
      if (kept) this.#values.set(name, kept)
      else this.#values.delete(name)
    }
  }

  get size(): number {
    return this.#size
  }

  /** Encoded size, including names and the database. */
  get bytes(): number {
    return this.#sections.bytes
  }

  /** Part of `bytes` that belongs to the worker's database. */
  get databaseBytes(): number {
    return this.#sections.databaseBytes
  }

  /** Part of `bytes` that is not in memory. */
  get absentBytes(): number {
    return this.#sections instanceof SparseSections ? this.#sections.absentBytes : 0
  }

  /** Whether the running turn has set or deleted anything. */
  get touched(): boolean {
    return this.#changed.size > 0 || this.#reserved.size > 0 || this.#deletion !== undefined
  }

  /** Whether the last successful turn has left internal sections. */
  get hasHiddenSections(): boolean {
    return this.#sections.reservedCount > 0
  }

  /** Whether the running turn deletes everything. */
  get isDeleted(): boolean {
    return this.#deletion !== undefined
  }

  /** Removes and returns the encoded entries of a worker that has left. */
  takeSections(): Iterable<[string, Uint8Array]> {
    const taken = this.#sections
    this.#sections = new SectionMap()
    this.#forgetValues()
    return taken instanceof SparseSections ? taken.inMemory() : taken
  }

  /** Encoded entries after the last successful turn. */
  get sections(): ReadonlyMap<string, Uint8Array> {
    return this.#sections
  }

  get(name: string): unknown {
    if (this.#interleaving) return this.#copyOf(name)
    if (this.#mode === 'idle') this.idleReads++
    const known = this.#values.get(name)
    if (known !== undefined) {
      if (typeof known !== 'object') return known
      this.#read.add(name)
      if (this.#changed.has(name) || this.#watch.mayLend(name)) return known
    }
    if (this.#changed.has(name) || isReserved(name)) return undefined
    const bytes = this.#sections.get(name)
    if (bytes === undefined) return undefined
    const value = decodeSection(bytes)
    this.#values.set(name, value)
    this.#read.add(name)
    if (isObject(value)) this.#watch.lend(name, new ValueSnapshot(value, bytes.length))
    return value
  }

  /** Reads a value of an interleaving worker. */
  #copyOf(name: string): unknown {
    const isOld = !this.#changed.has(name) && !isReserved(name)
    const bytes = isOld ? this.#sections.get(name) : this.#copies.get(name)
    return bytes && decodeSection(bytes)
  }

  set(name: string, value: unknown): this {
    this.#mustBeInTurn(name)
    const copy = this.#interleaving && this.#checkedCopy(name, value, this.#interleaving.bytesMax())
    this.#logEntry(name)
    if (!this.has(name)) {
      checkName(name)
      this.#size++
    }
    if (copy) this.#keepCopy(name, copy)
    else this.#values.set(name, typeof value === 'object' ? copyIfBytes(value) : value)
    this.#read.delete(name)
    const before = this.#changed.get(name)
    if (before === 'deleted') this.#changed.delete(name)
    if (before !== 'again') this.#changed.set(name, before === 'deleted' ? 'again' : 'set')
    return this
  }

  /** Throws if the value cannot be encoded, or if the state would grow above `bytesMax`. */
  #checkedCopy(name: string, value: unknown, bytesMax: number): Uint8Array {
    const copy = encodeSection(name, value)
    const { bytes, databaseBytes } = this.#sections
    if (bytes - databaseBytes + this.#copiesBytes + name.length + copy.length > bytesMax) {
      const set = new Map(this.#copies).set(name, copy)
      const remove = [...this.#changed.keys()].filter((one) => !set.has(one))
      this.#checkGrowth(
        Array.from(set, ([name, value]) => ({ name, value })),
        remove,
        bytesMax,
      )
    }
    return copy
  }

  /** Undefined: the turn has deleted the entry. */
  #keepCopy(name: string, copy: Uint8Array | undefined): void {
    const before = this.#copies.get(name)
    if (before) this.#copiesBytes -= name.length + before.length
    this.#copies.delete(name)
    if (!copy) return
    this.#copies.set(name, copy)
    this.#copiesBytes += name.length + copy.length
  }

  delete(name: string): boolean {
    this.#mustBeInTurn(name)
    if (!this.has(name)) {
      checkName(name)
      return false
    }
    this.#logEntry(name)
    this.#size--
    this.#values.delete(name)
    if (this.#interleaving) this.#keepCopy(name, undefined)
    this.#changed.set(name, 'deleted')
    return true
  }

  has(name: string): boolean {
    if (this.#mode === 'idle') this.idleReads++
    const change = this.#changed.get(name)
    if (change !== undefined) return change !== 'deleted'
    return this.#sections.has(name) && !isReserved(name)
  }

  keys(): IterableIterator<string> {
    if (this.#mode === 'idle') this.idleReads++
    this.#sections.sort()
    return this.names()
  }

  /** Like `keys`, but unsorted and faster. */
  *names(): IterableIterator<string> {
    for (const name of this.#sections.keys()) {
      const change = this.#changed.get(name) ?? 'set'
      if (change === 'set' && !isReserved(name)) yield name
    }
    for (const [name, change] of this.#changed) {
      if (change === 'again' || (change === 'set' && !this.#sections.has(name))) yield name
    }
  }

  *entries(): IterableIterator<[string, unknown]> {
    for (const name of this.keys()) yield [name, this.get(name)]
  }

  /** Access of the running code: change the state, only read it, or none outside a turn. */
  get access(): 'turn' | 'reads' | 'none' {
    if (this.#mode === 'idle') this.#interleaving?.begin()
    return this.#mode === 'idle' || this.#isOfEndedTurn() ? 'none' : this.#mode
  }

  /** An internal section, including changes of the running turn. */
  reserved(name: string): Uint8Array | undefined {
    return this.#reserved.has(name) ? this.#reserved.get(name) : this.#sections.get(name)
  }

  /** The source of the sections that are not in memory. Undefined: all are in memory. */
  get source(): SectionProvider | undefined {
    return this.#sections instanceof SparseSections ? this.#sections.source : undefined
  }

  /** Whether the section is not in memory. Each read then builds a new value. */
  isAbsent(name: string): boolean {
    return this.#sections instanceof SparseSections && this.#sections.isAbsent(name)
  }

  /** Drops sections from memory. Later reads get their values from `source`. */
  evict(names: Iterable<string>, source: SectionProvider): void {
    const sections = this.#sections
    const sparse =
      sections instanceof SparseSections ? sections : new SparseSections().addAll(sections)
    sparse.source = source
    for (const name of names) sparse.evict(name)
    this.#sections = sparse
  }

  /** Sets an internal section, already encoded, or removes it (undefined). Throws outside a turn. */
  setReserved(name: string, value: Uint8Array | undefined): void {
    this.#mustBeInTurn(name)
    this.#undo?.push(restorer(this.#reserved, name))
    this.#reserved.set(name, value)
  }

  /**
   * Deletes everything at the end of the turn, also what the turn still sets, except internal sections that `survives`
   * accepts and the `remainder` of others. Throws outside a turn.
   */
  deleteAll(
    survives: (name: string) => boolean,
    remainder: () => ReservedSections = () => [],
  ): void {
    this.#mustBeInTurn()
    this.#deletion = { survives, remainder }
  }

  /** Creates a savepoint, which is valid until the end of the turn. Only for an interleaving worker. */
  savepoint(): Savepoint {
    this.#mustBeInTurn()
    this.#undo ??= []
    this.#savepoints++
    const { length } = this.#undo
    const keep = (): void => {
      this.#savepoints--
      if (this.#savepoints === 0) this.#undo = undefined
    }
    const undo = (): void => {
      const later = this.#undo?.splice(length) ?? []
      for (const undoOne of later.toReversed()) undoOne()
      keep()
    }
    return { undo, keep }
  }

  #logEntry(name: string): void {
    if (!this.#undo) return
    const copy = this.#copies.get(name)
    const size = this.#size
    this.#undo.push(restorer(this.#changed, name), () => {
      this.#keepCopy(name, copy)
      this.#size = size
    })
  }

  beginTurn(): void {
    this.#mode = 'turn'
  }

  /** Begins a read, which may run at the same time as other reads. Nothing can be changed. */
  beginRead(): void {
    // What a timer has changed is not the fault of the read.
    if (this.#mode === 'idle' && !this.isBehind && this.#changedInPlace().length > 0)
      this.#watch.isBehind = true
    this.#mode = 'reads'
  }

  /** Whether a change in place may be there that no turn has stored. A turn after `compareAllNext` stores it. */
  get isBehind(): boolean {
    return this.#watch.isBehind
  }

  /** The next `keepChanges` compares all values, however long that takes. */
  compareAllNext(): void {
    this.#isThorough = true
  }

  /** Makes the changes in place part of the running turn. Call it before `touched` and `endTurn`. `isRead`: the turn is a GET or HEAD. */
  keepChanges(isRead = false): void {
    const extent = this.#isThorough ? 'all' : isRead ? 'small' : 'got'
    for (const name of this.#changedInPlace(extent)) this.#changed.set(name, 'set')
    this.#isThorough = false
  }

  #changedInPlace(extent: Extent = 'small'): readonly string[] {
    return this.#watch.find(this.#read, this.#changed, extent)
  }

  /**
   * Applies the changes. Rolls back and throws if a value cannot be encoded or the state gets too large. `replaced`
   * receives what `restore` needs, unless the turn deletes everything.
   */
  endTurn(bytesMax = Number.POSITIVE_INFINITY, replaced?: ReplacedEntries): Changes {
    this.#mode = 'idle'
    try {
      const changes = this.touched ? this.#encodeChanges(bytesMax, replaced) : NO_CHANGE
      for (const name of changes.remove) this.#sections.delete(name)
      for (const { name, value } of changes.set) this.#sections.set(name, value)
      if (this.#deletion) this.#forgetValues()
      else if (!this.#interleaving) for (const name of this.#changed.keys()) this.#onStored(name)
      // Clearing an empty map costs as much as clearing a full one.
      if (this.#read.size > 0) this.#read.clear()
      if (this.#changed.size > 0) this.#changed.clear()
      if (this.#reserved.size > 0) this.#reserved.clear()
      if (this.#interleaving) this.#clearCopies()
      this.#deletion = undefined
      return changes
    } catch (error) {
      this.rollBack()
      throw error
    }
  }

  #onStored(name: string): void {
    const value = this.#values.get(name)
    if (!isObject(value)) this.#watch.forget(name)
    else if (
      !this.#watch.onStored(name, value, this.#sections.bytesOf(name)!, this.#read.has(name))
    )
      this.#values.delete(name)
  }

  /** Ends the turn and discards its changes. */
  rollBack(): void {
    this.#mode = 'idle'
    for (const name of this.#changed.keys()) this.#values.delete(name)
    this.#watch.undo(this.#values)
    this.#read.clear()
    this.#changed.clear()
    this.#reserved.clear()
    this.#clearCopies()
    this.#deletion = undefined
    this.#size = this.#sections.size - this.#sections.reservedCount
  }

  /** `last`: no other read is running. Throws if a value was changed in place. */
  endRead(threw: boolean, last: boolean): void {
    if (last) this.#mode = 'idle'
    // While the watch is behind, a change may be that of an earlier turn.
    const [found] = threw || this.isBehind ? [] : this.#changedInPlace()
    if (threw || found !== undefined) this.#watch.undo(this.#values)
    const name = found ?? this.#changedByRead
    this.#changedByRead = last ? undefined : name
    if (last) this.#read.clear()
    if (name === undefined || threw) return
    throw new AriesError('ARIES_E_WORKER_FAILED', `state "${name}" cannot be changed ${IN_A_READ}`)
  }

  #forgetValues(): void {
    this.#values.clear()
    this.#watch = new StateWatch()
  }

  #clearCopies(): void {
    this.#copies.clear()
    this.#copiesBytes = 0
  }

  /** `name`: the section to change. Undefined: the whole worker. */
  #mustBeInTurn(name?: string): void {
    if (this.#mode === 'idle') this.#interleaving?.begin()
    const isOfEndedTurn = this.#isOfEndedTurn()
    if (this.#mode === 'turn' && !isOfEndedTurn) return
    const what =
      name === undefined ? 'the worker' : isReserved(name) ? 'the alarm' : `state "${name}"`
    const when =
      this.#mode === 'reads' && !isOfEndedTurn
        ? IN_A_READ
        : `${isOfEndedTurn ? 'by a turn that has ended' : 'outside a turn'}: code that runs after the response, such as a timer, must call a method of its worker to save`
    throw new AriesError('ARIES_E_WORKER_FAILED', `${what} cannot be changed ${when}`)
  }

  #encodeDeletion({ survives, remainder }: Deletion, bytesMax: number): Changes {
    const reserved = [
      ...Array.from(this.#reserved).filter(([name]) => survives(name)),
      ...remainder(),
    ]
    const set = reserved.flatMap(([name, value]) => (value ? [{ name, value }] : []))
    const kept = new Set(set.map(({ name }) => name))
    const remove = Array.from(this.#sections.keys()).filter((name) => {
      return !kept.has(name) && (this.#reserved.has(name) || !survives(name))
    })
    this.#size = 0
    this.#checkGrowth(set, remove, bytesMax)
    return { set, remove, reserved: 'deleted' }
  }

  #encodeChanges(bytesMax: number, replaced: ReplacedEntries | undefined): Changes {
    if (this.#deletion) return this.#encodeDeletion(this.#deletion, bytesMax)
    const set: Section[] = []
    const remove: string[] = []
    let bytes = 0
    let last: EntryPosition | undefined = this.#sections.last
    for (const [name, change] of this.#changed) {
      const before = this.#sections.get(name)
      replaced?.push([name, before])
      if (change === 'deleted') {
        if (before !== undefined) remove.push(name)
        continue
      }
      let rank: number
      if (before === undefined || change === 'again') {
        last = positionAfter(last, name)
        rank = last.rank
      } else rank = rankOf(before)
      const copy = this.#copies.get(name)
      const value = copy ? withRank(copy, rank) : encodeSection(name, this.#values.get(name), rank)
      bytes += value.length
      if (before === undefined || Buffer.compare(before, value) !== 0) set.push({ name, value })
    }
    for (const [name, value] of this.#reserved) {
      bytes += value?.length ?? 0
      if (value !== undefined) set.push({ name, value })
      else if (this.#sections.has(name)) remove.push(name)
    }
    if (bytes > RECORD_BYTES_MAX) throw turnTooLarge()
    // The usual case. It ignores the size of replaced values, so the real size is at most this.
    let upperBound = this.#sections.bytes - this.#sections.databaseBytes
    for (const { name, value } of set) upperBound += name.length + value.length
    if (upperBound > bytesMax) this.#checkGrowth(set, remove, bytesMax)
    return { set, remove, reserved: this.#reserved.size > 0 ? 'changed' : undefined }
  }

  /** Throws if the turn grows the state above `bytesMax`. The database has its own limit. */
  #checkGrowth(set: readonly Section[], remove: readonly string[], bytesMax: number): void {
    const { bytes, databaseBytes } = this.#sections
    let growth = 0
    for (const { name, value } of set) {
      if (!isOfDatabase(name)) growth += name.length + value.length - this.#bytesOf(name)
    }
    for (const name of remove) if (!isOfDatabase(name)) growth -= this.#bytesOf(name)
    const after = bytes - databaseBytes + growth
    if (growth <= 0 || after <= bytesMax) return
    throw limitError(
      'host.stateBytesMax',
      'ARIES_E_STATE_TOO_LARGE',
      `the state would have ${after} bytes; the limit is ${bytesMax} (stateBytesMax)`,
    )
  }

  #bytesOf(name: string): number {
    const bytes = this.#sections.bytesOf(name)
    return bytes === undefined ? 0 : name.length + bytes
  }
}

function sectionMapOf(sections: Iterable<readonly [string, Uint8Array]>): SectionMap {
  const isSparse = sections instanceof SparseSections && sections.absentBytes > 0
  return isSparse ? sections : new SectionMap().addAll(sections)
}

/** Returns a function that makes the entry as it is now. */
function restorer<V>(map: Map<string, V>, name: string): () => void {
  const has = map.has(name)
  const value = map.get(name) as V
  return () => void (has ? map.set(name, value) : map.delete(name))
}

/** Throws if an author cannot use the name for an entry. */
function checkName(name: unknown): void {
  const isName = typeof name === 'string' && name !== '' && isSectionName(name)
  if (isName && !isReserved(name)) return
  throw new AriesError(
    'ARIES_E_WORKER_FAILED',
    `a name in the state must have 1 to ${NAME_BYTES_MAX} bytes of Unicode text without NUL, and must not begin with U+0001`,
  )
}

/** Error for a turn that changes more than `RECORD_BYTES_MAX`, the limit of one commit record. */
export function turnTooLarge(): AriesError {
  return limitError(
    'fixed.turnBytes',
    'ARIES_E_STATE_TOO_LARGE',
    `a turn cannot change more than ${RECORD_BYTES_MAX} bytes of state, so use several turns: change a part in this turn, and change the rest in another one`,
  )
}
