/** The API for other workers: handles for `fetch` and method calls, and lists of keys. */

import { inspect } from 'node:util'
import {
  formatWorkerId,
  isClassName,
  isWorkerKey,
  KEY_BYTES_MAX,
  type WorkerId,
} from '../base/identity.ts'
import type { FirstClient } from '../wire/first-client.ts'
import { isInnerHeader } from '../wire/http1/fields.ts'
import { holderOfCall, type KeyedRequest, type KeyHolder } from '../wire/idempotency-holder.ts'
import { CallError, toCallError } from './call-error.ts'
import type { CallOptions, ListOptions, WorkerCalls, WorkerHandle, Workers } from './calls.ts'
import type { ForwardTarget } from './forward-target.ts'
import { type LeanParts, leanResponse } from './lean-response.ts'
import {
  fieldsOf,
  type HeaderFields,
  NO_BODY,
  partsOf,
  type RequestParts,
  sentTarget,
} from './request.ts'
import { decodeBody, decodeStream, type ResultBytes } from './result-stream.ts'
import { decodeValue, encodeValue } from './section.ts'

/** A call as it is sent to its worker. */
export interface OutgoingCall {
  readonly id: WorkerId
  readonly method: string
  /** Path and query. */
  readonly url: string
  readonly headers: HeaderFields
  readonly body: Uint8Array | undefined
  /** The method to call, with its arguments in `body`. Undefined: `fetch`. */
  readonly calls: string | undefined
  readonly key: string | undefined
  /** Set if the key comes from a request: see `forRequest`. */
  readonly holder?: KeyHolder | undefined
  readonly firstClient?: FirstClient | undefined
  readonly timeoutMs: number | undefined
}

/** The call that code makes while it handles `request`. */
export function forRequest(call: OutgoingCall, request: KeyedRequest | undefined): OutgoingCall {
  const { key, url } = call
  if (typeof key !== 'string' || request === undefined) return call
  return { ...call, holder: holderOfCall({ key, url }, request) }
}

export interface CallAnswer {
  readonly status: number
  readonly headers: readonly (readonly [name: string, value: string])[]
  readonly body: Uint8Array | undefined
  /** A stream that a method returned, or a body that arrives later. `body` is then undefined. */
  readonly stream?: ResultBytes
  /** The unchanged response of a worker in this process. The other fields are then empty. */
  readonly lean?: LeanParts
}

/** Sends a call to its worker. Rejects with a `CallError` or with the reason of `signal`. */
export type MakeCall = (call: OutgoingCall, signal?: AbortSignal) => Promise<CallAnswer>

/** A valid request for keys of stored workers. */
export interface KeyPage {
  readonly class: string
  readonly prefix: string
  /** The last key of the previous page. */
  readonly after: string | undefined
  readonly limit: number
}

export type ListKeys = (page: KeyPage) => Promise<string[]>

const LIST_LIMIT = 100
const LIST_LIMIT_MAX = 1_000

/** Methods for callers. Names must begin with a letter, so `_helper` stays private. */
export const METHOD_NAME: RegExp = /^[a-z][\w$]{0,127}$/i

/** Header with the protocol of the URL. */
const PROTOCOL = 'x-forwarded-proto'
const KEY = 'idempotency-key'

/** Properties that `await` and `JSON.stringify` read on their own. */
const NOT_A_CALL: ReadonlySet<string | symbol> = new Set(['then', 'toJSON'])

/** `forwardTo`: set for callers that can forward WebSockets. Otherwise the request is sent without the upgrade. */
export function workersBy(
  makeCall: MakeCall,
  listKeys: ListKeys,
  forwardTo?: (to: ForwardTarget) => Response,
): Workers {
  return {
    get<W extends object>(className: string, key: string): WorkerHandle<W> {
      if (!isClassName(className) || typeof key !== 'string' || !isWorkerKey(key)) {
        const name = `${className}/${key}`.slice(0, 100)
        throw new CallError(
          'ARIES_E_BAD_REQUEST',
          name,
          `"${name}" is not a valid worker name: the class is a letter, then up to 62 letters, digits, - or _; the key is a string of 1 to ${KEY_BYTES_MAX} bytes without NUL`,
        )
      }
      return handleOf({ class: className, key }, {}, { makeCall, forwardTo })
    },
    async list(className: string, options: ListOptions = {}): Promise<string[]> {
      const page = pageOf(className, options)
      try {
        return await listKeys(page)
      } catch (thrown) {
        throw toCallError(thrown, className)
      }
    },
  }
}

function pageOf(className: string, options: ListOptions): KeyPage {
  const { prefix = '', after = '', limit = LIST_LIMIT } = options
  const refuse = (message: string): never => {
    throw new CallError('ARIES_E_BAD_REQUEST', String(className).slice(0, 100), message)
  }
  if (typeof className !== 'string' || !isClassName(className))
    refuse(
      'the name of the class to list is not valid: it must be a letter, then up to 62 letters, digits, - or _',
    )
  for (const [name, text] of Object.entries({ prefix, after })) {
    if (typeof text !== 'string' || (text !== '' && !isWorkerKey(text))) {
      refuse(
        `\`${name}\` is not text that can occur in a worker key; give a string of at most ${KEY_BYTES_MAX} bytes without NUL`,
      )
    }
  }
  if (!after.startsWith(prefix) && after !== '') {
    refuse(
      '`after` does not begin with `prefix`, so it is not from the same list; use the same `prefix` for every page',
    )
  }
  if (!Number.isInteger(limit) || limit < 1 || limit > LIST_LIMIT_MAX) {
    refuse(`\`limit\` is ${inspect(limit)}, and must be a whole number from 1 to ${LIST_LIMIT_MAX}`)
  }
  return { class: className, prefix, after: after === '' ? undefined : after, limit }
}

function handleOf<W extends object>(
  id: WorkerId,
  options: CallOptions,
  functions: CallFunctions,
): WorkerHandle<W> {
  let calls: WorkerCalls<W> | undefined
  return {
    className: id.class,
    key: id.key,
    get call() {
      calls ??= new Proxy(Object.freeze({}), {
        get: (_target, name) => {
          if (typeof name !== 'string' || NOT_A_CALL.has(name)) return undefined
          return (...args: unknown[]) => callMethod({ id, options, ...functions }, name, args)
        },
      }) as WorkerCalls<W>
      return calls
    },
    fetch: (input, init) => fetchFrom({ id, options, ...functions }, input, init),
    with: (more) => handleOf(id, { ...options, ...more }, functions),
  }
}

interface CallFunctions {
  readonly makeCall: MakeCall
  readonly forwardTo: ((to: ForwardTarget) => Response) | undefined
}

interface Callee extends CallFunctions {
  readonly id: WorkerId
  readonly options: CallOptions
}

async function callMethod(callee: Callee, name: string, args: unknown[]): Promise<unknown> {
  const { id, options, makeCall } = callee
  const worker = formatWorkerId(id)
  if (!METHOD_NAME.test(name)) {
    throw new CallError('ARIES_E_CALL_UNKNOWN', worker, `"${name}" is not a valid method name`)
  }
  const { key, timeoutMs, signal } = options
  const body = encodeArgs(worker, name, args)
  const answer = await makeCall(
    { id, method: 'POST', url: `/${name}`, headers: NO_FIELDS, body, calls: name, key, timeoutMs },
    signal,
  )
  if (answer.stream) return decodeStream(answer.stream, worker, signal)
  return answer.body && decodeValue(answer.body)
}

function encodeArgs(worker: string, name: string, args: unknown[]): Uint8Array {
  try {
    return encodeValue(args)
  } catch (error) {
    const message = `the arguments of ${name} cannot be copied: ${String(error)}`
    throw new CallError('ARIES_E_BAD_REQUEST', worker, message, { cause: error })
  }
}

async function fetchFrom(
  { id, options, makeCall, forwardTo }: Callee,
  input: Request | URL | string,
  init?: RequestInit,
): Promise<Response> {
  const isPath = typeof input === 'string' && input.startsWith('/')
  const isRequest = init === undefined && input instanceof Request
  const request = isRequest
    ? input
    : new Request(isPath ? `http://${id.class}${input}` : input, init)
  if (forwardTo && isForWebSocket(request)) return forwardTo(targetOf(id, request))
  const parts = partsOf(request)
  const { url, headers } = parts ? forwardedParts(parts) : partsToSend(id, request)
  let body = parts?.body
  if (!parts && request.body) body = new Uint8Array(await request.arrayBuffer())
  const { timeoutMs } = options
  const key = options.key ?? request.headers.get(KEY) ?? undefined
  const signal = options.signal ? AbortSignal.any([options.signal, request.signal]) : request.signal
  const { method } = request
  const answer = await makeCall(
    { id, method, url, headers, body, calls: undefined, key, timeoutMs },
    signal,
  )
  if (answer.lean) return leanResponse(answer.lean)
  const { status, headers: fields } = answer
  const stream = answer.stream && decodeBody(answer.stream, formatWorkerId(id), signal)
  const whole = NO_BODY.has(status) ? undefined : (answer.body as Uint8Array<ArrayBuffer>)
  return new Response(stream ?? whole, {
    status,
    headers: fields
      .filter(([name]) => !isInnerHeader(name))
      .map(([n, v]): [string, string] => [n, v]),
  })
}

const NO_FIELDS = fieldsOf([])

/** Forwards a received request without building Node's headers. */
function forwardedParts({
  target,
  host,
  headers,
}: RequestParts): Pick<OutgoingCall, 'url' | 'headers'> {
  const flat = (): string[] => {
    const all = headers.flat()
    const others = all.filter((_, i) => !isCallHeader(all[i - (i % 2)]!.toLowerCase()))
    return ['host', host, ...others]
  }
  const list = (name: string, separator?: string): string | undefined => {
    if (name === 'host') return host
    return isCallHeader(name) ? undefined : headers.list(name, separator)
  }
  return { url: target, headers: { flat, list } }
}

function partsToSend(id: WorkerId, request: Request): Pick<OutgoingCall, 'url' | 'headers'> {
  const { url, headers } = targetOf(id, request)
  return { url, headers: fieldsOf(headers.filter(([name]) => name !== KEY)) }
}

export function isForWebSocket({ headers }: Request): boolean {
  return headers.get('upgrade')?.toLowerCase() === 'websocket'
}

/** The URL and headers of a request as the worker gets them. */
export function targetOf(id: WorkerId, request: Request): ForwardTarget {
  const { protocol, host } = new URL(request.url)
  const headers: [string, string][] = [['host', host]]
  for (const [name, value] of request.headers) {
    if (name === KEY || !isCallHeader(name)) headers.push([name, value])
  }
  if (protocol === 'https:' && !request.headers.has(PROTOCOL)) headers.push([PROTOCOL, 'https'])
  return { id, url: sentTarget(request), headers }
}

/** Headers that the call itself sets. */
function isCallHeader(name: string): boolean {
  return (
    isInnerHeader(name) ||
    name === 'host' ||
    name === 'content-length' ||
    name === KEY ||
    name === 'expect'
  )
}
