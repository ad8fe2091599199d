/** Which classes hang, and which are only slow. */
import t from 'tap'
import { abortAfterMs, SlowTurnHistory } from '../../src/node/deploy/hanging.ts'
import type { ClassEvidence, SlowTurns } from '../../src/wire/slow-turns.ts'

const node = (workers: number, ms: number, more: Partial<ClassEvidence> = {}): ClassEvidence => ({
  class: 'order',
  runningMs: Array.from({ length: workers }, () => ms),
  usualMs: 0,
  hangs: false,
  ...more,
})

t.test('a class hangs if many workers of all nodes together are stuck', async (t) => {
  t.equal(abortAfterMs([node(7, 10_000), node(1, 10_000)]), 5_000)
  t.equal(abortAfterMs([node(7, 600_000), node(0, 0)]), undefined, 'a few may be slow')
  t.equal(abortAfterMs([node(8, 9_000)]), undefined, 'their turns may still end')
})

t.test('turns that end protect the turns that take as long', async (t) => {
  const elsewhere = node(0, 0, { usualMs: 20_000 })
  t.equal(abortAfterMs([node(8, 25_000), elsewhere]), undefined)
  t.equal(abortAfterMs([node(8, 30_000), elsewhere]), 30_000)
  t.equal(abortAfterMs([node(1, 6_000, { hangs: true }), elsewhere]), 30_000)
})

t.test('the first share of a trial stands for a class with many workers', async (t) => {
  const stuck = (tried: number, all: number) => node(1, 10_000, { share: { tried, all } })
  t.equal(abortAfterMs([stuck(1, 6), stuck(1, 6)]), 5_000)
  t.equal(abortAfterMs([stuck(1, 12)]), undefined, 'one worker does not')
  t.equal(abortAfterMs([stuck(1, 2), stuck(1, 2)]), undefined, 'the class is small')
  t.equal(abortAfterMs([stuck(2, 40), stuck(2, 40)]), undefined, 'half of the share is not stuck')
})

t.test('a node forgets long turns and timeouts', async (t) => {
  const history = new SlowTurnHistory()
  const none: SlowTurns = {
    class: 'order',
    runningMs: [],
    endedMs: 0,
    hasTimedOut: false,
    aborted: [],
  }
  history.add(2, [{ ...none, endedMs: 25_000, hasTimedOut: true }], 0)
  history.add(2, [{ ...none, endedMs: 8_000 }], 30_000)
  const usualAt = (nowMs: number): number => history.usualMs('order', nowMs)
  t.same([30_000, 300_000, 330_000].map(usualAt), [25_000, 8_000, 0])
  t.equal(history.timedOutIn('order', 30_000), 2)
  t.equal(history.timedOutIn('order', 60_000), undefined)
  history.begins(2)
  t.equal(history.timedOutIn('order', 30_000), undefined, 'other code has got that number')
})
