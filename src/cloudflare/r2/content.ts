/** The content of an upload. S3 needs its length first. */
import { createHash, type Hash } from 'node:crypto'
import { limitReached } from '../../base/limits.ts'
import { lengthOf } from '../http/body-length.ts'
import { type BytesLike, bytesOf } from '../stores/bytes.ts'
import type { Body } from './store.ts'

export interface Content {
  readonly length: number
  readonly body: Body
}

export type ContentLike = BytesLike | ReadableStream<BytesLike> | Blob | null

/** Largest stream of unknown length, which is buffered in memory. Cloudflare refuses such streams. */
const HELD_BYTES_MAX = 32 * 1024 * 1024
/** Content up to this length is read first, so that it can be sent again if the store fails. */
const REPEATED_BYTES_MAX = 1024 * 1024

/** Takes the content now, because the caller may change its buffer at once. The function reads a stream. */
export function contentOf(given: ContentLike | undefined): () => Promise<Content> {
  if (given instanceof ReadableStream) return () => streamContent(given)
  if (given instanceof Blob && given.size === 0) return contentOf('')
  const content =
    given instanceof Blob
      ? { length: given.size, body: () => chunksOf(given.stream()) }
      : bytesContent(typeof given === 'string' ? bytesOf(given) : Buffer.from(bytesOf(given ?? '')))
  return async () => content
}

async function streamContent(stream: ReadableStream<BytesLike>): Promise<Content> {
  const length = lengthOf(stream) ?? 0
  if (length > REPEATED_BYTES_MAX) return { length, body: chunksOf(stream) }
  const received: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of chunksOf(stream)) {
    received.push(chunk)
    bytes += chunk.length
    if (bytes > HELD_BYTES_MAX) {
      limitReached('fixed.r2StreamBytes', 'a stream of unknown length was too large for R2')
      throw new TypeError(
        'Provided readable stream must have a known length (request/response body or readable half of FixedLengthStream)',
      )
    }
  }
  if (length === 0 || bytes === length) return bytesContent(Buffer.concat(received))
  throw new TypeError(`The stream has ${bytes} bytes, but its declared length is ${length}.`)
}

function bytesContent(bytes: Uint8Array): Content {
  return { length: bytes.length, body: bytes }
}

async function* chunksOf(stream: ReadableStream<BytesLike>): AsyncGenerator<Uint8Array> {
  for await (const chunk of stream) yield bytesOf(chunk)
}

/** Name of an algorithm in the API → in error messages. */
const ALGORITHMS = {
  md5: 'MD5',
  sha1: 'SHA-1',
  sha256: 'SHA-256',
  sha384: 'SHA-384',
  sha512: 'SHA-512',
}
type Algorithm = keyof typeof ALGORITHMS

/** Expected checksums, as hexadecimal text or bytes. */
export type ChecksumInit = Readonly<Partial<Record<Algorithm, string | BytesLike>>>

export interface Checksum {
  readonly algorithm: Algorithm
  readonly expected: string
}

export function checksumIn(given: ChecksumInit): Checksum | undefined {
  const [algorithm, other] = (Object.keys(ALGORITHMS) as Algorithm[]).filter((name) => {
    return given[name] !== undefined && given[name] !== null
  })
  if (!algorithm) return undefined
  if (other) throw new TypeError('You cannot specify multiple hashing algorithms.')
  const value = given[algorithm]!
  const expected =
    typeof value === 'string' ? value.toLowerCase() : Buffer.from(bytesOf(value)).toString('hex')
  const digits = createHash(algorithm).digest('hex').length
  if (expected.length === digits) return { algorithm, expected }
  throw new TypeError(
    `${ALGORITHMS[algorithm]} is ${digits} hex characters, not ${expected.length}`,
  )
}

/** Verifies the checksum. A stream fails before its last chunk, so that the store discards the incomplete upload. */
export function verified({ length, body }: Content, checksum: Checksum): Content {
  if (typeof body === 'function') return { length, body: () => checkedChunks(body(), checksum) }
  if (!(body instanceof Uint8Array)) return { length, body: checkedChunks(body, checksum) }
  verify(createHash(checksum.algorithm).update(body), checksum)
  return { length, body }
}

function verify(hash: Hash, { algorithm, expected }: Checksum): void {
  const actual = hash.digest('hex')
  if (actual === expected) return
  const name = ALGORITHMS[algorithm]
  throw new Error(`put: The ${name} checksum you specified did not match what we received.
You provided a ${name} checksum with value: ${expected}
Actual ${name} was: ${actual} (BadDigest)`)
}

async function* checkedChunks(
  chunks: AsyncIterable<Uint8Array>,
  checksum: Checksum,
): AsyncGenerator<Uint8Array> {
  const hash = createHash(checksum.algorithm)
  let last: Uint8Array | undefined
  for await (const chunk of chunks) {
    if (chunk.length === 0) continue
    hash.update(chunk)
    if (last) yield last
    last = chunk
  }
  verify(hash, checksum)
  if (last) yield last
}
