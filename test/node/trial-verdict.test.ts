/** The rules of the verdict that the simulated trials do not reach. */
import t from 'tap'
import { Verdict } from '../../src/node/trial/verdict.ts'
import {
  bucketOf,
  EMPTY_REPORT,
  type NodeReport,
  noTurns,
  type Tally,
} from '../../src/wire/trial.ts'

const CIRCUMSTANCES = { isFirstShare: true, isChanging: false, mayProbe: true, oneWay: [] }
const FOLLOWS = { leader: 'n1', term: 1, stage: 'share' } as const

const turns = (failed: number, kind: Tally['kind'] = 'request'): Tally => {
  return { name: 'room', worker: 'room/a', kind, ...noTurns(), turns: 5, durations: [5], failed }
}

/** Judges half a minute of reports. `moved`: whether the verdict has ever asked for the old code. */
function judge(
  reportAt: (nowMs: number) => Partial<NodeReport>,
  added: string[] = [],
  oneWay: string[] = [],
) {
  const verdict = new Verdict()
  let moved = false
  for (let nowMs = 0; nowMs < 30_000; nowMs += 500) {
    const report = { ...EMPTY_REPORT, node: 'n1', follows: FOLLOWS, ...reportAt(nowMs) }
    const finding = verdict.round([report], { ...CIRCUMSTANCES, added, oneWay }, nowMs)
    const { onOld, compared } = verdict.placements(nowMs)
    moved ||= onOld.length + compared.length > 0
    if (finding) return { reason: finding.reason, moved }
  }
  return { reason: 'accepted', moved }
}

t.test('growing memory does not undo the fix of code that fails', async (t) => {
  const growing = (oldFailures: number) => (nowMs: number) => {
    const host = { old: { bytes: 1e7, workers: 1 }, new: { bytes: nowMs * 1e4, workers: 1 } }
    return {
      tallies: { old: [turns(oldFailures)], new: [turns(0)] },
      memory: { ...EMPTY_REPORT.memory, host },
    }
  }
  t.match(judge(growing(0)).reason, 'keeps growing')
  t.same(judge(growing(5)), { reason: 'accepted', moved: false })
})

t.test('a new kind of event is judged by itself, and never given to the old code', async (t) => {
  const withAlarms = (failed: number) => () => ({
    tallies: { old: [turns(0)], new: [turns(0), turns(failed, 'alarm')] },
  })
  t.match(judge(withAlarms(5)), {
    reason: /alarms of room have failed with the new code, and the old code has had none/,
    moved: false,
  })
  t.same(judge(withAlarms(1)), { reason: 'accepted', moved: false })
})

t.test('new alarms convict although their retries become rarer', async (t) => {
  const { reason } = judge((nowMs) => {
    const isRetry = [1_000, 2_000, 4_000, 8_000, 16_000].includes(nowMs)
    return { tallies: { old: [turns(0)], new: isRetry ? [turns(5, 'alarm')] : [] } }
  })
  t.match(reason, 'alarms of room have failed')
})

t.test('a class that the release adds is new code, also in an old process', async (t) => {
  const everywhere = () => ({ tallies: { old: [turns(5)], new: [turns(5)] } })
  t.equal(judge(everywhere).reason, 'accepted')
  t.match(judge(everywhere, ['room']).reason, 'the old code has had none')
})

t.test('rare work that turns out to fail with the old code, too, does not convict', async (t) => {
  const { reason } = judge((nowMs) => ({
    tallies: { old: nowMs < 3_000 ? [] : [turns(5, 'alarm')], new: [turns(5, 'alarm')] },
  }))
  t.equal(reason, 'accepted')
})

t.test('a worker that the new code has not met excuses no migration', async (t) => {
  const feed = (worker: string, failed: number): Tally => ({
    ...turns(failed),
    name: 'feed',
    worker,
  })
  const neighbour = { ...turns(0), worker: 'room/b' }
  const report = (nowMs: number) => ({
    tallies: {
      old: [neighbour, ...Array.from({ length: 20 }, () => feed('feed/bad', 5)), feed('feed/a', 0)],
      new: nowMs < 3_000 ? [] : [turns(5), feed('feed/b', 0)],
    },
  })
  t.match(judge(report, [], ['room']).reason, 'requests to room have failed')
})

t.test('requests that the trial sees late are compared with the old code', async (t) => {
  const { moved, reason } = judge(() => ({ tallies: { old: [], new: [turns(5)] } }))
  t.same({ moved, reason }, { moved: true, reason: 'accepted' })
})

t.test('errors by design convict only if too few of their callers handle them', async (t) => {
  const withHandled = (handled: number) => () => ({
    tallies: {
      old: [{ ...noTurns(), name: 'room', kind: 'call', handled } as const],
      new: [{ ...turns(5, 'call'), refusals: 5 }],
    },
  })
  t.same(judge(withHandled(5)), { reason: 'accepted', moved: false })
  t.match(judge(withHandled(2)).reason, 'calls of room have failed')
  t.match(judge(withHandled(0)).reason, 'calls of room have failed')
})

/** When the verdict undoes a task that gets so many requests in each half second. `newAt` makes them slow, and they double at `surgeMs`. */
function undoneMs(
  isBusy: boolean,
  count: number,
  newAt: (nowMs: number) => 'quick' | 'slow' | 'hangs' | 'idle',
  surgeMs = Number.POSITIVE_INFINITY,
) {
  const verdict = new Verdict()
  const tallyOf = (how: string): Tally => ({
    ...noTurns(),
    name: 'api',
    kind: 'task',
    turns: count,
    durations: how === 'quick' ? [count] : [...Array(bucketOf(2_000)).fill(0), count],
    ...(how === 'hangs' && { overdue: count }),
  })
  for (let nowMs = 0; nowMs < 90_000; nowMs += 500) {
    const isIdle = nowMs < 5_000 || newAt(nowMs) === 'idle'
    const tallies = { old: [tallyOf('quick')], new: isIdle ? [] : [tallyOf(newAt(nowMs))] }
    const report = { ...EMPTY_REPORT, node: 'n1', follows: FOLLOWS, tallies, isBusy }
    const isFirstShare = nowMs < surgeMs
    const reports = isFirstShare ? [report] : [report, report]
    if (verdict.round(reports, { ...CIRCUMSTANCES, isFirstShare }, nowMs)) return nowMs
    if (nowMs > 10_000 && newAt(nowMs) !== 'quick' && !verdict.doubt) return 'the trial may end'
  }
  return 'never'
}

t.test('cold code may be slow for a while on busy cores', async (t) => {
  const warming = (nowMs: number) => (nowMs < 25_000 ? 'slow' : 'quick')
  const usualMs = undoneMs(false, 2, warming) as number
  t.ok(usualMs < 15_000, 'with room, it is undone')
  t.equal(undoneMs(true, 2, warming), 'never')
  const lastingMs = undoneMs(true, 2, () => 'slow') as number
  t.ok(lastingMs > 35_000 && lastingMs < 45_000, 'code that stays slow is undone later', {
    lastingMs,
  })
  t.equal(
    undoneMs(true, 2, () => 'hangs'),
    usualMs,
    'code that hangs gets no more time',
  )
  t.equal(
    undoneMs(true, 50, warming),
    undoneMs(false, 50, warming),
    'nor does code that has run often',
  )
})

t.test('slow code is not accepted because its requests pause in the extra time', async (t) => {
  const pausing = (nowMs: number) => (nowMs < 17_000 ? 'slow' : 'idle')
  t.type(undoneMs(false, 2, pausing), 'number')
  t.type(undoneMs(true, 2, pausing), 'number')
})

t.test('a surge in the extra time does not count as a pause', async (t) => {
  const warming = (nowMs: number) => (nowMs < 17_000 ? 'slow' : 'quick')
  t.equal(undoneMs(true, 2, warming, 13_000), 'never')
  t.type(
    undoneMs(true, 2, () => 'slow', 13_000),
    'number',
    'code that stays slow is undone',
  )
})
