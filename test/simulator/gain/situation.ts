/** A cluster with its clients and its surroundings, as data, and how it is drawn from a seed. */
import { type Random, randomInt } from '../../../src/base/world.ts'

/** Busy threads of other programs, on a machine or within its quota. */
export interface Job {
  readonly threads: number
  readonly firstMs: number
  readonly lastsMs: number
  readonly everyMs: number
}

export interface MachinePlan {
  /** With `isQuota`, they are a limit on a larger machine. */
  readonly cores: number
  readonly isQuota: boolean
  readonly speed: number
  readonly job?: Job
  /** From then on, the service that the workers use takes so much longer from this machine. */
  readonly slowService?: { readonly fromMs: number; readonly ms: number }
}

export interface Situation {
  readonly machines: readonly MachinePlan[]
  /** The only front runs on the first machine. Otherwise it has its own. */
  readonly isFrontOnFirst: boolean
  /** Each has one client. The i-th gets requests in proportion to `i ** -skew`. */
  readonly workers: number
  readonly skew: number
  /** All clients together, if nobody waits. */
  readonly perSecond: number
  /** The mean CPU time of a request on a core of speed 1, and its wait for a service. */
  readonly cpuMs: number
  readonly serviceMs: number
  /** A client asks again only after its answer. */
  readonly doClientsWait: boolean
  readonly interleaves: boolean
  /** The part of the workers that also have events of many seconds. Such workers interleave. */
  readonly longPart: number
  /** The part of the clients that go on to a new worker every few seconds. */
  readonly briefPart: number
  readonly stateBytes: number
  readonly newsDelayMsMax: number
}

export function drawSituation(random: Random): Situation {
  const pick = <T>(...choices: T[]): T => choices[randomInt(random, choices.length)]!
  const between = (least: number, most: number): number => least + (most - least) * random.next()
  const nodes = pick(2, 3, 3, 4, 6)
  const isQuota = random.next() < 0.4
  const areEqual = random.next() < 0.65
  const size = isQuota ? pick(0.3, 0.5, 1, 2) : pick(1, 2, 4, 8)
  const jobsOn = pick(0, 0, 1, nodes, nodes)
  const job = {
    threads: Math.max(1, size) * pick(0.5, 1, 3),
    lastsMs: pick(1_000, 3_000, 5_000, 5_000),
    everyMs: pick(20_000, 30_000, 60_000),
  }
  const slow = random.next() < 0.3 ? randomInt(random, nodes) : undefined
  const slowService = { fromMs: pick(0, 20_000, 40_000), ms: pick(20, 50, 150, 400) }
  const machines = Array.from({ length: nodes }, (_, i) => ({
    cores: areEqual ? size : Math.max(isQuota ? 0.25 : 1, size * pick(0.5, 1, 2)),
    isQuota,
    speed: areEqual ? 1 : pick(0.5, 0.7, 1, 1.5),
    ...(i < jobsOn && { job: { ...job, firstMs: Math.round(between(0, job.everyMs)) } }),
    ...(i === slow && { slowService }),
  }))
  const capacity = machines.reduce((sum, { cores, speed }) => sum + Math.min(1, cores) * speed, 0)
  const perSecond = nodes * pick(30, 60, 120)
  return {
    machines,
    isFrontOnFirst: random.next() < 0.4,
    workers: nodes * pick(10, 20, 20, 50),
    skew: pick(0, 0, 0.5, 1),
    perSecond,
    cpuMs: (1_000 * capacity * between(0.03, 0.8)) / perSecond,
    serviceMs: pick(0, 0, 5, 30),
    doClientsWait: random.next() < 0.5,
    interleaves: random.next() < 0.5,
    longPart: pick(0, 0, 0.2, 0.8),
    briefPart: pick(0, 0, 0, 0.3, 0.9),
    stateBytes: pick(1_000, 100_000, 2_000_000),
    newsDelayMsMax: pick(100, 300, 1_000),
  }
}

export function describe(situation: Situation): string {
  const { machines, workers, skew, perSecond, cpuMs, serviceMs, longPart, briefPart } = situation
  const { job, isQuota } = machines[0]!
  const sizes = machines.map(({ cores, speed }) => `${cores} × ${speed}`).join(', ')
  const withJobs = machines.filter((machine) => machine.job).length
  return [
    `${isQuota ? 'quotas' : 'cores'} and speeds ${sizes}`,
    `${workers} ${situation.interleaves ? 'interleaving ' : ''}workers (skew ${skew})`,
    `${perSecond} requests a second of ${cpuMs.toFixed(1)} ms, which wait ${serviceMs} ms`,
    situation.doClientsWait && 'clients wait',
    situation.isFrontOnFirst && 'the front is beside n1',
    job &&
      `${job.threads} foreign threads for ${job.lastsMs} of ${job.everyMs} ms on ${withJobs} machines`,
    ...machines.map(
      ({ slowService: slow }, i) => slow && `n${i + 1} waits ${slow.ms} ms from ${slow.fromMs} ms`,
    ),
    longPart > 0 && `${longPart} have long events`,
    briefPart > 0 && `${briefPart} live for seconds`,
  ]
    .filter(Boolean)
    .join('; ')
}
