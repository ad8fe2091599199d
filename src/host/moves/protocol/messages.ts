/** The messages between the two hosts of a move, and between an owner and its standby. */

import { Packr } from 'msgpackr'
import type { ErrorCode } from '../../../base/errors.ts'
import {
  bytes,
  count,
  figure,
  flag,
  isMsgpack,
  list,
  type MessageOf,
  optional,
  record,
  type Shapes,
  text,
  workerName,
} from '../../../base/shapes.ts'
import type { Section } from '../../../store/store.ts'
import { SECTION_BYTES_MAX } from '../../../worker/section.ts'

/** Its value is read by `MessageDecoder`. */
const section = record({ name: text, value: bytes })
const sections = list(section)
/** Describes the state after a turn, to verify the copy; see `Digest`. */
const check = {
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  version: count,
  count,
  digest: figure,
}

/** The messages of a `Copy`, to the target of a move or to a standby. Their turns may not be committed yet. */
const COPY = {
  /** Sections as they were after turn `seq`. */
  sections: { seq: count, set: sections },
  /** The changes of turn `seq`. */
  changes: { seq: count, set: sections, remove: list(text) },
} satisfies Shapes
export type CopyMessage = MessageOf<typeof COPY>

/** Sections that a copy gains or loses. */
export interface Update {
  readonly set?: readonly Section[]
  readonly remove?: readonly string[]
}

/** A newer host may send a code that is not known here. */
const errorCode = text as (value: unknown) => value is ErrorCode
/** Why a move failed. `code`: a more specific one than that of the move. */
const failure = { why: text, code: optional(errorCode) }
export type Failure = Omit<Extract<ToSource, { type: 'failed' }>, 'type'>

/** The messages to the target of a move. */
export const TO_TARGET = {
  prepare: {
    worker: workerName,
    from: text,
    epoch: count,
    /** Size of the state. */
    bytes: count,
    /** Memory that it needs. */
    stateBytes: count,
    /** Version of the class that wrote the state. 0: nothing was written yet. */
    version: count,
    /** Set if the state has a large database. See `FileProof`. */
    proof: optional(record({ pid: count, fd: count, secret: text })),
  },
  /**
   * The database, in a file that the target can read. `set` has its logs as the only section. Changes that were sent before
   * are in it.
   */
  database: { file: record({ fd: count, inode: text, created: optional(text) }), set: sections },
  ...COPY,
  /** The target answers when it has applied everything before this message. Measures its lag. */
  probe: { n: count },
  /**
   * The mailbox is paused and everything up to `seq` is committed. The target may claim the worker.
   * `whole`: the whole state, if it is small and was not copied before. `sessions`: see `packSessions`.
   * `past`: see `Past`.
   */
  fence: {
    seq: count,
    ...check,
    whole: optional(sections),
    sessions: list(record({})),
    past: record({ heapBytes: figure, badShare: figure }),
  },
  abort: { why: text },
} satisfies Shapes
export type ToTarget = MessageOf<typeof TO_TARGET>
export type Fence = Extract<ToTarget, { type: 'fence' }>

/** The messages to the source of a move. */
export const TO_SOURCE = {
  prepared: {
    /** Version of the class on the target. */
    classVersion: count,
    /** The target is on the same machine, according to `proof`. */
    readsFiles: optional(flag),
  },
  refused: failure,
  applied: { n: count },
  /** The target owns the worker and has opened it. */
  committed: { epoch: count, commitMs: figure },
  /** The target has given up and will not claim the worker. */
  failed: failure,
} satisfies Shapes
export type ToSource = MessageOf<typeof TO_SOURCE>

/** The messages from the owner of a worker to its standby. `stream` identifies the worker. */
export const TO_STANDBY = {
  follow: { stream: count, worker: workerName, from: text, epoch: count, stateBytes: count },
  sections: { stream: count, ...COPY.sections },
  /** Turns up to `committed` are committed. */
  changes: { stream: count, ...COPY.changes, committed: count, ...check },
  /** Every section was sent. The state is that of turn `seq`. */
  copied: { stream: count, seq: count, committed: count, ...check },
  unfollow: { stream: count },
} satisfies Shapes
export type ToStandby = MessageOf<typeof TO_STANDBY>

export const FROM_STANDBY = {
  following: { stream: count },
  /** The standby has ended, because it was refused or was out of sync. */
  unfollowed: { stream: count, why: text },
} satisfies Shapes
export type FromStandby = MessageOf<typeof FROM_STANDBY>

// The wire format of messages between hosts: the length of the head (u32, big-endian), a head in
// MessagePack, then the values of the message's sections. In the head, the length of each value
// takes the place of the value.
//
// Values are neither packed nor unpacked. They are sent from their own memory and read into the
// memory where they stay. Every further copy of a large state would be garbage outside the heap. V8
// reacts to that with full collections, which stop the host for milliseconds.

/** Any message between hosts. Some contain sections, in `set` or in `whole`. */
export interface WireMessage {
  readonly type: string
  readonly set?: readonly Section[]
  readonly whole?: readonly Section[] | undefined
}

/** A fence contains a small state, and the sessions with their unacknowledged data. */
const MESSAGE_BYTES_MAX = Math.max(2 * SECTION_BYTES_MAX, 256 * 1024 * 1024)
/** Smaller values are copied into one buffer, which is cheaper than a separate write for each. */
const ALONE_BYTES_MIN = 4_096
const LENGTH_BYTES = 4
/** Deeper than any valid head, including its sessions. */
const DEPTH_MAX = 64

const packr = new Packr({ useRecords: false, copyBuffers: true })

/** Encodes a message as chunks that must be written in order. */
export function encodeMessage(message: WireMessage): Uint8Array[] {
  const sections = sectionsOf(message)
  const head = packr.pack(sections ? withLengths(message, sections) : message)
  const length = Buffer.allocUnsafe(LENGTH_BYTES)
  length.writeUInt32BE(head.length)
  const pieces: Uint8Array[] = []
  let small: Uint8Array[] = [length, head]
  for (const { value } of sections ?? []) {
    if (value.length < ALONE_BYTES_MIN) {
      small.push(value)
      continue
    }
    if (small.length > 0) pieces.push(Buffer.concat(small))
    small = []
    pieces.push(value)
  }
  if (small.length > 0) pieces.push(Buffer.concat(small))
  return pieces
}

function sectionsOf(message: WireMessage): readonly Section[] | undefined {
  return message.set ?? message.whole
}

function withLengths(message: WireMessage, sections: readonly Section[]): object {
  const lengths = sections.map(({ name, value }) => ({ name, value: value.length }))
  return { ...message, [message.set ? 'set' : 'whole']: lengths }
}

/** A section whose value has not been read yet. `value` is its length until then. */
type PartialSection = { -readonly [K in keyof Section]: Section[K] | number }

/** Decodes messages from a byte stream. Throws on messages that are invalid or too long. */
export class MessageDecoder {
  /** The buffer for the part that is being read: a length, a head or a value. */
  #buffer = Buffer.allocUnsafeSlow(LENGTH_BYTES)
  #filledBytes = 0
  #isHead = false
  #message: WireMessage | undefined
  #sections: readonly PartialSection[] = []
  #read = 0

  push(chunk: Buffer): WireMessage[] {
    const messages: WireMessage[] = []
    for (let at = 0; ;) {
      const copied = chunk.copy(this.#buffer, this.#filledBytes, at)
      at += copied
      this.#filledBytes += copied
      if (this.#filledBytes < this.#buffer.length) return messages
      this.#onPartRead()
      if (this.#message && this.#read === this.#sections.length) {
        messages.push(this.#message)
        this.#message = undefined
        this.#sections = []
        this.#startPart(LENGTH_BYTES)
      }
    }
  }

  #onPartRead(): void {
    const buffer = this.#buffer
    if (this.#message) {
      this.#sections[this.#read++]!.value = buffer
    } else if (this.#isHead) {
      this.#isHead = false
      if (!isMsgpack(buffer, DEPTH_MAX))
        throw new Error('a move was aborted: the other host sent a message that is not MessagePack')
      this.#message = packr.unpack(buffer) as WireMessage
      if (typeof this.#message?.type !== 'string')
        throw new Error('a move was aborted: the other host sent a message without a type')
      this.#sections = checkedSections(this.#message)
      this.#read = 0
    } else {
      this.#isHead = true
      this.#startPart(checkedBytes(buffer.readUInt32BE(0)))
      return
    }
    const next = this.#sections[this.#read]
    if (next) this.#startPart(next.value as number)
  }

  /** A separate allocation, because the worker keeps the value for as long as it lives here. */
  #startPart(bytes: number): void {
    this.#buffer = Buffer.allocUnsafeSlow(bytes)
    this.#filledBytes = 0
  }
}

function checkedSections(message: WireMessage): readonly PartialSection[] {
  const sections = (sectionsOf(message) ?? []) as unknown as readonly PartialSection[]
  if (!Array.isArray(sections))
    throw new Error(
      'a move was aborted: the other host sent a message whose sections are not a list',
    )
  let bytes = 0
  for (const section of sections) {
    const { name, value } = Object(section) as PartialSection
    if (typeof name !== 'string')
      throw new Error('a move was aborted: the other host sent a section without a name')
    bytes += checkedBytes(value)
  }
  checkedBytes(bytes)
  return sections
}

function checkedBytes(bytes: unknown): number {
  if (Number.isInteger(bytes) && (bytes as number) >= 0 && (bytes as number) <= MESSAGE_BYTES_MAX) {
    return bytes as number
  }
  throw new Error(
    `a move was aborted: the other host sent a message with the invalid length of ${String(bytes)} bytes`,
  )
}

/** The sessions of a worker; see `packSessions`. The protocol code does not look into them. */
export type CarriedSessions = readonly object[]

/** The result of a claim in the store. */
export type ClaimOutcome =
  | { readonly ok: true; readonly epoch: number; readonly seq: number }
  /** Process `host` of `node` owns the worker, with `seq` committed turns. */
  | {
      readonly ok: false
      readonly why: 'conflict'
      readonly node: string
      readonly host: number
      readonly epoch: number
      readonly seq: number
    }
  /** The incarnation of the claiming node is void. */
  | { readonly ok: false; readonly why: 'fenced' }
  /** The store did not answer. The claim may have been applied. */
  | { readonly ok: false; readonly why: 'unknown' }
