/**
 * Translates gRPC-Web for a server that only speaks gRPC. Browsers cannot read trailers, so gRPC-Web sends them as
 * the last frame of the body (PROTOCOL-WEB.md of gRPC).
 */

import { WEB_TEXT_TYPE, WEB_TYPE, webTypeFor } from '../grpc.ts'
import { routeOption } from '../option.ts'
import type { GrpcTranslation, RequestHead } from '../request.ts'
import type { BodyFilter, BodySink, ResponseHead, Step } from '../step.ts'

export const grpcWeb = routeOption({
  on: 'upstreams',
  schema: ({ z }) => ({
    grpcWeb: z
      .boolean()
      .optional()
      .describe('Translates gRPC-Web to gRPC for `h2://` and `h2c://` upstreams. Absent: `false`.'),
  }),
  check({ grpcWeb }, problems) {
    if (grpcWeb) problems.checkUpstreams(/^h2c?:/, 'must be `h2://…` or `h2c://…` with `grpcWeb`')
  },
  step: ({ grpcWeb }): Step | undefined => (grpcWeb ? { request, body } : undefined),
})

const GRPC_TYPE = /^application\/grpc(\+[\w.-]+)?(?=$|[\s;])/i
/** The kind of the frame that has the trailers. */
const TRAILERS = 0x80
const FRAME_HEAD_BYTES = 5

/** Converts the head to a gRPC request, if it is one of gRPC-Web. */
function request(head: RequestHead): void {
  const type = webTypeFor(head)
  if (type === undefined) return
  const [, text, format = ''] = WEB_TYPE.exec(head.fields.get('content-type')!)!
  head.setHeader('Content-Type', `application/grpc${format}`)
  if (text !== undefined) {
    head.chunked = true
    head.contentLength = -1
  }
  head.translation = new WebRequest(type, text !== undefined)
}

class WebRequest implements GrpcTranslation {
  readonly type: string
  /** The body is in Base64, for browsers that can only read text. */
  readonly #isText: boolean
  /** Up to three characters of an incomplete Base64 group. */
  #rest = ''

  constructor(type: string, isText: boolean) {
    this.type = type
    this.#isText = isText
  }

  decoded(piece: Buffer): Buffer {
    if (!this.#isText) return piece
    const text = this.#rest + piece.toString('latin1')
    const whole = text.length - (text.length % 4)
    this.#rest = text.slice(whole)
    // Clients may encode each frame separately, so padding can occur anywhere.
    const parts = text.slice(0, whole).match(/[^=]+=*/g) ?? []
    return Buffer.concat(parts.map((part) => Buffer.from(part, 'base64')))
  }
}

/** Converts the response to gRPC-Web, if it is one of gRPC. */
function body(
  response: ResponseHead,
  { translation }: RequestHead,
  sink: BodySink | undefined,
): BodyFilter | undefined {
  if (translation === undefined || sink === undefined) return undefined
  const { fields, ended } = response
  const [found, format = ''] = GRPC_TYPE.exec(fields.get('content-type') ?? '') ?? []
  if (found === undefined) return undefined
  const isText = translation.type.startsWith(WEB_TEXT_TYPE)
  fields.remove('content-type')
  fields.add('Content-Type', `application/grpc-web${isText ? '-text' : ''}${format}`)
  // A `Trailers-Only` response has its status in the head.
  if (ended) return undefined
  response.recode()
  return new WebResponse(isText, sink)
}

class WebResponse implements BodyFilter {
  readonly #isText: boolean
  readonly #sink: BodySink

  constructor(isText: boolean, sink: BodySink) {
    this.#isText = isText
    this.#sink = sink
  }

  write(piece: Buffer): void {
    this.#sink.filteredData(this.#isText ? Buffer.from(piece.toString('base64'), 'latin1') : piece)
  }

  /** Sends the trailers as the last frame. */
  end(trailers: string): void {
    const text = trailers.replace(/^[^:\r\n]+/gm, (name) => name.toLowerCase())
    const frame = Buffer.alloc(FRAME_HEAD_BYTES + text.length)
    frame[0] = TRAILERS
    frame.writeUInt32BE(text.length, 1)
    frame.write(text, FRAME_HEAD_BYTES, 'latin1')
    this.write(frame)
    this.#sink.filteredEnd('')
  }
}
