/** The requests for one object that several methods need. */
import type { Content } from './content.ts'
import { headersOf, type Metadata } from './metadata.ts'
import { type Details, detailsIn, plainEtag } from './object.ts'
import { type BucketStore, type Fields, isAbsent } from './store.ts'

/** Undefined: there is no such object. `name`: the method of the binding, for errors. */
export async function headOf(
  store: BucketStore,
  name: string,
  key: string,
): Promise<Details | undefined> {
  try {
    return detailsIn((await store.read({ name, method: 'HEAD', key })).headers)
  } catch (error) {
    if (isAbsent(error)) return undefined
    throw error
  }
}

interface Put {
  readonly metadata: Metadata
  readonly content: Content
  readonly headers?: Fields
}

export async function putObject(store: BucketStore, key: string, put: Put): Promise<Details> {
  const { metadata } = put
  const { length, body } = put.content
  const headers = { ...headersOf(metadata), 'content-length': String(length), ...put.headers }
  const answered = await store.send({ name: 'put', method: 'PUT', key, headers, body })
  const { etag, date, 'x-amz-version-id': version } = answered
  const uploaded = date === undefined ? new Date() : new Date(date)
  return { ...metadata, size: length, etag: plainEtag(etag), uploaded, version }
}
