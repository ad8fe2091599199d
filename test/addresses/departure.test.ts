/** New clients wait during `settle`, so it must not wait for responses that the move cuts anyway. */
import { PassThrough } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { Departure } from '../../src/front/addresses/departure.ts'
import { Http1Connection } from '../../src/front/forward/http1-client.ts'
import { setHandler } from '../../src/net/sockets.ts'

const ADDRESS = '10.0.0.100'
const MOVE_TIMEOUT_MS = 3_000
const SETTLE_TIMEOUT_MS = 20_000
/** Longer than `settle` waits for streams that it has given up. */
const WAIT_MS = 800

function answer(path: string, ageMs: number, isStream = true) {
  return {
    head: { method: 'POST', path },
    ageMs,
    isStream,
    isOver: false,
    endEventStream: () => false,
  }
}

/** Gives each answer a connection. */
function departureOf(...answers: ReturnType<typeof answer>[]) {
  const connections = answers.map((exchange) => {
    const stream = new PassThrough()
    const http = { exchanges: [exchange], dismiss() {} }
    setHandler(stream, Object.setPrototypeOf(http, Http1Connection.prototype))
    return { stream: stream as PassThrough | undefined }
  })
  const tracker = { at: () => connections.filter(({ stream }) => stream) }
  const deps = { tracker, closing: { filesAt: () => [] }, engine: { tunnels: [] }, sessions: [] }
  return { connections, departure: new Departure(deps as never, ADDRESS, undefined) }
}

/** Resolves with whether the move waits for the last answer, and for no other. */
async function waitsForLast(...answers: ReturnType<typeof answer>[]): Promise<boolean> {
  const { connections, departure } = departureOf(...answers)
  await departure.awaitResponses(0, MOVE_TIMEOUT_MS)
  const late = sleep(SETTLE_TIMEOUT_MS / 2, false, { ref: false })
  const settled = departure.settle(SETTLE_TIMEOUT_MS, 0).then(() => true)
  if (await Promise.race([settled, sleep(WAIT_MS, false)])) return false
  connections.at(-1)!.stream = undefined
  return Promise.race([settled, late])
}

t.test('a move gives up the streams of a path at which one has outlasted the drain', async (t) => {
  const long = [answer('/tokens', 40_000), answer('/tokens', 100)]
  const [otherPath, noStream, inTime] = await Promise.all([
    waitsForLast(...long, answer('/other', 100)),
    waitsForLast(...long, answer('/tokens', 100, false)),
    waitsForLast(answer('/tokens', 2_000)),
  ])
  t.ok(otherPath, 'it waits only for the stream of another path')
  t.ok(noStream, 'it waits only for the response that is no stream')
  t.ok(inTime, 'it waits for a stream that has time left')
})

t.test('one long stream does not cut the short streams of its path', async (t) => {
  const short = answer('/chat', 1_500)
  const { connections, departure } = departureOf(
    answer('/chat', 40_000),
    short,
    answer('/chat', 100),
  )
  const drained = departure.awaitResponses(1, MOVE_TIMEOUT_MS)
  short.isOver = true
  connections[1]!.stream = undefined
  await drained
  const settled = departure.settle(SETTLE_TIMEOUT_MS, 0)
  t.equal(await Promise.race([settled, sleep(WAIT_MS, 'waits')]), 'waits')
  for (const each of connections) each.stream = undefined
})
