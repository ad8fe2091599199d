import {
  checkEdits,
  compileValue,
  type EditConfig,
  editSchema,
  Removals,
  type Value,
} from '../header-edits.ts'
import { OWN_HEADERS, withLine } from '../headers.ts'
import { routeOption } from '../option.ts'
import type { Reply } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { ResponseHead, Step } from '../step.ts'

const isOwn = (name: string): boolean => OWN_HEADERS.test(name)

export const responseHeaders = routeOption({
  on: 'all',
  schema: (values) => ({
    responseHeaders: editSchema(values, isOwn)
      .optional()
      .describe(
        'Changes the headers of every response, also those that the front makes. Headers that allow caching are only set for 2xx and 304.',
      ),
  }),
  check: ({ responseHeaders }, problems) =>
    checkEdits('responseHeaders', responseHeaders, problems),
  step: ({ responseHeaders }): Step | undefined =>
    responseHeaders && new ResponseHeaders(responseHeaders),
})

interface Line {
  readonly name: string
  readonly lower: string
  readonly value: Value
  readonly replaces: boolean
}

/** Headers that describe the body, and so do not apply to a response of the front. */
const OF_BODY = /^(?:content-(?!security-policy)|(?:etag|last-modified|accept-ranges)$)/

/** Headers that clients need to interpret a response of the front. They cannot be removed. */
const NEEDED = /^(?:content-.*|location|allow|set-cookie|www-authenticate|sec-websocket-.*)$/

/**
 * `responseHeaders` of a route. They apply to every response, because clients expect security headers on errors and
 * redirects, too. Headers for caching only apply to successful responses: otherwise caches would keep a temporary
 * error.
 */
class ResponseHeaders implements Step {
  readonly #removed: Removals
  readonly #lines: readonly Line[]

  constructor({ remove = [], set = {}, add = {} }: EditConfig) {
    const linesOf = (texts: Readonly<Record<string, string>>, replaces: boolean): Line[] =>
      Object.entries(texts).map(([name, text]) => {
        return { name, lower: name.toLowerCase(), value: compileValue(text), replaces }
      })
    this.#removed = new Removals({ remove }, isOwn)
    this.#lines = [...linesOf(set, true), ...linesOf(add, false)]
  }

  response({ fields, status }: ResponseHead, request: RequestHead): void {
    const isSuccess = (status >= 200 && status < 300) || status === 304
    const added: [string, string][] = []
    // The type of a response with several ranges has the boundary, without which it cannot be read.
    const isMultipart = status === 206 && request.header('range')?.includes(',') === true
    this.#removed.applyTo(fields)
    for (const { name, lower, value, replaces } of this.#lines) {
      const text = value(request)
      if (!isSuccess && letsCachesKeep(lower, text)) continue
      if (isMultipart && lower === 'content-type') continue
      if (replaces) fields.remove(lower)
      added.push([name, text])
    }
    for (const [name, text] of added) fields.add(name, text)
  }

  reply(reply: Reply, request: RequestHead): Reply {
    let headers = without(reply.headers, this.#removed.newTest())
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
