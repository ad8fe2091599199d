/** The situations in which a latency target must hold, or do no harm. A seed draws their sizes. */
import { normal, type ServerKind, type Trouble } from '../../../loadtest/balance/situation.ts'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import { type Flow, type Outcome, run, type Scene, TARGET_MS } from './run.ts'

/** A surge lasts from `FROM_MS` to `TO_MS`. */
const [FROM_MS, TO_MS, END_MS] = [5_000, 25_000, 32_000]
const SETTLE_MS = 2_000

/** Shares from 0 to 1, of which more is better. */
type Scores = Readonly<Record<string, number>>

const logNormal = (meanMs: number, sigma: number) => (random: Random) =>
  meanMs * Math.exp(sigma * normal(random) - (sigma * sigma) / 2)
const isInTime = ({ end, ms }: Outcome): boolean => end === 'answered' && ms <= TARGET_MS
const isAccepted = ({ end }: Outcome): boolean => end !== 'refused'
const share = (all: readonly Outcome[], holds: (one: Outcome) => boolean): number =>
  all.filter(holds).length / all.length
const between = (all: readonly Outcome[], fromMs: number, toMs: number): Outcome[] =>
  all.filter(({ atMs, flow }) => atMs >= fromMs && atMs < toMs && !flow.isIdle)

class Draw {
  readonly #seed: number
  readonly #random: Random
  servers: ServerKind[]
  meanMs: number
  workMs: Flow['workMs']
  readonly sigma: number
  readonly shards: number
  readonly overload: number
  patienceMs: number

  constructor(seed: number) {
    this.#seed = seed
    this.#random = seededRandom(seed ^ 0x5eed)
    const [count, slots, meanMs] = this.oneOf(
      [1, 1, 25],
      [1, 1, 10],
      [2, 4, 50],
      [8, 4, 100],
      [4, 1, 40],
      [1, 16, 200],
    )
    this.servers = Array.from({ length: count }, () => ({ slots, speed: 1 }))
    this.meanMs = meanMs
    this.sigma = this.oneOf(0, 0.25, 0.5)
    this.workMs = logNormal(meanMs, this.sigma)
    this.shards = this.oneOf(1, 2, 4, 8)
    this.overload = this.oneOf(1.5, 2, 3, 5, 10)
    this.patienceMs = this.oneOf(TARGET_MS, 60_000)
  }

  oneOf<const T>(...all: T[]): T {
    return all[Math.floor(this.#random.next() * all.length)]!
  }

  /** Responses for each second. */
  get capacity(): number {
    return (1_000 * this.servers.length * this.servers[0]!.slots) / this.meanMs
  }

  /** Replaces the servers by one, whose clients are patient. */
  use(slots: number, meanMs: number, sigma = this.sigma): this {
    this.servers = [{ slots, speed: 1 }]
    this.meanMs = meanMs
    this.workMs = logNormal(meanMs, sigma)
    this.patienceMs = 60_000
    return this
  }

  flow(load: number, fromMs = 0, toMs = END_MS, more: Partial<Flow> = {}): Flow {
    return { fromMs, toMs, perSecond: load * this.capacity, workMs: this.workMs, ...more }
  }

  /** So many requests that the servers need `workMs` for them. */
  burst(workMs: number, atMs: number): Flow {
    return this.flow(workMs / 10, atMs, atMs + 10)
  }

  get surge(): Flow[] {
    return [this.flow(0.7), this.flow(this.overload - 0.7, FROM_MS, TO_MS)]
  }

  polls(): Flow {
    const workMs = this.oneOf<Flow['workMs']>(
      () => 8_000,
      (random) => 10_000 * random.next(),
    )
    const [perSecond, toMs] = this.oneOf([10, END_MS], [100, END_MS], [5_000, 2_100])
    return { fromMs: 2_000, toMs, perSecond, workMs, isIdle: true }
  }

  slowed(share: number, fromMs = FROM_MS, forMs = TO_MS - fromMs): Trouble[] {
    return this.servers.map((_, server) => ({ server, kind: 'slow', share, fromMs, forMs }))
  }

  run(flows: Flow[], troubles: Trouble[] = [], hasTarget = true): Outcome[] {
    const { servers, shards, patienceMs } = this
    const scene: Scene = { servers, shards, patienceMs, flows, troubles }
    return run(scene, this.#seed, hasTarget)
  }

  /** `speed`: of the servers from `fromMs` on. */
  holds(all: readonly Outcome[], fromMs = FROM_MS, speed = 1, isGood = isInTime): Scores {
    const during = between(all, fromMs + SETTLE_MS, TO_MS)
    const possible = (speed * this.capacity * (TO_MS - fromMs - SETTLE_MS)) / 1_000
    return {
      'of capacity': during.filter(isGood).length / possible,
      afterwards: share(between(all, TO_MS + SETTLE_MS, END_MS), isGood),
    }
  }

  harmless(flows: Flow[], troubles?: Trouble[]): Scores {
    const all = this.run(flows, troubles)
    const without = this.run(flows, troubles, false)
    return {
      accepted: share(all, isAccepted),
      'not made late': 1 - share(without, isInTime) + share(all, isInTime),
    }
  }
}

const CASES: Readonly<Record<string, (draw: Draw) => Scores>> = {
  surge: (d) => d.holds(d.run(d.surge)),
  'surge from the start': (d) =>
    d.holds(d.run([d.flow(0.7), d.flow(d.overload - 0.7, 0, TO_MS)]), 0),
  'surge in waves'(d) {
    // As autocannon sends a fixed rate: all requests of a second at once.
    const waves = Array.from({ length: (TO_MS - FROM_MS) / 1_000 }, (_, i) =>
      d.burst(1_000 * d.overload, FROM_MS + 1_000 * i),
    )
    return d.holds(d.run([d.flow(0.7, 0, FROM_MS), ...waves, d.flow(0.7, TO_MS)]))
  },
  'slight overload': (d) => d.holds(d.run([d.flow(0.7), d.flow(0.4, FROM_MS, TO_MS)])),
  'capacity falls': (d) => d.holds(d.run([d.flow(0.8)], d.slowed(0.5)), FROM_MS, 0.5),
  'capacity falls in a surge': (d) => d.holds(d.run(d.surge, d.slowed(0.5, 10_000)), 10_000, 0.5),
  'capacity grows in a surge': (d) => d.holds(d.run(d.surge, d.slowed(0.4, 0, 10_000)), 10_000),
  'pause in a surge': (d) => d.holds(d.run(d.surge, d.slowed(0, 8_000, 2_000)), 10_000),
  'unequal requests'(d) {
    d.use(d.oneOf(4, 16), 47).workMs = (random) => (random.next() < 0.1 ? 398 : 8)
    return d.holds(d.run(d.surge))
  },
  'servers share their cores'(d) {
    d.servers = d.servers.map((server) => ({ ...server, isShared: true }))
    return d.holds(d.run(d.surge))
  },
  'surge beside cached responses': (d) =>
    d.holds(d.run([...d.surge, d.flow(2, 0, END_MS, { workMs: () => 1, isIdle: true })])),
  'surge beside long polls': (d) => d.holds(d.run([...d.surge, d.polls()])),
  'surge at 0.6 of the target': (d) => d.use(50, 600, 0.05).holds(d.run(d.surge)),
  'surge at a server beyond the target': (d) => {
    const all = d
      .use(100, 1_500)
      .run(d.surge)
      .map((one) => ({ ...one, atMs: one.atMs + one.ms }))
    return { 'of capacity': d.holds(all, FROM_MS, 1, isAccepted)['of capacity']! }
  },
  priorities(d) {
    const [higher, lower] = d.oneOf(['high', 'normal'], ['high', 'low'], ['normal', 'low'])
    const first = d.flow(0.6, 0, END_MS, { priority: higher })
    const all = d.run([first, d.flow(d.overload - 0.6, FROM_MS, TO_MS, { priority: lower })])
    const own = all.filter(({ flow }) => flow === first)
    return { ...d.holds(all), 'of the higher': share(own, isInTime) }
  },
  'hot keys'(d) {
    const hot = d.oneOf(1, 1, 3)
    const surge = d
      .use(1, 25)
      .surge.flatMap((flow) =>
        Array.from({ length: hot }, (_, key) => ({ ...flow, key: () => key })),
      )
    const others = d.flow(1, 0, END_MS, { key: (random) => hot + Math.floor(random.next() * 50) })
    d.servers = Array.from({ length: hot + 50 }, () => d.servers[0]!)
    const { own, rest } = Object.groupBy(d.run([...surge, others]), ({ flow }) =>
      flow === others ? 'rest' : 'own',
    )
    return {
      ...d.holds(own!, FROM_MS, hot / d.servers.length),
      'of the other keys': share(rest!, isInTime),
    }
  },
  'keys share a host'(d) {
    const keys = d.oneOf(3, 10, 1_000)
    const key = (random: Random): number => Math.floor(random.next() * keys)
    return d.holds(d.run(d.use(1, 10).surge.map((flow) => ({ ...flow, key }))))
  },
  calm: (d) => d.harmless([d.flow(0.85)]),
  'calm with a heavy tail': (d) => d.use(16, 100, 1.3).harmless([d.flow(0.75)]),
  burst: (d) => d.harmless([d.flow(0.2), d.burst(600, FROM_MS)]),
  'burst after a surge and a quiet hour'(d) {
    const all = d.run([d.flow(2, 0, FROM_MS), d.burst(600, 3_600_000)])
    return { accepted: share(between(all, END_MS, 4_000_000), isAccepted) }
  },
  'slow start or pause'(d) {
    d.patienceMs = 60_000
    return d.harmless([d.flow(0.6)], d.slowed(0, d.oneOf(0, FROM_MS), d.oneOf(400, 2_000)))
  },
  'large server, hundredfold step': (d) =>
    d.use(400, d.oneOf(100, 400, 800)).harmless([d.flow(0.004), d.flow(0.4, FROM_MS, 9_000)]),
  'large server becomes slow': (d) =>
    d.use(1_000, 100).harmless([d.flow(0.01)], d.slowed(d.oneOf(1 / 6, 1 / 20))),
  'server beyond the target': (d) => d.use(d.oneOf(20, 200), 1_500).harmless([d.flow(0.6)]),
  'long polls': (d) => d.harmless([d.polls()]),
  'long polls beside requests': (d) => d.harmless([d.flow(0.6), d.polls()]),
}

export const CASE_NAMES = Object.keys(CASES)

export interface Distribution {
  readonly score: string
  readonly mean: number
  readonly median: number
  /** A twentieth of the seeds is worse. */
  readonly p5: number
}

/** The scores of a case over `seeds` seeds. A share above 1 counts as 1. */
export function distributionsOf(name: string, from: number, seeds: number): Distribution[] {
  const all = Array.from({ length: seeds }, (_, i) => CASES[name]!(new Draw(from + i)))
  return Object.keys(all[0]!).map((score) => {
    const sorted = Float64Array.from(all, (scores) => Math.min(1, scores[score]!)).sort()
    const mean = sorted.reduce((a, b) => a + b) / seeds
    return { score, mean, median: sorted[seeds >> 1]!, p5: sorted[Math.floor(seeds / 20)]! }
  })
}
