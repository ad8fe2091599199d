import t from 'tap'
import { OwnWrites } from '../../src/cli/dev/own-writes.ts'

const START_MS = 500
const HOUR_MS = 3_600_000

/** The restarts in an hour, if a file changes `afterMs` after each start, and then every `everyMs`. */
function restartsOf(afterMs: number, everyMs: number): number {
  const writes = new OwnWrites()
  writes.ready(START_MS)
  let restarts = 0
  for (let atMs = START_MS + afterMs; atMs < HOUR_MS;) {
    const restMs = writes.judge('a.js', atMs, false)
    if (typeof restMs !== 'number' || restMs >= everyMs) atMs += everyMs
    else {
      restarts++
      writes.restarting(['a.js'], atMs + restMs)
      writes.ready(atMs + restMs + START_MS)
      atMs += restMs + START_MS + afterMs
    }
  }
  return restarts
}

t.test('a program that writes a source file does not restart for ever', async (t) => {
  t.equal(restartsOf(-100, Number.POSITIVE_INFINITY), 0, 'while it starts')
  t.equal(restartsOf(-100, 1_000), 0, 'and from then on')
  t.equal(restartsOf(100, 100), 3, 'all the time')
  t.equal(restartsOf(1_000, Number.POSITIVE_INFINITY), 7, 'once, after its start')
  t.equal(restartsOf(30_000, 30_000), 7, 'now and then')
})

t.test('each save of a person counts at once', async (t) => {
  const writes = new OwnWrites()
  let nowMs = 0
  writes.ready(nowMs)
  for (const pauseS of [1, 2, 20, 7, 1, 45, 12, 2, 300, 9, 30, 4]) {
    nowMs += pauseS * 1_000
    t.equal(writes.judge('a.js', nowMs, false), 0)
    writes.restarting(['a.js'], nowMs)
    nowMs += START_MS
    writes.ready(nowMs)
  }
})
