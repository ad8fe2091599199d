import { type Random, randomInt } from '../../base/world.ts'
import type { Distribution, Scenario } from './schema.ts'

/** A job as it arrives. All policies get the same jobs. */
export interface Job {
  readonly arrivesS: number
  /** CPU seconds on a machine of speed 1. Policies do not know them. */
  readonly cpuS: number
  readonly memoryMb: number
}

/** The jobs of one seed, in order of arrival. */
export function drawJobs({ jobs: init }: Scenario, random: Random): Job[] {
  const jobs: Job[] = []
  for (
    let atS = interarrivalS(init, random);
    atS < init.untilS;
    atS += interarrivalS(init, random)
  ) {
    const cpuS = draw(init.cpuS, random)
    const memoryMb = draw(init.memoryMb, random)
    const { batches } = init
    if (batches === undefined || random.next() >= batches.part) {
      jobs.push({ arrivesS: atS, cpuS, memoryMb })
      continue
    }
    const count = 1 + randomInt(random, batches.jobsMax)
    const eachS = (cpuS * batches.cpuTimes) / (batches.share === 'divided' ? count : 1)
    for (let i = 0; i < count; i++) jobs.push({ arrivesS: atS, cpuS: eachS, memoryMb })
  }
  return jobs
}

function interarrivalS({ everyS, gaps }: Scenario['jobs'], random: Random): number {
  if (gaps === 'even') return everyS
  const one = uniform(random)
  if (gaps === 'exponential') return -everyS * Math.log(one)
  // Thesis, eq. 3.4: P(z) = (1 - b) b^(z - 1), with mean 1 / (1 - b).
  return everyS <= 1 ? 1 : Math.max(1, Math.ceil(Math.log(one) / Math.log(1 - 1 / everyS)))
}

function draw(distribution: Distribution, random: Random): number {
  if ('fixed' in distribution) return distribution.fixed
  if ('uniform' in distribution) {
    const [from, to] = distribution.uniform
    return from + uniform(random) * (to - from)
  }
  const value =
    'inverse' in distribution
      ? distribution.inverse / uniform(random)
      : -distribution.exponential * Math.log(uniform(random))
  return Math.min(value, distribution.max ?? Number.POSITIVE_INFINITY)
}

/** Uniform in (0, 1]. */
function uniform(random: Random): number {
  return 1 - random.next()
}
