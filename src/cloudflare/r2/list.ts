import { optional, toInteger, toText, wrongType } from '../http/arguments.ts'
import { isProbe } from './conditional-puts.ts'
import { storageClassOf } from './metadata.ts'
import { plainEtag, R2Object } from './object.ts'
import { partsIn, textIn } from './xml.ts'

const PAGE_MAX = 1_000
/** Page size of lists with metadata, which need one request for each object. */
const WITH_METADATA_MAX = 100

export interface ListOptions {
  readonly prefix?: string
  readonly delimiter?: string
  readonly cursor?: string
  readonly startAfter?: string
  readonly limit?: number
  readonly include?: readonly ('httpMetadata' | 'customMetadata')[]
}

export interface ObjectList {
  readonly objects: R2Object[]
  readonly truncated: boolean
  readonly cursor?: string
  readonly delimitedPrefixes: string[]
}

/** Whether the list needs the metadata of its objects. */
export function includesMetadata({ include = [] }: ListOptions): boolean {
  if (!Array.isArray(include)) throw wrongType('include', 'Array')
  for (const name of include) {
    if (name === 'httpMetadata' || name === 'customMetadata') continue
    throw new RangeError(`Unsupported include value ${name}`)
  }
  return include.length > 0
}

export function queryOf(options: ListOptions): Record<string, string> {
  const [prefix, delimiter, cursor, startAfter] = (
    ['prefix', 'delimiter', 'cursor', 'startAfter'] as const
  ).map((name) => toText(options[name] ?? ''))
  const asked = optional(options.limit ?? undefined, toInteger) ?? -1
  // At Cloudflare, -1 stands for no limit.
  const wanted = asked === -1 ? PAGE_MAX : asked
  const limit = includesMetadata(options) ? Math.min(wanted, WITH_METADATA_MAX) : wanted
  if (limit < 1 || limit > PAGE_MAX) {
    throw new Error(
      `list: MaxKeys params must be positive integer <= ${PAGE_MAX}. (InvalidMaxKeys)`,
    )
  }
  return {
    'list-type': '2',
    'encoding-type': 'url',
    'max-keys': String(limit),
    ...(prefix && { prefix }),
    ...(delimiter && { delimiter }),
    ...(startAfter && { 'start-after': startAfter }),
    ...(cursor && { 'continuation-token': cursor }),
  }
}

export function listedIn(xml: string): ObjectList {
  // Names are URL-encoded, because XML cannot contain all characters. Not every store does so.
  const isEncoded = textIn(xml, 'EncodingType') === 'url'
  const nameIn = (part: string, name: string): string => {
    const found = textIn(part, name) ?? ''
    return isEncoded ? decodeURIComponent(found.replaceAll('+', ' ')) : found
  }
  const cursor = textIn(xml, 'NextContinuationToken')
  return {
    objects: partsIn(xml, 'Contents')
      .filter((part) => !isProbe(nameIn(part, 'Key')))
      .map((part) => {
        return new R2Object(nameIn(part, 'Key'), {
          size: Number(textIn(part, 'Size')),
          etag: plainEtag(textIn(part, 'ETag')),
          uploaded: new Date(textIn(part, 'LastModified') ?? 0),
          httpMetadata: {},
          customMetadata: {},
          storageClass: storageClassOf(textIn(part, 'StorageClass')),
          checksums: {},
        })
      }),
    truncated: textIn(xml, 'IsTruncated') === 'true',
    ...(cursor !== undefined && { cursor }),
    delimitedPrefixes: partsIn(xml, 'CommonPrefixes').map((part) => nameIn(part, 'Prefix')),
  }
}
