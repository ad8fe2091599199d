/** What a worker attaches to its WebSockets: the subprotocol, data and tags. */

import { isWorkerProtocol } from '../../../wire/sessions/resumable.ts'
import type { SessionId } from '../../../wire/sessions/session-frames.ts'
import { encodeValue } from '../../../worker/section.ts'

export interface Attached {
  /** Empty: none. */
  readonly protocol: string
  /** Encoded. Undefined: none. */
  readonly data: Uint8Array | undefined
  readonly tags: readonly string[]
}

/** The subprotocols that a client offers, the preferred one first. */
export function offeredProtocols(
  headers: readonly (readonly [name: string, value: string])[],
): string[] {
  return headers
    .filter(([name]) => name.toLowerCase() === 'sec-websocket-protocol')
    .flatMap(([, value]) => value.split(','))
    .map((protocol) => protocol.trim())
    .filter((protocol) => protocol !== '' && isWorkerProtocol(protocol))
}

const DATA_BYTES_MAX = 24 * 1024
/** The data of all WebSockets moves with their worker in one message. */
const WORKER_BYTES_MAX = 64 * 1024 * 1024
/** Less for durable sessions, because each renewal of their log writes the data to the store. */
const DURABLE_BYTES_MAX = 16 * 1024 * 1024
const TAGS_MAX = 16
const TAG_LENGTH_MAX = 256

export function packData(value: unknown): Uint8Array | undefined {
  if (value === undefined) return undefined
  let packed: Uint8Array
  try {
    packed = encodeValue(value)
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new TypeError(`the data attached to a WebSocket cannot be copied: ${why}`, {
      cause: error,
    })
  }
  if (packed.length > DATA_BYTES_MAX) {
    throw new RangeError(
      `the data attached to a WebSocket may have at most ${DATA_BYTES_MAX} bytes, not ${packed.length}`,
    )
  }
  return new Uint8Array(packed)
}

export function checkTags(tags: readonly string[]): readonly string[] {
  const isText = (tag: unknown): boolean =>
    typeof tag === 'string' && tag !== '' && tag.length <= TAG_LENGTH_MAX
  if (!Array.isArray(tags) || !tags.every(isText)) {
    throw new TypeError(
      `the WebSocket's tags must be an array of texts of 1 to ${TAG_LENGTH_MAX} characters`,
    )
  }
  const unique = [...new Set(tags)]
  if (unique.length <= TAGS_MAX) return unique
  throw new RangeError(`a WebSocket may have at most ${TAGS_MAX} tags, not ${unique.length}`)
}

interface WithId {
  readonly id: SessionId
}

/** Finds the WebSockets of one worker by tag, and limits their data. */
export class AttachedIndex<S extends WithId> {
  readonly #byTag = new Map<string, Map<SessionId, S>>()
  readonly #bytesMax: number
  #dataBytes = 0

  constructor(isDurable: boolean) {
    this.#bytesMax = isDurable ? DURABLE_BYTES_MAX : WORKER_BYTES_MAX
  }

  tagged(tag: string): ReadonlyMap<SessionId, S> {
    return this.#byTag.get(tag) ?? new Map()
  }

  /** Throws if the data of all WebSockets would become too large. */
  checkRoom(before: Attached, after: Attached): void {
    const growth = bytesOf(after) - bytesOf(before)
    if (growth <= 0 || this.#dataBytes + growth <= this.#bytesMax) return
    throw new RangeError(
      `the data attached to all WebSockets of a worker may have at most ${this.#bytesMax} bytes in total`,
    )
  }

  /** `before` is undefined for a new WebSocket, `after` for one that is gone. */
  change(session: S, before: Attached | undefined, after: Attached | undefined): void {
    this.#dataBytes += bytesOf(after) - bytesOf(before)
    const [old, current] = [before?.tags ?? [], after?.tags ?? []]
    if (old === current) return
    // A session with an unchanged tag is not added again, because a loop over the tag's WebSockets would not end.
    for (const tag of old) if (!current.includes(tag)) this.#drop(tag, session)
    for (const tag of current) if (!old.includes(tag)) this.#put(tag, session)
  }

  #put(tag: string, session: S): void {
    const sessions = this.#byTag.get(tag)
    if (sessions) sessions.set(session.id, session)
    else this.#byTag.set(tag, new Map([[session.id, session]]))
  }

  #drop(tag: string, session: S): void {
    const sessions = this.#byTag.get(tag)
    sessions?.delete(session.id)
    if (sessions?.size === 0) this.#byTag.delete(tag)
  }
}

function bytesOf(attached: Attached | undefined): number {
  return attached?.data?.length ?? 0
}
