/** Between an install and its restart, a pool of release 0.3.0 starts its threads from the newer files. */

import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
import { Piscina } from 'piscina'
import t from 'tap'
import { NO_TOKENS } from '../../../src/base/keys.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { newBoard } from '../../../src/host/tasks/thread-board.ts'

const THREADS = new URL('../../../src/host/tasks/', import.meta.url)
const HELLO = fileURLToPath(new URL('../../../workers/hello.ts', import.meta.url))
const OPTIONS = { execArgv: [], env: {} }

t.test('task threads serve a pool that uses the names of release 0.3.0', async (t) => {
  const setup = { node: 'n1', limits: configSchema.shape.pool.parse({}), board: newBoard(1) }
  const tasks = [{ name: 'hello', file: HELLO, number: 0 }]
  const own = { row: 0, threads: 1, name: 't', sharing: [], lostLinks: [], tokens: NO_TOKENS }
  const workerData = { ...setup, ...own, tasks }
  const shared = new Worker(new URL('shared-thread.ts', THREADS), { ...OPTIONS, workerData })
  const filename = new URL('alone-thread.ts', THREADS).href
  const piscina = new Piscina({ ...OPTIONS, filename, minThreads: 0, atomics: 'async' })
  const server = createServer({ pauseOnConnect: true }, (socket) =>
    shared.postMessage({ socket }, [socket as never]),
  )
  t.teardown(async () => {
    server.close()
    await Promise.all([shared.terminate(), piscina.destroy()])
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')

  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/hello`
  const answer = fetch(url, { headers: { 'aries-task': 'hello' } }).then((got) => got.text())
  const [{ type, task, port }] = await once(shared, 'message')
  t.equal(type, 'alone')
  const pulse = new Int32Array(new SharedArrayBuffer(8))
  const call = { setup, task, port, pulse: pulse.buffer }
  const cpuMs: unknown = await piscina.run(call, { transferList: [port] })
  t.type(cpuMs, 'number', 'the pool can tell whether the task may share a thread')
  t.match(await answer, 'hello from n1')
  t.ok(pulse[0]! > 0, 'the pool sees that the thread is not blocked')
})
