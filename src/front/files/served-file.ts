import { randomUUID } from 'node:crypto'
import { answerTo, type HeaderReader, type Part } from '../../base/file-conditions.ts'
import type { FileContent } from '../../base/file-contents.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import { fieldLines } from '../plan/field-lines.ts'
import type { FileAnswer, LargeBody } from '../plan/file-answer.ts'
import { OpenFile } from '../plan/open-file.ts'
import { ParsedResponse } from '../plan/response-head.ts'

/** Most ranges of one response. Each costs a read and a head of its own. */
const PARTS_MAX = 1_000

/** Headers of a file, and whether it may stay open between requests. */
interface FileHeaders {
  /** Headers of responses with the file (200, 206) and of 304. */
  readonly found: HeaderPairs
  /** Headers of responses with content only. */
  readonly content: HeaderPairs
  /** `Vary`, for all responses. */
  readonly vary: HeaderPairs
  readonly mayStayOpen: boolean
  /** The folder of the route. */
  readonly folder: string
}

/** One version of a file, plain or precompressed, with its response heads. */
export class ServedFile {
  readonly mayStayOpen: boolean
  readonly #content: FileContent
  readonly #file: OpenFile | undefined
  /** Header lines of errors, of a 304, and of content. */
  readonly #errorLines: string
  readonly #headerLines: string
  readonly #contentLines: string
  #unchangedHead: ParsedResponse | undefined
  #wholeHead: ParsedResponse | undefined

  constructor(content: FileContent, terms: FileHeaders) {
    const { found, content: contentHeaders, vary } = terms
    const { etag, modifiedMs, handle, stat } = content
    this.#content = content
    this.mayStayOpen = terms.mayStayOpen
    this.#file = handle && new OpenFile(handle, stat!, terms.folder)
    const version = fieldLines([
      ['ETag', etag],
      ['Last-Modified', new Date(modifiedMs).toUTCString()],
    ])
    // Browsers cache the file, but revalidate it before each use.
    const revalidate = 'Cache-Control: no-cache\r\n'
    const isCached = found.some(([name]) => name.toLowerCase() === 'cache-control')
    this.#errorLines = version + revalidate + fieldLines(vary)
    this.#headerLines = version + (isCached ? '' : revalidate) + fieldLines([...found, ...vary])
    this.#contentLines =
      this.#headerLines + fieldLines([['Accept-Ranges', 'bytes'], ...contentHeaders])
  }

  get cachedBytes(): number {
    return this.#content.body?.length ?? 0
  }

  get isOpen(): boolean {
    return this.#file !== undefined
  }

  /** Whether the content is unchanged. Always true for small files, which are in memory. */
  get isCurrent(): boolean {
    return this.#file?.isCurrent !== false
  }

  /** Closes the file after the last request that uses it. */
  drop(): void {
    this.#file?.drop()
  }

  /** `more`: further header lines. `isEdited`: see `ServedFolder`. */
  answer(headerOf: HeaderReader, isHead: boolean, isEdited: boolean, extraLines = ''): FileAnswer {
    const { bytes } = this.#content
    const answer = answerTo(headerOf, this.#content, PARTS_MAX)
    const isShared = !isEdited && extraLines === ''
    if (answer.status === 304) {
      if (!isShared) return { response: headOf(304, this.#headerLines + extraLines) }
      this.#unchangedHead ??= asShared(headOf(304, this.#headerLines))
      return { response: this.#unchangedHead }
    }
    if (answer.status === 200) {
      const whole = [{ start: 0, end: bytes - 1 }]
      if (!isShared)
        return this.#send(headOf(200, this.#contentLines + extraLines, bytes), whole, isHead)
      this.#wholeHead ??= asShared(headOf(200, this.#contentLines, bytes))
      return this.#send(this.#wholeHead, whole, isHead)
    }
    if (answer.status === 206) {
      const { part, more } = answer
      if (more.length > 0) return this.#sendParts([part, ...more], isHead, extraLines)
      const lines = this.#contentLines + this.#rangeLine(part) + extraLines
      return this.#send(headOf(206, lines, lengthOf(part)), [part], isHead)
    }
    const range = answer.status === 416 ? `Content-Range: bytes */${bytes}\r\n` : ''
    return { response: headOf(answer.status, this.#errorLines + range + extraLines, 0) }
  }

  /** As `multipart/byteranges` (RFC 9110 §14.6). */
  #sendParts(parts: readonly Part[], isHead: boolean, extraLines: string): FileAnswer {
    // Random, so that no file can contain it.
    const boundary = randomUUID()
    const [typeLine] = TYPE_LINE.exec(this.#contentLines)!
    const pieces = parts.flatMap((part) => [
      Buffer.from(`\r\n--${boundary}\r\n${typeLine}${this.#rangeLine(part)}\r\n`, 'latin1'),
      part,
    ])
    pieces.push(Buffer.from(`\r\n--${boundary}--\r\n`))
    const ownType = `Content-Type: multipart/byteranges; boundary=${boundary}\r\n`
    const lines = this.#contentLines.replace(TYPE_LINE, ownType) + extraLines
    const bytes = pieces.reduce((sum, piece) => sum + lengthOf(piece), 0)
    return this.#send(headOf(206, lines, bytes), pieces, isHead)
  }

  #rangeLine({ start, end }: Part): string {
    return `Content-Range: bytes ${start}-${end}/${this.#content.bytes}\r\n`
  }

  #send(response: ParsedResponse, pieces: LargeBody['pieces'], isHead: boolean): FileAnswer {
    const { body, bytes } = this.#content
    if (isHead || bytes === 0) return { response }
    if (body === undefined) return { response, large: { file: this.#file!.use(), pieces } }
    if (response.status === 200) return { response, body }
    const bytesOf = (piece: Part | Buffer): Buffer =>
      Buffer.isBuffer(piece) ? piece : body.subarray(piece.start, piece.end + 1)
    return { response, body: Buffer.concat(pieces.map(bytesOf)) }
  }
}

const TYPE_LINE = /^content-type:.*\r\n/im

function lengthOf(piece: Part | Buffer): number {
  return Buffer.isBuffer(piece) ? piece.length : piece.end - piece.start + 1
}

function asShared(head: ParsedResponse): ParsedResponse {
  head.isShared = true
  return head
}

/** `bytes`: length of the body. Absent: the status forbids one. */
export function headOf(status: number, lines: string, bytes?: number): ParsedResponse {
  const length = bytes === undefined ? '' : `Content-Length: ${bytes}\r\n`
  return new ParsedResponse(
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${lines}${length}\r\n`,
  )
}
