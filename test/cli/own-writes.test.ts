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

t.test('a program that writes a new name at each start causes no restart', async (t) => {
  const writes = new OwnWrites()
  t.equal(writes.judge('/app/static/app.1799419200.js', 400, false), 'own')
  writes.ready(START_MS)
  writes.restarting(['/app/server.js'], 9_000)
  t.equal(writes.judge('/app/static/app.1799419209.js', 9_400, false), 'own')
  t.equal(writes.judge('/app/static/other.js', 9_400, false), 0)
})

t.test('a build during a restart counts, unless the first start has built, too', async (t) => {
  for (const doesBuild of [false, true]) {
    const writes = new OwnWrites()
    if (doesBuild) writes.judge('dist/a.js', 400, true)
    writes.ready(START_MS)
    writes.restarting(['src/b.ts'], 9_000)
    t.equal(writes.judge('dist/b.js', 9_400, true), doesBuild ? 'own' : 0)
  }
})

t.test('a file that a person has saved during the first start counts again', async (t) => {
  const writes = new OwnWrites()
  writes.judge('a.py', 400, false)
  writes.ready(START_MS)
  for (const atMs of [9_000, 60_000, 80_000]) {
    writes.judge('a.py', atMs, false)
    writes.restarting(['a.py'], atMs)
    writes.ready(atMs + START_MS)
  }
  t.type(writes.judge('a.py', 80_400, false), 'number')
})
