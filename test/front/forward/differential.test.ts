/**
 * Other parsers behind the engine: what the origin understood must be what the engine meant, or the
 * engine refused. Streams of the corpus, odd ones and damaged ones. Node's own parser, strict and
 * lenient, and in `npm run bench -- fuzz` those of nginx and HAProxy.
 */

import t, { type Test } from 'tap'
import { type Random, randomInt, seededRandom } from '../../../src/base/world.ts'
import { SMUGGLED, STREAMS } from '../../fuzz/http1-corpus.ts'
import { oddRequests } from '../../fuzz/http1-requests.ts'
import { WANTED } from '../../fuzz/native-origins.ts'
import { inLanes, Pair } from '../../fuzz/pair.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'

const SEED = Number(process.env['ARIES_FUZZ_SEED'] ?? 1)
const ROUNDS = Number(process.env['ARIES_FUZZ_ROUNDS'] ?? 400)
const NEXT = 'GET /next HTTP/1.1\r\nHost: a\r\n\r\n'
const PIECES = [
  '\r',
  '\n',
  '\r\n',
  '\0',
  ' ',
  '\t',
  ':',
  ',',
  ';',
  '0',
  '1',
  'a',
  '\xff',
  '\r\n\r\n',
]

/** Sends `stream` and another request over one connection; both must be understood alike. */
async function check(t: Test, pair: Pair, stream: string, name: string): Promise<void> {
  const { heads, records, stats, port } = pair.front
  pair.next()
  const client = await dial(t, port)
  client.socket.end(stream + NEXT, 'latin1')
  await until(`${name}: closed`, () => client.closed)
  await until(`${name}: over`, () => stats.connections === 0)
  const show = { stream, seen: pair.seen, heads: heads.map(({ target }) => target) }
  const fault = pair.fault()
  if (fault !== undefined) t.fail(`${name}: ${fault}`, show)
  const answers = client.text.split(/HTTP\/1\.1 [2-5]\d\d /).length - 1
  if (answers > records.length)
    t.fail(`${name}: ${answers} answers`, { ...show, text: client.text })
}

for (const origin of ['strict', 'lenient', ...WANTED] as const) {
  t.test(`answers the corpus like Node, before ${origin}`, async (t) => {
    const start = () => Pair.start(t, origin)
    await inLanes(t, STREAMS.length, start, async (pair, i) => {
      const { text, isRefused, isPipelined } = STREAMS[i]!
      await check(t, pair, text, `stream ${i}`)
      if (isRefused && pair.seen.length > 0) t.fail(`stream ${i}: forwarded`, { text })
      const smuggled = pair.seen.some(({ target }) => target === '/smuggled')
      if (smuggled && !isPipelined) t.fail(`stream ${i}: smuggled`, { text, seen: pair.seen })
    })
    t.pass(`${STREAMS.length} streams`)
  })
}

function randomStream(random: Random): string {
  const isOdd = randomInt(random, 2) === 0
  let stream = isOdd ? oddRequests(random) : STREAMS[randomInt(random, STREAMS.length)]!.text
  for (let hits = randomInt(random, 4); hits > 0; hits--) {
    const at = randomInt(random, Math.min(stream.length, 200))
    const piece = PIECES[randomInt(random, PIECES.length)]!
    stream = stream.slice(0, at) + piece + stream.slice(at + randomInt(random, 2))
  }
  return randomInt(random, 4) === 0 ? stream + SMUGGLED : stream
}

for (const origin of ['lenient', ...WANTED] as const) {
  t.test(`odd and damaged streams before ${origin}, seed ${SEED}`, async (t) => {
    const random = seededRandom(SEED)
    const streams = Array.from({ length: ROUNDS }, () => randomStream(random))
    const start = () => Pair.start(t, origin)
    await inLanes(t, ROUNDS, start, (pair, i) =>
      check(t, pair, streams[i]!, `seed ${SEED}, round ${i}`),
    )
    t.pass(`${ROUNDS} streams`)
  })
}
