/** Error messages for invalid addresses, with a suggested correction. */
import { isIP } from 'node:net'
import { formatAddress, parseAddress, parseUpstream } from '../../base/address.ts'

/** Explains why `text` is not a valid address to listen on. */
export function listenWords(text: string): string {
  const plain = withoutUrl(text)
  const port = /^(?:\*?:)?(\d+)$/.exec(plain)?.[1]
  if (port !== undefined && parseAddress(`a:${port}`)) {
    return `must be host:port; write \`127.0.0.1:${port}\` for this machine only, \`0.0.0.0:${port}\` for every address`
  }
  const right = nearAddress(plain, 8080)
  return `must be host:port, as in ${right ?? '127.0.0.1:8080'}`
}

/** Explains why `text` is not a valid upstream. Does not quote passwords. */
export function upstreamWords(text: string, kind: 'http' | 'tcp'): string {
  const gateway = kind === 'http' && /^(fastcgi|fcgi|uwsgi|scgi|ajp):/i.exec(text)?.[1]
  if (gateway)
    return `uses ${gateway}, which Aries does not speak; let the application serve HTTP, or put a web server before it`
  const forms =
    kind === 'tcp'
      ? '`tcp://host:port` or `unix:/path`'
      : '`http://host:port`, without a path; or `https`, `h2`, `h2c` in place of `http`, or `unix:/path`'
  const right = nearUpstream(text, kind)
  return `must be ${forms}${right ? `; write \`${right}\`` : ''}`
}

const SCHEMES: Readonly<Record<string, string>> = { wss: 'https', grpc: 'h2c', grpcs: 'h2' }

function nearUpstream(text: string, kind: 'http' | 'tcp'): string | undefined {
  const written = /^([a-z][a-z0-9+.-]*):\/\//i.exec(text)?.[1]?.toLowerCase() ?? kind
  const scheme = kind === 'tcp' ? 'tcp' : (SCHEMES[written] ?? written)
  const address = nearAddress(withoutUrl(text), kind === 'tcp' ? undefined : 80)
  const right = address && `${scheme}://${address}`
  if (right === undefined) return undefined
  const withoutPort = right.replace(/:\d+$/, '')
  return [right, `http://${address}`, withoutPort].find((each) => parseUpstream(each, kind))
}

/** Explains why `text` is not a valid host of a member. Returns undefined if it is valid. */
export function hostWords(text: string): string | undefined {
  if (isIP(text) !== 0 || !/[:/[\]]/.test(text)) return undefined
  const plain = withoutUrl(text)
  const host = parseAddress(plain)?.host ?? plain.replace(/[[\]]/g, '')
  return `must be an address without a port; write \`${host}\``
}

/** Removes the scheme, the user and the path. */
function withoutUrl(text: string): string {
  return text
    .replace(/^[a-z][a-z0-9+.-]*:\/\//i, '')
    .replace(/[/?#].*$/s, '')
    .replace(/^.*@/s, '')
}

/** Completes a partial address: a port alone gets the host 127.0.0.1, a host alone gets `port`. */
function nearAddress(text: string, port: number | undefined): string | undefined {
  if (/^:?\d+$/.test(text)) return nearAddress(`127.0.0.1:${text.replace(':', '')}`, port)
  if (parseAddress(text)) return text
  const [, host = '', last = ''] = /^(.+):(\d{2,5})$/.exec(text) ?? []
  if (isIP(host) === 6) return formatAddress(host, Number(last))
  const isHost = !text.includes(':') || isIP(text) === 6
  const right = port === undefined || !isHost ? '' : formatAddress(text, port)
  return parseAddress(right) ? right : undefined
}
