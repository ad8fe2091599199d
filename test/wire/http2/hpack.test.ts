/** RFC 7541. The tables and examples are those of its appendices. */
import t from 'tap'
import type { Field } from '../../../src/wire/http2/fields.ts'
import { encodeField, encodeStatus, HpackDecoder } from '../../../src/wire/http2/hpack.ts'
import { decodeHuffman } from '../../../src/wire/http2/huffman.ts'
import { hpack } from '../../helpers/http2-frames.ts'
import { block, hex, logOf, MAX } from './peer.ts'

const STATIC =
  `:authority :method=GET :method=POST :path=/ :path=/index.html :scheme=http :scheme=https :status=200
:status=204 :status=206 :status=304 :status=400 :status=404 :status=500 accept-charset accept-encoding=gzip, deflate
accept-language accept-ranges accept access-control-allow-origin age allow authorization cache-control
content-disposition content-encoding content-language content-length content-location content-range content-type cookie
date etag expect expires from host if-match if-modified-since if-none-match if-range if-unmodified-since last-modified
link location max-forwards proxy-authenticate proxy-authorization range referer refresh retry-after server set-cookie
strict-transport-security transfer-encoding user-agent vary via www-authenticate`.split(/(?<!,)\s/)

/** Of each byte, and of EOS. Only codes of five and six bits begin with a zero. */
const CODES =
  `1ff8 7fffd8 fffffe2 fffffe3 fffffe4 fffffe5 fffffe6 fffffe7 fffffe8 ffffea 3ffffffc fffffe9 fffffea
3ffffffd fffffeb fffffec fffffed fffffee fffffef ffffff0 ffffff1 ffffff2 3ffffffe ffffff3 ffffff4 ffffff5 ffffff6 ffffff7
ffffff8 ffffff9 ffffffa ffffffb 14 3f8 3f9 ffa 1ff9 15 f8 7fa 3fa 3fb f9 7fb fa 16 17 18 0 1 2 19 1a 1b 1c 1d 1e 1f 5c fb
7ffc 20 ffb 3fc 1ffa 21 5d 5e 5f 60 61 62 63 64 65 66 67 68 69 6a 6b 6c 6d 6e 6f 70 71 72 fc 73 fd 1ffb 7fff0 1ffc 3ffc 22
7ffd 3 23 4 24 5 25 26 27 6 74 75 28 29 2a 7 2b 76 2c 8 9 2d 77 78 79 7a 7b 7ffe 7fc 3ffd 1ffd ffffffc
fffe6 3fffd2 fffe7 fffe8 3fffd3 3fffd4 3fffd5 7fffd9 3fffd6 7fffda 7fffdb 7fffdc 7fffdd 7fffde ffffeb 7fffdf
ffffec ffffed 3fffd7 7fffe0 ffffee 7fffe1 7fffe2 7fffe3 7fffe4 1fffdc 3fffd8 7fffe5 3fffd9 7fffe6 7fffe7 ffffef
3fffda 1fffdd fffe9 3fffdb 3fffdc 7fffe8 7fffe9 1fffde 7fffea 3fffdd 3fffde fffff0 1fffdf 3fffdf 7fffeb 7fffec
1fffe0 1fffe1 3fffe0 1fffe2 7fffed 3fffe1 7fffee 7fffef fffea 3fffe2 3fffe3 3fffe4 7ffff0 3fffe5 3fffe6 7ffff1
3ffffe0 3ffffe1 fffeb 7fff1 3fffe7 7ffff2 3fffe8 1ffffec 3ffffe2 3ffffe3 3ffffe4 7ffffde 7ffffdf 3ffffe5 fffff1 1ffffed
7fff2 1fffe3 3ffffe6 7ffffe0 7ffffe1 3ffffe7 7ffffe2 fffff2 1fffe4 1fffe5 3ffffe8 3ffffe9 ffffffd 7ffffe3 7ffffe4 7ffffe5
fffec fffff3 fffed 1fffe6 3fffe9 1fffe7 1fffe8 7ffff3 3fffea 3fffeb 1ffffee 1ffffef fffff4 fffff5 3ffffea 7ffff4
3ffffeb 7ffffe6 3ffffec 3ffffed 7ffffe7 7ffffe8 7ffffe9 7ffffea 7ffffeb ffffffe 7ffffec 7ffffed 7ffffee 7ffffef 7fffff0
3ffffee 3fffffff`
    .split(/\s/)
    .map((digits) => Number.parseInt(digits, 16))
    .map((code) => code.toString(2).padStart(code < 10 ? 5 : 6, '0'))

const linesOf = (fields: readonly Field[]) =>
  fields.map(({ name, value }) => (value === '' ? name : `${name}=${value}`))

/** After each block: its list, the table from its newest entry on, and the size of the table. */
function decoded(...blocks: (string | Buffer)[]): [string[], string[], number][] {
  const decoder = new HpackDecoder({ listBytesMax: MAX, fieldsMax: MAX })
  return blocks.map((each) => {
    const bytes = typeof each === 'string' ? hex(each) : each
    // Bytes around the block are none of its business.
    const around = Buffer.concat([hex('82'), bytes, hex('82')])
    const list = linesOf(decoder.decode(around, 1, around.length - 1)!)
    return [list, linesOf(decoder.table).reverse(), decoder.tableBytes]
  })
}

/** A literal with indexing that takes so many bytes of the table. */
const entry = (bytes: number) => hpack([['x', 'y'.repeat(bytes - 33)]]).fill(0x40, 0, 1)

function huffman(bits: string): string {
  const padded = bits.padEnd(8 * Math.ceil(bits.length / 8), '1')
  const bytes = Buffer.from(padded.match(/.{8}/g)!.map((byte) => Number.parseInt(byte, 2)))
  return decodeHuffman(bytes, 0, bytes.length)
}

t.test('appendix A: the static table', async (t) => {
  t.equal(STATIC.length, 61)
  t.same(decoded(Buffer.from(STATIC.map((_, i) => 0x81 + i))), [[STATIC, [], 0]])
})

t.test('appendix B: every code, at every position in a byte', async (t) => {
  t.equal(CODES.length, 257)
  const all = CODES.slice(0, 256)
  const text = String.fromCharCode(...all.keys())
  for (let count = 0; count < 8; count++) {
    const [bits, zeros] = ['00000'.repeat(count), '0'.repeat(count)]
    t.same(
      all.map((code) => huffman(bits + code)),
      Array.from(text, (char) => zeros + char),
    )
    t.throws(() => huffman(`${bits}${CODES[256]}00000`), { code: 9 }, '§5.2: EOS')
  }
  t.equal(huffman(all.join('')), text)
  t.ok(huffman('00000'.repeat(40_000)) === '0'.repeat(40_000), 'a long string of short codes')
})

t.test('appendix C.1: integers', async (t) => {
  t.same(decoded('2a', entry(33))[1]![2], 0, '10')
  const sizes = decoded('3f9a0a', entry(1_337), entry(1_338)).map(([, , bytes]) => bytes)
  t.same(sizes, [0, 1_337, 0], '1337')
  t.same(decoded(`01 2a ${'61'.repeat(42)}`)[0]![0], [`:authority=${'a'.repeat(42)}`], '42')
})

t.test('appendix C.2: representations', async (t) => {
  const custom = ['custom-key=custom-header']
  t.same(decoded('400a 6375 7374 6f6d 2d6b 6579 0d63 7573 746f 6d2d 6865 6164 6572'), [
    [custom, custom, 55],
  ])
  t.same(decoded('040c 2f73 616d 706c 652f 7061 7468'), [[[':path=/sample/path'], [], 0]])
  t.same(decoded('1008 7061 7373 776f 7264 0673 6563 7265 74'), [[['password=secret'], [], 0]])
  t.same(decoded('82'), [[[':method=GET'], [], 0]])
})

t.test('appendix C.3 and C.4: requests', async (t) => {
  const host = ':authority=www.example.com'
  const [cache, custom] = ['cache-control=no-cache', 'custom-key=custom-value']
  const first = [':method=GET', ':scheme=http', ':path=/', host]
  const third = [':method=GET', ':scheme=https', ':path=/index.html', host, custom]
  const steps = [
    [first, [host], 57],
    [[...first, cache], [cache, host], 110],
    [third, [custom, cache, host], 164],
  ]
  const plain = decoded(
    '8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
    '8286 84be 5808 6e6f 2d63 6163 6865',
    '8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65',
  )
  const coded = decoded(
    '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff',
    '8286 84be 5886 a8eb 1064 9cbf',
    '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf',
  )
  t.same([plain, coded], [steps, steps])
})

t.test('appendix C.5 and C.6: responses, with a table of 256 bytes', async (t) => {
  const [date, later] = [21, 22].map((second) => `date=Mon, 21 Oct 2013 20:13:${second} GMT`)
  const [cache, place] = ['cache-control=private', 'location=https://www.example.com']
  const gzip = 'content-encoding=gzip'
  const cookie = 'set-cookie=foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1'
  const steps = [
    [[], [], 0],
    [[':status=302', cache, date, place], [place, date, cache, ':status=302'], 222],
    [[':status=307', cache, date, place], [':status=307', place, date, cache], 222],
    [[':status=200', cache, later, place, gzip, cookie], [cookie, gzip, later], 215],
  ]
  const plain = decoded(
    '3fe101',
    `4803 3330 3258 0770 7269 7661 7465 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3120 474d 546e
     1768 7474 7073 3a2f 2f77 7777 2e65 7861 6d70 6c65 2e63 6f6d`,
    '4803 3330 37c1 c0bf',
    `88c1 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3220 474d 54c0 5a04 677a 6970 7738 666f 6f3d
     4153 444a 4b48 514b 425a 584f 5157 454f 5049 5541 5851 5745 4f49 553b 206d 6178 2d61 6765 3d33 3630 303b 2076 6572
     7369 6f6e 3d31`,
  )
  const coded = decoded(
    '3fe101',
    `4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d 29ad 1718 63c7 8f0b
     97c8 e9ae 82ae 43d3`,
    '4883 640e ffc1 c0bf',
    `88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335 dfdf
     cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07`,
  )
  t.same([plain, coded], [steps, steps])
})

t.test('the dynamic table', async (t) => {
  const [a, b] = ['40 0161 0131', '40 0162 0132']
  const cases: [string, (string | Buffer)[], string[]][] = [
    ['§2.3.2: has duplicates', [a, a], ['a=1', 'a=1']],
    ['§4.2: is emptied by the first of two sizes', [a, `20 3fe11f ${b}`], ['b=2']],
    ['§4.3: loses its oldest entry when it shrinks', [a, b, '3f24'], ['b=2']],
    ['§4.3: keeps entries that fit exactly', [a, b, '3f25'], ['b=2', 'a=1']],
    ['§4.4: is emptied by an entry that is too large', [a, entry(4_097)], []],
    ['§4.4: lends the name of the entry that it evicts', [`3f03 ${a}`, '7e 0132'], ['a=2']],
    ['§5.1: takes an integer with needless zeros', [a, b, '3f a480 8000'], ['b=2']],
  ]
  for (const [what, blocks, table] of cases) t.same(decoded(...blocks).at(-1)![1], table, what)
  t.equal(decoded(entry(4_096))[0]![2], 4_096, 'RFC 9113 §4.3.1: begins with 4,096 bytes')
  const [, table, bytes] = decoded('400000'.repeat(5_000))[0]!
  t.same([table.length, bytes], [128, 4_096], '§4.1: counts empty entries, too')
})

t.test('a decoding error ends the connection (RFC 9113 §4.3)', async (t) => {
  const cases = {
    '§2.3.3: an index behind the static table': 'be',
    '§2.3.3: an index behind both tables': '40 0161 0131 bf',
    '§2.3.3: a name behind both tables': '7e 0131',
    '§2.3.3: an index of an evicted entry': '3f03 40 0161 0131 40 0162 0132 bf',
    '§4.2: a size after a field': '82 21 00',
    '§5.1: an integer without an end': 'ff 80',
    '§5.1: an integer of many zeros': '3f 8080 8080 8000',
    '§5.1: an index that is 2 in 32 bits': 'ff 83ff ffff 0f',
    '§5.1: a length that is negative in 32 bits': '01 7f 8080 8080 08',
    '§5.2: a name without a value': '00 0161',
    '§5.2: a string that is longer than its block': '01 02 61',
    '§5.2: a padding of eight bits': '01 82 f8ff',
    '§5.2: a padding with a zero': '01 81 1e',
    '§5.2: EOS': '01 84 ffff ffff',
    '§6.1: the index 0': '80',
    '§6.3: a size above the setting': '3f e21f',
  }
  for (const [what, digits] of Object.entries(cases)) {
    const followed = Buffer.concat([block(1, hex(digits)), hex('0000 0000')])
    t.equal(logOf([followed]), 'GOAWAY 0 COMPRESSION_ERROR | over', what)
  }
})

t.test('the encoder keeps the order, and stores nothing (§2.1, §4.2, §7.1.3)', async (t) => {
  const names = STATIC.slice(14).map((line) => line.split('=')[0]!)
  const lines = [
    ...names.filter((name) => name !== 'transfer-encoding').map((name) => [name, 'é']),
    ...[1, 126, 127, 128, 254, 255, 16_510, 16_511].map((n) => ['n'.repeat(n), 'v'.repeat(n)]),
  ]
  const statuses = Array.from({ length: 500 }, (_, i) => 100 + i)
  const text = [...statuses.map(encodeStatus), ...lines.map(([n, v]) => encodeField(n!, v!))]
  const list = [...statuses.map((each) => `:status=${each}`), ...lines.map((l) => l.join('='))]
  t.same(decoded(Buffer.from(text.join(''), 'latin1')), [[list, [], 0]])
  t.equal(encodeField('Set-Cookie', 'a').charCodeAt(0) >> 4, 1, 'no later hop stores a cookie')
})
