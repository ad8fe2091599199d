/** Host processes that follow the load of their node: `host.processes: auto`. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { withCores } from '../../helpers/platform.ts'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { PATIENCE_MS, pidsOf, runsHosts } from './hosts.ts'

/** Repeats the requests until the condition holds. One that fails ends the test. */
async function underLoad(
  requests: (() => Promise<unknown>)[],
  what: string,
  holds: () => Promise<boolean>,
) {
  let isOver = false
  const reached = until(what, holds, PATIENCE_MS).finally(() => {
    isOver = true
  })
  const repeat = async (request: () => Promise<unknown>) => {
    while (!isOver) await request()
  }
  await Promise.all([reached, ...requests.map(repeat)])
}

const block = (worker: RemoteWorker) => () =>
  worker.run(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100))

t.test('`auto` adds hosts under load, joins partners, and retires hosts at rest', async (t) => {
  const app = await ScriptedCluster.start(t, {
    workers: { game: Scripted },
    env: () => withCores(3),
    heuristics: 'rebalancing',
    config: {
      host: { processes: 'auto', sleepAfterMs: 0 },
      pool: { threads: 1 },
      placement: { rebalanceIntervalMs: 200 },
    },
  })
  const workers = Array.from({ length: 6 }, () => app.worker('game'))
  const guests = await Promise.all(workers.map((worker) => worker.connect()))
  await underLoad(
    workers.map(block),
    'three hosts share them',
    async () => new Set(await pidsOf(workers)).size === 3,
  )

  const pids = await pidsOf(workers)
  const pair = [workers[0]!, workers[pids.findIndex((pid) => pid !== pids[0])]!] as const
  // Bursts with pauses keep both hosts light at any speed. Two that are half full only join if their calls are quick.
  const call = async () => {
    await pair[0].run(async (self, key) => {
      const { call } = self.workers.get<Scripted>('game', key)
      await Promise.all(Array.from({ length: 50 }, () => call.tell('')))
    }, pair[1].key)
    await sleep(250)
  }
  // A full third host keeps the others from retiring, which would join the partners, too.
  const taken = await pidsOf(pair)
  const third = workers[pids.findIndex((pid) => !taken.includes(pid))]!
  await underLoad(
    [call, block(third)],
    'the partners share a host',
    async () => new Set(await pidsOf(pair)).size === 1,
  )

  const download = () => {
    async function* rows() {
      yield Buffer.from('first,')
      await wait('export')
      yield Buffer.from('last')
    }
    return new Response(ReadableStream.from(rows()))
  }
  const downloads = await Promise.all(workers.map((worker) => fetch(worker.url(download))))
  // The node is at rest meanwhile, but workers that send responses stay in their hosts.
  await sleep(34_000)
  app.open('export')
  for (const response of downloads) t.equal(await response.text().catch(String), 'first,last')

  const areTogether = async () => new Set(await pidsOf(workers)).size === 1
  await until('one host has all workers', areTogether, PATIENCE_MS)
  await runsHosts(app, 1)
  for (const guest of guests) {
    guest.heard.length = 0
    guest.say('hello')
    t.same(await guest.hears(1), ['1:hello'])
  }
})
