/** The seconds in which PostgreSQL may be failing over. */
import { setImmediate as nextRound } from 'node:timers/promises'
import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { OpenWorker } from '../../src/host/worker/open-worker.ts'
import { InternalMail } from '../../src/host/worker/turns/internal-mail.ts'
import type { Mail } from '../../src/host/worker/turns/mailbox.ts'
import { Worker } from '../../src/worker/index.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { LinkClient } from '../helpers/session-client.ts'
import { until } from '../helpers/until.ts'
import { runs, tills } from './fixtures/till.ts'
import { config, workerDeps } from './worker-deps.ts'

class Idle extends Worker {
  fetch(): Response {
    return new Response()
  }
}

t.test('after 2 s of silence, alarms and messages wait, and requests still run', async (t) => {
  const clock = new VirtualClock()
  const back = Promise.withResolvers<void>()
  const deps = workerDeps(
    Idle,
    clock,
    (_node, _incarnation, records) => back.promise.then(() => records.map(() => 'ok' as const)),
    5_000,
  )
  Object.defineProperty(deps.committer.readLease, 'fresh', { value: true })
  const state = { node: 'n', epoch: 1, seq: 0, version: 0, config }
  const open = (key: string): OpenWorker =>
    new OpenWorker(deps, { ...state, id: { class: 'c', key }, sections: new Map() })
  const [busy, idle] = [open('busy'), open('idle')]
  const ran: string[] = []
  const done: string[] = []
  const write = (worker: OpenWorker, name: string, traits: Partial<Mail> = {}): void => {
    const run = (): void => void worker.state.set(name, ran.push(name))
    const succeed = (): void => void done.push(name)
    worker.offer(new InternalMail(clock.nowMs(), { ...traits, run, succeed }))
  }
  write(busy, 'first')
  await nextRound()
  clock.runUntil(2_500)
  write(busy, 'alarm')
  write(busy, 'request', { inOutage: 'refused' })
  write(idle, 'message that may only read', { mayOnlyRead: true })
  write(idle, 'next message', { mayOnlyRead: true })
  await nextRound()
  t.same(ran.splice(0), ['first', 'request', 'message that may only read'])
  back.resolve()
  await until('all are committed', () => done.length === 5)
  t.same(ran, ['alarm', 'next message'])
})

for (const key of ['till', 'durable-till', 'interleaving-till']) {
  t.test(`${key}: a client that reconnects meanwhile leaves before it comes back`, async (t) => {
    const host = await SpoiledHost.start(t, 600_000)
    const id = { class: key, key }
    await host.open(id)
    const link = await LinkClient.connect(host.port)
    t.teardown(() => link.close())
    link.open('old', `${key}/${key}`)
    await link.next('accept')
    tills.get(key)!.webSocketOpen = () => void runs.push(`${key} open`)
    const { records } = host
    const release = host.holdCommits()
    const paid = host.request(id, { method: 'POST' })
    await until('a commit waits', () => host.records > records)
    host.passSilence()
    runs.length = 0
    link.send({ type: 'close', sid: 'old', code: 1000, reason: '' })
    link.open('new', `${key}/${key}`)
    await until('the open has run', () => runs.includes(`${key} open`))
    release()
    await paid
    await until('the close has run', () => runs.includes(`${key} close`))
    t.same(runs, [`${key} close`, `${key} open`])
  })
}
