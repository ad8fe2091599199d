import t from 'tap'
import { compare, compareNode } from '../../src/sickness/compare.ts'
import { Window } from '../../src/sickness/figures.ts'
import { decodeReport, encodeReport, REPORT_BYTES_MAX } from '../../src/sickness/report.ts'
import { Sampler } from '../../src/sickness/sampler.ts'
import { NodeWork } from '../../src/sickness/witnesses.ts'

const FAILS = Number.POSITIVE_INFINITY
const HOW = { work: 'commits', others: 'on the other nodes', weight: 1 }

/** Ten seconds in which each of 20 workers has work in each round. */
function windowOf(msOf: (worker: number, round: number) => number): Window {
  const window = new Window()
  for (let round = 0; round < 20; round++) {
    for (let unit = 0; unit < 20; unit++) {
      const ms = msOf(unit, round)
      const result = ms === FAILS ? 'failed' : 'done'
      window.add({
        id: 0.5 + 20 * round + unit,
        kind: 'commits',
        unit,
        ms: ms === FAILS ? 1 : ms,
        result,
      })
    }
    window.endRound(500 * round)
  }
  return window
}

function findingOf(own: Parameters<typeof windowOf>[0], ofPeers: typeof own) {
  return compare(windowOf(own), () => [windowOf(ofPeers).figures, windowOf(ofPeers).figures], HOW)
}

t.test('work that is far slower, or fails, is clear evidence with its figures', async (t) => {
  t.match(
    findingOf(
      (_, round) => (round < 14 ? 2 : 1_000),
      () => 2,
    ),
    { level: 'clear', words: 'commits take 1.0 s, against 2 ms on the other nodes' },
  )
  t.match(
    findingOf(
      (worker, round) => ((worker + round) % 4 === 0 ? FAILS : 2),
      () => 2,
    ),
    { level: 'clear', words: '25 % of commits fail, against 0 % on the other nodes' },
  )
})

t.test('a member is well if its clients are, or if its peers fare as badly', async (t) => {
  const sometimes = (worker: number, round: number) => ((worker + round) % 3 === 0 ? FAILS : 2)
  const cases = {
    'far away': [() => 400, () => 2],
    'a small machine with slow work': [() => 1_500, () => 300],
    'a store that is slow for all': [() => 1_200, () => 900],
    'a dependency that fails for all': [sometimes, sometimes],
    'many keys that always fail': [(worker: number) => (worker < 9 ? FAILS : 2), () => 2],
    'half of all keys always fail': [
      (worker: number) => (worker < 11 ? FAILS : 2),
      (worker: number) => (worker < 9 ? FAILS : 2),
    ],
  } as const
  for (const [name, [own, ofPeers]] of Object.entries(cases)) {
    t.equal(findingOf(own, ofPeers)?.level, 'well', name)
  }
})

t.test('a few keys that begin to fail are no clear evidence', async (t) => {
  const finding = findingOf(
    (worker, round) => (worker < 5 && round > 5 ? FAILS : 2),
    () => 2,
  )
  t.equal(finding?.level, 'worse')
})

t.test('the chance of bad keys is judged by all peers, also by the worst ones', async (t) => {
  const failing = (keys: number) =>
    windowOf((worker, round) => (worker < keys && round > 5 ? FAILS : 2))
  const peers = [0, 0, 0, 0, 4, 5].map((keys) => failing(keys).figures)
  t.equal(compare(failing(6), () => peers, HOW)?.level, 'worse')
})

t.test(
  'workers are slow long before they are late, but not by a few keys or a burst',
  async (t) => {
    const slownessOf = (own: Parameters<typeof windowOf>[0], peersMs = 5) =>
      compareNode(windowOf(own), () => [windowOf(() => peersMs).figures], HOW)?.slowness?.words
    t.equal(
      slownessOf(() => 60),
      'commits take 60 ms, against 5 ms on the other nodes',
    )
    t.equal(
      slownessOf(() => 14),
      undefined,
      'a few milliseconds',
    )
    t.equal(
      slownessOf(() => 140, 100),
      undefined,
      'a somewhat slower machine',
    )
    t.equal(
      slownessOf((worker) => (worker < 8 ? 400 : 5)),
      undefined,
      'slow keys',
    )
    t.equal(
      slownessOf((_, round) => (round > 16 ? 400 : 5)),
      undefined,
      'a burst',
    )
  },
)

t.test('workers that have failed on one node are no evidence against the next', async (t) => {
  const work = new NodeWork()
  let [id, nowMs] = [0.5, 0]
  /** Of 45 workers, the first 15 fail, and are on that node. */
  const levelAt = (node: string, badMs = FAILS) => {
    for (let round = 0; round < 4; round++) {
      for (let unit = 0; unit < 45; unit++) {
        const result = unit < 15 && badMs === FAILS ? 'failed' : 'done'
        const outcome = {
          id: id++,
          kind: 'requests',
          unit,
          ms: unit < 15 && badMs < FAILS ? badMs : 2,
          result,
        } as const
        work.add(unit < 15 ? node : `n${2 + (unit % 2)}`, outcome)
      }
      nowMs += 3_000
      work.endRound(nowMs, () => false)
    }
    return work.findings(() => true).get(node)?.level
  }
  levelAt('n3', 600)
  t.equal(levelAt('n1'), 'clear', 'they were only slow before')
  t.equal(levelAt('n2'), 'well')
})

t.test('without a peer that has such work, nothing is said', async (t) => {
  const failing = windowOf(() => FAILS)
  t.equal(
    compare(failing, () => [], HOW),
    undefined,
  )
})

t.test('a sampler draws a few of many, and reports work that hangs', async (t) => {
  const sampler = new Sampler()
  const round = (nowMs: number) => {
    for (let i = 0; i < 100_000; i++) {
      if (sampler.isDue()) sampler.begin({ kind: 'turns', unit: i % 60 }, nowMs).end(nowMs + 1)
    }
    return sampler.take(nowMs + 500)
  }
  t.equal(round(0).length, 64, 'a sudden surge')
  const units = new Set(round(500).map(({ unit }) => unit))
  t.ok(units.size > 15 && units.size < 40, `${units.size} workers`)
  sampler.begin({ kind: 'turns' }, 1_000)
  t.match(sampler.take(1_700), [{ result: 'open', ms: 700 }])
  t.equal(sampler.take(7_000).length, 1)
  t.equal(sampler.isIdle, true, 'it does not watch for ever')
})

t.test('a report fits into a datagram, and a malformed one is dropped', async (t) => {
  const { rounds, units, typicalMs } = windowOf((worker) => 2 ** worker).figures
  const figures = { rounds, units, typicalMs }
  const many = Array.from({ length: 30 }, (_, hash) => [hash, figures] as const)
  const text = encodeReport({ figures: many, why: 'x'.repeat(5_000) })
  t.ok(Buffer.byteLength(text) <= REPORT_BYTES_MAX)
  t.same(decodeReport(text)?.figures?.[0], many[0])
  for (const bad of ['', 'null', '{"figures":[[1,{}]]}', '{"finding":{}}', '{"why":1}']) {
    t.equal(decodeReport(bad), undefined, bad)
  }
})
