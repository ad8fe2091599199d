/** Runs the clients of a situation against a cluster, and measures what they get. */
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import { GainCluster } from './cluster.ts'
import type { Situation } from './situation.ts'

/** The clients begin in this span, when the nodes know each other. They are measured from its end. */
const BEGIN_MS = { first: 2_000, last: 5_000 }
/** The time of a request outside its node. */
const NETWORK_MS = 1
/** A refused request counts as if it had taken so long. */
const REFUSED_MS = 5_000
const BRIEF_LIFE_MS = { least: 2_000, most: 10_000 }
const LONG_EVENT_MS = { least: 2_000, most: 20_000 }
/** More workers than a client ever opens. */
const UNITS_PER_CLIENT = 1_009

export interface Service {
  readonly answered: number
  readonly p99Ms: number
}

export class GainRun {
  readonly clock = new VirtualClock()
  readonly cluster: GainCluster
  /** By worker: how many times its usual requests it gets. */
  readonly #surges = new Map<string, number>()
  readonly #situation: Situation
  readonly #timesMs: number[] = []
  #answered = 0

  constructor(situation: Situation, init: { seed: number; doesMove: boolean }) {
    this.#situation = situation
    this.cluster = new GainCluster(this.clock, situation, init)
    const { workers, skew, perSecond } = situation
    const weights = Array.from({ length: workers }, (_, i) => (i + 1) ** -skew)
    const total = weights.reduce((sum, weight) => sum + weight, 0)
    const seeds = seededRandom(init.seed + 3)
    const generator = (): Random => seededRandom(Math.floor(seeds.next() * 2 ** 31))
    for (const [i, weight] of weights.entries()) {
      const own = { asks: generator(), lives: generator(), events: generator() }
      const atMs = BEGIN_MS.first + seeds.next() * (BEGIN_MS.last - BEGIN_MS.first)
      this.clock.after(atMs, () => this.#client(i, (perSecond * weight) / total, own))
    }
  }

  surge(workers: readonly string[], times: number): void {
    for (const name of workers) this.#surges.set(name, times)
  }

  /** What the clients have got from their beginning until then. */
  until(endMs: number): Service {
    this.clock.runUntil(endMs)
    const timesMs = Float64Array.from(this.#timesMs).sort()
    return { answered: this.#answered, p99Ms: timesMs[Math.floor(0.99 * timesMs.length)]! }
  }

  /** It has generators of its own, so it does the same whatever happens to the other clients. */
  #client(
    index: number,
    perSecond: number,
    own: Record<'asks' | 'lives' | 'events', Random>,
  ): void {
    const { clock, cluster } = this
    const { cpuMs, serviceMs, doClientsWait, interleaves, longPart, briefPart } = this.#situation
    const isBrief = own.lives.next() < briefPart
    const hasLongEvents = own.lives.next() < longPart
    let unit = index * UNITS_PER_CLIENT
    const open = () => {
      if (isBrief) clock.after(between(own.lives, BRIEF_LIFE_MS), replace)
      // A generator for each worker, because a choice among other nodes draws other numbers.
      const random = seededRandom(Math.floor(own.lives.next() * 2 ** 31))
      return cluster.open(unit++, interleaves || hasLongEvents, random)
    }
    const replace = (): void => {
      worker.end()
      worker = open()
    }
    let worker = open()

    const askLater = (): void =>
      void clock.after(
        exponential(own.asks, 1_000 / perSecond / (this.#surges.get(worker.name) ?? 1)),
        ask,
      )
    const ask = (): void => {
      const askedMs = clock.nowMs()
      const done = (isAnswered: boolean): void => {
        if (askedMs >= BEGIN_MS.last) this.#note(isAnswered, clock.nowMs() - askedMs)
        if (doClientsWait) askLater()
      }
      worker.ask({ cpuMs: cpuMs / 2 + exponential(own.asks, cpuMs / 2), waitMs: serviceMs, done })
      if (!doClientsWait) askLater()
    }
    askLater()

    // Their time is their own, so it says nothing about placement.
    const beginLongLater = (): void =>
      void clock.after(between(own.events, LONG_EVENT_MS), () => {
        const waitMs = between(own.events, LONG_EVENT_MS)
        worker.ask({ cpuMs, waitMs, isLong: true, done: beginLongLater })
      })
    if (hasLongEvents && !isBrief) beginLongLater()
  }

  #note(isAnswered: boolean, ms: number): void {
    this.#answered += Number(isAnswered)
    this.#timesMs.push(isAnswered ? ms + NETWORK_MS : REFUSED_MS)
  }
}

function between(random: Random, { least, most }: { least: number; most: number }): number {
  return least + (most - least) * random.next()
}

function exponential(random: Random, mean: number): number {
  return -mean * Math.log(1 - random.next())
}
