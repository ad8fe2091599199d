/**
 * The PROXY protocol, versions 1 and 2 (haproxy.org, proxy-protocol.txt): a proxy sends the
 * addresses of a connection before its first byte. Anything that is not exactly a header is an
 * error.
 */
import { isIPv4, isIPv6 } from 'node:net'
import { addressIn, isAddress, plainHost } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import type { Connection } from './connection.ts'

/** Both ends of a client's connection, as the proxy in front of us saw them. */
export interface ProxiedPeer {
  readonly remoteAddress: string
  readonly remotePort: number
  readonly localAddress: string
  readonly localPort: number
  /** Set if the proxy says that it has ended the client's TLS. */
  readonly usesTls?: true
}

/**
 * `peer` is undefined when the connection is the proxy's own, or the proxy does not know the
 * client.
 */
interface ProxyHeader {
  readonly bytes: number
  readonly peer: ProxiedPeer | undefined
}

const V1 = Buffer.from('PROXY ')
const V1_BYTES_MAX = 107
const V2 = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1')
const V2_HEAD_BYTES = 16
/** Limit for the addresses and TLVs of version 2. Client certificates can make them long. */
const V2_REST_BYTES_MAX = 4_096
export const PROXY_HEADER_BYTES_MAX = V2_HEAD_BYTES + V2_REST_BYTES_MAX

const TLV_CRC32C = 0x03
/** Its first byte has flags. Proxies also send it for clients without TLS. */
const TLV_SSL = 0x20
const CLIENT_SSL = 0x01
/** Length of the addresses by family and transport: TCP over IPv4, IPv6 and UNIX sockets. */
const V2_ADDRESS_BYTES = new Map([
  [0x11, 12],
  [0x21, 36],
  [0x31, 216],
])

/** Returns undefined while the header is incomplete. Throws `ARIES_E_BAD_REQUEST`. */
export function parseProxyHeader(bytes: Buffer): ProxyHeader | undefined {
  if (beginsLike(bytes, V2)) return bytes.length < V2_HEAD_BYTES ? undefined : parseV2(bytes)
  if (beginsLike(bytes, V1)) return parseV1(bytes)
  throw fault('a connection from a trusted proxy does not begin with a PROXY header')
}

function beginsLike(bytes: Buffer, signature: Buffer): boolean {
  const length = Math.min(bytes.length, signature.length)
  return bytes.compare(signature, 0, length, 0, length) === 0
}

function parseV1(bytes: Buffer): ProxyHeader | undefined {
  const end = bytes.subarray(0, V1_BYTES_MAX).indexOf('\r\n')
  if (end < 0) {
    if (bytes.length >= V1_BYTES_MAX) throw fault('a PROXY line is too long')
    return undefined
  }
  const line = bytes.toString('latin1', 0, end)
  const used = end + 2
  if (line === 'PROXY UNKNOWN' || line.startsWith('PROXY UNKNOWN ')) {
    return { bytes: used, peer: undefined }
  }
  const match = /^PROXY TCP([46]) (\S+) (\S+) (\d{1,5}) (\d{1,5})$/.exec(line)
  if (match === null) throw fault('a PROXY line is malformed')
  const [, family, from, to, fromPort, toPort] = match as unknown as string[]
  const isAddress = family === '4' ? isIPv4 : isIPv6
  if (!isAddress(from!) || !isAddress(to!)) throw fault('a PROXY line has a malformed address')
  const peer = {
    remoteAddress: withoutZone(from!),
    remotePort: portOf(fromPort!),
    localAddress: withoutZone(to!),
    localPort: portOf(toPort!),
  }
  return { bytes: used, peer }
}

/** The address in its one spelling. A zone has a meaning only on the machine that wrote it. */
function withoutZone(address: string): string {
  return plainHost(address.split('%', 1)[0]!)
}

function portOf(text: string): number {
  const port = Number(text)
  if (port > 65_535 || (text.length > 1 && text.startsWith('0'))) {
    throw fault('a PROXY line has a malformed port')
  }
  return port
}

function parseV2(bytes: Buffer): ProxyHeader | undefined {
  const command = bytes[12]!
  const kind = bytes[13]!
  const rest = bytes.readUInt16BE(14)
  if (command !== 0x20 && command !== 0x21) throw fault('a PROXY header has an unknown command')
  if (rest > V2_REST_BYTES_MAX) throw fault('a PROXY header is too long')
  const used = V2_HEAD_BYTES + rest
  if (bytes.length < used) return undefined
  const header = bytes.subarray(0, used)
  const isLocal = command === 0x20
  const addressBytes = V2_ADDRESS_BYTES.get(kind)
  // The proxy's own connection, for example a health check: the rest of the header does not count.
  if (isLocal || kind === 0x00) {
    return { bytes: used, peer: undefined }
  }
  if (addressBytes === undefined) throw fault('a PROXY header is not of a TCP connection')
  if (rest < addressBytes) throw fault('a PROXY header is too short for its addresses')
  const said = readTlvs(header, V2_HEAD_BYTES + addressBytes)
  if (kind === 0x31) return { bytes: used, peer: undefined }
  return { bytes: used, peer: { ...peerIn(header, kind === 0x11 ? 4 : 16), ...said } }
}

function peerIn(header: Buffer, size: number): ProxiedPeer {
  const at = V2_HEAD_BYTES
  return {
    remoteAddress: addressIn(header.subarray(at, at + size)),
    localAddress: addressIn(header.subarray(at + size, at + 2 * size)),
    remotePort: header.readUInt16BE(at + 2 * size),
    localPort: header.readUInt16BE(at + 2 * size + 2),
  }
}

/** TLVs must fill the header exactly. Only the checksum and the use of TLS are evaluated. */
function readTlvs(header: Buffer, from: number): Pick<ProxiedPeer, 'usesTls'> {
  let usesTls = false
  let at = from
  while (at < header.length) {
    if (at + 3 > header.length) throw fault('a PROXY header ends in the middle of a TLV field')
    const length = header.readUInt16BE(at + 1)
    const end = at + 3 + length
    if (end > header.length) throw fault('a PROXY header ends in the middle of a TLV field')
    if (header[at] === TLV_CRC32C) {
      if (length !== 4) throw fault('a PROXY header has a malformed checksum')
      const whole = Buffer.from(header)
      whole.fill(0, at + 3, end)
      if (crc32c(whole) !== header.readUInt32BE(at + 3)) {
        throw fault('a PROXY header has a wrong checksum')
      }
    } else if (header[at] === TLV_SSL && length > 0) usesTls = (header[at + 3]! & CLIENT_SSL) !== 0
    at = end
  }
  return usesTls ? { usesTls } : {}
}

/** CRC-32C (RFC 3720, appendix B.4). */
function crc32c(bytes: Buffer): number {
  let crc = 0xffffffff
  for (const byte of bytes) {
    crc ^= byte
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0x82f63b78 : crc >>> 1
  }
  return ~crc >>> 0
}

export function peerOf(client: Connection): ProxiedPeer | undefined {
  const { remoteAddress, remotePort, localAddress, localPort } = client
  if (remoteAddress === undefined || localAddress === undefined) return undefined
  return { remoteAddress, remotePort: remotePort ?? 0, localAddress, localPort: localPort ?? 0 }
}

export type ProxyVersion = 'v1' | 'v2'

/** For a connection of Aries itself. Version 2 has a command for that, and Varnish refuses `UNKNOWN` of version 1. */
export function ownProxyHeader(
  version: ProxyVersion | undefined,
  socket: Parameters<typeof peerOf>[0],
): Buffer {
  if (version === undefined) return Buffer.alloc(0)
  const ends = version === 'v1' ? peerOf(socket) : undefined
  return proxyHeader(
    version,
    ends && {
      remoteAddress: ends.localAddress,
      remotePort: ends.localPort,
      localAddress: ends.remoteAddress,
      localPort: ends.remotePort,
    },
  )
}

/** The header of a connection to a server. For an unknown peer, it has no addresses. */
export function proxyHeader(version: ProxyVersion, peer: ProxiedPeer | undefined): Buffer {
  const ip = peer && ipFamily(peer)
  if (!ip) {
    return version === 'v1'
      ? Buffer.from('PROXY UNKNOWN\r\n')
      : Buffer.concat([V2, Buffer.from([0x20, 0x00, 0, 0])])
  }
  const { remoteAddress, localAddress, remotePort, localPort } = ip.peer
  if (version === 'v1') {
    return Buffer.from(
      `PROXY TCP${ip.family} ${remoteAddress} ${localAddress} ${remotePort} ${localPort}\r\n`,
    )
  }
  const addresses = Buffer.concat([bytesOf(remoteAddress), bytesOf(localAddress), Buffer.alloc(4)])
  addresses.writeUInt16BE(remotePort, addresses.length - 4)
  addresses.writeUInt16BE(localPort, addresses.length - 2)
  const head = Buffer.from([0x21, ip.family === 4 ? 0x11 : 0x21, 0, addresses.length])
  return Buffer.concat([V2, head, addresses])
}

/**
 * A header has one family. IPv4 addresses of a dual-stack socket get their plain form, and one beside an IPv6 address
 * its mapped form. Undefined for a Unix socket.
 */
function ipFamily(peer: ProxiedPeer): { family: 4 | 6; peer: ProxiedPeer } | undefined {
  const plain = [peer.remoteAddress, peer.localAddress].map(withoutZone)
  if (!plain.every(isAddress)) return undefined
  const family = plain.every(isIPv4) ? 4 : 6
  const [remoteAddress, localAddress] = plain.map((address) =>
    family === 6 && isIPv4(address) ? `::ffff:${address}` : address,
  ) as [string, string]
  return { family, peer: { ...peer, remoteAddress, localAddress } }
}

function bytesOf(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number))
  const [front, back] = address.split('::').map((half) => {
    const groups = half === '' ? [] : half.split(':')
    return Buffer.concat(groups.map(groupBytes))
  })
  const bytes = Buffer.alloc(16)
  front!.copy(bytes)
  back?.copy(bytes, 16 - back.length)
  return bytes
}

/** The last group of an IPv6 address may be an IPv4 address. */
function groupBytes(group: string): Buffer {
  return isIPv4(group) ? bytesOf(group) : Buffer.from(group.padStart(4, '0'), 'hex')
}

function fault(message: string): AriesError {
  return new AriesError('ARIES_E_BAD_REQUEST', message)
}
