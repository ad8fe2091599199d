/** What a host tells a front of the time that a request has waited. */
import t, { type Test } from 'tap'
import { HEADER } from '../../src/wire/headers.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { until } from '../helpers/until.ts'
import { waiting } from './fixtures/streamer.ts'

/** What two requests report after they have waited 300 ms behind a request with these headers. Only the first of them asks. */
async function waitsBehind(t: Test, earlier: object): Promise<(string | null)[]> {
  const host = await SpoiledHost.start(t)
  for (const key of ['a', 'b']) await host.open({ class: 'streamer', key })
  const send = (key: string, path: string, more: object, signal: AbortSignal | null = null) =>
    fetch(`http://127.0.0.1:${host.port}${path}`, {
      headers: { [HEADER.worker]: `streamer/${key}`, ...more },
      signal,
    })
  const waitOf = async (key: string, more: object): Promise<string | null> => {
    const response = await send(key, '/streams', more)
    await response.body!.cancel()
    return response.headers.get(HEADER.wait)
  }
  const asks = { [HEADER.wait]: '1' }
  for (const key of ['a', 'b']) await waitOf(key, {})
  waiting.length = 0
  host.standsMs = performance.now() + 1
  const client = new AbortController()
  const poll = send('a', '/polls', earlier, client.signal).catch(() => undefined)
  await until('a turn runs', () => waiting.length > 0)
  const queued = [waitOf('a', asks), waitOf('a', {})]
  const stats = (): string => JSON.stringify(host.sent.findLast(({ type }) => type === 'stats'))
  await until('two requests wait', () => /"requests":3\b/.test(stats()))
  host.aheadMs += 300
  t.equal(await waitOf('b', asks), null, 'another worker has no queue')
  client.abort()
  await poll
  return Promise.all(queued)
}

t.test('a request reports its wait behind requests with the same target', async (t) => {
  t.same(await waitsBehind(t, { [HEADER.wait]: '1' }), ['300', null])
})

t.test('a wait behind other work is not reported', async (t) => {
  t.same(await waitsBehind(t, { [HEADER.wait]: '5000' }), [null, null])
})
