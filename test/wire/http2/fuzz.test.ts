/** Random connections to a `Session`: against a strict client and Node's, and beside the servers of Node and nghttp2. */
import t from 'tap'
import { isCommand } from '../../../loadtest/front/pinned.ts'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import { PROTOCOL_ERROR, STREAM_CLOSED } from '../../../src/wire/http2/frames.ts'
import type { Stream } from '../../../src/wire/http2/stream.ts'
import { heldBytes } from '../../fuzz/fuzz.ts'
import { compareChunkings, compareWithPeers } from '../../fuzz/http2/comparison.ts'
import { serveNodeClient } from '../../fuzz/http2/node-client.ts'
import { OurServer, startNghttpd } from '../../fuzz/http2/servers.ts'
import { serveStrictClient } from '../../fuzz/http2/strict-client.ts'
import {
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  PREFACE,
  pseudo,
  TYPE,
} from '../../helpers/http2-frames.ts'
import { until } from '../../helpers/until.ts'

const SEED = Number(process.env['ARIES_FUZZ_SEED'] ?? 1)
const ROUNDS = Number(process.env['ARIES_FUZZ_ROUNDS'] ?? 50)
/** Each round has a seed of its own. Runs with neighbouring seeds share none. */
const SEED_STEP = 1_000_003
const ROUND_MS_MAX = 60_000
const GROWTH_BYTES_MAX = 8 * 1024 * 1024

function fuzz(name: string, round: (random: Random) => unknown): void {
  t.test(name, async (t) => {
    const before = heldBytes()
    for (let i = 0; i < ROUNDS && t.passing(); i++) {
      const seed = (SEED + i * SEED_STEP) >>> 0
      const again = `ARIES_FUZZ_SEED=${seed} ARIES_FUZZ_ROUNDS=1 node test/wire/http2/fuzz.test.ts`
      const timer = setTimeout(() => t.bailout(`it hangs: ${again}`), ROUND_MS_MAX)
      try {
        await round(seededRandom(seed))
      } catch (error) {
        t.fail(again, { error: (error as Error).stack })
      }
      clearTimeout(timer)
    }
    await until('it holds no more than before', () => heldBytes() - before < GROWTH_BYTES_MAX)
    t.pass(`${ROUNDS} connections`)
  })
}

const port = isCommand('nghttpd') ? await startNghttpd(t) : undefined
if (!port) t.pass('nghttpd is a peer', { skip: 'needs nghttpd: apt-get install nghttp2-server' })

/** The last connections stay, so that the streams which they still refer to cannot be collected. */
const kept: ReturnType<typeof serveStrictClient>[] = []

fuzz('a strict client finds no fault', (random) => {
  if (kept.push(serveStrictClient(random)) > 50) kept.shift()
})

t.test('a session keeps no stream that has closed', async (t) => {
  await until('the streams are collected', () => {
    heldBytes()
    return kept.every(({ streams }) => streams.every((stream) => !stream.deref()))
  })
  t.pass(`${kept.splice(0).length} sessions`)
})

fuzz("Node's client reads the responses", serveNodeClient)
fuzz('the chunks of frames in disorder do not matter', compareChunkings)
fuzz('the peers agree', (random) => compareWithPeers(random, port))

const START = [PREFACE, frame(TYPE.settings, 0, 0)]
const head = (flags: number) => frame(TYPE.headers, END_HEADERS | flags, 1, hpack(pseudo()))
const data = (flags: number) => frame(TYPE.data, flags, 1, Buffer.from('ab'))

t.test('DATA after END_STREAM gets one reset, also in two reads', async (t) => {
  const parts = [data(0).subarray(0, -1), data(0).subarray(-1)]
  t.same(new OurServer().step([...START, head(END_STREAM), ...parts]).resets, [[1, STREAM_CLOSED]])
})

t.test('trailers with a length are malformed', async (t) => {
  const trailers = frame(
    TYPE.headers,
    END_HEADERS | END_STREAM,
    1,
    hpack([['content-length', '3']]),
  )
  t.same(new OurServer().step([...START, head(0), trailers]).resets, [[1, PROTOCOL_ERROR]])
})

t.test('a handler that resumes inside `data` gets the end last', async (t) => {
  const server = new OurServer()
  const events: string[] = []
  let resume = () => {}
  server.request = (stream: Stream) => {
    resume = () => stream.resume()
    stream.pause()
    stream.handler = {
      ...stream.handler,
      data() {
        resume()
        events.push('data')
      },
      ended: () => events.push('end'),
    }
  }
  server.step([...START, head(0), data(0), data(END_STREAM)])
  resume()
  t.match(events.join(' '), /^(data )+end$/)
})
