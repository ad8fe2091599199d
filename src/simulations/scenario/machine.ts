import type { Job } from './jobs.ts'
import type { MachineInit } from './schema.ts'

/** Tolerance for rounding errors in sums of memory. */
const ROUNDING = 1e-9

export interface RunningJob {
  readonly job: Job
  sinceS: number
  /** Value of the machine's `#servedS` at which this job is done. */
  doneAtServedS: number
}

/** Jobs share the processors evenly, and run `thrashing` times slower when they need more memory than there is. */
export class Machine {
  readonly init: MachineInit
  readonly jobs = new Set<RunningJob>()
  usedMb = 0
  /** Part of the speed that jobs get. 0: the machine is down. */
  speedLeft = 1
  readonly #thrashing: number
  /** CPU seconds that a job has received if it was here from the start. */
  #servedS = 0
  #atS = 0

  constructor(init: MachineInit, thrashing: number) {
    this.init = init
    this.#thrashing = thrashing
  }

  get isUp(): boolean {
    return this.speedLeft > 0
  }

  /** CPU seconds per second that each job gets. */
  get rate(): number {
    const { cores, speed, memoryMb } = this.init
    const share = Math.min(1, cores / Math.max(1, this.jobs.size))
    const slower = this.usedMb > memoryMb * (1 + ROUNDING) ? this.#thrashing : 1
    return (share * speed * this.speedLeft) / slower
  }

  /** Accounts for the time up to `nowS`. Must be called before every change. */
  advance(nowS: number): void {
    this.#servedS += (nowS - this.#atS) * this.rate
    this.#atS = nowS
  }

  /** `leftS`: CPU seconds that the job still needs. */
  add(job: Job, leftS: number, nowS: number): void {
    this.advance(nowS)
    this.jobs.add({ job, sinceS: nowS, doneAtServedS: this.#servedS + leftS })
    this.usedMb += job.memoryMb
  }

  /** Removes a job and returns the CPU seconds that it still needs. */
  remove(running: RunningJob, nowS: number): number {
    this.advance(nowS)
    this.jobs.delete(running)
    this.usedMb = this.jobs.size === 0 ? 0 : this.usedMb - running.job.memoryMb
    return Math.max(0, running.doneAtServedS - this.#servedS)
  }

  setSpeedLeft(speedLeft: number, nowS: number): void {
    this.advance(nowS)
    this.speedLeft = speedLeft
  }

  /** The job that will finish first if nothing changes. Undefined when none will. */
  next(): { readonly running: RunningJob; readonly atS: number } | undefined {
    let first: RunningJob | undefined
    for (const running of this.jobs) {
      if (first === undefined || running.doneAtServedS < first.doneAtServedS) first = running
    }
    if (first === undefined || !this.isUp) return undefined
    const waitS = Math.max(0, first.doneAtServedS - this.#servedS) / this.rate
    return { running: first, atS: this.#atS + waitS }
  }
}
