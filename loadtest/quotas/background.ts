/** `background.ts FILE CORES paced|looping`: does jobs that need so many cores, and appends a byte to the file for each. */
import { openSync, writeSync } from 'node:fs'

const JOB_MS = 5
/** A paced process drops the jobs that are later than this. */
const BACKLOG_MS = 200

const [file, cores, kind] = process.argv.slice(2)
const output = openSync(file!, 'a')
const periodMs = JOB_MS / Number(cores)
const never = new Int32Array(new SharedArrayBuffer(4))

function usedMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

// A parent that was killed cannot end it.
const parent = process.ppid
let dueMs = performance.now()
for (let doneMs = usedMs() + JOB_MS; process.ppid === parent; doneMs += JOB_MS) {
  while (usedMs() < doneMs);
  writeSync(output, '.')
  const nowMs = performance.now()
  dueMs =
    kind === 'paced' ? Math.max(dueMs + periodMs, nowMs - BACKLOG_MS) : nowMs + periodMs - JOB_MS
  Atomics.wait(never, 0, 0, Math.max(0, dueMs - nowMs))
}
