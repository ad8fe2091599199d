/** The clients and servers that are drawn. A trait that is absent means the most ordinary behaviour. */
import type { Dice } from '../search.ts'
import { shorter } from '../shrink.ts'
import { FILES, ROUTES, type RouteName, SUBJECTS } from './proxies.ts'

/** For each trait, how likely it is and the values that it can have. */
type Table = Record<string, readonly [number, readonly unknown[]]>
type Traits<T extends Table> = { -readonly [Name in keyof T]?: T[Name][1][number] | undefined }

const words = (text: string): string[] => text.trim().split(/\s*\|\s*/)
/** Around the buffers of the three, and around their limits for small bodies. */
const BYTES = [1, 2, 100, 100, 1_500, 4_096, 16_384, 20_000, 65_536, 65_537, 300_000, 1_500_000]
/** The longer ones outlast a hasty time limit. */
const PAUSES_MS = [5, 5, 30, 30, 200, 200, 1_300]
const DATE = 'Tue, 01 Dec 2020 10:00:00 GMT'

const MESSAGE = {
  bytes: [0.6, BYTES],
  chunks: [0.35, ['plain', 'plain', 'padded', 'with extensions', 'with trailers']],
  pieces: [0.4, [2, 3, 9]],
  /** Sends a piece only when the one before has arrived. */
  lockstep: [0.4, [true]],
  pauseMs: [0.15, PAUSES_MS],
  /** Writes all but the content in so many bytes at a time. */
  dribbles: [0.08, [1, 7, 40]],
  isOld: [0.1, [true]],
  bareLf: [0.04, [true]],
  readsAfterMs: [0.06, PAUSES_MS],
  /** In the middle of its body; without a body, instead of its head. */
  quits: [0.07, ['close', 'reset']],
} as const
const REQUEST = {
  ...MESSAGE,
  method: [0.6, words('POST | POST | PUT | HEAD | HEAD | DELETE | OPTIONS | PATCH | PROPFIND')],
  path: [
    0.3,
    words(
      "a%20b | a%2Fb | a//b | a;v=1 | a/ | ? | ?a=1&a=%zz | ?q=m\xc3\xbcller | ?a[]={^} | ~a:@!$'(*)",
    ),
  ],
  host: [
    0.15,
    words('a.example:80 | a.example:443 | a.example:8080 | A.Example | a.example. | [::1]'),
  ],
  login: [0.25, ['Bearer t', 'NTLM TlRM', 'Negotiate YII']],
  form: [0.08, ['absolute', 'without host', 'host twice']],
  expects: [0.15, ['and waits', 'and waits', 'and sends']],
  /** What follows the message. */
  tail: [0.05, ['\r\n', '\r\n\r\n', '\n']],
  /** When the server has begun its answer. */
  leaves: [0.05, ['close', 'reset']],
  upgrade: [0.1, words('websocket | websocket | WebSocket | tcp | TLS/1.2 | h2c')],
} as const
const RESPONSE = {
  ...MESSAGE,
  status: [
    0.4,
    words(
      '201 Created | 204 No Content | 206 Partial | 301 Moved | 304 Not Modified | 401 No | 404 | 413 Large | 500 Oops | 503 Busy | 200 | 299 Tr\xe8s bien | 999 Denied',
    ),
  ],
  interim: [0.12, ['100 Continue', '100 Continue', '102 Processing', '103 Early Hints']],
  endsByClose: [0.1, [true]],
  /** Before it has read the body. */
  isEarly: [0.12, [true]],
  /** Only the first attempt meets the status or the end that was drawn. */
  recovers: [0.5, [true]],
} as const
const CLIENT = {
  tls: [0.3, ['TLSv1.2', 'TLSv1.3']],
  subject: [0.3, SUBJECTS],
  h2: [0.25, [true]],
  /** The addresses in the PROXY header of a balancer before the proxy. */
  balancer: [
    0.2,
    words(
      'TCP4 192.0.2.7 192.0.2.1 | TCP6 2001:db8::7 2001:db8::1 | TCP6 2001:db8::7 ::ffff:192.0.2.1 | TCP6 ::ffff:192.0.2.7 2001:db8::1',
    ),
  ],
  /** Between the connection and its first byte. */
  silentMs: [0.1, [...PAUSES_MS, 11_000]],
  /** The same for a server's handshake. */
  acceptsAfterMs: [0.8, PAUSES_MS],
  pipelines: [0.15, [true]],
  halfCloses: [0.08, [true]],
  /** So many clients do the same. Only the first sends `Authorization`. */
  clients: [0.3, [2, 3, 6]],
  together: [0.5, [true]],
} as const
/** `…` stands for 6,000 letters. */
const REQUEST_FIELDS = words(`
  Connection: close | Connection: keep-alive | connection: Keep-Alive, TE\nTE: trailers | Accept-Encoding: gzip
  | Cookie: a=1\nCookie: b=2 | Cookie: big=… | X-Empty: | X-Twice: 1\nX-Twice: 2 | x-space:\t a  b \t
  | X-Name: m\xfcller | X_Under: 1 | X.Dot: 1
  | Via: 1.1 cache
  | Max-Forwards: 0 | Proxy-Connection: keep-alive | Keep-Alive: 300 | Content-Type: application/json | Cache-Control: no-cache`)
const CLAIMS = words(`
  X-Forwarded-For: 198.51.100.1 | X-Forwarded-Host: other.test | Forwarded: host=other.test`)
const CONDITIONS = words(`
  Range: bytes=0-0 | Range: bytes=10- | Range: bytes=-20 | Range: bytes=0-1048575 | Range: bytes=0-9,50-59 | Range: bytes=50-59, 0-54
  | Range: bytes=9999999- | Range: bytes=9-1 | Range: lines=1-2 | Range: bytes=10-\nIf-Range: ${DATE} | Range: bytes=10-\nIf-Range: "old"
  | If-Modified-Since: ${DATE} | If-Modified-Since: yesterday | If-Unmodified-Since: Sat, 01 Jan 2000 00:00:00 GMT
  | If-None-Match: * | If-None-Match: "old" | If-Match: * | If-Match: "old"`)
const TYPES = ['Content-Type: text/plain', 'Content-Type: application/zip']
const RESPONSE_FIELDS = words(`
  Connection: close | Connection: keep-alive\nKeep-Alive: timeout=5 | Set-Cookie: a=1\nSet-Cookie: b=2; Expires=${DATE}
  | Content-Type: text/plain | Content-Type: application/zip | Content-Type: text/event-stream | ETag: "v1" | Last-Modified: ${DATE}
  | Location: /there | Location: http://a.example/there | X-Empty: | X-Name: m\xfcller | X-Big: … | X_Under: 1
  | Vary: Cookie | Cache-Control: no-transform | WWW-Authenticate: NTLM | Retry-After: 1 | Accept-Ranges: bytes | Upgrade: h2`)

type Fields = { fields?: string[] }
export type Message = Traits<typeof MESSAGE> & Fields
export interface Exchange {
  readonly request: Traits<typeof REQUEST> & Fields
  readonly response: Traits<typeof RESPONSE> & Fields
}
/** Of a raw connection, or after an upgrade. */
export interface Turn {
  readonly by: 'client' | 'server'
  readonly does: number | 'close' | 'reset'
}
export type Case = Traits<typeof CLIENT> & {
  readonly route: RouteName
  readonly exchanges: readonly Exchange[]
  readonly turns: readonly Turn[]
}

export function draw(dice: Dice): Case {
  const route = dice.chance(0.25) ? 'plain' : dice.pick(Object.keys(ROUTES) as RouteName[])
  const one = { route, ...traits(dice, CLIENT) }
  const isRaw = 'tcp' in ROUTES[route]
  if (route !== 'secure') one.acceptsAfterMs = undefined
  if (!one.tls) one.subject = undefined
  if (isRaw) one.tls = one.h2 = undefined
  if (route === 'queue' || route === 'closing') one.clients = 3
  if (route === 'queue') one.together = true
  const exchanges = some(dice, isRaw ? [0] : [1, 1, 2, 3], () => drawExchange(dice, route))
  const sides = ['client', 'server'] as const
  const turns: Turn[] = some(dice, [0, 1, 2, 4], () => ({
    by: dice.pick(sides),
    does: dice.pick(BYTES),
  }))
  const [first, second] = dice.chance(0.5) ? sides : sides.toReversed()
  turns.push({ by: first, does: dice.pick(['close', 'close', 'reset']) })
  if (turns.at(-1)!.does === 'close')
    turns.push({ by: second, does: 100 }, { by: second, does: 'close' })
  const talks = isRaw || exchanges.some(({ request }) => request.upgrade)
  return { ...one, exchanges, turns: talks ? turns : [] }
}

function drawExchange(dice: Dice, route: RouteName): Exchange {
  const fields = (list: readonly string[]): string[] => [
    ...new Set(some(dice, [0, 1, 1, 3], () => dice.pick(list))),
  ]
  const request = { ...traits(dice, REQUEST), fields: fields(REQUEST_FIELDS) }
  const response = { ...traits(dice, RESPONSE), fields: fields(RESPONSE_FIELDS) }
  // What a route is there for comes more often on it.
  const isForContent = route === 'files' || route === 'compress'
  if (dice.chance(isForContent ? 0.8 : 0.1)) request.fields.push(dice.pick(CONDITIONS))
  if (dice.chance(route === 'redirect' ? 0.6 : 0.15)) request.fields.push(dice.pick(CLAIMS))
  if (isForContent) request.method = dice.pick([undefined, undefined, 'HEAD'])
  if (route === 'files')
    request.path = dice.pick([...Object.keys(FILES), 'none', 'folder', 'folder/'])
  if (route === 'compress') request.fields.unshift('Accept-Encoding: gzip')
  if (route === 'compress' && dice.chance(0.6)) response.fields.unshift(dice.pick(TYPES))
  if (route === 'compress') response.quits = request.leaves = undefined
  if (route === 'redirect') request.path = request.host = request.form = undefined
  if (route === 'buffered')
    Object.assign(request, { method: 'PUT', upgrade: undefined, bytes: dice.pick(BYTES) })
  if (/^(web|tcp)/i.test(request.upgrade ?? '')) request.method = request.bytes = undefined
  if (route === 'library') response.bareLf = undefined
  if (request.expects && dice.chance(0.4)) {
    response.isEarly = true
    response.interim = dice.pick([undefined, '100 Continue'])
  }
  // The hop behind this route drops default ports, and breaks a response after an interim one.
  if (route === 'http2')
    request.host = request.upgrade = request.expects = response.interim = undefined
  if (route === 'pair' && dice.chance(0.5)) response.quits = dice.pick(['close', 'reset'])
  if (route === 'queue') response.pauseMs = dice.pick(PAUSES_MS)
  if (!request.method?.startsWith('P') && (isForContent || dice.chance(0.9))) {
    request.bytes = request.chunks = request.expects = undefined
  }
  if (request.leaves) request.upgrade = undefined
  if (request.upgrade) request.fields = request.fields.filter((line) => !/^connection/i.test(line))
  if (!request.bytes) request.quits = request.expects = undefined
  if (request.quits || request.leaves || request.upgrade)
    response.isEarly = response.quits = undefined
  if (request.form === 'without host') request.isOld = true
  // HAProxy passes the version on, and no server sends an interim response to HTTP/1.0.
  if (request.isOld) request.expects = response.interim = undefined
  for (const message of [request, response]) if (message.isOld) message.chunks = undefined
  return { request, response }
}

/** Any list can be shorter, any trait absent, and any number smaller. */
export function* smaller<T>(value: T): Generator<T> {
  if (Array.isArray(value)) {
    yield* shorter(value) as Iterable<T>
    for (const [at, item] of value.entries())
      for (const less of smaller(item)) yield value.with(at, less) as T
  } else if (typeof value === 'object' && value !== null) {
    for (const [name, item] of Object.entries(value)) {
      if (item === undefined) continue
      if (name === 'route' && item !== 'plain') yield { ...value, route: 'plain' }
      if (name in { ...CLIENT, ...REQUEST, ...RESPONSE, fields: 0 })
        yield { ...value, [name]: undefined }
      if (typeof item === 'number' && item > 100) yield { ...value, [name]: 100 }
      for (const less of smaller(item)) yield { ...value, [name]: less }
    }
  }
}

function traits<T extends Table>(dice: Dice, table: T): Traits<T> {
  const drawn = Object.entries(table).filter(([, [chance]]) => dice.chance(chance))
  return Object.fromEntries(
    drawn.map(([name, [, values]]) => [name, dice.pick(values)]),
  ) as Traits<T>
}

function some<T>(dice: Dice, counts: readonly number[], one: () => T): T[] {
  return Array.from({ length: dice.pick(counts) }, one)
}
