import { isIP } from 'node:net'
import { plainAddress } from '../../base/address.ts'
import { AddressList } from '../../route/address-list.ts'
import { type Fields, matchesAt } from '../../wire/http1/fields.ts'
import { FORWARDED } from '../../wire/http1/grammar.ts'
import { bareHost, isHost } from '../../wire/http1/request-head.ts'

/**
 * Parses the header `Forwarded` (RFC 7239 §4) from its end. The nearest proxy wrote the last element. Earlier
 * elements may come from anyone and contain anything, even an unclosed quote.
 */

/** One element: the client of one proxy. */
interface Hop {
  readonly for: string | undefined
  readonly proto: string | undefined
  readonly host: string | undefined
}

const PAIR = '([\\w!#$%&\'*+.^`|~-]+)=(?:"((?:[^"\\\\]|\\\\.)*)"|([^\\s",;]+))'
const PAIRS = new RegExp(PAIR, 'g')
const ELEMENT = new RegExp(`^[ \\t]*${PAIR}(?:[ \\t]*;[ \\t]*${PAIR})*[ \\t]*$`)
/** A longer element is ignored, and so are all elements before it. */
const ELEMENT_LENGTH_MAX = 1_024

/** Returns the nearest hop first, up to the first one that is invalid. */
function hopsOf(forwarded: string, hopsMax: number): Hop[] {
  const hops: Hop[] = []
  let end = forwarded.length
  let comma = end
  while (hops.length < hopsMax && comma >= 0) {
    comma = comma === 0 ? -1 : forwarded.lastIndexOf(',', comma - 1)
    if (end - comma > ELEMENT_LENGTH_MAX) break
    const element = forwarded.slice(comma + 1, end)
    // If not, the comma was inside quotes.
    if (!ELEMENT.test(element)) continue
    hops.push(hopOf(element))
    end = comma
  }
  return hops
}

function hopOf(element: string): Hop {
  const pairs = new Map<string, string>()
  for (const [, name = '', quoted, plain = ''] of element.matchAll(PAIRS)) {
    pairs.set(name.toLowerCase(), quoted?.replace(/\\(.)/g, '$1') ?? plain)
  }
  return { for: pairs.get('for'), proto: pairs.get('proto'), host: pairs.get('host') }
}

/** Most addresses that are read from one chain, which a client can make arbitrarily long. */
const HOPS_MAX = 32

/** Some proxies add the port of the client: `192.0.2.1:80`, `[2001:db8::1]:80`. */
const PORT = /^(?:([\d.]+)|\[([\da-f:.]+)\])(?::\d{1,5})?$/i

export type Scheme = 'http' | 'https'

/**
 * Decides which forwarding headers to trust. Those of an untrusted peer are dropped. Those of a trusted proxy are
 * kept, and its address is added to the chain (RFC 7239 §4; `X-Forwarded-For` by convention).
 */
export class Forwarding {
  readonly #trusted: AddressList

  /** `trustedProxies`: addresses and subnets, and `unix`. */
  constructor(trustedProxies: readonly string[]) {
    this.#trusted = new AddressList(trustedProxies)
  }

  trusts(address: string): boolean {
    return this.#trusted.has(address)
  }

  /** The address of the client: the last one in the chain that is not a trusted proxy. */
  clientOf(fields: Fields, peer: string): string {
    let client = peer
    for (const hop of chainOf(fields)) {
      const address = addressOf(hop)
      if (isIP(address) === 0) return client
      client = address
      if (!this.trusts(address)) return client
    }
    return client
  }

  /** Whether `client`, the result of `clientOf`, has forwarded the request for somebody else. */
  isProxy(fields: Fields, client: string): boolean {
    const chain = chainOf(fields).map(addressOf)
    if (chain.length === 0) return isForwarded(fields)
    return chain.some((address) => address !== client && !this.trusts(address))
  }
}

/** Whether the request has a header that proxies add. */
export function isForwarded(fields: Fields): boolean {
  for (let i = 0; i < fields.count; i++) if (fields.kind(i) === FORWARDED) return true
  return fields.has('via')
}

/** The clients that the proxies name, the nearest first. */
function chainOf(fields: Fields): string[] {
  const sent = valuesOf(fields, 'x-forwarded-for')
  return sent === '' ? standardChain(fields) : sent.split(',').reverse().slice(0, HOPS_MAX)
}

function addressOf(hop: string): string {
  return plainAddress(hop.trim().replace(PORT, '$1$2'))
}

/**
 * The scheme that a trusted proxy reports for its client. Each proxy may have added one, and the
 * last one counts. `own`: the scheme between that proxy and the front.
 */
export function schemeOf(fields: Fields, own: Scheme): Scheme {
  const last = valuesOf(fields, 'x-forwarded-proto').split(',').at(-1) || lastHop(fields)?.proto
  const scheme = last?.trim().toLowerCase()
  // Some proxies report `wss` for a request that opens a WebSocket.
  if (scheme === 'https' || scheme === 'wss') return 'https'
  return scheme === 'http' || scheme === 'ws' ? 'http' : own
}

/** Stricter than `isHost`: URL parsers disagree about where a name with other characters ends. */
const PLAIN_HOST = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i

/**
 * The host that a trusted proxy reports for its client. Many proxies pass on what a client wrote there, so a host
 * counts only if it matches `accepted`, the `host` of the route. Of a list, the last such host counts.
 */
export function reportedHost(fields: Fields, accepted: string | undefined): string | undefined {
  const reported = valuesOf(fields, 'x-forwarded-host') || (lastHop(fields)?.host ?? '')
  return reported
    .split(',')
    .map((host) => host.trim())
    .findLast((host) => PLAIN_HOST.test(host) && (accepted === undefined || fits(host, accepted)))
}

function fits(host: string, accepted: string): boolean {
  const name = bareHost(host)
  const pattern = bareHost(accepted)
  if (!pattern.startsWith('*.')) return name === pattern
  return name.length >= pattern.length && name.endsWith(pattern.slice(1))
}

function lastHop(fields: Fields): Hop | undefined {
  return hopsOf(valuesOf(fields, 'forwarded'), 1)[0]
}

/** The client addresses in `Forwarded`, the nearest first. */
function standardChain(fields: Fields): string[] {
  return hopsOf(valuesOf(fields, 'forwarded'), HOPS_MAX).map((hop) => hop.for ?? '')
}

/** The lines about an untrusted client. They are the same for all requests of a connection. */
export function forwardedLines(peer: string, scheme: Scheme): string {
  return `X-Forwarded-For: ${peer}\r\nX-Forwarded-Proto: ${scheme}\r\n`
}

/** The element for one hop in `Forwarded` (RFC 7239 §4). */
export function forwardedElement(peer: string, scheme: Scheme, host: string): string {
  const hostField = host === '' ? '' : `;host="${host}"`
  return `for=${nodeOf(peer)}${hostField};proto=${scheme}`
}

/**
 * The forwarding headers for a request of a trusted proxy. `element`: the element to add to `Forwarded` for the last
 * hop. Without it, `Forwarded` is only sent if the proxy sent it.
 */
export function passedOnLines(
  fields: Fields,
  peer: string,
  scheme: Scheme,
  host: string,
  element?: string,
): string {
  const standard = valuesOf(fields, 'forwarded')
  // Targets that read only `X-Forwarded-For` get the addresses of `Forwarded` there.
  const before =
    valuesOf(fields, 'x-forwarded-for') ||
    standardChain(fields)
      .map((hop) => hop.replace(PORT, '$1$2') || 'unknown')
      .reverse()
      .join(', ')
  let out = `X-Forwarded-For: ${before === '' ? peer : `${before}, ${peer}`}\r\n`
  if (standard !== '') out += `Forwarded: ${standard}, ${element ?? `for=${nodeOf(peer)}`}\r\n`
  else if (element !== undefined) {
    const hops = [...standardHops(fields), element]
    out += `Forwarded: ${hops.join(', ')}\r\n`
  }
  if (valuesOf(fields, 'x-forwarded-proto') === '') {
    out += `X-Forwarded-Proto: ${schemeOf(fields, scheme)}\r\n`
  }
  if (host !== '' && valuesOf(fields, 'x-forwarded-host') === '') {
    out += `X-Forwarded-Host: ${host}\r\n`
  }
  for (let i = 0; i < fields.count; i++) {
    if (fields.kind(i) !== FORWARDED || isNamed(fields.name(i), REWRITTEN)) continue
    out += `${fields.name(i)}: ${fields.value(i)}\r\n`
  }
  return out
}

/**
 * Converts `X-Forwarded-…` to elements of `Forwarded` (RFC 7239 §7.4). Scheme and host belong to
 * the first hop. When each proxy has added a scheme, each hop gets its own.
 */
function standardHops(fields: Fields): string[] {
  const protocols = valuesOf(fields, 'x-forwarded-proto')
  const host = valuesOf(fields, 'x-forwarded-host').split(',', 1)[0]!.trim()
  const chain = valuesOf(fields, 'x-forwarded-for')
  if (chain === '' && protocols === '' && host === '') return []
  const schemes = protocols.toLowerCase().split(',')
  const addresses = chain.split(',')
  const hops = addresses.map((hop, i) => {
    const isOwn = i === 0 || schemes.length === addresses.length
    const scheme = isOwn ? schemes[i]?.trim() : undefined
    const hostField = i === 0 && isHost(host) ? `;host="${host}"` : ''
    const protoField = scheme === 'http' || scheme === 'https' ? `;proto=${scheme}` : ''
    return `for=${nodeOf(addressOf(hop))}${hostField}${protoField}`
  })
  return hops.slice(-HOPS_MAX)
}

const REWRITTEN = ['x-forwarded-for', 'forwarded']

function isNamed(name: string, names: readonly string[]): boolean {
  return names.some((one) => one.length === name.length && matchesAt(name, 0, one))
}

/** Joins all values of one name to one list. */
function valuesOf(fields: Fields, name: string): string {
  let out = ''
  for (let i = 0; i < fields.count; i++) {
    if (fields.kind(i) !== FORWARDED || !isNamed(fields.name(i), [name])) continue
    const value = fields.value(i)
    if (value !== '') out += out === '' ? value : `, ${value}`
  }
  return out
}

/** An IPv6 address needs brackets and quotes (RFC 7239 §6). A Unix socket has no address. */
function nodeOf(address: string): string {
  if (isIP(address) === 0) return 'unknown'
  return address.includes(':') ? `"[${address}]"` : address
}
