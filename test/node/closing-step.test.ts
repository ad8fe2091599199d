import t from 'tap'
import {
  type ClosingFacts,
  type ClosingStep,
  closingStep,
} from '../../src/node/commands/closing.ts'

const IDLE = { running: 0, long: 0 }
const SHORT = { running: 1, long: 0 }
const LONG = { running: 1, long: 1 }
const OPEN: ClosingFacts = {
  nowMs: 0,
  closedMs: undefined,
  endMs: 60_000,
  isDeadline: false,
  isIrreplaceable: false,
  isUrgent: false,
  work: undefined,
}
const CLOSED = { closedMs: 0, work: LONG }
const ONLY = { isIrreplaceable: true }
const LATE = { ...ONLY, closedMs: 60_000, work: LONG }
const URGENT = { ...ONLY, isUrgent: true, work: LONG }

const CASES: [string, Partial<ClosingFacts>, ClosingStep][] = [
  ['a replaceable copy closes at once', { work: LONG }, 'close'],
  ['an idle copy closes before it stops', { work: IDLE }, 'close'],
  ['a closed copy stops when it is idle', { ...CLOSED, work: IDLE }, 'stop'],
  ['a missing count is not idleness', { ...CLOSED, work: undefined }, 'wait'],
  ['a response has its time', { ...CLOSED, nowMs: 59_999 }, 'wait'],
  ['a response has no more than its time', { ...CLOSED, nowMs: 60_000 }, 'cut'],
  ['a missing count has no more time', { ...CLOSED, nowMs: 60_000, work: undefined }, 'cut'],
  ['a deadline leaves a second', { ...CLOSED, endMs: 0, nowMs: 999 }, 'wait'],
  ['a deadline leaves only a second', { ...CLOSED, endMs: 0, nowMs: 1_000 }, 'cut'],
  ['the only copy serves until fronts have counted', ONLY, 'wait'],
  ['the only copy serves during a long response', { ...ONLY, work: LONG }, 'wait'],
  ['the only copy closes during a short response', { ...ONLY, work: SHORT }, 'close'],
  ['the only copy waits for a short response', { ...ONLY, ...CLOSED, work: SHORT }, 'wait'],
  ['the only copy reopens for a response that becomes long', { ...ONLY, ...CLOSED }, 'reopen'],
  ['the only copy waits for a count', { ...ONLY, closedMs: 0, nowMs: 9_999 }, 'wait'],
  ['the only copy reopens if no count comes', { ...ONLY, closedMs: 0, nowMs: 10_000 }, 'reopen'],
  ['the only copy closes when its time is over', { ...ONLY, work: LONG, nowMs: 60_000 }, 'close'],
  ['its last responses get a pause', { ...LATE, nowMs: 89_999 }, 'wait'],
  ['the pause ends', { ...LATE, nowMs: 90_000 }, 'cut'],
  ['a deadline shortens the pause', { ...LATE, isDeadline: true, nowMs: 61_000 }, 'cut'],
  ['code that is taken back closes at once', URGENT, 'close'],
  ['its responses get some seconds', { ...URGENT, closedMs: 0, nowMs: 4_999 }, 'wait'],
  ['those seconds end', { ...URGENT, closedMs: 0, nowMs: 5_000 }, 'cut'],
  ['beside other copies it has all its time', { ...CLOSED, isUrgent: true, nowMs: 5_000 }, 'wait'],
]

for (const [name, facts, step] of CASES) t.equal(closingStep({ ...OPEN, ...facts }), step, name)
