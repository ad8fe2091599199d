import { createHash } from 'node:crypto'
import { toInteger, toText, wrongType } from '../http/arguments.ts'
import { callExternal } from '../http/external.ts'
import { type ContentLike, contentOf } from './content.ts'
import { plainEtag, R2Object } from './object.ts'
import { headOf } from './requests.ts'
import { type BucketStore, StoreError } from './store.ts'
import { escaped, textIn } from './xml.ts'

const COMPLETE = 'completeMultipartUpload'
const PARTS_MAX = 10_000

interface UploadedPart {
  readonly partNumber: number
  readonly etag: string
}

export class R2MultipartUpload {
  readonly key: string
  readonly uploadId: string
  readonly #store: BucketStore

  constructor(store: BucketStore, key: string, uploadId: string) {
    this.#store = store
    this.key = key
    this.uploadId = uploadId
  }

  async uploadPart(number: number, value: ContentLike): Promise<UploadedPart> {
    const partNumber = partNumberOf(number)
    if (value === null || value === undefined) throw wrongType('value', 'ReadableStream or bytes')
    const content = contentOf(value)
    const { key, uploadId } = this
    return callExternal(async () => {
      const { length, body } = await content()
      const headers = await this.#store.send({
        name: 'uploadPart',
        method: 'PUT',
        key,
        query: { partNumber: String(partNumber), uploadId },
        headers: { 'content-length': String(length) },
        body,
      })
      return { partNumber, etag: plainEtag(headers['etag']) }
    })
  }

  async abort(): Promise<void> {
    const { key, uploadId } = this
    const query = { uploadId }
    try {
      await callExternal(() => this.#store.send({ name: 'abort', method: 'DELETE', key, query }))
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'NoSuchUpload')) throw error
    }
  }

  async complete(given: readonly UploadedPart[]): Promise<R2Object> {
    if (!Array.isArray(given)) throw wrongType('uploadedParts', 'Array')
    const parts = given
      .map(({ partNumber, etag }) => ({ partNumber: partNumberOf(partNumber), etag: toText(etag) }))
      .sort((a, b) => a.partNumber - b.partNumber)
    return callExternal(async () => {
      const etag = await this.#join(parts)
      // The result has no size and no metadata.
      const stored = await headOf(this.#store, COMPLETE, this.key)
      if (stored?.etag === etag) return new R2Object(this.key, stored)
      const why =
        'the multipart upload has ended, but meanwhile another object was stored under its key, or the key was deleted'
      throw new StoreError(COMPLETE, 'ObjectChanged', why)
    })
  }

  /** Resolves with the ETag of the object. */
  async #join(parts: readonly UploadedPart[]): Promise<string> {
    const { key, uploadId } = this
    const texts = parts.map(({ partNumber, etag }) => {
      return `<Part><PartNumber>${partNumber}</PartNumber><ETag>${escaped(`"${etag}"`)}</ETag></Part>`
    })
    const body = Buffer.from(`<CompleteMultipartUpload>${texts.join('')}</CompleteMultipartUpload>`)
    try {
      const request = { name: COMPLETE, method: 'POST', key, query: { uploadId }, body }
      return plainEtag(textIn(await this.#store.document(request), 'ETag') ?? etagOf(parts))
    } catch (error) {
      // An attempt whose response was lost may have completed the upload, which the store then no longer knows.
      if (!(error instanceof StoreError && error.mayBeApplied)) throw error
      const etag = etagOf(parts)
      if ((await headOf(this.#store, COMPLETE, key))?.etag === etag) return etag
      throw error
    }
  }
}

function partNumberOf(given: unknown): number {
  const number = toInteger(given)
  if (number >= 1 && number <= PARTS_MAX) return number
  throw new TypeError(
    `Part number must be between 1 and ${PARTS_MAX} (inclusive). Actual value was: ${number}`,
  )
}

/** The ETag that S3 gives to an object of these parts. */
function etagOf(parts: readonly UploadedPart[]): string {
  const digests = Buffer.concat(parts.map(({ etag }) => Buffer.from(etag, 'hex')))
  return `${createHash('md5').update(digests).digest('hex')}-${parts.length}`
}
