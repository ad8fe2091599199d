/** A store that speaks S3 and keeps its objects in memory. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import {
  createServer,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type ServerResponse,
} from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { isSigned } from './signature.ts'

const OWN = { bucket: 'box', region: 'us-east-1', keyId: 'me', secret: 'my secret' }

interface Stored {
  readonly body: Buffer
  readonly etag: string
  readonly headers: Readonly<Record<string, string>>
  readonly uploaded: Date
}

interface Upload {
  readonly parts: Map<number, Stored>
  readonly headers: IncomingHttpHeaders
}

interface Asked {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly key: string
  readonly query: URLSearchParams
}

/** Headers that are stored with an object. */
const KEPT =
  /^(?:x-amz-meta-.+|x-amz-storage-class|content-(?:type|language|disposition|encoding)|cache-control|expires)$/
const PART_BYTES_MIN = 5 * 1024 * 1024

export class Refusal extends Error {
  readonly status: number
  readonly code: string

  constructor(status: number, code: string) {
    super(`refused: ${code}`)
    this.status = status
    this.code = code
  }
}

export class S3Server {
  readonly objects: Map<string, Stored> = new Map()
  readonly uploads: Map<string, Upload> = new Map()
  /** Each request waits for it. It may answer in place of the store. */
  onRequest: (request: IncomingMessage, response: ServerResponse) => unknown = () => undefined
  readonly #server = createServer((request, response) => void this.#answer(request, response))

  static async start(t: { teardown: (end: () => void) => void }): Promise<S3Server> {
    const own = new S3Server()
    await once(own.#server.listen(0, '127.0.0.1'), 'listening')
    t.teardown(() => {
      own.#server.close()
      own.#server.closeAllConnections()
    })
    return own
  }

  /** What a binding to its only bucket needs. */
  get settings(): typeof OWN & { readonly url: string } {
    return { ...OWN, url: `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}` }
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    try {
      await this.onRequest(request, response)
      if (response.writableEnded || request.socket.destroyed) return
      if (!isSigned(request, OWN)) throw new Refusal(403, 'SignatureDoesNotMatch')
      const { pathname, searchParams: query } = new URL(request.url!, 'http://store')
      const [, bucket, ...path] = pathname.split('/').map(decodeURIComponent)
      if (bucket !== OWN.bucket) throw new Refusal(404, 'NoSuchBucket')
      const asked = { request, response, key: path.join('/'), query }
      if (asked.key === '') await this.#bucket(asked)
      else if (query.has('uploads') || query.has('uploadId')) await this.#upload(asked)
      else await this.#object(asked)
    } catch (error) {
      const { status = 500, code = 'InternalError', message } = error as Partial<Refusal>
      response.statusCode = status
      response.end(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`)
    }
  }

  async #object({ request, response, key }: Asked): Promise<void> {
    const { method, headers } = request
    const body = await buffer(request)
    const found = this.objects.get(key)
    if (method === 'PUT') {
      const stored = storedFrom(body, headers)
      const { 'if-match': same, 'if-none-match': none } = headers
      if (same !== undefined && !found) throw new Refusal(404, 'NoSuchKey')
      const isOther = same !== undefined && same !== found?.etag
      if (isOther || (none === '*' && found)) throw new Refusal(412, 'PreconditionFailed')
      this.objects.set(key, stored)
      // Node's own date is cached, and may be of the second before.
      response.setHeader('etag', stored.etag).setHeader('date', stored.uploaded.toUTCString())
      response.end()
    } else if (method === 'DELETE') {
      this.objects.delete(key)
      response.writeHead(204).end()
    } else if (found) send(found, request, response)
    else throw new Refusal(404, 'NoSuchKey')
  }

  async #upload({ request, response, key, query }: Asked): Promise<void> {
    const id = query.get('uploadId') ?? `upload ${this.uploads.size}`
    if (query.has('uploads')) {
      this.uploads.set(id, { parts: new Map(), headers: request.headers })
      response.end(
        `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`,
      )
      return
    }
    const upload = this.uploads.get(id)
    if (!upload) throw new Refusal(404, 'NoSuchUpload')
    const body = await buffer(request)
    if (request.method === 'PUT') {
      const part = storedFrom(body, request.headers)
      upload.parts.set(Number(query.get('partNumber')), part)
      response.setHeader('etag', part.etag).end()
      return
    }
    const stored = request.method === 'POST' ? joined(upload, String(body)) : undefined
    if (stored) this.objects.set(key, stored)
    this.uploads.delete(id)
    const result = 'CompleteMultipartUploadResult'
    response.end(stored && `<${result}><ETag>${stored.etag}</ETag></${result}>`)
  }

  async #bucket({ request, response, query }: Asked): Promise<void> {
    if (query.has('delete')) {
      const xml = await buffer(request)
      const md5 = createHash('md5').update(xml).digest('base64')
      if (request.headers['content-md5'] !== md5) throw new Refusal(400, 'InvalidDigest')
      const keys = textsIn(String(xml), 'Key')
      if (keys.length > 1_000) throw new Refusal(400, 'MalformedXML')
      // As Garage does.
      const gone = keys.filter((key) => !this.objects.delete(key))
      const errors = '<Error><Code>NoSuchKey</Code></Error>'.repeat(gone.length)
      response.end(`<DeleteResult>${errors}</DeleteResult>`)
    } else response.end(listOf(this.objects, query))
  }
}

function storedFrom(body: Buffer, headers: IncomingHttpHeaders): Stored {
  const md5 = createHash('md5').update(body).digest('hex')
  const kept = Object.entries(headers).filter(([name]) => KEPT.test(name))
  const custom = kept.filter(([name]) => name.startsWith('x-amz-meta-'))
  if (custom.flat().join('').length > 2_048) throw new Refusal(400, 'MetadataTooLarge')
  return {
    body,
    etag: `"${md5}"`,
    headers: Object.fromEntries(kept) as Stored['headers'],
    uploaded: new Date(),
  }
}

function send(
  { body, etag, headers, uploaded }: Stored,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const [, first, last] = /^bytes=(\d*)-(\d*)$/.exec(request.headers.range ?? '') ?? []
  const from = first ? Number(first) : last ? Math.max(0, body.length - Number(last)) : 0
  const to = first && last ? Math.min(Number(last) + 1, body.length) : body.length
  if (first !== undefined && from >= body.length) throw new Refusal(416, 'InvalidRange')
  if (first !== undefined) {
    response.statusCode = 206
    response.setHeader('content-range', `bytes ${from}-${to - 1}/${body.length}`)
  }
  response.setHeaders(new Map(Object.entries(headers)))
  response.setHeader('etag', etag).setHeader('last-modified', uploaded.toUTCString())
  response.setHeader('content-length', to - from).end(body.subarray(from, to))
}

/** `xml`: names the parts of the object. */
function joined({ parts, headers }: Upload, xml: string): Stored {
  const etags = textsIn(xml, 'ETag')
  const chosen = textsIn(xml, 'PartNumber').map((number, i) => {
    const part = parts.get(Number(number))
    if (part && part.etag === etags[i]) return part.body
    throw new Refusal(400, 'InvalidPart')
  })
  if (chosen.slice(0, -1).some((part) => part.length < PART_BYTES_MIN))
    throw new Refusal(400, 'EntityTooSmall')
  const digests = chosen.map((part) => createHash('md5').update(part).digest())
  const md5 = createHash('md5').update(Buffer.concat(digests)).digest('hex')
  return { ...storedFrom(Buffer.concat(chosen), headers), etag: `"${md5}-${chosen.length}"` }
}

function listOf(objects: ReadonlyMap<string, Stored>, query: URLSearchParams): string {
  const prefix = query.get('prefix') ?? ''
  const delimiter = query.get('delimiter')
  const after = query.get('continuation-token') ?? query.get('start-after') ?? ''
  const entries = new Map<string, string>()
  for (const [key, { etag, uploaded, body }] of [...objects].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const end = delimiter ? key.indexOf(delimiter, prefix.length) + 1 : 0
    const name = end > 0 ? key.slice(0, end) : key
    if (!key.startsWith(prefix) || name <= after) continue
    const details = `<LastModified>${uploaded.toISOString()}</LastModified><ETag>${etag.replaceAll('"', '&quot;')}</ETag><Size>${body.length}</Size>`
    const text = encodeURIComponent(name)
    entries.set(
      name,
      end > 0
        ? `<CommonPrefixes><Prefix>${text}</Prefix></CommonPrefixes>`
        : `<Contents><Key>${text}</Key>${details}</Contents>`,
    )
  }
  const page = [...entries].slice(0, Number(query.get('max-keys')))
  const isLast = page.length === entries.size
  const next = isLast ? '' : `<NextContinuationToken>${page.at(-1)![0]}</NextContinuationToken>`
  return `<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>${!isLast}</IsTruncated>${next}${page.map(([, xml]) => xml).join('')}</ListBucketResult>`
}

function textsIn(xml: string, name: string): string[] {
  const found = xml.matchAll(new RegExp(`<${name}>(.*?)</${name}>`, 'g'))
  return Array.from(found, ([, text]) =>
    text!.replace(/&#(\d+);/g, (_, code) => String.fromCodePoint(Number(code))),
  )
}
