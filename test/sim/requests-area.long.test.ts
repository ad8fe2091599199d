import t from 'tap'
import { ours } from '../../loadtest/balance/simulated/ours.ts'
import { simulate } from '../../loadtest/balance/simulated/simulation.ts'
import type { Situation } from '../../loadtest/balance/situation.ts'
import { SITUATIONS } from '../../loadtest/balance/situations.ts'
import { JUDGED_SEEDS_MIN, judgeRatios } from '../simulator/distribution.ts'
import { race, requestsArea } from '../simulator/requests-area.ts'

t.setTimeout(180_000)

const named = (name: string): Situation => SITUATIONS.find((one) => one.name === name)!

/** The most that our loss may be where it is not 1.05. Under `shedding`, round robin leaves queues shorter by failing more. */
const LOSSES: Readonly<Record<string, number>> = {
  unequal: 0.8,
  sizes: 0.8,
  slow: 0.8,
  neighbours: 0.85,
  tasks: 0.9,
  shedding: 1.1,
}

t.test('no rival is better in the situations of the benchmark', async (t) => {
  for (const situation of SITUATIONS) {
    const { violations, standing } = race(situation, 2)
    const limit = LOSSES[situation.name]
    if (limit === undefined) t.same(violations, [], situation.name)
    else t.ok(standing!.loss <= limit, standing!.text)
  }
})

const ITEMS = { path: '/items/', weight: 70, workMs: 25, sigma: 0.5 }
const HARD: Readonly<Record<string, Partial<Situation>>> = {
  'every server answers a third of the requests with 500': {
    kinds: [ITEMS, { ...ITEMS, weight: 30, refusedWith: 500 }],
  },
  'servers report far more threads than their database serves': {
    servers: named('blip').servers.map((server) => ({ ...server, reportedSlots: 1_000 })),
    reportsLoad: true,
  },
  'one request in a hundred takes hundreds of times as long': {
    kinds: [
      { ...ITEMS, weight: 99, workMs: 4, sigma: 0.2 },
      { ...ITEMS, weight: 1, workMs: 1_500, sigma: 0.2 },
    ],
    load: 0.6,
  },
}

for (const [title, parts] of Object.entries(HARD)) {
  t.test(`no rival is better when ${title}`, async (t) => {
    t.same(race({ ...named('blip'), title, troubles: [], ...parts }, 2).violations, [])
  })
}

t.test('random situations are won in the mean, and the worst are not lost by much', async (t) => {
  t.setTimeout(180_000)
  const ratios = Array.from(
    { length: JUDGED_SEEDS_MIN },
    (_, i) => requestsArea.runSeed(i + 1).ratios,
  )
  for (const { text, isViolated } of judgeRatios(requestsArea, ratios)) t.notOk(isViolated, text)
})

/** The attempts at server 0 in a period, as a part of an equal share. */
function shareOfFirst(situation: Situation, fromMs: number, toMs: number): number {
  const sent = situation.servers.map(() => 0)
  simulate(situation, ours, [1, 2], (server, { atMs, kind }) => {
    if (kind === 0 && atMs >= fromMs && atMs < toMs) sent[server]! += 1
  })
  return (sent[0]! * sent.length) / sent.reduce((a, b) => a + b)
}

t.test(
  'a failing server gets hardly a request, and its share within seconds of its recovery',
  async (t) => {
    for (const status of [404, 429, 500, 503]) {
      for (const load of [0.2, 0.75]) {
        const trouble = { kind: 'fails', server: 0, fromMs: 4_000, forMs: 12_000, status } as const
        const situation = { ...named('equal'), load, troubles: [trouble] }
        const [during, after] = [
          shareOfFirst(situation, 5_000, 16_000),
          shareOfFirst(situation, 19_000, 22_000),
        ]
        t.ok(
          during < 0.1 && after > 0.85,
          `${status} at ${load}: ${during.toFixed(2)}, then ${after.toFixed(2)}`,
        )
      }
    }
  },
)

t.test('a server that sends Retry-After is left alone for that time', async (t) => {
  const trouble = {
    kind: 'fails',
    server: 0,
    fromMs: 4_000,
    forMs: 20_000,
    status: 429,
    retryAfterSeconds: 8,
  } as const
  t.equal(shareOfFirst({ ...named('refuses'), troubles: [trouble] }, 5_000, 12_000), 0)
})

t.test(
  'a broken server takes what the others cannot carry, and no more than its share',
  async (t) => {
    const situation = { ...named('broken'), servers: named('blip').servers, load: 0.85 }
    const { failed, requests, p50Ms } = simulate(situation, ours, [1])
    t.ok(failed / requests < 0.25, `${failed} of ${requests} failed`)
    t.ok(p50Ms < 2_000, `p50 ${p50Ms} ms`)
  },
)

t.test('a run is a function of its seed', async (t) => {
  t.same(simulate(named('tasks'), ours, [3]), simulate(named('tasks'), ours, [3]))
})
