/** Signed requests to a bucket of an S3 store. Those that fail for a passing reason are repeated. */
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { AwsV4Signer } from 'aws4fetch'
import type { Dispatcher } from 'undici'
import { Agent } from '../../base/undici.ts'
import { pathOf } from '../http/path.ts'
import type { BucketSettings } from '../wrangler/remote.ts'
import { isWhole, partsIn, textIn } from './xml.ts'

export type Fields = Readonly<Record<string, string>>

/** A function begins the content anew. A stream can be sent only once. */
export type Body = Uint8Array | AsyncIterable<Uint8Array> | (() => AsyncIterable<Uint8Array>)

export interface BucketRequest {
  /** The method of the binding, for errors. */
  readonly name: string
  readonly method?: Dispatcher.HttpMethod
  /** Null: the bucket itself. */
  readonly key: string | null
  readonly query?: Readonly<Record<string, string>>
  readonly headers?: Fields
  readonly body?: Body
}

export interface Answer {
  readonly headers: Fields
  readonly body: Dispatcher.ResponseData['body']
}

export class StoreError extends Error {
  /** S3's name for the reason, for example `NoSuchKey`, or Node's if the connection failed. */
  readonly code: string
  /** 0: there was no response. */
  readonly status: number
  /** An attempt ended without a clear result, so the store may have applied it. */
  mayBeApplied = false

  constructor(name: string, code: string, why: string, status = 0) {
    super(`${name}: ${why} (${code})`)
    this.code = code
    this.status = status
  }
}

const KEY_BYTES_MAX = 1_024
const ATTEMPTS_MAX = 5
/** The pauses between them double, and take up to 3 s together. */
const PAUSE_MS = 50
/** No attempt begins later: the caller may have given up, and a late write would replace newer ones. */
const REPEAT_MS_MAX = 30_000

/** Passing failures, by status or code, after which the store has changed nothing. */
const DECLINED: ReadonlySet<string | number> = new Set([
  408,
  429,
  'ConditionalRequestConflict',
  'OperationAborted',
  'RequestTimeout',
  'SlowDown',
  'EAI_AGAIN',
  'ECONNREFUSED',
  'UND_ERR_CONNECT_TIMEOUT',
])
/** Passing failures whose outcome is unknown. */
const INTERRUPTED: ReadonlySet<string | number> = new Set([
  500,
  502,
  503,
  504,
  'InternalError',
  'ServiceUnavailable',
  'ECONNRESET',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'EPIPE',
  'ETIMEDOUT',
  'UND_ERR_RES_CONTENT_LENGTH_MISMATCH',
  'UND_ERR_SOCKET',
])

/** The MD5 of no bytes. */
const EMPTY_ETAG = '"d41d8cd98f00b204e9800998ecf8427e"'

/** Discards the rest of a response. */
export function endAnswer({ body }: Pick<Answer, 'body'>): void {
  body.on('error', () => undefined).destroy()
}

export function isRepeatable(body: Body | undefined): boolean {
  return !(Symbol.asyncIterator in Object(body))
}

/** Whether the store says that there is no such object. A response to HEAD has no code. */
export function isAbsent(error: unknown): boolean {
  return error instanceof StoreError && ['NoSuchKey', '404'].includes(error.code)
}

/** Connections of all buckets. `fetch` is not used, because it decodes encoded content. */
const agent = new Agent()

export class BucketStore {
  readonly #settings: BucketSettings
  /** Cache of the signing keys, which change daily. */
  readonly #signingKeys = new Map<string, ArrayBuffer>()

  constructor(settings: BucketSettings) {
    this.#settings = settings
  }

  /** For a request whose result is in the headers of the response. */
  send(request: BucketRequest): Promise<Fields> {
    return repeated(request, async () => {
      const { headers, body } = await this.#request(request)
      await resultIn(request, body)
      return headers
    })
  }

  /** For a request whose result is a document. S3 sends status 200 before it knows the result. */
  document(request: BucketRequest): Promise<string> {
    return repeated(request, async () => {
      const xml = await resultIn(request, (await this.#request(request)).body)
      if (isWhole(xml)) return xml
      throw new StoreError(
        request.name,
        'InternalError',
        'the S3 store sent a response without a result',
        200,
      )
    })
  }

  /** Reads an object with the bytes that are stored. The body must be read or discarded. */
  read(request: BucketRequest): Promise<Answer> {
    return repeated(request, async () => {
      // R2 and Google unpack a compressed object for a client that does not accept gzip, and R2 compresses other
      // objects for one that does. Such a response has a weak ETag or no length.
      const plain = await this.#request(request)
      if (hasLength(plain) && !plain.headers['etag']?.startsWith('W/')) return plain
      endAnswer(plain)
      const packed = await this.#request(request, 'gzip')
      if (hasLength(packed)) return packed
      endAnswer(packed)
      const why =
        'the S3 store, or a proxy in front of it, does not send the object with its length'
      throw new StoreError(request.name, 'MissingContentLength', why)
    })
  }

  async #request(
    { name, method = 'GET', key, query = {}, headers, body }: BucketRequest,
    encoding = 'identity',
  ): Promise<Answer> {
    const { url, bucket, keyId, secret, region } = this.#settings
    const path = key === null ? '' : `/${checkedPath(name, key)}`
    const search = Object.entries(query).map(([of, value]) => {
      return `${of}=${encodeURIComponent(value.toWellFormed())}`
    })
    const signed = await new AwsV4Signer({
      method,
      url: `${url.replace(/\/+$/, '')}/${bucket}${asSigned(`${path}?${search.join('&')}`)}`,
      headers: { ...headers },
      accessKeyId: keyId,
      secretAccessKey: secret,
      region,
      service: 's3',
      cache: this.#signingKeys,
    }).sign()
    const answer = await agent.request({
      origin: signed.url.origin,
      path: signed.url.pathname + signed.url.search,
      method,
      // The encoding is not signed, because proxies change it.
      headers: { ...Object.fromEntries(signed.headers), 'accept-encoding': encoding },
      // undici's types do not include all bodies that it accepts.
      body: ((typeof body === 'function' ? body() : body) as Buffer | undefined) ?? null,
    })
    if (answer.statusCode < 300) return answer as Answer
    // Some error responses have no body.
    throw refusal(name, await text(answer.body), answer.statusCode)
  }
}

async function repeated<T>({ name, body }: BucketRequest, attempt: () => Promise<T>): Promise<T> {
  const untilMs = performance.now() + REPEAT_MS_MAX
  let mayBeApplied = false
  for (let count = 1; ; count++) {
    try {
      return await attempt()
    } catch (thrown) {
      const error = storeErrorOf(name, thrown)
      const isIn = (set: typeof DECLINED): boolean => set.has(error.code) || set.has(error.status)
      mayBeApplied ||= isIn(INTERRUPTED) && !isIn(DECLINED)
      error.mayBeApplied = mayBeApplied
      const isOver = count === ATTEMPTS_MAX || performance.now() > untilMs || !isRepeatable(body)
      if (isOver || !(isIn(DECLINED) || isIn(INTERRUPTED))) throw error
    }
    // The time is random, so that clients do not return together.
    await sleep(PAUSE_MS * 2 ** count * (1 + Math.random()))
  }
}

/** Throws what is no passing failure of a connection or refusal, such as an error of the content's stream. */
function storeErrorOf(name: string, thrown: unknown): StoreError {
  if (thrown instanceof StoreError) return thrown
  const { code = '', message } = Object(thrown) as NodeJS.ErrnoException
  if (!DECLINED.has(code) && !INTERRUPTED.has(code)) throw thrown
  return new StoreError(name, code, message || 'the connection to the S3 store has failed')
}

/** S3 may report errors in a response with status 200. */
async function resultIn({ name }: BucketRequest, body: Answer['body']): Promise<string> {
  const xml = await text(body)
  // When it deletes several objects, Garage reports those that were gone already.
  const error = partsIn(xml, 'Error').find((part) => {
    return textIn(part, 'Code') !== 'NoSuchKey' || !xml.includes('</DeleteResult>')
  })
  if (error === undefined) return xml
  throw refusal(name, error, 200)
}

function hasLength({ headers }: Answer): boolean {
  return headers['content-length'] !== undefined || headers['etag'] === EMPTY_ETAG
}

/** Encodes the signs that `encodeURIComponent` leaves. The signature has them so, and some stores check it as sent. */
function asSigned(target: string): string {
  return target.replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`)
}

function checkedPath(name: string, key: string): string {
  const path = Buffer.byteLength(key) <= KEY_BYTES_MAX ? pathOf(key) : undefined
  if (path !== undefined) return path
  throw new StoreError(name, 'InvalidObjectName', 'The specified object name is not valid.')
}

function refusal(name: string, xml: string, status: number): StoreError {
  const why = textIn(xml, 'Message') ?? 'the S3 store has refused the request'
  return new StoreError(name, textIn(xml, 'Code') ?? String(status), why, status)
}
