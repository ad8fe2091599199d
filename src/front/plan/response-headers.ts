import { compileValue, type EditConfig, type ResponseEdit, type Value } from './head-edits.ts'
import type { Reply } from './plan.ts'
import type { RequestHead } from './request.ts'

interface Line {
  readonly name: string
  readonly lower: string
  readonly value: Value
  readonly replaces: boolean
}

/** For responses with a cookie of the front: some caches would give it to other clients. */
export const COOKIE_OF_ONE = ['Cache-Control', 'no-cache="Set-Cookie"'] as const

/** Headers that describe the body, and so do not apply to a response of the front. */
const OF_BODY = /^(?:content-(?!security-policy)|(?:etag|last-modified|accept-ranges)$)/

/** Headers that clients need to interpret a response of the front. They cannot be removed. */
const NEEDED = /^(?:content-.*|location|allow|set-cookie|www-authenticate|sec-websocket-.*)$/

/**
 * `responseHeaders` of a route. They apply to every response, because clients expect security headers on errors and
 * redirects, too. Headers for caching only apply to successful responses: otherwise caches would keep a temporary
 * error.
 */
export class ResponseHeaders {
  readonly #removed: readonly string[]
  readonly #lines: readonly Line[]

  constructor({ remove = [], set = {}, add = {} }: EditConfig) {
    const linesOf = (texts: Readonly<Record<string, string>>, replaces: boolean): Line[] =>
      Object.entries(texts).map(([name, text]) => {
        return { name, lower: name.toLowerCase(), value: compileValue(text), replaces }
      })
    this.#removed = remove.map((name) => name.toLowerCase())
    this.#lines = [...linesOf(set, true), ...linesOf(add, false)]
  }

  readonly edit: ResponseEdit = (fields, request, status) => {
    const isSuccess = (status >= 200 && status < 300) || status === 304
    const added: [string, string][] = []
    // The type of a response with several ranges has the boundary, without which it cannot be read.
    const isMultipart = status === 206 && request.header('range')?.includes(',') === true
    for (const name of this.#removed) fields.remove(name)
    for (const { name, lower, value, replaces } of this.#lines) {
      const text = value(request)
      if (!isSuccess && letsCachesKeep(lower, text)) continue
      if (isMultipart && lower === 'content-type') continue
      if (replaces) fields.remove(lower)
      added.push([name, text])
    }
    for (const [name, text] of added) fields.add(name, text)
  }

  /** Edits a response of the front. */
  extend(reply: Reply, request: RequestHead): Reply {
    let headers = without(reply.headers, (name) => this.#removed.includes(name))
    for (const { name, lower, value, replaces } of this.#lines) {
      const text = value(request)
      if (OF_BODY.test(lower) || (!reply.isIntended && letsCachesKeep(lower, text))) continue
      if (replaces) headers = without(headers, (other) => other === lower)
      const isKept = replaces && headers.some((line) => line[0].toLowerCase() === lower)
      if (!isKept) headers = withLine(headers, name, text)
    }
    return { ...reply, headers }
  }
}

function without(
  headers: Reply['headers'],
  isDropped: (lowerName: string) => boolean,
): Reply['headers'] {
  return headers.filter(([name]) => {
    const lower = name.toLowerCase()
    return NEEDED.test(lower) || !isDropped(lower)
  })
}

/** Whether the header allows caches to reuse the response without revalidation. */
function letsCachesKeep(lower: string, value: string): boolean {
  if (lower === 'expires') return Date.parse(value) > Date.now()
  if (!lower.endsWith('cache-control') && lower !== 'surrogate-control') return false
  return (
    !/\bno-(?:store|cache)\b(?!=)/i.test(value) &&
    /age="?0*[1-9]|stale|immutable|public/i.test(value)
  )
}

/** Adds a header line, unless it exists already. */
export function withLine(headers: Reply['headers'], name: string, value: string): Reply['headers'] {
  const lower = name.toLowerCase()
  const isPresent = headers.some((line) => line[0].toLowerCase() === lower && line[1] === value)
  return isPresent ? headers : [...headers, [name, value]]
}
