/**
 * Bindings to remote services: R2 (any S3-compatible store), databases and Workers AI. Environment variables have
 * their addresses and credentials.
 */
import type { Wrangler } from './schema.ts'

export interface BucketSettings {
  readonly url: string
  readonly region: string
  readonly keyId: string
  readonly secret: string
  readonly bucket: string
}

export interface AiSettings {
  /** The API of the account's models. */
  readonly url: string
  readonly token: string
}

/** Looks up a variable or secret of the project. */
type Find = (variable: string) => string | undefined

/** The settings by binding, or the reason why there are none. */
type Settings<T> = Readonly<Record<string, T>> | string

/** Reads the variables that other S3 clients use. `name`: the name of the project. */
export function bucketsOf(data: Wrangler, name: string, find: Find): Settings<BucketSettings> {
  const names = ['AWS_ENDPOINT_URL_S3', 'AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']
  const [url, keyId, secret] = names.map(find)
  if (!url || !keyId || !secret) {
    return `R2 needs a store that speaks S3; set ${missingOf(names, find)}`
  }
  if (!isHttp(url)) return `AWS_ENDPOINT_URL_S3 ${NO_URL}`
  // R2 and MinIO know this region, too.
  const store = { url, keyId, secret, region: find('AWS_REGION') || 'us-east-1' }
  return Object.fromEntries(
    (data.r2_buckets ?? []).map(({ binding, bucket_name: bucket }) => {
      // The default name of wrangler.
      const own = `${name}-${binding.toLowerCase().replaceAll('_', '-')}`
      return [binding, { ...store, bucket: bucket ?? own }]
    }),
  )
}

/** Reads the variables that wrangler uses. */
export function aiOf({ ai, account_id: own }: Wrangler, find: Find): Settings<AiSettings> {
  const account = own || find('CLOUDFLARE_ACCOUNT_ID')
  const token = find('CLOUDFLARE_API_TOKEN')
  if (!account || !token) {
    const names = [...(own ? [] : ['CLOUDFLARE_ACCOUNT_ID']), 'CLOUDFLARE_API_TOKEN']
    return `Workers AI needs an account at Cloudflare; set ${missingOf(names, find)}`
  }
  const api = find('CLOUDFLARE_API_BASE_URL') || 'https://api.cloudflare.com/client/v4'
  if (!isHttp(api)) return `CLOUDFLARE_API_BASE_URL ${NO_URL}`
  return ai ? { [ai.binding]: { url: `${api}/accounts/${account}/ai`, token } } : {}
}

export function databaseVariable(binding: string): string {
  return `CLOUDFLARE_HYPERDRIVE_LOCAL_CONNECTION_STRING_${binding}`
}

/** The URLs of the Hyperdrive databases by binding, without those that are not set. */
export function databasesOf({ hyperdrive = [] }: Wrangler, find: Find): Record<string, string> {
  const found = hyperdrive.flatMap(({ binding, localConnectionString: own }) => {
    const url = find(databaseVariable(binding)) || own
    return url && URL.canParse(url) ? [[binding, url] as const] : []
  })
  return Object.fromEntries(found)
}

const NO_URL = 'must be a URL that begins with http:// or https://'

function isHttp(url: string): boolean {
  return /^https?:$/.test(URL.parse(url)?.protocol ?? '')
}

function missingOf(names: readonly string[], find: Find): string {
  const missing = names.filter((name) => !find(name))
  return missing.join(', ').replace(/, (?=\w+$)/, ' and ')
}
