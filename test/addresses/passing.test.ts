import t from 'tap'
import { dueAfter, type Limits } from '../../src/front/addresses/passing.ts'

const LIMITS: Limits = {
  handoverTimeoutMs: 60_000,
  handoverSpreadMs: 10_000,
  finishMs: 300_000,
  deadlineMs: undefined,
}

/** The first times at which all sessions are closed, tunnels are reset, and responses are cut. */
function timesOf(limits: Partial<Limits>): number[] {
  const all = Array.from({ length: 4_000 }, (_, i) => dueAfter(100 * i, { ...LIMITS, ...limits }))
  return [
    all.findIndex(({ sessions }) => sessions === 1),
    all.findIndex(({ lasting }) => lasting === 'reset'),
    all.findIndex(({ cutsResponses }) => cutsResponses),
  ].map((i) => 100 * i)
}

t.test('the old holder has the limits of a front that is replaced', async (t) => {
  t.same(timesOf({}), [10_000, 60_000, 300_000])
  t.same(timesOf({ finishMs: 5_000 }), [10_000, 60_000, 60_000], 'the setting only adds time')
  t.same(timesOf({ deadlineMs: 5_000 }), [4_500, 5_000, 5_000])
  t.same(timesOf({ deadlineMs: 200_000 }), [10_000, 60_000, 200_000])
  t.same(timesOf({ deadlineMs: 0 }), [500, 1_000, 1_000], 'short requests keep a second')
})
