/** Cron triggers: a worker that calls the project's `scheduled` handler. Its schedules come from the wrangler file. */

import type { Worker, WorkerClass } from '../../worker/worker.ts'
import { isDue } from '../wrangler/crons.ts'
import { StoreWorker } from './store-worker.ts'

export function cronWorker(run: (worker: Worker, event: object) => Promise<unknown>): WorkerClass {
  return class extends StoreWorker {
    /** Runs in the background: a slow run must not delay the next one, and a failed run is not repeated. */
    override alarm(scheduledTime: number, cron: string): void {
      const event = { type: 'scheduled', scheduledTime, cron, noRetry: () => undefined }
      this.waitUntil(isDue(cron, scheduledTime).then((fires) => fires && run(this, event)))
    }
  }
}
