/**
 * Tells the node which worker blocks the main thread of this process. Nothing that the node sends arrives there, so
 * this module runs in another thread and reads a pipe of its own. V8 interrupts the blocked code to answer. That
 * costs nothing before the node asks. When the pipe closes, the node is gone, and this thread ends the process.
 */
import { Socket } from 'node:net'
import { workerData } from 'node:worker_threads'
import { killSelf } from '../base/child-process.ts'
import { BLOCKED_PIPE, RUNNING_WORKER } from './control/child-ipc.ts'

const node = new Socket({ fd: BLOCKED_PIPE })
let isAsking = false

async function answer(): Promise<void> {
  if (isAsking) return
  isAsking = true
  const { Session } = await import('node:inspector/promises')
  const session = new Session()
  session.connectToMainThread()
  // Code outside of V8, such as an endless SQL statement, cannot be interrupted.
  const expression = `globalThis[Symbol.for('${RUNNING_WORKER}')]()`
  const { result } = await session.post('Runtime.evaluate', { expression })
  session.disconnect()
  isAsking = false
  if (result.value) node.write(`${result.value}\n`)
}

node.on('data', () => {
  // An empty line says that the process runs at all.
  node.write('\n')
  // Without V8's inspector there is no answer. An error here would end the thread of the store.
  answer().catch(() => undefined)
})
node.on('error', killSelf).on('end', killSelf)
// The thread of a store ends with the store.
if (workerData) node.unref()
