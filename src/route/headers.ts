/** Headers, as routes read and edit them. */

/** node:http2 takes a flat list instead, in which names and values alternate. */
export type HeaderPairs = readonly (readonly [string, string])[]

/** The headers of a request or response. `name`: in lower case, except for `add`. */
export interface HeaderFields {
  has(name: string): boolean
  /** The first value. */
  get(name: string): string | undefined
  /** All values, joined. */
  list(name: string): string | undefined
  pairs(): HeaderPairs
  add(name: string, value: string): void
  remove(name: string): void
}

/** The name of a header or a method (RFC 9110 §5.6.2). */
export const TOKEN = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/
/** Also a token (RFC 6265 §4.1.1). */
export const COOKIE_NAME = TOKEN

export const SAME_SITE = { strict: 'Strict', lax: 'Lax', none: 'None' } as const

/** Headers that frame a message or belong to the connection. Only the front writes them. */
export const OWN_HEADERS =
  /^(connection|content-length|transfer-encoding|keep-alive|upgrade|http2-settings|trailer|te|aries-.*)$/i

/** Headers that frameworks and libraries believe to come from a proxy or CDN. Most name its client. */
export const PROXY_CLAIM_NAMES = [
  'cf-connecting-ip',
  'cf-connecting-ipv6',
  'cf-pseudo-ipv4',
  'client-ip',
  'cloudfront-viewer-address',
  'do-connecting-ip',
  'fastly-client-ip',
  'fly-client-ip',
  'forwarded-for',
  'proxy-client-ip',
  'true-client-ip',
  'wl-proxy-client-ip',
  'x-appengine-user-ip',
  'x-azure-clientip',
  'x-azure-socketip',
  'x-client-ip',
  'x-cluster-client-ip',
  'x-envoy-external-address',
  'x-forwarded',
  'x-original-forwarded-for',
  'x-real-ip',
  'x-vercel-forwarded-for',
  // Frameworks take them for the path, which the guards of routes have not seen.
  'x-original-url',
  'x-rewrite-url',
  // CGI makes it the variable `HTTP_PROXY`, to which programs send their own requests.
  'proxy',
]

/** For responses with a cookie of the front: some caches would give it to other clients. */
export const COOKIE_OF_ONE = ['Cache-Control', 'no-cache="Set-Cookie"'] as const

/** Adds a header line, unless it exists already. */
export function withLine(headers: HeaderPairs, name: string, value: string): HeaderPairs {
  const lower = name.toLowerCase()
  const isPresent = headers.some((line) => line[0].toLowerCase() === lower && line[1] === value)
  return isPresent ? headers : [...headers, [name, value]]
}
