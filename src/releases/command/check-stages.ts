/** Says when `push.check` runs in a push, and what its failures mean for the release. */
import { toAriesError } from '../../base/errors.ts'
import { type Attempt, checked } from '../shared/ledger.ts'
import { CANCELLED, type Tools } from './change-terms.ts'
import { OwnerCheck } from './owner-check.ts'
import { isStagedForCode, type Staging } from './staging.ts'
import { finalText } from './texts.ts'

export interface CheckResult {
  readonly command: string
  /** Undefined: the runs have ended without a verdict. */
  readonly outcome: Attempt['check']
  readonly runs: number
  readonly failedRuns: number
  /** The check has convicted the release only after its acceptance, and a rollback has to follow. */
  readonly needsRollback?: true
}

export class CheckStages {
  /** Undefined: no check runs. */
  runner: OwnerCheck | undefined
  outcome: Attempt['check']
  /** Aborted by Ctrl-C, and when the check has convicted the release. */
  signal: AbortSignal
  readonly #staging: Staging
  readonly #tools: Tools
  /** The check has not passed before the change, so it undoes nothing, and runs again only after the acceptance. */
  #checksLater = false
  /** The check has passed with classes that the acceptance removes, so it runs again after that. */
  #checksAgain = false
  #needsRollback = false

  constructor(staging: Staging, tools: Tools) {
    this.#staging = staging
    this.#tools = tools
    this.signal = tools.signal
  }

  get result(): CheckResult | undefined {
    const { check } = this.#staging.plan
    const { runs = 0, failedRuns = 0 } = this.runner ?? {}
    const needsRollback = this.#needsRollback && { needsRollback: true as const }
    return (
      check && { command: check.text, outcome: this.outcome, runs, failedRuns, ...needsRollback }
    )
  }

  /** It comes before `push.before`, so that a migration that breaks the running code does not disarm the check. */
  async first(): Promise<void> {
    const { packed, edits, check: test } = this.#staging.plan
    const { remark, signal } = this.#tools
    const trialMs = this.#staging.trialMs
    const { hasCheck, checkTimeoutMs } = this.#staging.findings.get(
      this.#staging.cluster.members[0]!,
    )!
    if (!test && !hasCheck) return
    if (!test || trialMs === 0) {
      this.outcome = 'skipped'
      const kind = packed ? 'push without a trial' : edits ? 'change of variables' : 'rollback'
      return remark(`push.check does not run in a ${kind}`)
    }
    this.runner = new OwnerCheck({ test, trialMs, timeoutMs: checkTimeoutMs!, remark, signal })
    const serves = this.#staging.running('front').length > 0
    if (serves && (await this.runner.passesFirst())) return
    this.#checksLater = true
    if (serves)
      remark(
        'push.check fails before the change, so it runs again only at the end, and undoes nothing',
      )
  }

  watch(): void {
    const check = this.runner
    if (!check || this.#checksLater) return
    this.signal = AbortSignal.any([this.signal, check.convicted])
    // The order follows each run, so a node that misses it gets the next one.
    check.watch(() => {
      for (const { client } of this.#staging.running('node'))
        client
          .call('hold', { ...this.#staging.push, isHeld: check.isInDoubt })
          .catch(() => undefined)
    })
  }

  /** The release is only staged, so a failure takes the way of any undo. That is quicker than a rollback, and needs no living command. */
  async staged(): Promise<void> {
    if (!this.runner || this.#checksLater) return
    this.signal.throwIfAborted()
    this.#staging.hasServed = true
    await this.#staging.stage(
      this.#staging.running('node', (findings) => !isStagedForCode(findings)),
    )
    await this.#staging.stage(this.#staging.running('front'))
    await this.runner.passLast()
    this.#checksAgain =
      this.#staging.running('node', (each) => each.removesClasses === true).length > 0
    if (!this.#checksAgain) this.outcome = 'passed'
  }

  /** Resolves with what the user has to know. */
  async accepted(): Promise<string[]> {
    if (!this.#checksLater && !this.#checksAgain) return []
    const check = this.runner!
    if (this.#checksAgain) this.#tools.remark('the classes that the release removes are gone now')
    const failure = await check.passLast().then(
      () => undefined,
      (error: unknown) => toAriesError(error).message,
    )
    if (failure !== undefined && !check.complaint)
      return [`push.check has no verdict: ${this.signal.aborted ? CANCELLED : failure}`]
    const outcome = failure === undefined ? 'passed' : 'failed'
    this.outcome = outcome
    await this.#staging.cluster.amend((ledger) => checked(ledger, outcome)).catch(() => undefined)
    if (failure === undefined) return []
    const reason = [failure, ...check.outputLines].join('\n')
    if (this.#checksLater)
      return [
        `${reason}\nthe release stays, because the check has not passed before the push either`,
      ]
    this.#needsRollback = !this.#staging.cluster.attempt!.isFinal
    return [this.#needsRollback ? reason : finalText(reason)]
  }

  /** The push has failed. Resolves with the output of the check if that is the reason. */
  async giveUp(): Promise<string[]> {
    const lines = this.runner?.complaint ? this.runner.outputLines : []
    if (this.runner?.complaint) this.outcome = 'failed'
    await this.runner?.end()
    this.#checksLater = this.#checksAgain = false
    return lines
  }
}
