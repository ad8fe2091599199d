/** Compresses responses on their way to the client. */

import type { Transform } from 'node:stream'
import { constants, createBrotliCompress, createGzip, createZstdCompress } from 'node:zlib'
import { MEMORY_FOR } from '../../base/memory-budget.ts'
import { acceptedCodings, type Coding } from '../codings.ts'
import type { HeaderFields } from '../headers.ts'
import { routeOption, type Settings, type Values } from '../option.ts'
import type { RequestHead } from '../request.ts'
import type { BodyFilter, BodySink, ResponseHead, Step } from '../step.ts'

const schema = ({ z, quantity }: Values) => ({
  compress: z
    .strictObject({
      bytesMin: quantity('B', 0)
        .default(1_024)
        .describe('Responses known to be below this size in bytes are not compressed.'),
    })
    .describe(
      'Compresses text for clients that accept it, with zstd, Brotli or gzip. `{}` uses the defaults. Not compressed: what the target has compressed, event streams, parts of files, and responses with `Cache-Control: no-transform`.',
    )
    .optional(),
})

type CompressConfig = NonNullable<Settings<typeof schema>['compress']>

export const compress = routeOption({
  on: 'forwarding',
  schema,
  step: ({ compress }): Step | undefined => compress && new Compression(compress),
})

/** Most concurrent compressions of a route. Further responses are sent uncompressed. */
const OPEN_MAX = 256
/** Fastest first, because each response is compressed for one client only. */
const OFFERED: readonly Coding[] = ['zstd', 'br', 'gzip']

/** Text and a few others. gRPC and Connect compress each message themselves. */
const TYPES =
  /^(?!application\/(?:grpc|connect\+))(?:text\/(?!event-stream)|(?:application|image|model)\/[^;]*\+(?:json|xml|text)|application\/(?:json|javascript|ecmascript|xml|x-ndjson|ld\+json|wasm|x-javascript|vnd\.ms-fontobject|x-www-form-urlencoded)|font\/(?:ttf|otf|collection)|image\/(?:bmp|x-icon|vnd\.microsoft\.icon))/i
/** Checksums of the uncompressed body. */
const CHECKSUMS = ['content-md5', 'digest', 'content-digest', 'repr-digest']

/** Of all routes of this thread. */
let compressions = 0

/** Decides which responses of a route are compressed. */
class Compression implements Step {
  readonly #config: CompressConfig
  #open = 0

  constructor(config: CompressConfig) {
    this.#config = config
  }

  /** Removes `Range` if the client has a weak ETag, as that of a compressed response, which no range continues. */
  request(head: RequestHead): void {
    if (head.header('if-range')?.startsWith('W/') !== true) return
    head.fields.remove('range')
    head.fields.remove('if-range')
  }

  review(response: ResponseHead, head: RequestHead): 'repeat' | undefined {
    if (!this.#isWrongPart(response, head) || head.hasBody) return undefined
    head.setHeader('Range', undefined)
    head.setHeader('If-Range', undefined)
    return 'repeat'
  }

  body(
    response: ResponseHead,
    head: RequestHead,
    sink: BodySink | undefined,
  ): BodyFilter | undefined {
    const coding = this.#editHead(response, head)
    if (coding === undefined || sink === undefined) return undefined
    const isLive = response.contentLength < 0 && !response.ended
    this.#open += 1
    compressions += 1
    return new CompressedBody(coding, isLive, sink).whenClosed(() => {
      this.#open -= 1
      compressions -= 1
    })
  }

  /** Edits the head of a response that is to be compressed, and returns the coding. */
  #editHead(response: ResponseHead, head: RequestHead): Coding | undefined {
    const { fields, status } = response
    if (status === 304) {
      addVary(response)
      const etag = fields.get('etag') ?? ''
      // The client has the compressed response.
      if (head.header('if-none-match')?.includes(`W/${etag}`)) weaken(response)
    }
    if (!this.#isFor(response)) return undefined
    addVary(response)
    const [coding] = acceptedCodings(head.header('accept-encoding'), OFFERED)
    if (coding === undefined || head.minorVersion === 0 || this.#open >= OPEN_MAX) return undefined
    if (!MEMORY_FOR.compressions.admits(compressions)) return undefined
    fields.remove('accept-ranges')
    fields.remove('content-encoding')
    fields.add('Content-Encoding', coding)
    weaken(response)
    response.recode()
    return coding
  }

  /**
   * Whether the client may have the beginning of a compressed response, which this part of the plain one would not
   * continue. A strong ETag in `If-Range` identifies a plain response, but a date is the same for both.
   */
  #isWrongPart({ status, fields }: ResponseHead, head: RequestHead): boolean {
    if (status !== 206 || head.header('if-range')?.startsWith('"') !== false) return false
    if (acceptedCodings(head.header('accept-encoding'), OFFERED).length === 0) return false
    const [, whole = -1] = /\/(\d+)$/.exec(fields.get('content-range') ?? '') ?? []
    // A server may omit the type from the answer to `If-Range` (RFC 9110 §15.3.7).
    return this.#suits(fields, fields.get('content-type') ?? 'text/plain', Number(whole))
  }

  #isFor({ status, fields, contentLength }: ResponseHead): boolean {
    const isWhole = status >= 200 && status !== 204 && status !== 206 && status !== 304
    if (!isWhole || !this.#suits(fields, fields.get('content-type') ?? '', contentLength))
      return false
    return !fields.has('content-range') && !CHECKSUMS.some((name) => fields.has(name))
  }

  /** Whether such content is compressed. `bytes`: -1 if unknown. */
  #suits(fields: HeaderFields, type: string, bytes: number): boolean {
    if ((bytes >= 0 && bytes < this.#config.bytesMin) || !TYPES.test(type)) return false
    const coding = fields.get('content-encoding')?.toLowerCase()
    if (coding !== undefined && coding !== 'identity') return false
    return fields.list('cache-control')?.toLowerCase().includes('no-transform') !== true
  }
}

/** Makes the ETag weak, because the bytes differ from those of the target (RFC 9110 §8.8.1). */
function weaken({ fields }: ResponseHead): void {
  const etag = fields.get('etag')
  if (etag?.startsWith('"') !== true) return
  fields.remove('etag')
  fields.add('ETag', `W/${etag}`)
}

function addVary({ fields }: ResponseHead): void {
  const vary = fields.list('vary')?.toLowerCase() ?? ''
  if (vary !== '*' && !vary.includes('accept-encoding')) fields.add('Vary', 'Accept-Encoding')
}

/** Fast settings with little memory: a front compresses many responses at a time. */
const BROTLI = { [constants.BROTLI_PARAM_QUALITY]: 4, [constants.BROTLI_PARAM_LGWIN]: 18 }
const ZSTD = { [constants.ZSTD_c_compressionLevel]: 3, [constants.ZSTD_c_windowLog]: 18 }

function createCompressor(coding: Coding): Transform {
  if (coding === 'br') return createBrotliCompress({ params: BROTLI })
  if (coding === 'zstd') return createZstdCompress({ params: ZSTD })
  return createGzip({ level: 5 })
}

const FLUSH: Readonly<Record<Coding, number>> = {
  br: constants.BROTLI_OPERATION_FLUSH,
  zstd: constants.ZSTD_e_flush,
  gzip: constants.Z_SYNC_FLUSH,
}

/** Compresses the body of one response on its way to the client, outside of the event loop. */
class CompressedBody implements BodyFilter {
  readonly #stream: Transform & { flush?(kind: number): void }
  readonly #flushKind: number | undefined
  #isDestroyed = false
  /** Of a body that is complete, while the rest is compressed. */
  #trailers = ''

  /** `isLive`: flush after each read, because more data may arrive much later. */
  constructor(coding: Coding, isLive: boolean, sink: BodySink) {
    this.#flushKind = isLive ? FLUSH[coding] : undefined
    const stream = createCompressor(coding)
    this.#stream = stream
    stream.on('data', (piece: Buffer) => {
      if (this.#isDestroyed) return
      sink.filteredData(piece)
      if (!sink.filteredFlush()) stream.pause()
    })
    stream.on('drain', () => {
      if (!this.#isDestroyed) sink.filterDrained()
    })
    stream.on('end', () => {
      if (!this.#isDestroyed) sink.filteredEnd(this.#trailers)
    })
    stream.on('error', ({ message }) => {
      if (!this.#isDestroyed) sink.abort(`the response could not be compressed: ${message}`)
    })
  }

  get isFull(): boolean {
    return this.#stream.writableNeedDrain
  }

  write(piece: Buffer): void {
    this.#stream.write(piece)
  }

  flush(): void {
    if (this.#flushKind !== undefined) this.#stream.flush?.(this.#flushKind)
  }

  resume(): void {
    this.#stream.resume()
  }

  end(trailers: string): void {
    this.#trailers = trailers
    this.#stream.end()
  }

  destroy(): void {
    this.#isDestroyed = true
    this.#stream.destroy()
  }

  /** Calls `done` when the memory of the compressor is free again. */
  whenClosed(done: () => void): this {
    this.#stream.once('close', done)
    return this
  }
}
