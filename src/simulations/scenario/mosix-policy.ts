import { type Random, sample } from '../../base/world.ts'
import type { JobMove, JobView, MachineView, Policy, PolicyInit } from './policy.ts'
import { RoundRobin } from './simple-policies.ts'

/** Minimum load difference, as a multiple of the load that one job adds there (MOSIX's stabilising factor). */
const STABILISING = 1.3

/**
 * MOSIX: a job starts on its user's machine, here one after another. In every round, a machine compares its load
 * (jobs for its speed) with a few others, and moves its oldest job that fits. With too little memory, it first moves
 * the smallest job that helps.
 */
export class Mosix implements Policy {
  readonly #homes: RoundRobin
  readonly #random: Random
  readonly #sampleSize: number

  constructor(init: PolicyInit) {
    this.#homes = new RoundRobin(init)
    this.#random = init.random
    this.#sampleSize = init.sampleSize
  }

  place(memoryMb: number, machines: readonly MachineView[]): number {
    return this.#homes.place(memoryMb, machines)
  }

  round(self: MachineView, jobs: readonly JobView[], others: readonly MachineView[]): JobMove[] {
    const move = self.usedMb > self.memoryMb ? relieveMemory(self, jobs, others) : undefined
    const other = move ?? this.#balance(self, jobs, sample(this.#random, others, this.#sampleSize))
    return other === undefined ? [] : [other]
  }

  #balance(
    self: MachineView,
    jobs: readonly JobView[],
    sampled: readonly MachineView[],
  ): JobMove | undefined {
    const to = sampled.toSorted((a, b) => loadOf(a) - loadOf(b))[0]
    if (to === undefined) return undefined
    if (loadOf(self) <= loadOf(to) + STABILISING / (to.cores * to.speed)) return undefined
    const job = jobs
      .filter(({ memoryMb }) => memoryMb <= roomOf(to))
      .toSorted((a, b) => b.ageS - a.ageS)[0]
    return job && { job: job.index, to: to.index }
  }
}

function loadOf({ jobs, cores, speed }: MachineView): number {
  return jobs / (cores * speed)
}

function roomOf({ memoryMb, usedMb }: MachineView): number {
  return memoryMb - usedMb
}

function relieveMemory(
  self: MachineView,
  jobs: readonly JobView[],
  others: readonly MachineView[],
): JobMove | undefined {
  const shortMb = self.usedMb - self.memoryMb
  const bySize = jobs.toSorted((a, b) => a.memoryMb - b.memoryMb)
  const sufficient = bySize.filter(({ memoryMb }) => memoryMb >= shortMb)
  for (const job of [...sufficient, ...bySize.toReversed()]) {
    const fit = others
      .filter((other) => roomOf(other) >= job.memoryMb)
      .toSorted((a, b) => roomOf(a) - roomOf(b))[0]
    if (fit !== undefined) return { job: job.index, to: fit.index }
  }
  return undefined
}
