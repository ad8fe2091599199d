import { type Random, sample } from '../../base/world.ts'
import type { JobMove, JobView, MachineView, Policy, PolicyInit } from './policy.ts'
import { cheapest } from './simple-policies.ts'

/**
 * The cost function as published, for comparison with the practical one in `cost.ts`: Amir,
 * Awerbuch, Barak, Borgstrom, Keren, "An Opportunity Cost Approach for Job Assignment in a Scalable
 * Computing Cluster", IEEE TPDS 11(7), 2000, and Borgstrom's thesis (Johns Hopkins, 2000), chapters
 * 2 and 3.
 *
 * `cost(machine) = n^(used memory / memory) + n^(jobs / L)`, where n is the number of machines and
 * L is the smallest power of two that is at least the highest number of jobs ever seen on one
 * machine. It ignores CPU speed, cores, the age of load reports, and all resources but memory and
 * CPU. `cost.ts` adds these, and keeps its slopes finite.
 *
 * The printed pseudo-code never stores the lowest cost found so far, and read literally it always
 * picks the last machine. This code picks the machine with the lowest cost, as the text of the
 * paper requires.
 */

/** Largest exponent. It keeps the power finite for a million machines, far beyond any realistic use. */
const EXPONENT_MAX = 50

/** The properties of a machine that the published cost uses. */
interface PaperMachine {
  readonly memoryMb: number
  readonly usedMb: number
  readonly jobs: number
}

/** `n^use`, clamped, because a job may ask for many times the memory of a machine. */
function power(n: number, use: number): number {
  return n ** Math.min(EXPONENT_MAX, use)
}

/** The smallest power of two that is at least `jobsMost`, the most jobs seen on one machine so far. */
function paperScale(jobsMost: number): number {
  let scale = 1
  while (scale < jobsMost) scale *= 2
  return scale
}

/** The cost of a machine among `n`. `scale` is the L of the paper. */
function paperCost(machine: PaperMachine, n: number, scale: number): number {
  return power(n, machine.usedMb / machine.memoryMb) + power(n, machine.jobs / scale)
}

/** The machine with a job more, or with one less (`count`: -1). */
function withJob<M extends PaperMachine>(machine: M, memoryMb: number, count = 1): M {
  return { ...machine, usedMb: machine.usedMb + count * memoryMb, jobs: machine.jobs + count }
}

/** Cost that a job with `memoryMb` would add to the machine. */
function paperMarginal(machine: PaperMachine, memoryMb: number, n: number, scale: number): number {
  return paperCost(withJob(machine, memoryMb), n, scale) - paperCost(machine, n, scale)
}

/** Places a job where the published marginal cost is lowest, and never moves it. */
export class EPvm implements Policy {
  protected readonly random: Random
  protected readonly machines: number
  /** The L of the paper: see `paperScale`. */
  protected scale = 1

  constructor(init: PolicyInit) {
    this.random = init.random
    this.machines = init.machines
  }

  place(memoryMb: number, machines: readonly MachineView[]): number {
    this.updateScale(machines)
    return cheapest(machines, this.random, (machine) => this.marginal(machine, memoryMb))
  }

  protected marginal(machine: PaperMachine, memoryMb: number): number {
    return paperMarginal(machine, memoryMb, this.machines, this.scale)
  }

  protected updateScale(machines: readonly MachineView[]): void {
    for (const { jobs } of machines) this.scale = Math.max(this.scale, paperScale(jobs))
  }
}

/**
 * E-PVM with moves: in every round, each machine moves jobs that one of a few random machines would run at a lower
 * cost. The paper gives neither the time between rounds nor that number, so the scenario sets them.
 */
export class EMosix extends EPvm {
  readonly #sampleSize: number

  constructor(init: PolicyInit) {
    super(init)
    this.#sampleSize = init.sampleSize
  }

  round(self: MachineView, jobs: readonly JobView[], others: readonly MachineView[]): JobMove[] {
    this.updateScale([self, ...others])
    let here = self
    const sampled = sample(this.random, others, this.#sampleSize)
    const moves: JobMove[] = []
    for (const { index: job, memoryMb } of jobs) {
      const withoutIt = withJob(here, memoryMb, -1)
      const current = this.marginal(withoutIt, memoryMb)
      const at = sampled.findIndex((other) => this.marginal(other, memoryMb) < current)
      if (at < 0) continue
      const to = sampled[at]!
      moves.push({ job, to: to.index })
      here = withoutIt
      sampled[at] = withJob(to, memoryMb)
    }
    return moves
  }
}
