import t from 'tap'
import { type Evidence, ROUND_MS, type Situation, Verdict } from '../../src/sickness/verdict.ts'

const BAD: Evidence = { level: 'clear', excess: 5, words: 'commits take 1.0 s' }
const GOOD: Evidence = { level: 'well', excess: 0, words: '' }
const FREE: Situation = {
  isExcused: false,
  obstacle: undefined,
  isNeeded: false,
  hasSickPeer: false,
  passesProbes: true,
  losesPackets: false,
}

function member() {
  const verdict = new Verdict()
  let nowMs = 0
  const round = (evidence: Evidence, situation: Partial<Situation>): void => {
    nowMs += ROUND_MS
    verdict.round(evidence, { ...FREE, ...situation }, nowMs)
  }
  return {
    verdict,
    pass(seconds: number, evidence: Evidence, situation: Partial<Situation> = {}) {
      for (let ms = 0; ms < 1_000 * seconds; ms += ROUND_MS) round(evidence, situation)
      return verdict.sickness
    },
    /** The seconds until the state changes. */
    lasts(evidence: Evidence, situation: Partial<Situation> = {}): number {
      const [startMs, { sickness }] = [nowMs, verdict]
      while (verdict.sickness === sickness && nowMs - startMs < 1e7) round(evidence, situation)
      return (nowMs - startMs) / 1_000
    },
  }
}

t.test('a single stall changes nothing, but stalls that repeat add up', async (t) => {
  const { pass } = member()
  t.equal(pass(2.5, BAD), undefined)
  t.equal(pass(5, GOOD), undefined)
  t.equal(pass(2.5, BAD), 'out')
})

t.test('a member stays while it is excused, in doubt, or has an obstacle', async (t) => {
  t.equal(member().pass(60, BAD, { isExcused: true }), undefined)
  t.equal(member().pass(60, { ...BAD, level: 'worse' }), undefined)
  const { pass } = member()
  t.equal(pass(60, BAD, { obstacle: 'no room' }), 'sick')
  t.equal(pass(60, GOOD, { obstacle: 'no room' }), undefined)
})

t.test('the pause doubles with each relapse, and is short again after a good time', async (t) => {
  const { pass, lasts, verdict } = member()
  pass(4, BAD)
  const pauses = Array.from({ length: 7 }, () => {
    const seconds = lasts(GOOD)
    t.ok(lasts({ ...BAD, level: 'worse' }) <= 2, 'little evidence ends a probation')
    return seconds
  })
  t.same(pauses, [60, 120, 240, 480, 960, 1_920, 1_920])
  lasts(GOOD)
  t.same([verdict.sickness, lasts(GOOD), verdict.sickness], ['returning', 30, undefined])
  pass(600, GOOD)
  pass(4, BAD)
  t.equal(lasts(GOOD), 60)
})

t.test('a probation with little work lasts longer, and fails if all of it is bad', async (t) => {
  const IDLE: Evidence = { ...GOOD, excess: undefined }
  const FAILED: Evidence = { ...BAD, level: 'worse', excess: 0.95 }
  const onProbation = (failures: number) => {
    const each = member()
    each.pass(4, BAD)
    each.lasts(GOOD)
    for (let i = 0; i < failures; i++) {
      each.pass(0.5, FAILED)
      each.pass(9.5, { ...FAILED, excess: 0 })
    }
    return each
  }
  const [idle, unlucky, broken] = [onProbation(0), onProbation(2), onProbation(2)]
  t.same([idle.lasts(IDLE), idle.verdict.sickness], [120, undefined])
  t.same([unlucky.lasts(GOOD), unlucky.verdict.sickness], [10, undefined])
  t.same([broken.lasts(IDLE), broken.verdict.sickness], [100, 'out'])
  t.equal(onProbation(3).verdict.sickness, 'out')
})

t.test('rare failures beside good work do not fail a probation', async (t) => {
  const { pass, lasts } = member()
  pass(4, BAD)
  lasts(GOOD)
  pass(1, GOOD)
  // With many kinds of work, one of them has nearly always had a failure in the last ten seconds.
  for (let i = 0; i < 4; i++) {
    pass(6, { ...BAD, level: 'worse', excess: 0 })
    pass(1, { ...BAD, level: 'worse', excess: 0.7 })
  }
  t.equal(pass(1, GOOD), undefined)
})

t.test('a probation without work does not keep a sick peer waiting', async (t) => {
  const { pass, lasts, verdict } = member()
  pass(4, BAD)
  lasts(GOOD)
  const seconds = lasts({ ...GOOD, excess: undefined }, { hasSickPeer: true })
  t.same([seconds, verdict.sickness], [30, undefined])
})

t.test('failing probes prolong a pause, and a cluster in need ends it', async (t) => {
  const [unprobed, needed] = [member(), member()]
  for (const { pass } of [unprobed, needed]) pass(4, BAD)
  t.equal(unprobed.lasts(GOOD, { passesProbes: false }), 120)
  t.equal(needed.pass(2, GOOD, { isNeeded: true }), 'out')
  t.equal(needed.pass(2, GOOD, { isNeeded: true }), 'sick')
})

t.test('lost packets prolong a pause by at most 32 minutes', async (t) => {
  const lossy = { passesProbes: false, losesPackets: true }
  const [broken, repaired, needed] = [member(), member(), member()]
  for (const { pass } of [broken, repaired, needed]) pass(4, BAD)
  t.equal(broken.lasts(GOOD, lossy), 60 + 32 * 60)
  t.equal(repaired.pass(600, GOOD, lossy), 'out')
  t.equal(repaired.pass(0.5, GOOD), 'returning')
  t.equal(needed.lasts(GOOD, { ...lossy, hasSickPeer: true }), 120, 'a sick peer waits no longer')
})

t.test('a member that was needed after its whole pause has a relapse, too', async (t) => {
  const { pass, lasts } = member()
  pass(4, BAD)
  pass(70, GOOD, { passesProbes: false })
  t.equal(pass(3.5, BAD, { isNeeded: true, passesProbes: false }), 'sick')
  t.equal(pass(0.5, BAD), 'out')
  t.equal(lasts(GOOD), 120)
})

t.test('a pause that a need has ended early is repeated, however long it was', async (t) => {
  const { pass, lasts } = member()
  pass(4, BAD)
  for (let relapses = 0; relapses < 4; relapses++) {
    lasts(GOOD)
    lasts(BAD)
  }
  for (const seconds of [10, 700]) {
    pass(seconds, GOOD)
    t.equal(pass(3.5, BAD, { isNeeded: true }), 'sick')
    t.equal(pass(0.5, BAD), 'out')
  }
  t.equal(lasts(GOOD), 960)
})

t.test('a cluster in need also ends a probation', async (t) => {
  const { pass, lasts } = member()
  pass(4, BAD)
  lasts(GOOD)
  t.equal(pass(2, GOOD, { isNeeded: true }), 'returning')
  t.equal(pass(2, GOOD, { isNeeded: true }), undefined)
})

t.test('bad work for which a sick member is not at fault does not keep it sick', async (t) => {
  const { pass } = member()
  t.equal(pass(10, BAD, { obstacle: 'no room' }), 'sick')
  t.equal(pass(60, { ...BAD, level: 'well' }), undefined)
})
