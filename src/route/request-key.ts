/** Keys that group requests, such as a client address, a header or a cookie. For stickiness and limits. */
import { canonicalPath, mergeSlashes } from './path-spelling.ts'
import type { RequestHead } from './request.ts'

/** A request attribute to group requests by, as the configuration names it. */
export const REQUEST_KEY =
  /^(?:address|path|host|(?:header|cookie):[!#$%&'*+.^_`|~0-9A-Za-z-]+|query:[^&=#\s]+)$/

/** Undefined when the request has no such value. */
export type RequestKey = (head: RequestHead) => string | undefined

/** `by`: as in the configuration (`address`, `header:x-user`, …), already validated. */
export function compileRequestKey(by: string): RequestKey {
  const colon = by.indexOf(':')
  const kind = colon < 0 ? by : by.slice(0, colon)
  const name = by.slice(colon + 1)
  switch (kind) {
    case 'path':
      return ({ path, spelling }) =>
        spelling === undefined ? path : canonicalPath(mergeSlashes(spelling.path))
    case 'host':
      return (head) => head.header('host')?.toLowerCase()
    case 'header': {
      const lower = name.toLowerCase()
      return (head) => head.header(lower)
    }
    case 'cookie':
      return (head) => cookieOf(head, name)
    case 'query':
      return (head) => parameterOf(head.target, name)
    default:
      return (head) => clientNetwork(head.remoteAddress)
  }
}

/** For IPv6 the /64, because a client usually controls all of it. */
export function clientNetwork(address: string): string {
  if (!address.includes(':')) return address
  const [head = '', tail] = address.split('::')
  const groups = head === '' ? [] : head.split(':')
  if (tail !== undefined) {
    const rest = tail === '' ? 0 : tail.split(':').length
    while (groups.length + rest < 8 && groups.length < 4) groups.push('0')
  }
  return `${groups.slice(0, 4).join(':')}::/64`
}

/** Value of a cookie as sent; the first one if there are several. */
export function cookieOf(head: Pick<RequestHead, 'header'>, name: string): string | undefined {
  return cookiesOf(head, name)[0]
}

/** All values of a cookie: browsers send one for each path and domain, and the first may be old. */
export function cookiesOf(head: Pick<RequestHead, 'header'>, name: string): readonly string[] {
  const all = head.header('cookie')
  if (all === undefined) return NONE
  const found: string[] = []
  let at = 0
  while (at < all.length) {
    while (all[at] === ' ' || all[at] === ';') at++
    const end = all.indexOf(';', at)
    const stop = end < 0 ? all.length : end
    if (all.startsWith(name, at) && all[at + name.length] === '=') {
      found.push(all.slice(at + name.length + 1, stop).trim())
    }
    at = stop + 1
  }
  return found
}

const NONE: readonly string[] = []

/** First value of a parameter of the query. */
function parameterOf(target: string, name: string): string | undefined {
  const at = target.indexOf('?')
  return at < 0 ? undefined : (new URLSearchParams(target.slice(at + 1)).get(name) ?? undefined)
}
