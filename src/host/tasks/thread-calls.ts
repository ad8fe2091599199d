/** The calls of the tasks in this thread to workers, and their lists of workers. */
import { MessageChannel } from 'node:worker_threads'
import type { Port } from '../../base/port.ts'
import type { Calls } from './task-run.ts'
import type { ServedToThread } from './task-thread-ipc.ts'
import type { ThreadCaller } from './thread-caller.ts'

/** `isExpected`: the code for calls loads now, so that the first requests after a deploy do not wait for it. */
export function threadCalls(mainThread: Port<ServedToThread>, isExpected: boolean): Calls {
  let caller: ThreadCaller | undefined
  let opening: Promise<ThreadCaller> | undefined
  // Most threads run tasks that call nobody, and need none of the code for that.
  const connect = async (): Promise<ThreadCaller> => {
    const { port1, port2 } = new MessageChannel()
    mainThread.tell('calls', { calls: port2 }, [port2])
    const { ThreadCaller } = await import('./thread-caller.ts')
    caller = await ThreadCaller.open(port1)
    return caller
  }
  const open = (): Promise<ThreadCaller> => {
    opening ??= connect()
    return opening
  }
  // A failure shows at the first call.
  if (isExpected) open().catch(() => undefined)
  return {
    call: async (call, signal) => {
      signal?.throwIfAborted()
      return (caller ?? (await open())).call(call, signal)
    },
    list: async (page) => (caller ?? (await open())).list(page),
    connect: async (to) => (caller ?? (await open())).connect(to),
  }
}
