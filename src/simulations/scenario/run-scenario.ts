import { VirtualClock } from '../../base/virtual-clock.ts'
import { seededRandom, type TimerHandle } from '../../base/world.ts'
import { drawJobs, type Job } from './jobs.ts'
import { Machine, type RunningJob } from './machine.ts'
import type { MachineView, Policy, PolicyClass } from './policy.ts'
import type { Failure, Scenario } from './schema.ts'

/** After this many rounds of every machine without a change, no moves are expected until the next change. */
const QUIET_ROUNDS = 64
/** Separates the randomness of the policy from that of the jobs, so that all policies get the same jobs. */
const POLICY_SEED = 0x9e3779b9

export interface RunResult {
  /** Duration of each job relative to running alone on the fastest machine. */
  readonly slowdowns: Float64Array
  readonly moves: number
  /** Jobs that were restarted because their machine went down. */
  readonly restarts: number
}

/** Runs one seed of a scenario under one policy, until the last job is done. */
export function runScenario(scenario: Scenario, policy: PolicyClass, seed: number): RunResult {
  return new Run(scenario, policy, seed).run()
}

class Run {
  readonly #clock = new VirtualClock()
  readonly #scenario: Scenario
  readonly #policy: Policy
  readonly #jobs: readonly Job[]
  readonly #machines: readonly Machine[]
  /** Last load report of each machine. Unused if `newsS` is 0. */
  readonly #reports: MachineView[]
  readonly #ends: (TimerHandle | undefined)[] = []
  readonly #rounds: TimerHandle[] = []
  /** Jobs that arrived while no machine was up. */
  readonly #waiting: Job[] = []
  readonly #slowdowns: number[] = []
  readonly #speedMost: number
  #quietRounds = 0
  #isResting = false
  #moves = 0
  #restarts = 0

  constructor(scenario: Scenario, policy: PolicyClass, seed: number) {
    this.#scenario = scenario
    this.#jobs = drawJobs(scenario, seededRandom(seed))
    this.#machines = scenario.machines.map((init) => new Machine(init, scenario.thrashing))
    this.#speedMost = Math.max(...scenario.machines.map(({ speed }) => speed))
    this.#reports = this.#machines.map((_, index) => this.#view(index))
    this.#policy = new policy({
      random: seededRandom(seed ^ POLICY_SEED),
      machines: this.#machines.length,
      sampleSize: scenario.look,
    })
  }

  run(): RunResult {
    const { failures, newsS } = this.#scenario
    for (const job of this.#jobs) this.#at(job.arrivesS, () => this.#place(job))
    for (const failure of failures) this.#at(failure.atS, () => this.#fail(failure))
    for (const index of this.#machines.keys()) {
      const phase = index / this.#machines.length
      if (newsS > 0) this.#at(phase * newsS, () => this.#report(index))
    }
    this.#scheduleRounds()
    while (this.#slowdowns.length < this.#jobs.length && this.#clock.step());
    const slowdowns = Float64Array.from(this.#slowdowns)
    return { slowdowns, moves: this.#moves, restarts: this.#restarts }
  }

  get #nowS(): number {
    return this.#clock.nowMs() / 1_000
  }

  #at(atS: number, fire: () => void): TimerHandle {
    return this.#clock.after((atS - this.#nowS) * 1_000, fire)
  }

  #place(job: Job): void {
    const up = this.#machinesUp()
    if (up.length === 0) {
      this.#waiting.push(job)
      return
    }
    const to = this.#policy.place(job.memoryMb, up, this.#nowS)
    this.#machines[to]!.add(job, job.cpuS, this.#nowS)
    this.#changed(to)
  }

  #changed(index: number): void {
    this.#quietRounds = 0
    if (this.#isResting) this.#scheduleRounds()
    this.#scheduleEnd(index)
  }

  /** The next job of the machine to end is another one now, or ends at another time. */
  #scheduleEnd(index: number): void {
    this.#ends[index]?.cancel()
    const next = this.#machines[index]!.next()
    this.#ends[index] = next && this.#at(next.atS, () => this.#done(index, next.running))
  }

  #done(index: number, running: RunningJob): void {
    this.#machines[index]!.remove(running, this.#nowS)
    const { arrivesS, cpuS } = running.job
    this.#slowdowns.push(((this.#nowS - arrivesS) * this.#speedMost) / cpuS)
    this.#changed(index)
  }

  #fail({ machine: id, forS, speedLeft }: Failure): void {
    const index = this.#machines.findIndex(({ init }) => init.id === id)
    const machine = this.#machines[index]!
    machine.setSpeedLeft(speedLeft, this.#nowS)
    this.#at(this.#nowS + forS, () => {
      machine.setSpeedLeft(1, this.#nowS)
      this.#changed(index)
      for (const job of this.#waiting.splice(0)) this.#place(job)
    })
    const lost = machine.isUp ? [] : [...machine.jobs]
    for (const running of lost) machine.remove(running, this.#nowS)
    this.#changed(index)
    for (const { job } of lost) {
      this.#restarts++
      this.#place(job)
    }
  }

  #report(index: number): void {
    this.#reports[index] = this.#view(index)
    this.#at(this.#nowS + this.#scenario.newsS, () => this.#report(index))
  }

  #scheduleRounds(): void {
    this.#isResting = false
    if (this.#policy.round === undefined) return
    const { roundS } = this.#scenario
    for (const index of this.#machines.keys()) {
      const phase = (index + 1) / this.#machines.length
      this.#rounds[index]?.cancel()
      this.#rounds[index] = this.#at(this.#nowS + phase * roundS, () => this.#round(index))
    }
  }

  #round(index: number): void {
    if (this.#quietRounds++ > QUIET_ROUNDS * this.#machines.length) {
      this.#isResting = true
      return
    }
    const next = this.#nowS + this.#scenario.roundS
    this.#rounds[index] = this.#at(next, () => this.#round(index))
    const machine = this.#machines[index]!
    if (machine.jobs.size === 0) return
    const nowS = this.#nowS
    const running = [...machine.jobs]
    const jobs = running.map(({ job, sinceS }, at) => ({
      index: at,
      memoryMb: job.memoryMb,
      ageS: nowS - sinceS,
    }))
    const others = this.#machinesUp().filter((other) => other.index !== index)
    for (const { job: at, to } of this.#policy.round!(this.#view(index), jobs, others, nowS)) {
      this.#moves++
      const leftS = machine.remove(running[at]!, nowS)
      this.#machines[to]!.add(running[at]!.job, leftS, nowS)
      this.#changed(index)
      this.#changed(to)
    }
  }

  /** The machines that are up, with their last reported loads. */
  #machinesUp(): MachineView[] {
    const views: MachineView[] = []
    for (const [index, machine] of this.#machines.entries()) {
      if (!machine.isUp) continue
      views.push(this.#scenario.newsS > 0 ? this.#reports[index]! : this.#view(index))
    }
    return views
  }

  #view(index: number): MachineView {
    const { init, jobs, usedMb, speedLeft } = this.#machines[index]!
    const cpuStolen = 1 - speedLeft
    return { ...init, index, jobs: jobs.size, usedMb, cpuStolen, reportedAtS: this.#nowS }
  }
}
