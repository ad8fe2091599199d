/** R2: `env.BUCKET`, on any store with the S3 API. */
import { createHash } from 'node:crypto'
import { toOptions, toText } from '../http/arguments.ts'
import { setLength } from '../http/body-length.ts'
import { callExternal } from '../http/external.ts'
import type { BucketSettings } from '../wrangler/remote.ts'
import { ConditionalPuts } from './conditional-puts.ts'
import { conditionsOf, isMet, type OnlyIf } from './conditions.ts'
import {
  type ChecksumInit,
  type Content,
  type ContentLike,
  checksumIn,
  contentOf,
  verified,
} from './content.ts'
import { includesMetadata, type ListOptions, listedIn, type ObjectList, queryOf } from './list.ts'
import { headersOf, type MetadataInit, metadataOf } from './metadata.ts'
import { detailsIn, R2Object, R2ObjectBody } from './object.ts'
import { type RangeInit, rangeOf } from './range.ts'
import { headOf, putObject } from './requests.ts'
import { type Answer, BucketStore, endAnswer, StoreError } from './store.ts'
import { R2MultipartUpload } from './upload.ts'
import { escaped, textIn } from './xml.ts'

interface GetOptions {
  readonly onlyIf?: OnlyIf
  readonly range?: RangeInit
}

interface PutOptions extends MetadataInit, ChecksumInit {
  readonly onlyIf?: OnlyIf
}

/** Most keys that S3 deletes in one request. */
const DELETES_MAX = 1_000

/** Ends downloads whose body was garbage-collected. */
const abandoned = new FinalizationRegistry(endAnswer)

export class R2Bucket {
  readonly #store: BucketStore
  readonly #conditional: ConditionalPuts

  constructor(settings: BucketSettings) {
    this.#store = new BucketStore(settings)
    this.#conditional = new ConditionalPuts(this.#store)
  }

  async head(name: string): Promise<R2Object | null> {
    const key = toText(name)
    return callExternal(() => this.#head('head', key))
  }

  /** Returns the object without a body if the conditions do not hold. */
  async get(name: string, given?: GetOptions): Promise<R2Object | null> {
    const key = toText(name)
    const options = optionsOf(given)
    const conditions = conditionsOf(options.onlyIf)
    const range = rangeOf(options.range)
    const isOfClient = options.range instanceof Headers
    return callExternal(async () => {
      if (conditions) {
        // Checked first without the content, because conditional reads usually revalidate a cached copy.
        const stored = await this.#head('get', key)
        if (!stored || !isMet(conditions, stored)) return stored
      }
      const answer = await this.#read(key, range).catch((error: unknown) => {
        if (isOfClient && codeOf(error) === 'InvalidRange') return this.#read(key, undefined)
        throw error
      })
      if (!answer) return null
      const details = detailsIn(answer.headers)
      if (conditions && !isMet(conditions, details)) {
        // It has changed since the first check.
        endAnswer(answer)
        return new R2Object(key, details)
      }
      const body = ReadableStream.from(answer.body) as ReadableStream<Uint8Array>
      abandoned.register(body, answer)
      setLength(body, details.range.length)
      return new R2ObjectBody(key, details, body)
    })
  }

  /** Resolves with null if the conditions do not hold. */
  async put(name: string, value: ContentLike, given?: PutOptions): Promise<R2Object | null> {
    const key = toText(name)
    const options = optionsOf(given)
    const conditions = conditionsOf(options.onlyIf)
    const checksum = checksumIn(options)
    const metadata = metadataOf(options, checksum && { [checksum.algorithm]: checksum.expected })
    const unchecked = contentOf(value)
    const content = async (): Promise<Content> =>
      checksum ? verified(await unchecked(), checksum) : unchecked()
    return callExternal(async () => {
      const details = conditions
        ? await this.#conditional.put(key, { conditions, metadata, content })
        : await putObject(this.#store, key, { metadata, content: await content() })
      return details && new R2Object(key, details)
    })
  }

  async delete(names: string | readonly string[]): Promise<void> {
    const keys = Array.isArray(names) ? Array.from(names, toText) : toText(names)
    await callExternal(() => (Array.isArray(keys) ? this.#deleteAll(keys) : this.#delete(keys)))
  }

  async list(given?: ListOptions): Promise<ObjectList> {
    const options = toOptions(given, 'options')
    const isFull = includesMetadata(options)
    const query = queryOf(options)
    return callExternal(async () => {
      const listed = listedIn(await this.#store.document({ name: 'list', key: null, query }))
      if (!isFull) return listed
      const objects = await Promise.all(listed.objects.map(({ key }) => this.#head('list', key)))
      return { ...listed, objects: objects.filter((object) => object !== null) }
    })
  }

  async createMultipartUpload(name: string, given?: MetadataInit): Promise<R2MultipartUpload> {
    const key = toText(name)
    const headers = headersOf(metadataOf(optionsOf(given)))
    const query = { uploads: '' }
    const xml = await callExternal(() =>
      this.#store.document({ name: 'createMultipartUpload', method: 'POST', key, query, headers }),
    )
    return this.resumeMultipartUpload(key, textIn(xml, 'UploadId') ?? '')
  }

  resumeMultipartUpload(key: string, uploadId: string): R2MultipartUpload {
    // Some stores would take the requests of an upload without an id for those of the object itself.
    const id = toText(uploadId ?? '')
    if (id === '') throw new TypeError('The uploadId of a multipart upload must not be empty.')
    return new R2MultipartUpload(this.#store, toText(key), id)
  }

  async #head(name: string, key: string): Promise<R2Object | null> {
    const details = await headOf(this.#store, name, key)
    return details ? new R2Object(key, details) : null
  }

  async #read(key: string, range: string | undefined): Promise<Answer | null> {
    const headers = range === undefined ? {} : { range }
    try {
      return await this.#store.read({ name: 'get', key, headers })
    } catch (error) {
      if (codeOf(error) === 'NoSuchKey') return null
      throw error
    }
  }

  async #delete(key: string): Promise<void> {
    try {
      await this.#store.send({ name: 'delete', method: 'DELETE', key })
    } catch (error) {
      if (codeOf(error) !== 'NoSuchKey') throw error
    }
  }

  async #deleteAll(keys: readonly string[]): Promise<void> {
    for (let from = 0; from < keys.length; from += DELETES_MAX) {
      const objects = keys
        .slice(from, from + DELETES_MAX)
        .map((key) => `<Object><Key>${escaped(key)}</Key></Object>`)
      const body = Buffer.from(`<Delete><Quiet>true</Quiet>${objects.join('')}</Delete>`)
      const headers = { 'content-md5': createHash('md5').update(body).digest('base64') }
      const query = { delete: '' }
      await this.#store.document({
        name: 'delete',
        method: 'POST',
        key: null,
        query,
        headers,
        body,
      })
    }
  }
}

function codeOf(error: unknown): string | undefined {
  return error instanceof StoreError ? error.code : undefined
}

function optionsOf<T extends object>(given: T | undefined): Partial<T> {
  const options = toOptions(given, 'options')
  if (Reflect.get(options, 'ssecKey') === undefined) return options
  throw new TypeError(
    'ssecKey is not supported; encrypt the content yourself, or turn on encryption in the S3 store',
  )
}
