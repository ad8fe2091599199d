/**
 * Clients of HTTP/2 that send frames in odd order, of odd sizes and kinds, and floods of them. The engine
 * serves others meanwhile, keeps nothing of who has gone, and passes on only what it means.
 */

import { once } from 'node:events'
import { connect } from 'node:net'
import t, { type Test } from 'tap'
import { seededRandom } from '../../../src/base/world.ts'
import { corpusOf, heldBytes } from '../../fuzz/fuzz.ts'
import { randomSession } from '../../fuzz/http2-sessions.ts'
import { WANTED } from '../../fuzz/native-origins.ts'
import { inLanes, Pair } from '../../fuzz/pair.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { frame, PREFACE, RawPeer, TYPE } from '../../helpers/http2-frames.ts'
import { until } from '../../helpers/until.ts'

const SEED = Number(process.env['ARIES_FUZZ_SEED'] ?? 1)
const ROUNDS = Number(process.env['ARIES_FUZZ_ROUNDS'] ?? 400)
/** Turns of the event loop in which both ends have done what they do. */
const TURNS = 150
const GROWTH_BYTES_MAX = 24 * 1024 * 1024
/** No time limit may clean up what a client has left. */
const PATIENT = { idleTimeoutMs: 3_600_000, bodyIdleTimeoutMs: 3_600_000, headTimeoutMs: 3_600_000 }

const LAST = frame(TYPE.ping, 0, 0, Buffer.from('the last'))

/** `isPatient`: the client waits for its answers. */
async function check(
  t: Test,
  pair: Pair,
  bytes: Buffer,
  { name, isPatient }: { readonly name: string; readonly isPatient: boolean },
): Promise<void> {
  pair.next()
  const { stats, h2 } = pair.front
  const client = new RawPeer(connect({ host: '127.0.0.1', port: h2, noDelay: true }))
  await once(client.socket, 'connect')
  client.send(PREFACE, frame(TYPE.settings, 0, 0), bytes, LAST)
  const isRead = () => client.of(TYPE.ping).some(({ payload }) => payload.equals(LAST.subarray(9)))
  const isOver = () => isRead() && (!isPatient || stats.inFlight === 0)
  for (let turn = 0; turn < TURNS && !client.closed && !isOver(); turn++) {
    await new Promise((resolve) => setImmediate(resolve))
  }
  client.socket.destroy()
  await until(`${name}: nothing is left`, () => {
    return stats.connections + stats.inFlight === 0
  })
  const fault = pair.fault()
  if (fault) t.fail(`${name}: ${fault}`, { bytes: bytes.toString('hex').slice(0, 4_000) })
}

async function serves(t: Test, pair: Pair): Promise<void> {
  const client = session(t, pair.front.h2)
  t.match(await askHttp2(client, { ':path': '/' }), { status: 200, body: 'ok' })
  client.destroy()
}

t.test('answers the corpus', async (t) => {
  const pair = await Pair.start(t, 'lenient', PATIENT)
  for (const { file, bytes } of corpusOf('http2')) {
    await check(t, pair, bytes, { name: file, isPatient: true })
    await serves(t, pair)
  }
})

for (const origin of ['lenient', ...WANTED] as const) {
  t.test(`random sessions before ${origin}, seed ${SEED}`, async (t) => {
    const random = seededRandom(SEED)
    const sessions = Array.from({ length: ROUNDS }, () => randomSession(random))
    const start = () => Pair.start(t, origin, PATIENT)
    const before = heldBytes()
    await inLanes(t, ROUNDS, start, async (pair, i) => {
      const name = `seed ${SEED}, round ${i}`
      await check(t, pair, sessions[i]!, { name, isPatient: i % 2 === 0 })
      if (i % 50 === 0) await serves(t, pair)
    })
    await until('it holds no more than before', () => heldBytes() - before < GROWTH_BYTES_MAX)
    t.pass(`${ROUNDS} sessions`)
  })
}
