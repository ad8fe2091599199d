// Between an install and its restart, a pool of release 0.3.0 starts its threads from these files.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { MessageChannel } from 'node:worker_threads'
import { Piscina } from 'piscina'
import t from 'tap'
import { entryUrl } from '../../../src/base/child-process.ts'
import { poolSchema } from '../../../src/config/schema/members.ts'
import { newBoard } from '../../../src/host/tasks/thread-board.ts'

t.test('a thread for one task has its path, and beats in the buffer `pulse`', async (t) => {
  const threads = new Piscina({
    filename: entryUrl('host/tasks/alone-thread.ts').href,
    minThreads: 0,
  })
  t.teardown(() => threads.destroy())
  const setup = { node: 'n1', limits: poolSchema.parse({}), board: newBoard(1) }
  const file = join(t.testdir({ 'task.mjs': 'export default () => new Response()' }), 'task.mjs')
  const pulse = new Int32Array(new SharedArrayBuffer(8))
  const { port1, port2: port } = new MessageChannel()
  t.teardown(() => port1.close())
  const call = { setup, task: { name: 'task', file, number: 0 }, port, pulse: pulse.buffer }
  let failure: unknown
  threads.run(call, { transferList: [port] }).catch((error: unknown) => (failure = error))
  for (let tries = 0; tries < 1_000 && pulse[0] === 0 && !failure; tries++) await sleep(20)
  t.error(failure)
  t.not(pulse[0], 0)
})
