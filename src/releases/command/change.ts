/** The steps of a push or a rollback, in their order. */
import { hostname, userInfo } from 'node:os'
import { kindText } from '../../admin/release-rows.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { withoutError } from '../../node/deploy/texts.ts'
import { withoutOutput } from '../../wire/copies.ts'
import { type Attempt, accepted, ended, endedAt } from '../shared/ledger.ts'
import { Before } from './before.ts'
import { CANCELLED, type Plan, type Tools } from './change-terms.ts'
import { type CheckResult, CheckStages } from './check-stages.ts'
import type { Cluster, LeftBehind } from './cluster.ts'
import { Delivery } from './delivery.ts'
import { settle } from './settle.ts'
import { Staging } from './staging.ts'
import { storeVariables, takeStoredVariables } from './stored-variables.ts'
import { SwitchOver } from './switch-over.ts'
import {
  failureText,
  finalText,
  pauseLines,
  restartLines,
  shortList,
  unknownText,
} from './texts.ts'

const NAMES_LENGTH_MAX = 100

export interface ChangeResult {
  readonly cluster: string
  readonly release: string
  readonly members: readonly string[]
  /** They fetch the release when they are back. */
  readonly away: readonly string[]
  /** `--force` has gone on without them. They catch up by themselves. */
  readonly leftBehind: readonly LeftBehind[]
  readonly sentBytes: number
  readonly restarts: readonly string[]
  /** The deleted files that fronts still serve to open pages. Undefined: no front has told. */
  readonly keptFiles: readonly string[] | undefined
  /** Undefined: the release has no `push.before`, or this is a rollback. */
  readonly before: (NonNullable<Attempt['before']> & { readonly command: string }) | undefined
  /** The same for `push.check`. */
  readonly check: CheckResult | undefined
  /** Members that do not serve the accepted release, each with its reason, and other trouble that has not undone the release. */
  readonly failures: readonly string[]
}

export class Change {
  readonly #cluster: Cluster
  readonly #plan: Plan
  readonly #tools: Tools
  readonly #staging: Staging
  readonly #checks: CheckStages
  readonly #switchOver: SwitchOver

  constructor(cluster: Cluster, plan: Plan, tools: Tools) {
    this.#cluster = cluster
    this.#plan = plan
    this.#tools = tools
    this.#staging = new Staging(cluster, plan)
    this.#checks = new CheckStages(this.#staging, tools)
    this.#switchOver = new SwitchOver(this.#staging, this.#checks, tools)
  }

  /** Resolves when the release is accepted. */
  async run(): Promise<ChangeResult> {
    const [cluster, staging, checks] = [this.#cluster, this.#staging, this.#checks]
    const delivery = new Delivery(staging, this.#tools)
    const { release, packed, commit, edits } = this.#plan
    const kind = packed ? 'push' : 'rollback'
    const variables = edits && shortList(Object.keys(edits)).slice(0, NAMES_LENGTH_MAX)
    const entry = { kind, release, atMs: Date.now(), by: author(), commit, variables } as const
    const other = await cluster.begin(
      {
        ...entry,
        ...(staging.isUrgent && { isUrgent: true }),
        ...(this.#plan.before?.mode === 'skip' && { before: { outcome: 'skipped' } }),
      },
      edits,
    )
    if (other) this.#tools.remark(`taking over from the ${kindText(other)} of ${other.by}`)
    const complaints: string[] = []
    try {
      await cluster.announce(other)
      if (staging.isUrgent || cluster.isForced) await this.#makeWay()
      await delivery.deliver()
      await takeStoredVariables(staging, this.#tools)
      await delivery.check()
      await checks.first()
      await this.#runBefore()
      checks.watch()
      await this.#switchOver.run()
      await checks.staged()
      checks.signal.throwIfAborted()
    } catch (error) {
      complaints.push(await this.#giveUp(error))
    }
    await cluster
      .update((ledger) => endedAt(accepted(ledger, staging.terms), Date.now(), checks.outcome))
      .catch((error: AriesError) => {
        const problem = `it is not known whether the ${kindText(entry)} was recorded: ${error.message}`
        const todo = `if \`aries releases\` still shows the old ${edits ? 'entry' : 'release'} as current, run the ${kindText(entry)} again`
        throw new AriesError(error.code, `${problem}\n${todo}`)
      })
    const failures = [...complaints, ...(await this.#settle(true))]
    failures.push(...(await checks.accepted()))
    await storeVariables(cluster, this.#tools)
    const { before } = this.#plan
    return {
      cluster: cluster.name,
      release,
      members: cluster.members
        .filter((each) => !staging.findings.get(each)!.leaves)
        .map(({ id }) => id),
      away: cluster.away,
      leftBehind: cluster.leftBehind,
      sentBytes: delivery.sentBytes,
      restarts: restartLines(staging.findings),
      keptFiles: await this.#keptFiles(),
      before: before && { command: before.text, ...cluster.attempt!.before! },
      check: checks.result,
      failures,
    }
  }

  async #runBefore(): Promise<void> {
    const { release, before: plan } = this.#plan
    if (plan?.mode === 'skip') this.#tools.remark('push.before is skipped (--skip-before)')
    else if (plan) {
      const { findings } = this.#staging
      await new Before({ ...this.#tools, cluster: this.#cluster, release, plan, findings }).run()
    }
  }

  /** Fronts differ if they have missed releases. */
  async #keptFiles(): Promise<string[] | undefined> {
    const answers = await Promise.allSettled(
      this.#staging.running('front').map(({ client }) => client.call('kept', {})),
    )
    const lists = answers.flatMap((each) => (each.status === 'fulfilled' ? [each.value.files] : []))
    return lists.length === 0 && answers.length > 0 ? undefined : [...new Set(lists.flat())].sort()
  }

  /** A deploy or trial that runs on a node would keep this change waiting. */
  async #makeWay(): Promise<void> {
    const nodes = this.#cluster.members.filter(({ role }) => role === 'node')
    // A node may not answer.
    if (this.#cluster.isForced)
      for (const { id, client } of nodes)
        client.operate('forcedeploy', { id }).catch(() => undefined)
    await Promise.allSettled(nodes.map(({ client }) => client.call('giveway', this.#staging.push)))
  }

  /**
   * Records the failure, waits until the members are back, and throws the error for the user. If the release is accepted
   * already, it resolves with what the user has to know instead.
   */
  async #giveUp(thrown: unknown): Promise<string> {
    const cluster = this.#cluster
    const { release } = this.#plan
    const isCancelled = this.#tools.signal.aborted && !(thrown instanceof AriesError)
    const checks = this.#checks
    const { code, message } = isCancelled
      ? new AriesError('ARIES_E_RELEASE_REFUSED', CANCELLED)
      : toAriesError(checks.runner?.convicted.reason ?? thrown, 'ARIES_E_FILE')
    // The output stays out of the ledger.
    const reason = [message, ...(await checks.giveUp())].join('\n')
    // The nodes may have written the ledger.
    const isKnown = await cluster.readLedger().then(
      () => true,
      () => false,
    )
    if (!cluster.attempt?.isFinal) await this.#switchOver.takeCodeBack().catch(() => undefined)
    const outcome = this.#staging.hasServed ? 'undone' : 'refused'
    // The history needs no key, and the errors and output of code often quote a secret, above all a refused one.
    const why = this.#plan.edits ? '' : withoutError(withoutOutput(message))
    const isRecorded =
      isKnown &&
      (await cluster
        .update((ledger) =>
          cluster.attempt?.isFinal
            ? ledger
            : endedAt(ended(ledger, outcome, why), Date.now(), checks.outcome),
        )
        .then(
          () => true,
          () => false,
        ))
    if (cluster.attempt?.isFinal) return finalText(reason)
    if (!isRecorded && this.#switchOver.hasDeployed && cluster.attempt?.outcome === 'running')
      throw new AriesError(code, unknownText(release, reason))
    // Otherwise the members go back when they no longer hear from this command.
    const failures = isRecorded ? await this.#settle(false) : []
    const { ledger } = cluster
    const causes = pauseLines(cluster.pauseMs, this.#switchOver.isCancelledElsewhere)
    const reasons = [reason, ...causes, ...failures]
    throw new AriesError(code, failureText({ release, outcome, ledger }, reasons))
  }

  #settle(isAccepted: boolean): Promise<string[]> {
    return settle(this.#staging, { isAccepted, remark: this.#tools.remark })
  }
}

function author(): string {
  let user = process.env['SUDO_USER'] ?? process.env['USER']
  try {
    user ??= userInfo().username
  } catch {
    // The user of a container may have no name.
  }
  return `${user ?? 'unknown'}@${hostname()}`.slice(0, 100)
}
