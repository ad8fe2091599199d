import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import { pack, unpack } from '../../src/worker/client-values.ts'

t.test('values arrive as they were', async (t) => {
  const bytes = new Uint8Array([1, 2, 255])
  const values = [
    [undefined, null, true, 0, -0, Number.NaN, Number.POSITIVE_INFINITY, 5n, -(2n ** 70n), 'ö'],
    [new Date(5), new Date(Number.NaN), /a+/gi],
    new Map<unknown, unknown>([
      ['a', new Set([1, [2]])],
      [['b'], { c: new Date(0) }],
    ]),
    [
      bytes,
      bytes.buffer,
      new DataView(bytes.buffer),
      new Float64Array([1.5]),
      new BigInt64Array(1),
    ],
    ['\u0001', 'Date', 5],
    ['\u0001'],
    { '\u0001': '\u0001Date' },
  ]
  const arrived = unpack(pack(values))
  t.ok(isDeepStrictEqual(arrived, values), pack(arrived))
  t.strictSame(unpack(pack(Buffer.from('ab'))), new Uint8Array([97, 98]))
})

t.test('writes plain JSON for values that JSON keeps', async (t) => {
  const value = { a: [1, 'b', null, { c: true }], url: new URL('http://a/'), left: undefined }
  t.equal(pack(value), JSON.stringify(value))
})

t.test('errors arrive with their data, and without their stack', async (t) => {
  const text = pack(Object.assign(new TypeError('no tea'), { code: 'EMPTY' }))
  t.notMatch(text, 'client-values.test')
  const error = unpack(text)
  t.ok(error instanceof Error)
  t.match(error, { name: 'TypeError', message: 'no tea', code: 'EMPTY' })
})

t.test('refuses unknown types', async (t) => {
  for (const type of ['SharedArrayBuffer', 'Function', 'constructor', 'Float64Array', 'BigInt']) {
    t.throws(() => unpack(JSON.stringify(['\u0001', type, 'YQ=='])), type)
  }
})
