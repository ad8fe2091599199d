/** Converts responses of undici, node-fetch, polyfills or other realms, by the properties that they share. */
import { ReadableStream as NodeStream } from 'node:stream/web'
import { copyChunk } from './bytes.ts'
import { isResponse } from './lean-response.ts'
import { NO_BODY } from './request.ts'

const { Response, Headers } = globalThis

interface ResponseLike {
  readonly status: number
  readonly statusText?: unknown
  readonly headers?: unknown
  readonly body?: unknown
  readonly bodyUsed?: unknown
  readonly arrayBuffer?: () => Promise<ArrayBuffer>
}

interface ForeignHeaders {
  /** node-fetch only. Its iterator joins cookies into one header. */
  raw?(): Record<string, readonly string[]>
  forEach?(each: (value: string, name: string) => void): void
  [Symbol.iterator]?(): Iterator<[string, string]>
}

/** Returns why an author's return value cannot be sent as a response, or undefined. */
export function faultOf(value: unknown): string | undefined {
  try {
    return faultIn(value)
  } catch (error) {
    return `a getter of the Response threw${error instanceof Error ? `: ${error.message}` : ''}`
  }
}

function faultIn(value: unknown): string | undefined {
  if (!isResponse(value) && !isForeign(value)) return 'the handler did not return a Response'
  // `Response.error()` has status 0. It stands for a failed fetch and cannot be sent.
  if (value.status === 0)
    return 'Response.error() was returned, which cannot be sent; return a Response with a status such as 500'
  if (value.status < 200 || value.status > 599)
    return `a Response of status ${value.status} cannot be sent; use a status from 200 to 599`
  // Node's own `bodyUsed` would build what `lean-response.ts` avoids. A used body fails when it is sent.
  if (!isResponse(value) && value.bodyUsed === true)
    return 'the body of the Response was already read; return an unread Response, or read a clone()'
  return undefined
}

/** Converts a value that `faultOf` accepts to Node's `Response`. */
export function responseOf(value: unknown): Response {
  if (isResponse(value)) return value
  const response = value as ResponseLike
  const { status } = response
  return new Response(bodyOf(response), { status, headers: headersOf(response.headers) })
}

function isForeign(value: unknown): value is ResponseLike {
  if (typeof value !== 'object' || value === null) return false
  const { status, headers, body, arrayBuffer } = value as Partial<ResponseLike>
  const hasBody = body !== undefined || typeof arrayBuffer === 'function'
  return Number.isInteger(status) && typeof headers === 'object' && hasBody
}

function headersOf(given: unknown): Headers {
  const headers = new Headers()
  const source = (given ?? {}) as ForeignHeaders
  if (typeof source.raw === 'function') {
    for (const [name, values] of Object.entries(source.raw())) {
      for (const value of values) headers.append(name, value)
    }
  } else if (typeof source[Symbol.iterator] === 'function') {
    for (const [name, value] of source as Iterable<[string, string]>) headers.append(name, value)
  } else if (typeof source.forEach === 'function') {
    source.forEach((value, name) => {
      headers.append(name, value)
    })
  }
  return headers
}

function bodyOf(response: ResponseLike): ReadableStream | null {
  const { body, status } = response
  if (body === null || NO_BODY.has(status)) return null
  if (body instanceof NodeStream) return body as ReadableStream
  return NodeStream.from(chunksOf(response)) as ReadableStream
}

async function* chunksOf(response: ResponseLike): AsyncGenerator<Uint8Array> {
  const body = response.body as Partial<AsyncIterable<unknown> & ReadableStream> | undefined
  if (typeof body?.[Symbol.asyncIterator] === 'function') {
    for await (const piece of body as AsyncIterable<unknown>) yield copyChunk(piece)
  } else if (typeof body?.getReader === 'function') {
    const reader = body.getReader()
    try {
      for (let read = await reader.read(); !read.done; read = await reader.read()) {
        yield copyChunk(read.value)
      }
    } finally {
      await reader.cancel()
    }
  } else yield copyChunk(await response.arrayBuffer!())
}
