/** KV: each namespace is a worker with a database. */

import { limitReached } from '../../base/limits.ts'
import { toInteger, toOptions, toText } from '../http/arguments.ts'
import { currentContext } from '../http/event-context.ts'
import { STORE_CLASSES } from '../wrangler/stores.ts'
import { type BytesLike, bytesOf } from './bytes.ts'
import { StoreWorker } from './store-worker.ts'

const KEY_BYTES_MAX = 512
const VALUE_BYTES_MAX = 25 * 1_024 * 1_024
const METADATA_BYTES_MAX = 1_024
const KEYS_AT_ONCE_MAX = 100
const LIST_MAX = 1_000
const TTL_MIN_S = 60
/** Minimum time between two deletions of expired entries. */
const SWEEP_MS = 60_000

interface Entry {
  readonly value: Uint8Array
  /** As JSON. */
  readonly metadata: string | null
}

interface ListedKey {
  readonly key: string
  readonly expires: number | null
  readonly metadata: string | null
}

interface Page {
  readonly prefix: string
  readonly after: string
  readonly limit: number
}

/** Times are in seconds, as in the KV API. */
export class KvWorker extends StoreWorker {
  static override readonly schema: readonly string[] = [
    // The value is the last column, so that lists do not read it.
    'CREATE TABLE entries (key TEXT PRIMARY KEY, expires INTEGER, metadata TEXT, value BLOB NOT NULL)',
    'CREATE INDEX by_expiry ON entries (expires) WHERE expires IS NOT NULL',
  ]

  read(keys: readonly string[]): (Entry | undefined)[] {
    return keys.map((key) => {
      const [found] = this.sql<Entry>`SELECT value, metadata FROM entries
        WHERE key = ${key} AND (expires IS NULL OR expires > ${nowS()})`
      return found
    })
  }

  write(key: string, { value, metadata }: Entry, expires: number | null): void {
    this.sql`INSERT OR REPLACE INTO entries (key, expires, metadata, value)
      VALUES (${key}, ${expires}, ${metadata}, ${value as Uint8Array<ArrayBuffer>})`
    if (expires !== null && this.getAlarm() === null) this.setAlarm(Date.now() + SWEEP_MS)
  }

  remove(key: string): void {
    this.sql`DELETE FROM entries WHERE key = ${key}`
  }

  /** Returns one more than `limit` if there are further keys. */
  page({ prefix, after, limit }: Page): ListedKey[] {
    // `0xff` does not occur in UTF-8, so it marks the end of the keys with the prefix.
    return this.sql<ListedKey>`SELECT key, expires, metadata FROM entries
      WHERE key > ${after} AND key >= ${prefix} AND CAST(key AS BLOB) < ${endOf(prefix)}
        AND (expires IS NULL OR expires > ${nowS()})
      ORDER BY key LIMIT ${limit + 1}`
  }

  override alarm(): void {
    this.sql`DELETE FROM entries WHERE expires <= ${nowS()}`
    const [next] = this.sql<{ at: number | null }>`SELECT min(expires) AS at FROM entries`
    const at = next?.at
    if (at) this.setAlarm(Math.max(Date.now() + SWEEP_MS, at * 1_000))
  }
}

function endOf(prefix: string): Buffer {
  return Buffer.concat([Buffer.from(prefix), Buffer.of(0xff)])
}

function nowS(): number {
  return Math.floor(Date.now() / 1_000)
}

interface Found {
  readonly value: unknown
  readonly metadata: unknown
}

const TYPES = ['text', 'json', 'arrayBuffer', 'stream'] as const

type Type = (typeof TYPES)[number]
type GetOptions = Type | { readonly type?: Type }

interface PutOptions {
  readonly expiration?: number | null
  readonly expirationTtl?: number | null
  readonly metadata?: unknown
}

interface ListOptions {
  readonly prefix?: string | null
  readonly limit?: number | null
  readonly cursor?: string | null
}

/** `env.KV` */
export class KvNamespace {
  readonly #key: string

  constructor(key: string) {
    this.#key = key
  }

  get #worker() {
    return currentContext().workers.get<KvWorker>(STORE_CLASSES.kv, this.#key).call
  }

  async get(key: string | readonly string[], options?: GetOptions): Promise<unknown> {
    if (!Array.isArray(key)) return (await this.getWithMetadata(key as string, options)).value
    const found = await this.getWithMetadata(key, options)
    return new Map(Array.from(found, ([name, entry]) => [name, entry?.value ?? null]))
  }

  async getWithMetadata(key: string, options?: GetOptions): Promise<Found>
  async getWithMetadata(
    key: readonly string[],
    options?: GetOptions,
  ): Promise<Map<string, Found | null>>
  async getWithMetadata(key: string | readonly string[], options?: GetOptions): Promise<object> {
    const type = typeOf(options)
    const keys = Array.isArray(key) ? key.map(toText) : [toText(key)]
    if (keys.length > KEYS_AT_ONCE_MAX) {
      limitReached('fixed.kvKeys', 'a KV read had too many keys')
      throw new Error(
        `KV GET_BULK failed: 400 You can request a maximum of ${KEYS_AT_ONCE_MAX} keys`,
      )
    }
    for (const each of keys) checkKey('GET', each)
    const entries = await this.#worker.read(keys)
    const found = entries.map((entry) => ({
      value: entry ? valueAs(type, entry.value) : null,
      metadata: entry?.metadata ? (JSON.parse(entry.metadata) as unknown) : null,
      cacheStatus: null,
    }))
    if (!Array.isArray(key)) return found[0]!
    return new Map(keys.map((each, i) => [each, entries[i] ? found[i]! : null]))
  }

  async put(name: string, value: BytesLike | ReadableStream, given?: PutOptions): Promise<void> {
    const key = toText(name)
    const options = toOptions(given, 'options')
    checkKey('PUT', key)
    const { metadata } = options
    const text = metadata === null ? null : (JSON.stringify(metadata) ?? null)
    if (text && Buffer.byteLength(text) > METADATA_BYTES_MAX) {
      limitReached('fixed.kvBytes', 'the metadata of a KV value was too large')
      throw failure(
        'PUT',
        413,
        `Metadata length of ${Buffer.byteLength(text)} exceeds limit of ${METADATA_BYTES_MAX}.`,
      )
    }
    const expires = expiryOf(options)
    await this.#worker.write(key, { value: await contentOf(value), metadata: text }, expires)
  }

  async delete(name: string): Promise<void> {
    const key = toText(name)
    checkKey('DELETE', key)
    await this.#worker.remove(key)
  }

  async list(options?: ListOptions): Promise<object> {
    const { prefix, limit, cursor } = toOptions(options, 'options')
    const size = Math.min(Math.max(toInteger(limit), 0) || LIST_MAX, LIST_MAX)
    const after = cursor ? Buffer.from(toText(cursor), 'base64url').toString() : ''
    const found = await this.#worker.page({ prefix: toText(prefix ?? ''), after, limit: size })
    const isComplete = found.length <= size
    const keys = found.slice(0, size).map(({ key, expires, metadata }) => ({
      name: key,
      ...(expires !== null && { expiration: expires }),
      ...(metadata !== null && { metadata: JSON.parse(metadata) as unknown }),
    }))
    const last = keys.at(-1)
    const next = !isComplete && last ? { cursor: Buffer.from(last.name).toString('base64url') } : {}
    return { keys, list_complete: isComplete, ...next, cacheStatus: null }
  }
}

function typeOf(options: GetOptions | undefined): Type {
  const type = toText((typeof options === 'object' ? options?.type : options) ?? 'text')
  if (TYPES.includes(type as Type)) return type as Type
  throw new TypeError(
    'Unknown response type. Possible types are "text", "arrayBuffer", "json", and "stream".',
  )
}

function valueAs(type: Type, value: Uint8Array): unknown {
  const bytes = value as Uint8Array<ArrayBuffer>
  if (type === 'arrayBuffer') return bytes.slice().buffer
  if (type === 'stream') return new Response(bytes).body
  const text = new TextDecoder('utf-8', { ignoreBOM: type === 'text' }).decode(bytes)
  return type === 'json' ? (JSON.parse(text) as unknown) : text
}

function checkKey(method: string, key: string): void {
  if (key === '') throw new TypeError('Key name cannot be empty.')
  if (key === '.' || key === '..') throw new TypeError(`"${key}" is not allowed as a key name.`)
  const length = Buffer.byteLength(key)
  if (length <= KEY_BYTES_MAX) return
  limitReached('fixed.kvBytes', 'a KV key was too long')
  throw failure(
    method,
    414,
    `UTF-8 encoded length of ${length} exceeds key length limit of ${KEY_BYTES_MAX}.`,
  )
}

/** In seconds this is after the year 30000, in milliseconds it was in 2001. */
const EXPIRATION_S_MAX = 1e12

/** Expiry in seconds since 1970. Null: never. */
function expiryOf(options: PutOptions): number | null {
  const [ttl, expiration] = [options.expirationTtl, options.expiration].map((given) => {
    return given === undefined || given === null ? undefined : toInteger(given)
  })
  if (ttl === undefined && (expiration ?? 0) >= EXPIRATION_S_MAX) {
    throw new TypeError('Value out of range. An expiration is in seconds, not in milliseconds.')
  }
  if (ttl !== undefined) {
    if (ttl >= TTL_MIN_S) return Math.min(nowS() + ttl, EXPIRATION_S_MAX)
    const why = `Expiration TTL must be at least ${TTL_MIN_S}.`
    throw failure('PUT', 400, `Invalid expiration_ttl of ${ttl}. ${why}`)
  }
  if (expiration === undefined) return null
  if (expiration >= nowS() + TTL_MIN_S) return expiration
  const why = `Expiration times must be at least ${TTL_MIN_S} seconds in the future.`
  throw failure('PUT', 400, `Invalid expiration of ${expiration}. ${why}`)
}

function failure(method: string, status: number, why: string): Error {
  return new Error(`KV ${method} failed: ${status} ${why}`)
}

/** Numbers and other primitive values are stored as text, as at Cloudflare. */
async function contentOf(value: unknown): Promise<Uint8Array> {
  const pieces: Uint8Array[] = []
  let length = 0
  const add = (piece: BytesLike): void => {
    const bytes = bytesOf(piece)
    length += bytes.length
    if (length > VALUE_BYTES_MAX) {
      limitReached('fixed.kvBytes', 'a KV value was too large')
      throw failure('PUT', 413, `Value length of ${length} exceeds limit of ${VALUE_BYTES_MAX}.`)
    }
    pieces.push(bytes)
  }
  if (value instanceof ReadableStream) for await (const piece of value) add(piece)
  else add(Object(value) === value ? (value as BytesLike) : toText(value))
  // A copy, because the caller may change its bytes before they are sent.
  return Buffer.concat(pieces)
}
