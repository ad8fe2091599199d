/** The contents of an object and of all objects in it, as a flat list. To compare that is many times faster than to encode. */
import { viewOf } from './bytes.ts'

/** Follows the contents of each object. */
const END = Symbol('end')
/** So many bytes take as long to compare as one other cell. */
const CELL_BYTES = 128

type Fields = Record<string, unknown>

export class ValueSnapshot {
  readonly value: object
  /** A measure for the time of `isCurrent`. */
  readonly cost: number
  readonly #objects: object[]
  readonly #cells: unknown[] = []
  #binaryBytes = 0

  /** `bytes`: the encoded size of the value. */
  constructor(value: object, bytes: number) {
    this.value = value
    this.#objects = [value]
    // A set would cost more than all the rest, and few values have cycles or shared parts.
    if (!this.#record(bytes, undefined)) {
      this.#objects.length = 1
      this.#cells.length = 0
      this.#binaryBytes = 0
      this.#record(Number.POSITIVE_INFINITY, new Set([value]))
    }
    this.cost = this.#cells.length + this.#binaryBytes / CELL_BYTES
  }

  /** Returns false if there are more cells than a value without shared parts can have. */
  #record(bytes: number, seen: Set<object> | undefined): boolean {
    const objects = this.#objects
    const cells = this.#cells
    for (const object of objects) {
      const first = cells.length
      if (Array.isArray(object)) for (let i = 0; i < object.length; i++) cells.push(object[i])
      else if (object.constructor === Object || !isSpecial(object)) {
        for (const key in object) cells.push(key, (object as Fields)[key])
      } else if (object instanceof Map) for (const [key, item] of object) cells.push(key, item)
      else if (object instanceof Set) for (const item of object) cells.push(item)
      else if (object instanceof Date) cells.push(object.getTime())
      else if (object instanceof Error) cells.push(object.message, object.cause)
      else {
        const copy = new Uint8Array(bytesOf(object)!)
        this.#binaryBytes += copy.length
        cells.push(copy, END)
        if (this.#binaryBytes > bytes) return false
        continue
      }
      for (let i = first; i < cells.length; i++) {
        const cell = cells[i]
        if (!isObject(cell) || seen?.has(cell)) continue
        seen?.add(cell)
        objects.push(cell)
      }
      if (cells.push(END) > 2 * bytes + 2) return false
    }
    return true
  }

  /** Whether nothing in the value has changed. */
  get isCurrent(): boolean {
    const cells = this.#cells
    let at = 0
    for (const object of this.#objects) {
      if (Array.isArray(object)) {
        for (let i = 0; i < object.length; i++) if (!Object.is(object[i], cells[at++])) return false
      } else if (object.constructor === Object || !isSpecial(object)) {
        for (const key in object) {
          if (key !== cells[at++] || !Object.is((object as Fields)[key], cells[at++])) return false
        }
      } else if (object instanceof Map) {
        for (const [key, item] of object) {
          if (!Object.is(key, cells[at++]) || !Object.is(item, cells[at++])) return false
        }
      } else if (object instanceof Set) {
        for (const item of object) if (!Object.is(item, cells[at++])) return false
      } else if (object instanceof Date) {
        if (!Object.is(object.getTime(), cells[at++])) return false
      } else if (object instanceof Error) {
        if (object.message !== cells[at++] || !Object.is(object.cause, cells[at++])) return false
      } else if (Buffer.compare(bytesOf(object)!, cells[at++] as Uint8Array) !== 0) return false
      if (cells[at++] !== END) return false
    }
    return true
  }

  /** Gives another object of the same kind the contents of the value. Returns false if it cannot take them. */
  copyTo(other: object): boolean {
    const isAlike = Object.getPrototypeOf(other) === Object.getPrototypeOf(this.value)
    const hasRoom = bytesOf(other)?.length === bytesOf(this.value)?.length
    const hasHiddenContents = other instanceof Error || other instanceof RegExp
    if (!isAlike || !hasRoom || hasHiddenContents || !Object.isExtensible(other)) return false
    try {
      refill(other, this.#cells.slice(0, this.#cells.indexOf(END)))
      return true
    } catch {
      return false
    }
  }

  /** Undoes all changes in the objects themselves, for code that has kept them. Returns false if one does not allow that. */
  restore(): boolean {
    let at = 0
    try {
      for (const object of this.#objects) {
        const end = this.#cells.indexOf(END, at)
        refill(object, this.#cells.slice(at, end))
        at = end + 1
      }
    } catch {
      // It was frozen, or its memory was transferred.
      return false
    }
    return this.isCurrent
  }
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function refill(object: object, cells: readonly unknown[]): void {
  if (Array.isArray(object)) {
    object.length = cells.length
    for (const [i, item] of cells.entries()) if (!Object.is(object[i], item)) object[i] = item
  } else if (!isSpecial(object)) {
    for (const key of Object.keys(object)) delete (object as Fields)[key]
    for (let i = 0; i < cells.length; i += 2) {
      // An assignment to a key named `__proto__` would change the prototype.
      const field = { value: cells[i + 1], writable: true, enumerable: true, configurable: true }
      Object.defineProperty(object, cells[i] as string, field)
    }
  } else if (object instanceof Map) {
    object.clear()
    for (let i = 0; i < cells.length; i += 2) object.set(cells[i], cells[i + 1])
  } else if (object instanceof Set) {
    object.clear()
    for (const item of cells) object.add(item)
  } else if (object instanceof Date) object.setTime(cells[0] as number)
  else bytesOf(object)?.set(cells[0] as Uint8Array)
}

/** Whether its contents are not in its enumerable properties. */
function isSpecial(object: object): boolean {
  const isCollection = object instanceof Map || object instanceof Set
  return isCollection || object instanceof Date || object instanceof Error || !!bytesOf(object)
}

function bytesOf(object: object): Uint8Array | undefined {
  if (object instanceof ArrayBuffer) return object.detached ? new Uint8Array() : viewOf(object)
  if (!ArrayBuffer.isView(object)) return undefined
  return (object.buffer as ArrayBuffer).detached ? new Uint8Array() : viewOf(object)
}
