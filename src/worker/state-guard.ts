/**
 * Development only: detects state values that were changed in place, which is lost unless the entry is set again.
 * Values that were read are frozen. Map, Set, Date and bytes cannot be, so they are compared when a turn ends.
 */
import { AriesError } from '../base/errors.ts'
import { encodeSection } from './section.ts'

/** Larger encoded values are not compared. Those of one worker may have four times this size in all. */
const COMPARED_BYTES_MAX = 256 * 1024
const ALL_COMPARED_BYTES_MAX = 4 * COMPARED_BYTES_MAX

/** The messages of V8 when code changes a frozen object. */
const FROZEN_CHANGED = /^Cannot (?:assign to read only|add|delete|define|redefine) property/

export const FROZEN_HINT =
  'in development mode, values of this.state cannot be changed in place: change a copy and `set` it'

/** Whether V8 threw this error because code changed a frozen object. */
export function isFrozenChange(thrown: unknown): boolean {
  return thrown instanceof TypeError && FROZEN_CHANGED.test(thrown.message)
}

interface GuardedValue {
  readonly value: object
  readonly encoded: Uint8Array
}

export class StateGuard {
  readonly #watched = new Map<string, GuardedValue>()
  #bytes = 0

  /** Freezes a value that was decoded for the author, or records it for `check`. `bytes`: its encoded size. */
  onRead(name: string, value: unknown, bytes: number): void {
    if (typeof value !== 'object' || value === null || freeze(value)) return
    if (bytes > COMPARED_BYTES_MAX || this.#bytes + bytes > ALL_COMPARED_BYTES_MAX) return
    const encoded = encodeSection(name, value)
    this.#watched.set(name, { value, encoded })
    this.#bytes += encoded.length
  }

  unguard(name: string): void {
    const watched = this.#watched.get(name)
    if (!watched) return
    this.#watched.delete(name)
    this.#bytes -= watched.encoded.length
  }

  clear(): void {
    this.#watched.clear()
    this.#bytes = 0
  }

  /** Throws when an entry was changed after it was read. */
  check(): void {
    for (const [name, { value, encoded }] of this.#watched) {
      if (Buffer.compare(encodeSection(name, value), encoded) === 0) continue
      throw new AriesError(
        'ARIES_E_WORKER_FAILED',
        `state "${name}" was changed in place; ${FROZEN_HINT}`,
      )
    }
  }
}

/** Freezes `root` and everything in it. Returns false when a part can still be changed. */
function freeze(root: object): boolean {
  let isImmutable = true
  const rest: unknown[] = [root]
  while (rest.length > 0) {
    const value = rest.pop()
    if (typeof value !== 'object' || value === null) continue
    if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) isImmutable = false
    // A RegExp stores the position of its last match.
    else if (!(value instanceof RegExp) && !Object.isFrozen(value)) {
      Object.freeze(value)
      isImmutable &&= !(value instanceof Map || value instanceof Set || value instanceof Date)
      for (const part of partsOf(value)) rest.push(part)
    }
  }
  return isImmutable
}

function* partsOf(value: object): Iterable<unknown> {
  if (value instanceof Map) yield* value.keys()
  if (value instanceof Map || value instanceof Set) yield* value.values()
  yield* Object.values(value)
}
