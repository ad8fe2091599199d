/** The queue of a Cloudflare project. Its handler only reports that it has run. */
import { queueWorker } from '../../../src/cloudflare/stores/queue.ts'
import type { WorkerClass } from '../../../src/worker/worker.ts'
import Ledger from './ledger.ts'

const SETTINGS = {
  sizeMax: 3,
  waitMs: 100,
  retriesMax: 3,
  retryDelayMs: 0,
  batchesMax: 1,
  deadLetters: undefined,
}

const Queue: WorkerClass = queueWorker({
  settingsOf: () => SETTINGS,
  run: async (_worker, batch) => {
    const { messages } = batch as { readonly messages: readonly { readonly body: string }[] }
    for (const { body } of messages) Ledger.onRun('queue', body)
    await new Promise((done) => setTimeout(done, 150))
  },
})

export default Queue
