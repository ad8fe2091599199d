import { outsideResponse } from '../http/external.ts'
import { type HttpMetadata, type Metadata, metadataIn, writeHttp } from './metadata.ts'
import type { Fields } from './store.ts'

export interface Range {
  readonly offset: number
  readonly length: number
}

export interface Details extends Metadata {
  readonly size: number
  readonly etag: string
  readonly uploaded: Date
  readonly version?: string | undefined
  /** Undefined: nothing was read. */
  readonly range?: Range
}

/** Checksums as bytes. `toJSON` returns them as hexadecimal text. */
class Checksums {
  readonly md5?: ArrayBuffer
  readonly #texts: Readonly<Record<string, string>>

  constructor(texts: Readonly<Record<string, string>>) {
    this.#texts = texts
    for (const [name, value] of Object.entries(texts)) {
      Reflect.set(this, name, new Uint8Array(Buffer.from(value, 'hex')).buffer)
    }
  }

  toJSON(): Readonly<Record<string, string>> {
    return this.#texts
  }
}

export class R2Object {
  readonly key: string
  readonly version: string
  readonly size: number
  readonly etag: string
  readonly httpEtag: string
  readonly checksums: Checksums
  readonly uploaded: Date
  readonly httpMetadata: HttpMetadata
  readonly customMetadata: Readonly<Record<string, string>>
  readonly storageClass: string
  readonly range?: Range

  constructor(key: string, details: Details) {
    const { etag, range, version } = details
    this.key = key
    this.version = version ?? etag
    this.size = details.size
    this.etag = etag
    this.httpEtag = `"${etag}"`
    // The ETag of a multipart upload is no MD5.
    const md5 = /^[\da-f]{32}$/.test(etag) ? { md5: etag } : {}
    this.checksums = new Checksums({ ...md5, ...details.checksums })
    this.uploaded = details.uploaded
    this.httpMetadata = details.httpMetadata
    this.customMetadata = details.customMetadata
    this.storageClass = details.storageClass
    if (range) this.range = range
  }

  writeHttpMetadata(headers: Headers): void {
    writeHttp(this.httpMetadata, headers)
  }
}

export class R2ObjectBody extends R2Object {
  readonly #response: Response

  constructor(key: string, details: Details, body: ReadableStream) {
    super(key, details)
    const { contentType } = details.httpMetadata
    const headers = contentType === undefined ? {} : { 'content-type': contentType }
    this.#response = outsideResponse(new Response(body, { headers }))
  }

  get body(): ReadableStream {
    return this.#response.body!
  }

  get bodyUsed(): boolean {
    return this.#response.bodyUsed
  }

  arrayBuffer(): Promise<ArrayBuffer> {
    return this.#response.arrayBuffer()
  }

  bytes(): Promise<Uint8Array> {
    return this.#response.bytes()
  }

  text(): Promise<string> {
    return this.#response.text()
  }

  json(): Promise<unknown> {
    return this.#response.json()
  }

  blob(): Promise<Blob> {
    return this.#response.blob()
  }
}

export function detailsIn(fields: Fields): Details & { readonly range: Range } {
  const length = Number(fields['content-length'] ?? 0)
  const [, from, size] = /^bytes (\d+)-\d+\/(\d+)$/.exec(fields['content-range'] ?? '') ?? []
  return {
    ...metadataIn(fields),
    size: size === undefined ? length : Number(size),
    etag: plainEtag(fields['etag']),
    uploaded: new Date(fields['last-modified'] ?? 0),
    version: fields['x-amz-version-id'],
    range: { offset: Number(from ?? 0), length },
  }
}

export function plainEtag(etag = ''): string {
  return etag.replace(/^(?:W\/)?"(.*)"$/, '$1')
}
