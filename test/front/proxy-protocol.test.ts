import t from 'tap'
import { randomInt, seededRandom } from '../../src/base/world.ts'
import {
  PROXY_HEADER_BYTES_MAX,
  parseProxyHeader,
  proxyHeader,
} from '../../src/net/proxy-protocol.ts'

const FAULT = { code: 'ARIES_E_BAD_REQUEST' }
const V2 = '0d0a0d0a000d0a515549540a'

function v1(line: string): Buffer {
  return Buffer.from(line, 'latin1')
}

function v2(hex: string): Buffer {
  return Buffer.from(V2 + hex.replaceAll(' ', ''), 'hex')
}

t.test('ignores the addresses of an unknown protocol in version 1', async (t) => {
  const header = v1('PROXY UNKNOWN ff::1 ff::2 1 2\r\n')
  t.same(parseProxyHeader(header), { bytes: header.length, peer: undefined })
})

t.test('waits for the rest of an incomplete header', async (t) => {
  for (const whole of [
    proxyHeader('v1', PEER4),
    proxyHeader('v2', PEER4),
    proxyHeader('v2', PEER6),
    proxyHeader('v2', undefined),
  ]) {
    for (let length = 0; length < whole.length; length++) {
      t.equal(parseProxyHeader(whole.subarray(0, length)), undefined)
    }
    t.equal(parseProxyHeader(whole)?.bytes, whole.length)
  }
})

t.test('refuses malformed headers', async (t) => {
  for (const bad of [
    'GET / HTTP/1.1\r\n',
    'PROXY  TCP4 192.0.2.1 198.51.100.2 4321 443\r\n',
    'PROXY TCP4 192.0.2.1 198.51.100.2 4321 443 \r\n',
    'PROXY TCP4 192.0.2.1 198.51.100.2 04321 443\r\n',
    'PROXY TCP4 192.0.2.1 198.51.100.2 65536 443\r\n',
    'PROXY TCP4 192.0.2.1 198.51.100.2 -1 443\r\n',
    'PROXY TCP4 192.0.2.01 198.51.100.2 1 443\r\n',
    'PROXY TCP4 ::1 ::2 1 443\r\n',
    'PROXY TCP6 192.0.2.1 198.51.100.2 1 443\r\n',
    'PROXY UDP4 192.0.2.1 198.51.100.2 1 443\r\n',
    'PROXY UNKNOWNS\r\n',
    'proxy TCP4 192.0.2.1 198.51.100.2 1 443\r\n',
    `PROXY UNKNOWN ${'x'.repeat(200)}\r\n`,
  ]) {
    t.throws(() => parseProxyHeader(v1(bad)), FAULT, bad)
  }
  for (const [bad, why] of [
    ['11 11 000c c0000201c6336402 0001 0002', 'version 1 in the form of 2'],
    ['22 11 000c c0000201c6336402 0001 0002', 'an unknown command'],
    ['21 12 000c c0000201c6336402 0001 0002', 'UDP'],
    ['21 11 000b c0000201c6336402 0001 00', 'too short for addresses'],
    ['21 11 ffff', 'too long'],
    ['21 11 000e c0000201c6336402 0001 0002 0100', 'half a TLV'],
    ['21 11 000f c0000201c6336402 0001 0002 010001', 'a TLV beyond the end'],
    ['21 11 0013 c0000201c6336402 0001 0002 030004 00000000', 'a wrong checksum'],
  ] as const) {
    t.throws(() => parseProxyHeader(v2(bad)), FAULT, why)
  }
})

const PEER4 = {
  remoteAddress: '192.0.2.1',
  remotePort: 4321,
  localAddress: '198.51.100.2',
  localPort: 443,
}
const PEER6 = { ...PEER4, remoteAddress: '2001:db8::1:0:2', localAddress: '::1' }

t.test('writes and reads version 2, skips TLVs and verifies the checksum', async (t) => {
  t.same(parseProxyHeader(proxyHeader('v2', PEER4))?.peer, PEER4)
  t.same(parseProxyHeader(proxyHeader('v2', PEER6))?.peer, PEER6)
  t.same(parseProxyHeader(proxyHeader('v1', PEER6))?.peer, PEER6)
  t.equal(parseProxyHeader(proxyHeader('v2', undefined))?.peer, undefined)
  const mapped = {
    ...PEER4,
    remoteAddress: '::ffff:192.0.2.1',
    localAddress: '::ffff:198.51.100.2',
  }
  t.same(parseProxyHeader(proxyHeader('v2', mapped))?.peer, PEER4)
  const inV6 = '00000000000000000000ffffc0000201 00000000000000000000ffffc6336402 10e1 01bb'
  t.same(parseProxyHeader(v2(`21 21 0024 ${inV6}`))?.peer, PEER4, 'IPv4 in IPv6')
  const tlv = v2('21 11 0010 c0000201c6336402 10e1 01bb 020001 78')
  t.same(parseProxyHeader(tlv), { bytes: 32, peer: PEER4 })
  const summed = v2('21 11 0013 c0000201c6336402 10e1 01bb 030004 00000000')
  summed.writeUInt32BE(0xff924dc1, summed.length - 4)
  t.same(parseProxyHeader(summed)?.peer, PEER4)
  t.equal(parseProxyHeader(v2('20 11 0000'))?.peer, undefined, 'the proxy itself')
})

t.test('random input gives a header, a fault or a request for more data', async (t) => {
  const random = seededRandom(Number(process.env['ARIES_FUZZ_SEED'] ?? 1))
  const next = (below: number): number => randomInt(random, below)
  let faults = 0
  const seeds = [proxyHeader('v1', PEER4), proxyHeader('v1', PEER6), proxyHeader('v2', PEER6)]
  for (let round = 0; round < 5_000; round++) {
    const bytes = Buffer.concat([seeds[next(3)]!, Buffer.alloc(next(40), next(256))])
    for (let i = next(4); i > 0; i--) bytes[next(bytes.length)] = next(256)
    try {
      const header = parseProxyHeader(bytes)
      if (header && header.bytes > bytes.length) t.fail('it takes more than it has')
      if (!header && bytes.length >= PROXY_HEADER_BYTES_MAX) t.fail('it waits for ever')
    } catch (thrown) {
      if ((thrown as { code?: string }).code !== FAULT.code) throw thrown
      faults++
    }
  }
  t.ok(faults > 100)
})
