/**
 * Translates gRPC-Web for a server that only speaks gRPC. Browsers cannot read trailers, so gRPC-Web sends them as
 * the last frame of the body (PROTOCOL-WEB.md of gRPC).
 */
import type { ParsedRequest } from '../../wire/http1/request-head.ts'
import type { ParsedResponse } from './response-head.ts'

const TYPE = /^application\/grpc-web(-text)?(\+[\w.-]+)?/i
const TEXT_TYPE = 'application/grpc-web-text'
/** An entry of `Accept` with the weight 0. */
const REFUSED = /;\s*q=0(?:\.0*)?\s*(?:;|$)/i
const GRPC_TYPE = /^application\/grpc(\+[\w.-]+)?(?=$|[\s;])/i
/** The kind of the frame that has the trailers. */
const TRAILERS = 0x80
const FRAME_HEAD_BYTES = 5

interface EditedHead extends ParsedRequest {
  setHeader(name: string, value: string): void
}

/** The type of the responses to a request. Undefined if it is not one of gRPC-Web. */
export function webTypeFor({ fields }: ParsedRequest): string | undefined {
  const [found, text, format = ''] = TYPE.exec(fields.get('content-type') ?? '') ?? []
  if (found === undefined) return undefined
  const accepted = (fields.list('accept') ?? '')
    .split(',')
    .filter((each) => !REFUSED.test(each))
    .flatMap((each) => TYPE.exec(each.trim())?.slice(1, 2) ?? [])
    .map((suffix) => suffix !== undefined)
  // The response is encoded like the request, unless the client only accepts the other encoding.
  const isSentAsText = text !== undefined
  const isText = accepted.includes(isSentAsText) ? isSentAsText : (accepted[0] ?? isSentAsText)
  return `${isText ? TEXT_TYPE : 'application/grpc-web'}${format}`
}

export class GrpcWeb {
  /** Of the response. */
  readonly type: string
  /** Which bodies are in Base64, for browsers that can only read text. */
  readonly #isRequestText: boolean
  readonly #isResponseText: boolean
  /** Up to three characters of an incomplete Base64 group. */
  #rest = ''

  private constructor(type: string, isRequestText: boolean) {
    this.type = type
    this.#isRequestText = isRequestText
    this.#isResponseText = type.startsWith(TEXT_TYPE)
  }

  /** Converts the head to a gRPC request. Returns undefined if it is not a gRPC-Web request. */
  static of(head: EditedHead): GrpcWeb | undefined {
    const type = webTypeFor(head)
    if (type === undefined) return undefined
    const [, text, format = ''] = TYPE.exec(head.fields.get('content-type')!)!
    head.setHeader('Content-Type', `application/grpc${format}`)
    if (text !== undefined) {
      head.chunked = true
      head.contentLength = -1
    }
    return new GrpcWeb(type, text !== undefined)
  }

  decoded(piece: Buffer): Buffer {
    if (!this.#isRequestText) return piece
    const text = this.#rest + piece.toString('latin1')
    const whole = text.length - (text.length % 4)
    this.#rest = text.slice(whole)
    // Clients may encode each frame separately, so padding can occur anywhere.
    const parts = text.slice(0, whole).match(/[^=]+=*/g) ?? []
    return Buffer.concat(parts.map((part) => Buffer.from(part, 'base64')))
  }

  /** Converts the head to gRPC-Web, if it is one of gRPC. Returns whether to convert the body, too. */
  answers(response: ParsedResponse): boolean {
    const { fields, ended } = response
    const [found, format = ''] = GRPC_TYPE.exec(fields.get('content-type') ?? '') ?? []
    if (found === undefined) return false
    fields.remove('content-type')
    fields.add(
      'Content-Type',
      `application/grpc-web${this.#isResponseText ? '-text' : ''}${format}`,
    )
    // A `Trailers-Only` response has its status in the head.
    if (ended) return false
    response.recode()
    return true
  }

  encoded(piece: Buffer): Buffer {
    return this.#isResponseText ? Buffer.from(piece.toString('base64'), 'latin1') : piece
  }

  /** Encodes the trailers as the last frame. `trailers`: as lines. */
  last(trailers: string): Buffer {
    const text = trailers.replace(/^[^:\r\n]+/gm, (name) => name.toLowerCase())
    const frame = Buffer.alloc(FRAME_HEAD_BYTES + text.length)
    frame[0] = TRAILERS
    frame.writeUInt32BE(text.length, 1)
    frame.write(text, FRAME_HEAD_BYTES, 'latin1')
    return this.encoded(frame)
  }
}
