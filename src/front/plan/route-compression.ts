import type { CompressConfig } from '../../config/schema/route-terms.ts'
import type { Fields } from '../../wire/http1/fields.ts'
import { acceptedCodings, type Coding } from '../compression/codings.ts'
import { CompressedBody, type CompressedSink } from '../compression/compressed-body.ts'
import type { RequestHead } from './request.ts'
import type { ParsedResponse } from './response-head.ts'

/** Most concurrent compressions of a route. Further responses are sent uncompressed. */
const OPEN_MAX = 256
/** Fastest first, because each response is compressed for one client only. */
const OFFERED: readonly Coding[] = ['zstd', 'br', 'gzip']

/** Text and a few others. gRPC and Connect compress each message themselves. */
const TYPES =
  /^(?!application\/(?:grpc|connect\+))(?:text\/(?!event-stream)|(?:application|image|model)\/[^;]*\+(?:json|xml|text)|application\/(?:json|javascript|ecmascript|xml|x-ndjson|ld\+json|wasm|x-javascript|vnd\.ms-fontobject|x-www-form-urlencoded)|font\/(?:ttf|otf|collection)|image\/(?:bmp|x-icon|vnd\.microsoft\.icon))/i
/** Checksums of the uncompressed body. */
const CHECKSUMS = ['content-md5', 'digest', 'content-digest', 'repr-digest']

/** Decides which responses of a route are compressed. */
export class RouteCompression {
  readonly #config: CompressConfig
  #open = 0

  constructor(config: CompressConfig) {
    this.#config = config
  }

  /** Edits the head of a response that is to be compressed, and returns the coding. */
  edit(response: ParsedResponse, head: RequestHead): Coding | undefined {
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
    fields.remove('accept-ranges')
    fields.remove('content-encoding')
    fields.add('Content-Encoding', coding)
    weaken(response)
    response.recode()
    return coding
  }

  begin(coding: Coding, isLive: boolean, sink: CompressedSink): CompressedBody {
    this.#open += 1
    return new CompressedBody(coding, isLive, sink).whenClosed(() => {
      this.#open -= 1
    })
  }

  /**
   * Whether the client may have the beginning of a compressed response, which this part of the plain one would not
   * continue. A strong ETag in `If-Range` identifies a plain response, but a date is the same for both.
   */
  isWrongPart({ status, fields }: ParsedResponse, head: RequestHead): boolean {
    if (status !== 206 || head.header('if-range')?.startsWith('"') !== false) return false
    if (acceptedCodings(head.header('accept-encoding'), OFFERED).length === 0) return false
    const [, whole = -1] = /\/(\d+)$/.exec(fields.get('content-range') ?? '') ?? []
    // A server may omit the type from the answer to `If-Range` (RFC 9110 §15.3.7).
    return this.#suits(fields, fields.get('content-type') ?? 'text/plain', Number(whole))
  }

  #isFor({ status, fields, contentLength }: ParsedResponse): boolean {
    const isWhole = status >= 200 && status !== 204 && status !== 206 && status !== 304
    if (!isWhole || !this.#suits(fields, fields.get('content-type') ?? '', contentLength))
      return false
    return !fields.has('content-range') && !CHECKSUMS.some((name) => fields.has(name))
  }

  /** Whether such content is compressed. `bytes`: -1 if unknown. */
  #suits(fields: Fields, type: string, bytes: number): boolean {
    if ((bytes >= 0 && bytes < this.#config.bytesMin) || !TYPES.test(type)) return false
    const coding = fields.get('content-encoding')?.toLowerCase()
    if (coding !== undefined && coding !== 'identity') return false
    return fields.list('cache-control')?.toLowerCase().includes('no-transform') !== true
  }
}

/** Makes the ETag weak, because the bytes differ from those of the target (RFC 9110 §8.8.1). */
function weaken({ fields }: ParsedResponse): void {
  const etag = fields.get('etag')
  if (etag?.startsWith('"') !== true) return
  fields.remove('etag')
  fields.add('ETag', `W/${etag}`)
}

/** Removes `Range` if the client has a weak ETag, as that of a compressed response, which no range continues. */
export function wholeIfCompressed(fields: Pick<Fields, 'remove'>, head: RequestHead): void {
  if (head.header('if-range')?.startsWith('W/') !== true) return
  fields.remove('range')
  fields.remove('if-range')
}

function addVary({ fields }: ParsedResponse): void {
  const vary = fields.list('vary')?.toLowerCase() ?? ''
  if (vary !== '*' && !vary.includes('accept-encoding')) fields.add('Vary', 'Accept-Encoding')
}
