import t from 'tap'
import { findContenders } from '../../loadtest/balance/real/contenders.ts'
import { resultOf } from '../../loadtest/balance/real/results.ts'
import { run } from '../../loadtest/balance/real/run.ts'
import { tunedContenders } from '../../loadtest/balance/real/tuned.ts'
import { counts, planRequests, type Situation } from '../../loadtest/balance/situation.ts'

const SETTINGS = { seed: 1, shards: 1 }
const kind = (path: string, more = {}) => ({ path, weight: 1, workMs: 20, sigma: 0, ...more })
const always = { fromMs: 0, forMs: 60_000 }

/** What becomes of a request depends only on its kind, whatever a balancer chooses. */
const TINY: Situation = {
  name: 'tiny',
  title: '',
  servers: [0, 1].map(() => ({ slots: 4, speed: 1 })),
  kinds: [
    kind('/items/'),
    kind('/orders/'),
    kind('/events/', { stream: 'idle', workMs: 60_000 }),
    kind('/greedy/', { refusedWith: 429 }),
  ],
  load: 0.2,
  troubles: [0, 1].map((server) => {
    return { kind: 'fails', server, ...always, status: 404, path: '/orders/' }
  }),
  warmUpMs: 200,
  endMs: 700,
  deadlineMs: 30_000,
}

async function scoresOf(situation: Situation) {
  const contenders = [...findContenders(), ...tunedContenders(situation)]
  const runs = [await run(situation, contenders, SETTINGS)]
  const names = contenders.map(({ name }) => name)
  const planned = planRequests(situation, SETTINGS.seed).filter((request) =>
    counts(situation, request),
  )
  return { planned, scores: resultOf(situation, names, runs, SETTINGS).scores }
}

t.test('the benchmark counts the errors of servers, and a stream at its head', async (t) => {
  const { planned, scores } = await scoresOf(TINY)
  const failed = planned.filter(({ kind }) => kind === 1).length
  t.ok(failed > 0)
  for (const score of scores) {
    t.has(score, { requests: planned.length, failed, dropped: 0, p99Ms: 30_000 }, score.name)
  }
})

t.test('the benchmark counts requests whose client left at the deadline', async (t) => {
  const { planned, scores } = await scoresOf({
    ...TINY,
    troubles: [0, 1].map((server) => ({ kind: 'slow', server, ...always, share: 0 })),
    kinds: [kind('/items/')],
    deadlineMs: 100,
  })
  for (const score of scores) t.has(score, { failed: planned.length, dropped: 0 }, score.name)
})

t.test('the benchmark tells the errors of a balancer from those of servers', async (t) => {
  const { planned, scores } = await scoresOf({
    ...TINY,
    troubles: [0, 1].map((server) => ({ kind: 'down', server, ...always })),
  })
  for (const score of scores) t.has(score, { dropped: planned.length }, score.name)
})
