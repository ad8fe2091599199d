/** Does one job after another, and gives a job back if it throws. When it is told to stop, it finishes the job that it has. */
import { setTimeout as sleep } from 'node:timers/promises'
import { answer } from './answer.js'
import { call } from './call.js'

const JOB_MS = 100
const stop = new AbortController()
process.on('SIGTERM', () => stop.abort())

async function work(job) {
  await sleep(JOB_MS)
  await call(`/jobs/${job}`, await Promise.try(answer, job).catch(() => 'retry'))
}

while (!stop.signal.aborted) {
  try {
    const job = await call('/jobs')
    if (job !== '') await work(job)
  } catch (error) {
    console.error(error.message)
    await sleep(JOB_MS)
  }
}
