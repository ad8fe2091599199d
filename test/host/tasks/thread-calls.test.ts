import type { MessagePort } from 'node:worker_threads'
import t from 'tap'
import { Port } from '../../../src/base/port.ts'
import type { ServedToThread } from '../../../src/host/tasks/task-thread-ipc.ts'
import { threadCalls } from '../../../src/host/tasks/thread-calls.ts'

t.test('a thread prepares for calls before the first only if calls are expected', async (t) => {
  let channels = 0
  const mainThread = new Port<ServedToThread>({
    postMessage: (_message: unknown, transferred?: readonly unknown[]) => {
      channels++
      for (const channel of transferred ?? []) (channel as MessagePort).close()
    },
  })
  threadCalls(mainThread, false)
  t.equal(channels, 0)
  threadCalls(mainThread, true)
  t.equal(channels, 1)
})
