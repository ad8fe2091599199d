/** Converts the metadata of R2 objects to headers of S3 and back. */
import { parseJson } from '../../base/json.ts'
import { toDate, toOptions, toText } from '../http/arguments.ts'
import { encodedWord, textOfBytes, textOfWords } from './header-text.ts'
import type { Fields } from './store.ts'

type Texts = Readonly<Record<string, string>>

export interface HttpMetadata {
  readonly contentType?: string
  readonly contentLanguage?: string
  readonly contentDisposition?: string
  readonly contentEncoding?: string
  readonly cacheControl?: string
  readonly cacheExpiry?: Date
}

const HTTP: Readonly<Record<keyof HttpMetadata, string>> = {
  contentType: 'content-type',
  contentLanguage: 'content-language',
  contentDisposition: 'content-disposition',
  contentEncoding: 'content-encoding',
  cacheControl: 'cache-control',
  cacheExpiry: 'expires',
}
const HTTP_NAMES = Object.keys(HTTP) as (keyof HttpMetadata)[]

export interface Metadata {
  readonly httpMetadata: HttpMetadata
  readonly customMetadata: Texts
  readonly storageClass: string
  /** As hexadecimal text, by the name of the algorithm. */
  readonly checksums: Texts
  /** Lets a put with conditions recognize its own object, if the response of the store was lost. */
  readonly putId?: string | undefined
}

export interface MetadataInit {
  readonly httpMetadata?: HttpMetadata | Headers
  readonly customMetadata?: Texts
  readonly storageClass?: string
}

const CUSTOM = 'x-amz-meta-'
/** Metadata as JSON that headers cannot represent: names with capital letters, and values with special characters. */
const REST = `${CUSTOM}r2`
/** Limit of S3 and MinIO for the names and values of these headers together. */
const CUSTOM_BYTES_MAX = 2_048
/** S3's default for objects without a type. */
const NO_TYPE = 'binary/octet-stream'
const CLASS = 'x-amz-storage-class'
const RARELY_READ = { name: 'InfrequentAccess', inS3: 'STANDARD_IA' }

export function metadataOf(init: MetadataInit, checksums: Texts = {}): Metadata {
  const { httpMetadata, customMetadata, storageClass } = init
  const custom = Object.entries(toOptions(customMetadata, 'customMetadata'))
  return {
    httpMetadata:
      httpMetadata instanceof Headers
        ? httpIn((name) => httpMetadata.get(name) ?? undefined)
        : httpOf(toOptions(httpMetadata, 'httpMetadata')),
    customMetadata: Object.fromEntries(custom.map(([name, value]) => [name, toText(value)])),
    storageClass: toText(storageClass ?? 'Standard'),
    checksums,
  }
}

function httpOf(init: HttpMetadata): HttpMetadata {
  const given = HTTP_NAMES.filter((name) => init[name] !== undefined && init[name] !== null)
  return Object.fromEntries(
    given.map((name) => [name, (name === 'cacheExpiry' ? toDate : toText)(init[name], name)]),
  )
}

export function headersOf(metadata: Metadata): Fields {
  const { httpMetadata, customMetadata, storageClass, checksums, putId } = metadata
  const fields = new Map([[HTTP.contentType, NO_TYPE]])
  const rest = Object.entries(checksums).map(([name, value]) => [`checksum:${name}`, value])
  if (putId !== undefined) rest.push(['put:id', putId])
  for (const name of HTTP_NAMES) {
    const given = httpMetadata[name]
    if (given === undefined) continue
    const value = given instanceof Date ? given.toUTCString() : given
    if (isCarried(value)) fields.set(HTTP[name], value)
    else rest.push([`http:${name}`, value])
  }
  for (const [name, value] of Object.entries(customMetadata)) {
    const field = CUSTOM + name
    if (/^[a-z\d-]+$/.test(name) && field !== REST && isCarried(value)) fields.set(field, value)
    else rest.push([`custom:${name}`, value])
  }
  if (rest.length > 0) fields.set(REST, restField(JSON.stringify(Object.fromEntries(rest)), fields))
  if (storageClass === RARELY_READ.name) fields.set(CLASS, RARELY_READ.inS3)
  return Object.fromEntries(fields)
}

export function metadataIn(fields: Fields): Metadata {
  const rest = Object.entries(restIn(fields[REST]))
  const restOf = (kind: string): [string, string][] => {
    const own = rest.filter(([name]) => name.startsWith(`${kind}:`))
    return own.map(([name, value]) => [name.slice(kind.length + 1), value])
  }
  const http = httpIn((name) => (fields[name] === NO_TYPE ? undefined : fields[name]))
  const custom = Object.entries(fields).filter(([name]) => name.startsWith(CUSTOM) && name !== REST)
  return {
    httpMetadata: { ...http, ...Object.fromEntries(restOf('http')) },
    customMetadata: Object.fromEntries([
      ...custom.map(([name, value]) => [
        name.slice(CUSTOM.length),
        textOfWords(textOfBytes(value)),
      ]),
      ...restOf('custom'),
    ]) as Texts,
    storageClass: storageClassOf(fields[CLASS]),
    checksums: Object.fromEntries(restOf('checksum')),
    putId: restOf('put')[0]?.[1],
  }
}

export function storageClassOf(inS3: string | undefined): string {
  return inS3 === RARELY_READ.inS3 ? RARELY_READ.name : 'Standard'
}

export function writeHttp(metadata: HttpMetadata, headers: Headers): void {
  for (const name of HTTP_NAMES) {
    const value = metadata[name]
    if (value === undefined) continue
    const text = value instanceof Date ? value.toUTCString() : value
    // Node only accepts latin1, so the UTF-8 bytes are passed as latin1 characters.
    headers.set(HTTP[name], Buffer.from(text).toString('latin1'))
  }
}

function httpIn(field: (name: string) => string | undefined): HttpMetadata {
  const found = HTTP_NAMES.flatMap((name) => {
    const value = field(HTTP[name])
    if (value === undefined) return []
    return [
      [
        name,
        name === 'cacheExpiry' ? new Date(Date.parse(value) || 0) : textOfBytes(value),
      ] as const,
    ]
  })
  return Object.fromEntries(found)
}

/** Another program may use the same name for other metadata. */
function restIn(text = '{}'): Texts {
  return Object(parseJson(textOfWords(text))) as Texts
}

/** Multiple spaces are excluded, because signatures of S3 collapse them, and `=?`, because S3 decodes what follows. */
function isCarried(value: string): boolean {
  return /^[!-~]+(?: [!-~]+)*$/.test(value) && !value.includes('=?')
}

/** With escapes, which other programs can read as JSON. They take six bytes for a letter, so Base64 is used if they do not fit. */
function restField(json: string, others: ReadonlyMap<string, string>): string {
  const escaped = json.replace(/[^ -~]|(?<==)\?|(?<= ) /g, (sign) => {
    return `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`
  })
  const custom = [...others, [REST, escaped] as const].filter(([name]) => name.startsWith(CUSTOM))
  if (custom.flat().join('').length <= CUSTOM_BYTES_MAX) return escaped
  const encoded = encodedWord(json)
  return encoded.length < escaped.length ? encoded : escaped
}
