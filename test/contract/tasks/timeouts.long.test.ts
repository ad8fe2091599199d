/** `pool.taskTimeoutMs`. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { forever, note, Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const LIMIT_MS = 1_500

class Feed extends Scripted {
  async *values(): AsyncGenerator<Uint8Array> {
    try {
      for (;;) yield new Uint8Array(10_000)
    } finally {
      note('the stream is over')
    }
  }
}

const app = await ScriptedCluster.start(t, {
  workers: { feed: Feed },
  tasks: ['loops', 'waits', 'reads', 'good'],
  config: { pool: { threads: 2, taskTimeoutMs: LIMIT_MS } },
})
const timeout = { status: 504, code: 'ARIES_E_TASK_TIMEOUT', body: /\b1500\b/ }

t.test('a task that waits for ever gets 504, also if its client still sends', async (t) => {
  const endless = new ReadableStream({
    pull: async (to) => to.enqueue(await sleep(100, Buffer.from('x'), { ref: false })),
  })
  const answers = [{}, { body: endless, duplex: 'half' as const }].map((init) => {
    return app.task('waits').ask(() => forever(), init)
  })
  t.match(await Promise.all(answers), [timeout, timeout])
})

t.test('a thread that loops is ended with its streams, and others take its place', async (t) => {
  await until('the task has got as far as its loop', async () => {
    const answer = await app.task('loops').ask(async ({ workers }) => {
      await (await workers.get<Feed>('feed', 'a').call.values()).getReader().read()
      for (note('loops'); ;);
    })
    t.match(answer, timeout)
    return app.notes('loops').length > 0
  })
  await app.noted('the stream is over')
  await until('others are served', async () => (await app.task('good').run(() => 1)) === 1)
  await app.measures('aries_node_requests', 'process="pool"', 0)
})

t.test('the time counts from the last part of the upload that the task reads', async () => {
  async function* slowly(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < 20; i++) yield await sleep(LIMIT_MS / 15, Buffer.from('x'))
  }
  // A slow machine may stall an upload for longer than the limit.
  await until('an upload outlasts the limit', async () => {
    const init = { body: ReadableStream.from(slowly()), duplex: 'half' as const }
    const { body } = await app.task('reads').ask((_, __, request) => request.text(), init)
    return body === `"${'x'.repeat(20)}"`
  })
})
