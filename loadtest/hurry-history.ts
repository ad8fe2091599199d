/** Preloaded into a front: its first readings follow each other quickly, so that the charts of 15 minutes fill in 72 s. */
import { isMainThread } from 'node:worker_threads'
import { READING_MS } from '../src/front/metrics/traffic-history.ts'

const READINGS = 180
/** Shards report each second, and an interval of the charts has three readings. */
const HURRIED_MS = 400

const usual = globalThis.setInterval

function hurried(call: () => void, ms?: number, ...rest: []): NodeJS.Timeout {
  for (let i = 1; ms === READING_MS && i <= READINGS; i++) setTimeout(call, i * HURRIED_MS).unref()
  return usual(call, ms, ...rest)
}

if (isMainThread) globalThis.setInterval = hurried as typeof setInterval
