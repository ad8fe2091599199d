import { BlockList, isIP, isIPv6, SocketAddress } from 'node:net'

const MAPPED = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/

/** As the operating system spells it: `fd00::a`, an IPv4-mapped address as IPv4, a name in lower case. */
export function plainHost(host: string): string {
  if (!isIPv6(host)) return host.toLowerCase()
  const [address, zone] = host.split('%') as [string, string?]
  const plain = new SocketAddress({ address, family: 'ipv6' }).address
  return MAPPED.exec(plain)?.[1] ?? (zone === undefined ? plain : `${plain}%${zone}`)
}

const BITS = { 4: 32, 6: 128 } as const
const MAPPED_IN_HEX = /^::ffff:(?:(\d+\.\d+\.\d+\.\d+)|([0-9a-f]{1,4}):([0-9a-f]{1,4}))$/i

/** Whether `text` is an IP address, and not a name. */
export function isAddress(text: string): boolean {
  return isIP(text) !== 0
}

/** Whether `text` is an IP address or a subnet such as `10.0.0.0/8`. */
export function isSubnet(text: string): boolean {
  const [address = '', bits, more] = text.split('/')
  const family = isIP(address)
  if (family === 0 || more !== undefined) return false
  return bits === undefined || (/^\d{1,3}$/.test(bits) && Number(bits) <= BITS[family as 4 | 6])
}

export function subnetsOf(subnets: readonly string[]): BlockList {
  const list = new BlockList()
  for (const subnet of subnets) {
    const [address = '', bits] = subnet.split('/')
    const family = isIP(address) === 6 ? 'ipv6' : 'ipv4'
    if (bits === undefined) list.addAddress(address, family)
    else list.addSubnet(address, Number(bits), family)
  }
  return list
}

/**
 * Converts the IPv4-mapped IPv6 address (RFC 4291 §2.5.5.2) of a connection to IPv4. Other addresses are unchanged. For a
 * host that somebody wrote, use `plainHost`.
 */
export function plainAddress(address: string): string {
  if (!address.startsWith('::')) return address
  const [, dotted, high, low] = MAPPED_IN_HEX.exec(address) ?? []
  if (high === undefined || low === undefined) return dotted ?? address
  const bytes = Buffer.alloc(4)
  bytes.writeUInt16BE(Number.parseInt(high, 16))
  bytes.writeUInt16BE(Number.parseInt(low, 16), 2)
  return bytes.join('.')
}

/** An IP address of 4 or 16 bytes as text (RFC 5952), as `plainAddress` returns it. */
export function addressIn(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join('.')
  const groups: string[] = []
  for (let at = 0; at < 16; at += 2) groups.push(bytes.readUInt16BE(at).toString(16))
  return plainAddress(new URL(`http://[${groups.join(':')}]/`).hostname.slice(1, -1))
}

/** A host and a port, written as `127.0.0.1:8080`, `[::1]:8080` or `name:80`. */
export interface Address {
  readonly host: string
  readonly port: number
}

const ADDRESS = /^(?:\[([0-9a-fA-F:.%]+)\]|([A-Za-z0-9._-]+)):(\d{1,5})$/

/** Returns undefined if `text` is not `host:port` with a port from 1 to 65535. */
export function parseAddress(text: string): Address | undefined {
  const match = ADDRESS.exec(text)
  if (!match) return undefined
  const port = Number(match[3])
  if (port < 1 || port > 65_535) return undefined
  return { host: match[1] ?? match[2]!, port }
}

/** `host:port`, with an IPv6 host in brackets. */
export function formatAddress(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** A parsed upstream URL: the protocol, and a host and port or the path of a Unix socket. */
export interface UpstreamUrl extends Address {
  readonly scheme: 'http' | 'https' | 'h2' | 'h2c' | 'tcp'
  /** Set for a Unix socket. `host` is then `localhost`. */
  readonly socketPath?: string
  /** Name of SRV records, which have hosts and ports. `host` is then the domain in it, and `port` has no meaning. */
  readonly service?: string
}

const DEFAULT_PORTS = { http: 80, https: 443, h2: 443, h2c: 80 } as const
const UPSTREAM = /^(http|https|h2|h2c|tcp):\/\/(.+?)\/?$/i
/** `_service._tcp.` before a domain (RFC 2782). */
const SERVICE = /^_[a-z0-9-]+\._tcp\.([a-z0-9-][a-z0-9._-]*)$/i
/** An absolute path without spaces, `#` and `?`. The system limit is 107 bytes, on some systems 103. */
const UNIX = /^unix:(\/[!-"$->@-~]{1,102})$/

/**
 * `http`, `https`, `h2` (HTTP/2 over TLS), `h2c` (without TLS) or `tcp`, then `://host:port`; or `unix:/path`. The
 * port is optional for HTTP, and `_service._tcp.domain` is the name of SRV records. URLs with a path or a user are
 * refused, because forwarding would ignore these.
 */
export function parseUpstream(text: string, kind: 'http' | 'tcp'): UpstreamUrl | undefined {
  const socketPath = UNIX.exec(text)?.[1]
  if (socketPath !== undefined) {
    return { scheme: kind, host: 'localhost', port: 80, socketPath }
  }
  const match = UPSTREAM.exec(text)
  if (!match) return undefined
  const scheme = match[1]!.toLowerCase() as UpstreamUrl['scheme']
  if ((scheme === 'tcp') !== (kind === 'tcp')) return undefined
  const rest = match[2]!
  const domain = SERVICE.exec(rest)?.[1]
  if (domain !== undefined) return { scheme, host: domain, port: 0, service: rest.toLowerCase() }
  const address =
    parseAddress(rest) ??
    (scheme === 'tcp' ? undefined : parseAddress(`${rest}:${DEFAULT_PORTS[scheme]}`))
  // A service name takes no port, because its SRV records have the ports.
  if (address === undefined || isServiceName(address.host)) return undefined
  return { scheme, ...address }
}

export function isServiceName(name: string): boolean {
  return SERVICE.test(name)
}

export const UNIX_PREFIX = 'unix:'

/** The address that means any client on a Unix socket. */
export const UNIX_PEER = 'unix'

/** Returns the path of `unix:PATH`, or undefined for anything else. */
export function unixPath(text: string): string | undefined {
  const isUnix = text.startsWith(UNIX_PREFIX) && text.length > UNIX_PREFIX.length
  return isUnix ? text.slice(UNIX_PREFIX.length) : undefined
}

export function isLoopback(host: string): boolean {
  const plain = plainHost(host)
  return plain === 'localhost' || plain === '::1' || /^127(\.\d{1,3}){3}$/.test(plain)
}

/** Whether the address means all interfaces of the machine. */
export function isWildcard(host: string): boolean {
  const plain = plainHost(host)
  return plain === '0.0.0.0' || plain === '::'
}

/** `host:port`, with an IPv6 address in brackets. `*.` before a host matches any name below it. */
const CONNECT_PLACE = /^(?:(?:\*\.)?[a-z0-9](?:[a-z0-9._-]*[a-z0-9])?|\[[0-9a-f:.]+\]):[1-9]\d*$/i

/** Whether the text is a valid entry of `front.connectTo`. */
export function isConnectPlace(text: string): boolean {
  return CONNECT_PLACE.test(text) && parseAddress(text.replace('*.', '')) !== undefined
}
