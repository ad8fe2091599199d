/** Eight upstreams get 145 % of their capacity for ten seconds. HAProxy is told their size, and Aries only the target. */
import { aries, haproxy } from '../balance/real/contenders.ts'
import { run } from '../balance/real/run.ts'
import type { Situation } from '../balance/situation.ts'
import { TARGET_MS } from './work.ts'

const ITEMS = { path: '/items/', workMs: 100, sigma: 0.5 }
const SITUATION: Situation = {
  name: 'surge',
  title: '8 servers of 4 slots at 80 %, and at 145 % for ten seconds',
  servers: Array.from({ length: 8 }, () => ({ slots: 4, speed: 1 })),
  kinds: [
    { ...ITEMS, weight: 80 },
    { ...ITEMS, weight: 65, duringMs: [6_000, 16_000] },
  ],
  load: 1.45,
  troubles: [],
  warmUpMs: 0,
  endMs: 24_000,
  deadlineMs: TARGET_MS,
}

export interface BesideRow {
  readonly contender: string
  readonly requests: number
  /** Refused, or not answered within the target. */
  readonly missed: number
  readonly timesHaproxy: number
}

const CONTENDERS = [
  {
    ...haproxy('leastconn', { common: 'timeout queue 600ms', server: () => 'maxconn 4' }),
    name: 'HAProxy with maxconn 4, timeout queue 600ms',
  },
  aries('Aries with latencyTargetMs 1s', undefined, {
    common: { latencyTargetMs: TARGET_MS },
    server: () => ({}),
  }),
  aries('Aries with its defaults'),
]

export async function besideHaproxy(shards: number, seed: number): Promise<BesideRow[]> {
  const { samples } = await run(SITUATION, CONTENDERS, { seed, shards })
  const missed = samples.map((own) => own.filter(({ outcome }) => outcome !== 'answered').length)
  return CONTENDERS.map(({ name }, i) => ({
    contender: name,
    requests: samples[i]!.length,
    missed: missed[i]!,
    timesHaproxy: missed[i]! / missed[0]!,
  }))
}
