/** Runs `push.check` through the stages of one push, one run at a time. `CheckVerdict` decides. */
import { setTimeout as sleep } from 'node:timers/promises'
import { refuse } from '../shared/manifest.ts'
import {
  type CheckStage,
  CheckVerdict,
  firstStage,
  lastStage,
  pauseAfter,
} from './check-verdict.ts'
import { indented, printable } from './texts.ts'

export interface RunResult {
  readonly output: string
  /** How the run has failed, as in "ended with code 1". Undefined: it has passed. */
  readonly failure?: string
  readonly lacksProgram?: boolean
}

export interface OwnerTest {
  /** As the configuration has it, so without the values of variables. */
  readonly text: string
  readonly run: (timeoutMs: number, signal: AbortSignal) => Promise<RunResult>
}

interface OwnerCheckInit {
  readonly test: OwnerTest
  readonly trialMs: number
  /** Of one run. */
  readonly timeoutMs: number
  readonly remark: (text: string) => void
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
}

export class OwnerCheck {
  runs = 0
  failedRuns = 0
  readonly #init: OwnerCheckInit
  readonly #conviction = new AbortController()
  readonly #ending = new AbortController()
  #verdict = new CheckVerdict()
  /** Undefined: the runs go on until they convict the release. */
  #stage: CheckStage | undefined
  #running: Promise<void> | undefined
  #nextRunMs = 0
  #lastFailure: RunResult | undefined

  constructor(init: OwnerCheckInit) {
    this.#init = init
  }

  /** Aborted when the runs of `watch` have convicted the release, or cannot go on. The reason is the error for the user. */
  get convicted(): AbortSignal {
    return this.#conviction.signal
  }

  get isInDoubt(): boolean {
    return this.#verdict.standing === 'doubt'
  }

  /** Undefined: the runs have not ruled out chance. */
  get complaint(): string | undefined {
    const { evidence } = this.#verdict
    if (!evidence) return undefined
    return `push.check has failed in ${evidence.bad} of its last ${evidence.all} runs: \`${this.#init.test.text}\` ${this.#lastFailure!.failure}`
  }

  /** Of the last run that has failed. */
  get outputLines(): string[] {
    const output = printable(this.#lastFailure?.output ?? '').trimEnd()
    return output ? [indented(output)] : []
  }

  /** Whether the test passes before the change. */
  async passesFirst(): Promise<boolean> {
    const { test, trialMs, remark, signal } = this.#init
    remark(`push.check runs before the change: ${test.text}`)
    this.#stage = firstStage(performance.now(), trialMs)
    await this.#repeat(({ lacksProgram, output }) => {
      if (lacksProgram)
        refuse(
          `push.check needs a program that this computer lacks (${printable(output).trim().split('\n').at(-1)}); install the program, or push without the check by \`--trial 0\``,
        )
    })
    signal.throwIfAborted()
    const hasPassed = this.#verdict.standing === 'passes'
    this.#verdict = new CheckVerdict()
    this.#stage = undefined
    return hasPassed
  }

  /** Runs the test again and again. `onRun` follows each run that has not convicted the release. */
  watch(onRun: () => void): void {
    this.#running = this.#repeat(onRun)
      .then(() => {
        if (this.complaint) refuse(this.complaint)
      })
      .catch((error: unknown) => this.#conviction.abort(error))
  }

  /** Call it when everything has the release. Throws unless the test passes. */
  async passLast(): Promise<void> {
    const { trialMs, remark, signal } = this.#init
    remark('push.check runs while everything has the new release')
    this.#stage = lastStage(performance.now(), trialMs)
    if (!this.#running) this.watch(() => undefined)
    await this.#running
    this.#running = undefined
    this.convicted.throwIfAborted()
    signal.throwIfAborted()
  }

  /** Resolves when no process of the test is left. */
  async end(): Promise<void> {
    this.#ending.abort()
    await this.#running
  }

  async #repeat(onRun: (result: RunResult) => void): Promise<void> {
    const { test, timeoutMs, remark } = this.#init
    const signal = AbortSignal.any([this.#init.signal, this.#ending.signal])
    while (!this.#stage || !this.#verdict.hasPassed(this.#stage)) {
      const pauseMs = Math.max(0, this.#nextRunMs - performance.now())
      await sleep(pauseMs, undefined, { signal }).catch(() => undefined)
      if (signal.aborted) return
      const beganMs = performance.now()
      const result = await test.run(timeoutMs, signal)
      if (signal.aborted) return
      const run = { beganMs, endedMs: performance.now(), hasPassed: result.failure === undefined }
      const wasInDoubt = this.isInDoubt
      this.#nextRunMs = run.endedMs + pauseAfter(run)
      this.#verdict.add(run)
      this.runs++
      if (!run.hasPassed) {
        this.failedRuns++
        this.#lastFailure = result
      }
      if (this.#verdict.standing === 'fails') return
      onRun(result)
      if (this.isInDoubt === wasInDoubt) continue
      remark(
        wasInDoubt
          ? 'push.check passes again, so its failure counts as chance'
          : `push.check ${result.failure}; it runs again until it is clear whether that was chance`,
      )
    }
  }
}
