/**
 * The replies of one worker, saved by `Idempotency-Key` in hidden sections of its state. A section is a page of several
 * replies, because a failover would take long with one section for each. A page is removed with its last reply.
 */

import { Packr } from 'msgpackr'
import { bufferOf } from '../../../worker/bytes.ts'
import { RESERVED } from '../../../worker/section.ts'
import type { SectionState } from '../../../worker/state.ts'
import type { IdempotencyLimits } from '../../../worker/worker.ts'
import type { KeptReply } from '../../http/server-exchange.ts'

// A page has consecutive replies as bytes, each with its length, time and key, so that opening decodes none.

/** Maximum size of one reply, body and headers. Every reply is stored and moved with the worker. */
export const REPLY_BYTES_MAX = 65_536

type ReplyFields = [
  KeptReply['fingerprint'],
  KeptReply['status'],
  KeptReply['headers'],
  KeptReply['body'],
  ...[user?: string, credentials?: string, shortKey?: string, senderHeaders?: string],
]

const packr = new Packr({ useRecords: false })

/** A reply: total length (uint32), time (float64), length of the key (uint8), the key, the fields. */
const AT_MS = 4
const KEY_BYTES = 12
const KEY = 13

/** The new reply begins at offset `at`. `key` has at most 255 ASCII characters. */
function appendReply(
  page: Uint8Array | undefined,
  key: string,
  { fingerprint, holder, atMs, status, headers, body }: KeptReply,
): { bytes: Uint8Array; at: number } {
  const fields: ReplyFields = holder
    ? [fingerprint, status, headers, body, holder.user, holder.credentials, holder.shortKey ?? '']
    : [fingerprint, status, headers, body]
  if (holder?.headers !== undefined) fields.push(holder.headers)
  const packed = packr.pack(fields)
  const at = page?.length ?? 0
  const length = KEY + key.length + packed.length
  // Not a slice of a shared buffer: pages live long and would keep all of it in memory.
  const bytes = Buffer.from(new ArrayBuffer(at + length))
  if (page !== undefined) bytes.set(page)
  bytes.writeUInt32LE(length, at)
  bytes.writeDoubleLE(atMs, at + AT_MS)
  bytes.writeUInt8(key.length, at + KEY_BYTES)
  bytes.write(key, at + KEY, 'latin1')
  bytes.set(packed, at + KEY + key.length)
  return { bytes, at }
}

export function* repliesIn(page: Uint8Array): Generator<{ key: string; atMs: number; at: number }> {
  const bytes = bufferOf(page)
  for (let at = 0; at < bytes.length; at += bytes.readUInt32LE(at)) {
    yield { key: keyAt(bytes, at), atMs: bytes.readDoubleLE(at + AT_MS), at }
  }
}

function replyAt(page: Uint8Array, at: number): KeptReply {
  const bytes = bufferOf(page)
  const begin = at + KEY + bytes.readUInt8(at + KEY_BYTES)
  const end = at + bytes.readUInt32LE(at)
  const [fingerprint, status, headers, body, user, credentials = '', shortKey, others] =
    packr.unpack(bytes.subarray(begin, end)) as ReplyFields
  const reply = { fingerprint, atMs: bytes.readDoubleLE(at + AT_MS), status, headers, body }
  return user === undefined
    ? reply
    : { ...reply, holder: { user, credentials, shortKey, headers: others } }
}

function keyAt(bytes: Buffer, at: number): string {
  return bytes.toString('latin1', at + KEY, at + KEY + bytes.readUInt8(at + KEY_BYTES))
}

const KEYS_MAX_DEFAULT = 1_000
const AGE_MS_DEFAULT = 24 * 60 * 60 * 1_000
/** Each erasure is a commit, and may wake the worker. */
const ERASURES_PER_AGE = 24
const GRACE_MS_MIN = 1_000

/** Section names are this prefix and the number of the page. */
const PREFIX = `${RESERVED}replies/`
/** A larger page is not continued: each reply rewrites its page, and PostgreSQL compresses from 2,000 bytes. */
const PAGE_BYTES_MAX = 1_800

const NO_PAGE = new Uint8Array()

export function isReplies(section: string): boolean {
  return section.startsWith(PREFIX)
}

interface ReplyPosition {
  readonly key: string
  readonly atMs: number
  readonly page: number
  readonly at: number
  /** Of its holder; empty if it has none. Undefined until the reply is decoded. */
  user?: string
}

/** The positions of the replies that count. */
class ReplyIndex {
  /** Oldest first. */
  readonly all = new Set<ReplyPosition>()
  /** Oldest first. Each user may have used the key. */
  readonly byKey = new Map<string, ReplyPosition[]>()

  get first(): ReplyPosition | undefined {
    return this.all.values().next().value
  }

  add(position: ReplyPosition): void {
    this.all.add(position)
    const others = this.byKey.get(position.key)
    if (others) others.push(position)
    else this.byKey.set(position.key, [position])
  }

  /** Removes the oldest replies while there are more than `countMax`, or they are from before `beforeMs`. */
  trim(countMax: number, beforeMs: number): void {
    for (const position of this.all) {
      if (this.all.size <= countMax && position.atMs >= beforeMs) break
      this.all.delete(position)
      const ofKey = this.byKey.get(position.key)!
      ofKey.shift()
      if (ofKey.length === 0) this.byKey.delete(position.key)
    }
  }
}

export class Replies {
  /** Keys of requests that an interleaving worker handles now. Resolves when their event is over. */
  readonly pending = new Map<string, Promise<void>>()
  readonly #state: SectionState
  readonly #keysMax: number
  readonly #ageMs: number
  /** Built on first use: most requests have no key, and many workers may open at once. */
  #index: ReplyIndex | undefined
  /** Numbers of the pages. Found on first use. */
  #range: { first: number; last: number } | undefined

  constructor(state: SectionState, limits: IdempotencyLimits = {}) {
    this.#state = state
    this.#keysMax = limits.keysMax ?? KEYS_MAX_DEFAULT
    this.#ageMs = limits.ageMs ?? AGE_MS_DEFAULT
  }

  /**
   * The reply to an earlier request with the key that `user` may have sent. Without a name on either side that may be
   * anybody's: the same user can also come by a way that does not name them.
   */
  get(key: string, nowMs: number, user = ''): KeptReply | undefined {
    const position = this.#positions.byKey.get(key)?.findLast((one) => {
      if (nowMs - one.atMs > this.#ageMs) return false
      if (user === '') return true
      one.user ??= this.#replyAt(one).holder?.user ?? ''
      return one.user === user || one.user === ''
    })
    return position && this.#replyAt(position)
  }

  get #positions(): ReplyIndex {
    this.#index ??= this.#read()
    return this.#index
  }

  /** Saves a reply within its own turn, and removes those that are too old or too many. */
  keep(key: string, reply: KeptReply): void {
    const positions = this.#positions
    const range = this.#pages
    let page = range.last
    let value = appendReply(this.#page(page), key, reply)
    if (value.at > 0 && value.bytes.length > PAGE_BYTES_MAX) {
      page++
      value = appendReply(undefined, key, reply)
    }
    this.#state.setReserved(PREFIX + page, value.bytes)
    range.last = page
    positions.add({ key, atMs: reply.atMs, page, at: value.at })
    positions.trim(this.#keysMax, reply.atMs - this.#ageMs)
    this.#removePagesBefore(positions.first!.page)
  }

  #removePagesBefore(page: number): void {
    const range = this.#pages
    while (range.first < page) this.#state.setReserved(PREFIX + range.first++, undefined)
  }

  /** When `erase` is due, by the wall clock. It waits a little, to erase more in one turn. Undefined: there are no replies. */
  get eraseMs(): number | undefined {
    const page = this.#page(this.#pages.first)
    const graceMs = Math.max(GRACE_MS_MIN, this.#ageMs / ERASURES_PER_AGE)
    return page && bufferOf(page).readDoubleLE(AT_MS) + this.#ageMs + graceMs
  }

  /** Removes the replies that no longer count from the state, within a turn, if that is due. */
  erase(nowMs: number): void {
    if ((this.eraseMs ?? Number.POSITIVE_INFINITY) > nowMs) return
    const positions = this.#positions
    positions.trim(this.#keysMax, nowMs - this.#ageMs)
    const { first } = positions
    if (!first) {
      this.clear()
      return
    }
    this.#removePagesBefore(first.page)
    const rest = new Uint8Array(this.#page(first.page)!.subarray(first.at))
    this.#state.setReserved(PREFIX + first.page, rest)
    this.#index = undefined
  }

  /** When the last reply expires, by the wall clock. Undefined: there is none. */
  get expireMs(): number | undefined {
    const last = Array.from(this.#positions.all).at(-1)
    return last && last.atMs + this.#ageMs
  }

  /** Removes all replies, within a turn. */
  clear(): void {
    this.#removePagesBefore(this.#pages.last + 1)
    this.#pages.last = this.#pages.first
    this.#index = undefined
  }

  /** A turn that changed the replies was undone, and so was its change of the state. */
  undone(): void {
    this.#index = undefined
    this.#range = undefined
  }

  get #pages(): { first: number; last: number } {
    this.#range ??= this.#findPages()
    return this.#range
  }

  #findPages(): { first: number; last: number } {
    const { sections } = this.#state
    let first = Number.POSITIVE_INFINITY
    let last = 0
    // Usually there are only the author's own sections.
    for (const name of this.#state.hasHiddenSections ? sections.keys() : []) {
      if (!isReplies(name)) continue
      const page = Number(name.slice(PREFIX.length))
      first = Math.min(first, page)
      last = Math.max(last, page)
    }
    return { first: Math.min(first, last), last }
  }

  #read(): ReplyIndex {
    const positions = new ReplyIndex()
    const { first, last } = this.#pages
    for (let page = first; page <= last; page++) {
      for (const reply of repliesIn(this.#page(page) ?? NO_PAGE)) positions.add({ ...reply, page })
    }
    // Removed replies stay in their page while it has others.
    positions.trim(this.#keysMax, Number.NEGATIVE_INFINITY)
    return positions
  }

  #replyAt({ page, at }: ReplyPosition): KeptReply {
    return replyAt(this.#page(page)!, at)
  }

  #page(page: number): Uint8Array | undefined {
    return this.#state.reserved(PREFIX + page)
  }
}
