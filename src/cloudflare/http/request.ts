/** The project's `Request`, and `fetch` for objects and entrypoints. */
import { limitReached } from '../../base/limits.ts'
import { isReceived, returnRedirects } from '../../worker/request.ts'
import { optional, toOptions, toText } from './arguments.ts'
import { announce } from './body-length.ts'
import { withHeaders } from './headers.ts'

const Native = globalThis.Request

type Input = Request | URL | string
interface Init extends RequestInit {
  readonly cf?: object
}

const properties = new WeakMap<Request, object>()
/** `cf` of client requests, about which nothing is known. */
const UNKNOWN = {}

Object.defineProperty(Native.prototype, 'cf', {
  configurable: true,
  get(this: Request) {
    return properties.get(this) ?? (isReceived(this) ? UNKNOWN : undefined)
  },
})

/** Bodies up to this size are buffered. */
const WHOLE_BYTES = 1024 * 1024

const streaming = new WeakSet<Request>()

function streams(request: Request): boolean {
  if (!isReceived(request)) return streaming.has(request)
  if (request.method === 'GET' || request.method === 'HEAD') return false
  const length = request.headers.get('content-length')
  return length === null || Number(length) > WHOLE_BYTES
}

function isStreamed(body: unknown): boolean {
  return typeof body === 'object' && body !== null && Symbol.asyncIterator in body
}

export const ProjectRequest: typeof Native = new Proxy(Native, {
  construct(native, [input, options]: [Input, Init | undefined], target) {
    const init: Init = options instanceof Native ? options : converted(toOptions(options, 'init'))
    const { body } = init
    const from = input instanceof Native ? input : undefined
    // `init` may be a request.
    const owner = init instanceof Native ? init : body ? undefined : from
    const isStream = owner ? streams(owner) : isStreamed(body)
    const type = target === ProjectRequest ? native : target
    const request = withHeaders(init, (given) => {
      return Reflect.construct(
        native,
        [from ?? withoutLogin(toText(input)), given],
        type,
      ) as Request
    })
    if (isStream) streaming.add(request)
    if (body !== undefined && body !== null) announce(request.headers, body)
    const cf = init.cf ?? (from && properties.get(from))
    if (cf) properties.set(request, cf)
    return request
  },
})

/** Leaves out the options for browsers, such as `mode`, which Node would judge and Cloudflare ignores. */
function converted(init: Init): Init {
  const { method, redirect, headers, body, signal, cache, integrity, dispatcher, cf } =
    init as Init & { cache?: string }
  return {
    method: optional(method, toText)?.toUpperCase(),
    redirect: optional(redirect, toText)?.toLowerCase(),
    // Node requires it for streamed bodies.
    duplex: 'half',
    headers,
    body,
    signal,
    cache,
    integrity,
    dispatcher,
    cf,
  } as Init
}

/** Cloudflare does not send the user and password of a URL. Node would throw, and show them. */
function withoutLogin(text: string): string {
  const url = text.includes('@') ? URL.parse(text) : null
  return url ? Object.assign(url, { username: '', password: '' }).href : text
}

const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308])
const REDIRECTS_MAX = 20

/** Sends a request to an object or entrypoint. `isWhole`: it has no streamed body and no properties that HTTP lacks. */
type Send = (request: Request, isWhole: boolean) => Promise<Response>

/** Whether the request has `cf` properties, which HTTP cannot transmit. */
function hasMore(request: Request): boolean {
  return (properties.get(request) ?? UNKNOWN) !== UNKNOWN
}

/** Like `fetch`, but redirects to any host go to the same object or entrypoint. */
export async function fetchFrom(send: Send, input: Input, init?: Init): Promise<Response> {
  let request = input instanceof Native && !init ? input : new ProjectRequest(input, init)
  for (let redirects = 0; ; redirects++) {
    const response = await send(request, !streams(request) && !hasMore(request))
    const location = REDIRECTS.has(response.status) ? response.headers.get('location') : null
    if (location === null || request.redirect !== 'follow') return response
    if (redirects === REDIRECTS_MAX) {
      limitReached('fixed.redirects', 'a fetch was redirected too often')
      throw new TypeError('Too many redirects.')
    }
    await response.body?.cancel()
    request = redirected(request, response.status, new URL(location, request.url), init?.body)
  }
}

function redirected(request: Request, status: number, to: URL, sent: RequestInit['body']): Request {
  const { method, headers, signal } = request
  const isGet = status === 303 ? method !== 'HEAD' : status < 303 && method === 'POST'
  if (isGet || !request.body) {
    const kept = [...headers].filter(([name]) => !isGet || !name.startsWith('content-'))
    return new ProjectRequest(to, { method: isGet ? 'GET' : method, headers: kept, signal })
  }
  if (sent && !isStreamed(sent)) {
    return new ProjectRequest(to, { method, headers, signal, body: sent })
  }
  throw new TypeError(
    'The redirect cannot be followed: the request body was a stream or part of a Request object, and cannot be sent again. Pass a string or a buffer as `body` in the second argument of fetch().',
  )
}

/** Prepares a received request for the project's code, which may forward it with `fetch`. */
export function incomingRequest(request: Request): Request {
  if (!isReceived(request)) return new ProjectRequest(request, { redirect: 'manual' })
  returnRedirects(request)
  return request
}
