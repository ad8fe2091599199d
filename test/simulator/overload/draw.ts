/** Draws the servers and the load of a situation from a seed, and scores its outcomes. */
import { normal, type ServerKind, type Trouble } from '../../../loadtest/balance/situation.ts'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import { type Flow, type Outcome, run, type Scene, TARGET_MS } from './run.ts'

/** A surge lasts from `FROM_MS` to `TO_MS`. */
export const [FROM_MS, TO_MS, END_MS] = [5_000, 25_000, 32_000]
const SETTLE_MS = 2_000

/** Shares from 0 to 1, of which more is better. */
export type Scores = Readonly<Record<string, number>>

export const logNormal = (meanMs: number, sigma: number) => (random: Random) =>
  meanMs * Math.exp(sigma * normal(random) - (sigma * sigma) / 2)
export const isInTime = ({ end, ms }: Outcome): boolean => end === 'answered' && ms <= TARGET_MS
export const isAccepted = ({ end }: Outcome): boolean => end !== 'refused'
export const share = (all: readonly Outcome[], holds: (one: Outcome) => boolean): number =>
  all.filter(holds).length / all.length
export const between = (all: readonly Outcome[], fromMs: number, toMs: number): Outcome[] =>
  all.filter(({ atMs, flow }) => atMs >= fromMs && atMs < toMs && !flow.isIdle)

export class Draw {
  readonly #seed: number
  readonly #random: Random
  readonly #sees: Scene['sees']
  servers: ServerKind[]
  meanMs: number
  workMs: Flow['workMs']
  readonly sigma: number
  fronts: number
  readonly overload: number
  patienceMs: number
  more: Partial<Scene> = {}

  constructor(seed: number, sees?: Scene['sees']) {
    this.#seed = seed
    this.#sees = sees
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
    this.fronts = this.oneOf(1, 1, 1, 2, 3)
    this.overload = this.oneOf(1.5, 2, 3, 5, 10)
    this.patienceMs = this.oneOf(TARGET_MS, 60_000)
  }

  oneOf<const T>(...all: T[]): T {
    return all[Math.floor(this.#random.next() * all.length)]!
  }

  within(low: number, high: number): number {
    return low + this.#random.next() * (high - low)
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
    const { servers, fronts, patienceMs } = this
    const scene: Scene = {
      servers,
      fronts,
      patienceMs,
      flows,
      troubles,
      sees: this.#sees,
      ...this.more,
    }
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

  /** `served`: the responses, as a share of those without a target. */
  servesAll(flows: Flow[]): Scores {
    const [all, without] = [this.run(flows), this.run(flows, [], false)]
    const responses = (some: Outcome[]): number =>
      some.filter(({ end }) => end === 'answered').length
    return {
      served: responses(all) / responses(without),
      'not made late': 1 - share(without, isInTime) + share(all, isInTime),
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
