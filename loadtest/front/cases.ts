/** The kinds of traffic that the benchmark `front` measures. */

export const SMALL_BYTES = 100

/** What a client does: its listener, its protocol, and the request that it repeats. */
export interface Case {
  /** Stable, because it identifies the rows of `--json`. */
  readonly name: string
  readonly listener: 'http' | 'https' | 'tcp'
  readonly speaks: 'http1' | 'h2' | 'websocket' | 'echo'
  /** The path of the request. It determines the size of the origin's answer. */
  readonly path: string
  /** The size of the body sent by POST. */
  readonly uploadBytes: number
  /** Uses a new connection for each request, which the server closes after its answer. */
  readonly closes: boolean
  readonly connections: number
  /** Concurrent requests on one connection. */
  readonly streams: number
  /** The proxy itself has the file. */
  readonly isFile: boolean
  /** The client has the file, and asks whether it has changed. */
  readonly isKnown: boolean
  /** Further header lines. */
  readonly headers: readonly string[]
}

export const BASE: Case = {
  name: '',
  listener: 'http',
  speaks: 'http1',
  path: '/small',
  uploadBytes: 0,
  closes: false,
  connections: 64,
  streams: 1,
  isFile: false,
  isKnown: false,
  headers: [],
}

/** The files that the proxies have, by name. */
export const FILES: Readonly<Record<string, number>> = {
  'page.html': 7_000,
  'image.png': 1_048_576,
}
const PAGE: Case = { ...BASE, path: '/files/page.html', isFile: true }

/** What Chromium sends for a page that it reloads. */
const OF_BROWSER = [
  'Cache-Control: max-age=0',
  'sec-ch-ua: "Chromium";v="142", "Not_A Brand";v="99"',
  'sec-ch-ua-mobile: ?0',
  'sec-ch-ua-platform: "Linux"',
  'Upgrade-Insecure-Requests: 1',
  'User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/142.0.0.0 Safari/537.36',
  'Accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,image/apng,*/*;q=0.8',
  'Sec-Fetch-Site: none',
  'Sec-Fetch-Mode: navigate',
  'Sec-Fetch-User: ?1',
  'Sec-Fetch-Dest: document',
  'Accept-Encoding: gzip, deflate, br, zstd',
  'Accept-Language: en-GB,en;q=0.9,de;q=0.8',
]

/** A session, and what a tool for analytics adds. HTTP/2 clients send each in a field of its own. */
const COOKIES = [
  `Cookie: session=${'s'.repeat(64)}`,
  'Cookie: _ga=GA1.1.1234567890.1767225600',
  'Cookie: _ga_ABCDEF1234=GS2.1.s1767225600$o1$g1$t1767225660$j0$l0$h0',
  'Cookie: theme=dark',
]
export const H2: Case = { ...BASE, listener: 'https', speaks: 'h2' }

export const CASES: readonly Case[] = [
  { ...BASE, name: 'small' },
  { ...BASE, name: 'small, 256 clients', connections: 256 },
  { ...BASE, name: '64 KiB', path: '/large' },
  { ...BASE, name: '1 MiB', path: '/huge', connections: 16 },
  { ...BASE, name: 'upload 64 KiB', path: '/upload', uploadBytes: 65_536 },
  { ...BASE, name: 'new connection', closes: true },
  { ...BASE, name: 'TLS', listener: 'https' },
  { ...BASE, name: 'new TLS connection', listener: 'https', closes: true, connections: 16 },
  { ...H2, name: 'h2', connections: 8, streams: 8 },
  { ...H2, name: 'h2, 1 stream' },
  { ...H2, name: 'h2, 10 streams', connections: 16, streams: 10 },
  {
    ...H2,
    name: 'h2, browser',
    connections: 16,
    streams: 10,
    headers: [...OF_BROWSER, ...COOKIES],
  },
  { ...H2, name: 'h2, 64 KiB', path: '/large', connections: 16, streams: 4 },
  { ...BASE, name: 'WebSocket echo', speaks: 'websocket', path: '/echo' },
  { ...PAGE, name: 'file, 304', isKnown: true },
  { ...PAGE, name: 'file, 304, browser', isKnown: true, headers: OF_BROWSER },
  { ...PAGE, name: 'file, 7 KB' },
  { ...PAGE, name: 'file, 1 MiB', path: '/files/image.png', connections: 16 },
  { ...BASE, name: 'TCP', listener: 'tcp', speaks: 'echo' },
]
