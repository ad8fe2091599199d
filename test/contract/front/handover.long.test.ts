import { readFileSync, writeFileSync } from 'node:fs'
import type { Test } from 'tap'
import t from 'tap'
import { Load } from '../../../loadtest/reload/load.ts'
import { StandingSockets, startEcho } from '../../../loadtest/reload/sockets.ts'
import { startFront } from '../../helpers/front.ts'
import { isListening } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

async function started(t: Test) {
  const echo = await startEcho()
  t.teardown(() => echo.close())
  const settings = (n: number) => ({
    routes: [
      { path: `/generation/${n}`, respond: {} },
      { path: '/*', upstreams: [echo.url] },
    ],
    front: { shards: 2, handoverTimeoutMs: 600_000, connectionsMax: 10_000 + n },
  })
  const front = await startFront(t, settings(0))
  /** Resolves with the id of the process that serves in place of `pid`. */
  const successorOf = async (pid: number): Promise<number> => {
    await until('another process serves', async () => {
      const status = await front.status()
      return status.pid !== pid && !status.notes.includes('not serving')
    })
    return (await front.status()).pid
  }
  return { front, settings, successorOf }
}

t.test('a front is reloaded and replaced under load', async (t) => {
  const { front, settings, successorOf } = await started(t)
  const sockets = await StandingSockets.open([`ws://127.0.0.1:${front.port}/ws`])
  t.teardown(() => sockets.close())
  const load = new Load({
    port: front.port,
    paths: ['/a', '/b'],
    requestsPerSecond: 200,
    connectionsPerSecond: 50,
  })
  for (let n = 1; n <= 3; n++) await front.reload(settings(n))
  t.equal(await sockets.answering(), 1, 'a WebSocket outlives a reload')
  t.match(await front.post('/api/fronts/f1/restart'), { status: 200 })
  const second = await successorOf(front.pid)
  t.equal(await sockets.answering(), 1, 'a tunnel goes on in the process that was replaced')

  const config = readFileSync(front.configFile, 'utf8')
  writeFileSync(front.configFile, config.replace('{', '{"nonsense":true,'))
  const error = { code: 'ARIES_E_NOT_REPLACED', message: /nonsense/ }
  t.match(await front.post('/api/fronts/f1/restart'), { status: 409, body: { error } })
  writeFileSync(front.configFile, config)
  const { pid, notes } = await front.status()
  t.match([pid, notes.join()], [second, /was not replaced/], 'it serves on')
  await load.stop()
  for (const tally of [load.kept, load.fresh]) {
    t.ok(tally.ok > 0)
    t.match(tally, { refused: 0, reset: 0, failed: 0, examples: [] })
  }
  process.kill(second, 'SIGKILL')
  t.equal(await front.ended(), 1, 'the process that was started ends with the front')
})

t.test('the first process of a front ends the one that replaced it', async (t) => {
  const { front, successorOf } = await started(t)
  await front.post('/api/fronts/f1/restart')
  const second = await successorOf(front.pid)
  front.signal('SIGUSR2')
  await until('the second is replaced too', async () => (await front.status()).pid !== second)
  // In the middle of it: nobody knows yet to whom it is to be passed on.
  t.equal(await front.stop(), 0)
  t.notOk(await isListening(front.port))
})
