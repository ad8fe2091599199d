/** Sections of which some are not in memory, because their data is in a file. */
import { SectionMap } from './section.ts'

/** Provides the values of the sections that are not in memory. */
export interface SectionProvider {
  /** Builds the value of a section. Its bytes may differ from the committed ones, but it is equivalent. */
  build(name: string): Uint8Array
  /** The sections are not needed any more. */
  close(): void
}

/** Call it when the sections are no longer needed. */
export function closeSections(sections: Iterable<readonly [string, Uint8Array]> | undefined): void {
  if (sections instanceof SparseSections) sections.source?.close()
}

/** Placeholder for a value that is not in memory. */
const PLACEHOLDER = new Uint8Array()

export class SparseSections extends SectionMap {
  source: SectionProvider | undefined
  /** Sizes of the absent values, as they were committed. */
  readonly #absent = new Map<string, number>()
  #absentBytes = 0

  /** The part of `bytes` that is not in memory. */
  get absentBytes(): number {
    return this.#absentBytes
  }

  override bytesOf(name: string): number | undefined {
    return this.#absent.get(name) ?? super.bytesOf(name)
  }

  /** Whether the value is not in memory. `get` then builds it on each call. */
  isAbsent(name: string): boolean {
    return this.#absent.has(name)
  }

  override get(name: string): Uint8Array | undefined {
    const value = super.get(name)
    return value === PLACEHOLDER ? this.source!.build(name) : value
  }

  override set(name: string, value: Uint8Array): this {
    super.set(name, value)
    this.#clearAbsent(name)
    return this
  }

  /** Adds a section whose value has been evicted to the source. */
  setAbsent(name: string, bytes: number): void {
    this.setPlaceholder(name, PLACEHOLDER, bytes)
    this.#clearAbsent(name)
    this.#absent.set(name, bytes)
    this.#absentBytes += bytes
  }

  /** Drops the value from memory. The source must have it. */
  evict(name: string): void {
    const value = super.get(name)
    if (value !== undefined && value !== PLACEHOLDER) this.setAbsent(name, value.length)
  }

  override delete(name: string): boolean {
    const isDeleted = super.delete(name)
    this.#clearAbsent(name)
    return isDeleted
  }

  override *entries(): MapIterator<[string, Uint8Array]> {
    for (const name of this.keys()) yield [name, this.get(name)!]
  }

  override *values(): MapIterator<Uint8Array> {
    for (const name of this.keys()) yield this.get(name)!
  }

  override [Symbol.iterator](): MapIterator<[string, Uint8Array]> {
    return this.entries()
  }

  /** The values that are in memory. The others are empty. */
  inMemory(): MapIterator<[string, Uint8Array]> {
    return super.entries()
  }

  #clearAbsent(name: string): void {
    this.#absentBytes -= this.#absent.get(name) ?? 0
    this.#absent.delete(name)
  }
}
