/** The course of a push or a rollback. */
import { hostname, userInfo } from 'node:os'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { bytes, count } from '../../admin/text.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import {
  type Attempt,
  accepted,
  checked,
  ended,
  endedAt,
  madeFinal,
  type Terms,
} from '../shared/ledger.ts'
import {
  bytesOf,
  changesOf,
  contentsOf,
  type Entry,
  type Manifest,
  refuse,
} from '../shared/manifest.ts'
import { type Findings, LONG_STEP_MS, type Offer } from '../shared/steps.ts'
import { Before, type BeforePlan } from './before.ts'
import type { Cluster, LeftBehind, Reached } from './cluster.ts'
import { tryOnFront } from './front-trial.ts'
import { OwnerCheck, type OwnerTest } from './owner-check.ts'
import type { Packed } from './pack.ts'
import { type NodeAdmin, switchCode } from './switch-code.ts'
import {
  changeLines,
  failureText,
  finalText,
  restartLines,
  unknownText,
  unsavedText,
} from './texts.ts'

/** Members of 0.7.0 limit the time of a request, so a large release takes several. */
const BATCH_BYTES = 32 * 1024 ** 2
/** A member ends a fetch when its peer falls silent, and the heartbeats notice a silent member. */
const NO_TIME_LIMIT = 0
const TRIAL_MS_DEFAULT = 30_000
const SETTLE_MS_MAX = 180_000
const POLL_MS = 100
const CANCELLED = 'the command was cancelled'

interface CodeTrial {
  readonly durationMs: number
  /** Cancels the trial. */
  readonly signal: AbortSignal
  /** The code has passed and has migrated states. The nodes wait until the release is accepted, or the trial is cancelled. */
  readonly onAwaitsFronts: () => void
  /** The nodes take the code back. They go on judging the code while they wait for the fronts. */
  readonly onUndoing: () => void
}

interface CodeDeploy {
  readonly nodes: readonly Reached[]
  /** Asked when the deploy of a node has failed. True: the node stops, and the other nodes go on. */
  readonly goesOnWithout: (id: string) => Promise<boolean>
  readonly trial?: CodeTrial
}

/** What the command line lends to a change. */
export interface Tools {
  readonly remark: (text: string) => void
  /** Prints a line of the output of `push.before`, also with `--json`. */
  readonly show: (line: string) => void
  /** Throws if nobody can be asked. */
  readonly confirm: (question: string) => Promise<boolean>
  /** Deploys what the nodes have staged. Resolves with the reason if that has failed. */
  readonly deploy: (plan: CodeDeploy) => Promise<string | undefined>
  readonly nodeAdmin: NodeAdmin
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
}

export interface Plan {
  readonly release: string
  /** Undefined: a rollback. */
  readonly packed?: Packed
  readonly commit?: string | undefined
  /** `configured`: as the release says. Undefined: the default. */
  readonly trialMs: number | 'configured' | undefined
  /** The release is older than the accepted one, so its tasks come before its workers. */
  readonly goesBack?: boolean
  readonly before?: BeforePlan | undefined
  readonly check?: OwnerTest | undefined
  /** The lines to show before any file travels. `before`: the accepted release, if a member has it. */
  readonly warnings?: (before: Manifest | undefined) => readonly string[]
}

interface CheckResult {
  readonly command: string
  /** Undefined: the runs have ended without a verdict. */
  readonly outcome: Attempt['check']
  readonly runs: number
  readonly failedRuns: number
  /** The check has convicted the release only after its acceptance, and a rollback has to follow. */
  readonly needsRollback?: true
}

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
  readonly #push: { readonly token: string; readonly release: string }
  #findings = new Map<Reached, Findings>()
  /** Of the release that was accepted when the change began. */
  #before: Manifest | undefined
  #sentBytes = 0
  /** Whether clients may have met the release. */
  #hasServed = false
  /** Whether the nodes may have written the ledger, as they do before a migration. */
  #hasDeployed = false
  /** The nodes on which the code has passed its trial. */
  #tried: readonly Reached[] = []
  /** The time of the trial that the configuration has still to get. */
  #frontTrialMs = 0
  /** Undefined: no check runs. */
  #ownerCheck: OwnerCheck | undefined
  #checkOutcome: Attempt['check']
  /** The check has not passed before the change, so it undoes nothing, and runs again only after the acceptance. */
  #checksLater = false
  /** The check has passed with classes that the acceptance removes, so it runs again after that. */
  #checksAgain = false
  #needsRollback = false
  /** Aborted by Ctrl-C, and when the check has convicted the release. */
  #signal: AbortSignal

  constructor(cluster: Cluster, plan: Plan, tools: Tools) {
    this.#cluster = cluster
    this.#plan = plan
    this.#tools = tools
    this.#signal = tools.signal
    this.#push = { token: cluster.token, release: plan.release }
  }

  /** Resolves when the release is accepted. */
  async run(): Promise<ChangeResult> {
    const cluster = this.#cluster
    const { release, packed, commit } = this.#plan
    const kind = packed ? 'push' : 'rollback'
    const entry = { kind, release, atMs: Date.now(), by: author(), commit } as const
    this.#mustKnowCommands()
    const other = await cluster.begin({
      ...entry,
      ...(this.#isUrgent && { isUrgent: true }),
      ...(this.#plan.before?.mode === 'skip' && { before: { outcome: 'skipped' } }),
    })
    if (other) this.#tools.remark(`taking over from the ${other.kind} of ${other.by}`)
    const complaints: string[] = []
    try {
      await cluster.announce(other)
      if (this.#isUrgent || cluster.isForced) await this.#makeWay()
      await this.#deliver()
      await this.#check()
      await this.#checkFirst()
      await this.#runBefore()
      this.#watchCheck()
      await this.#try()
      await this.#checkStaged()
      this.#signal.throwIfAborted()
    } catch (error) {
      complaints.push(await this.#giveUp(error))
    }
    await cluster
      .update((ledger) => endedAt(accepted(ledger, this.#terms), Date.now(), this.#checkOutcome))
      .catch((error: AriesError) => {
        const problem = `it is not known whether the ${kind} was recorded: ${error.message}`
        const todo = `if \`aries releases\` still shows the old release as current, run the ${kind} again`
        throw new AriesError(error.code, `${problem}\n${todo}`)
      })
    const failures = [...complaints, ...(await this.#settle(true))]
    if (this.#checksLater || this.#checksAgain) failures.push(...(await this.#checkAccepted()))
    const { before, check } = this.#plan
    const { runs = 0, failedRuns = 0 } = this.#ownerCheck ?? {}
    return {
      cluster: cluster.name,
      release,
      members: cluster.members
        .filter((each) => !this.#findings.get(each)!.leaves)
        .map(({ id }) => id),
      away: cluster.away,
      leftBehind: cluster.leftBehind,
      sentBytes: this.#sentBytes,
      restarts: restartLines(this.#findings),
      keptFiles: await this.#keptFiles(),
      before: before && { command: before.text, ...this.#own!.before! },
      check: check && {
        command: check.text,
        outcome: this.#checkOutcome,
        runs,
        failedRuns,
        ...(this.#needsRollback && { needsRollback: true }),
      },
      failures,
    }
  }

  get #own(): Attempt | undefined {
    return this.#cluster.ledger.history.findLast(({ token }) => token === this.#cluster.token)
  }

  /** A member of 0.8.0 would only say that it does not know the setting. */
  #mustKnowCommands(): void {
    const old = this.#cluster.members.filter(({ state }) => !state.knowsPushCommands)
    if (old.length === 0 || !(this.#plan.before || this.#plan.check)) return
    refuse(
      `\`push.before\` and \`push.check\` need Aries 0.9.0 on all members; upgrade and restart ${old.map(({ id }) => id).join(', ')}, or remove these settings until then`,
    )
  }

  async #runBefore(): Promise<void> {
    const { release, before: plan } = this.#plan
    if (plan?.mode === 'skip') this.#tools.remark('push.before is skipped (--skip-before)')
    else if (plan) {
      const findings = this.#findings
      await new Before({ ...this.#tools, cluster: this.#cluster, release, plan, findings }).run()
    }
  }

  /** It comes before `push.before`, so that a migration that breaks the running code does not disarm the check. */
  async #checkFirst(): Promise<void> {
    const { packed, check: test } = this.#plan
    const { remark, signal } = this.#tools
    const trialMs = this.#trialMs
    const { hasCheck, checkTimeoutMs } = this.#findings.get(this.#cluster.members[0]!)!
    if (!test && !hasCheck) return
    if (!test || trialMs === 0) {
      this.#checkOutcome = 'skipped'
      return remark(`push.check does not run in a ${packed ? 'push without a trial' : 'rollback'}`)
    }
    this.#ownerCheck = new OwnerCheck({ test, trialMs, timeoutMs: checkTimeoutMs!, remark, signal })
    const serves = this.#running('front').length > 0
    if (serves && (await this.#ownerCheck.passesFirst())) return
    this.#checksLater = true
    if (serves)
      remark(
        'push.check fails before the change, so it runs again only at the end, and undoes nothing',
      )
  }

  #watchCheck(): void {
    const check = this.#ownerCheck
    if (!check || this.#checksLater) return
    this.#signal = AbortSignal.any([this.#signal, check.convicted])
    // The order follows each run, so a node that misses it gets the next one.
    check.watch(() => {
      for (const { client } of this.#running('node'))
        client.call('hold', { ...this.#push, isHeld: check.isInDoubt }).catch(() => undefined)
    })
  }

  /** The release is only staged, so a failure takes the way of any undo. That is quicker than a rollback, and needs no living command. */
  async #checkStaged(): Promise<void> {
    if (!this.#ownerCheck || this.#checksLater) return
    this.#signal.throwIfAborted()
    this.#hasServed = true
    await this.#stage(this.#running('node', (findings) => !isStagedForCode(findings)))
    await this.#stage(this.#running('front'))
    await this.#ownerCheck.passLast()
    this.#checksAgain = this.#running('node', (each) => each.removesClasses === true).length > 0
    if (!this.#checksAgain) this.#checkOutcome = 'passed'
  }

  /** Resolves with what the user has to know. */
  async #checkAccepted(): Promise<string[]> {
    const check = this.#ownerCheck!
    if (this.#checksAgain) this.#tools.remark('the classes that the release removes are gone now')
    const failure = await check.passLast().then(
      () => undefined,
      (error: unknown) => toAriesError(error).message,
    )
    if (failure !== undefined && !check.complaint)
      return [`push.check has no verdict: ${this.#signal.aborted ? CANCELLED : failure}`]
    const outcome = failure === undefined ? 'passed' : 'failed'
    this.#checkOutcome = outcome
    await this.#cluster.addToEnded((ledger) => checked(ledger, outcome)).catch(() => undefined)
    if (failure === undefined) return []
    const reason = [failure, ...check.outputLines].join('\n')
    if (this.#checksLater)
      return [
        `${reason}\nthe release stays, because the check has not passed before the push either`,
      ]
    this.#needsRollback = !this.#own!.isFinal
    return [this.#needsRollback ? reason : finalText(reason)]
  }

  /** Fronts differ if they have missed releases. */
  async #keptFiles(): Promise<string[] | undefined> {
    const answers = await Promise.allSettled(
      this.#running('front').map(({ client }) => client.call('kept', {})),
    )
    const lists = answers.flatMap((each) => (each.status === 'fulfilled' ? [each.value.files] : []))
    return lists.length === 0 && answers.length > 0 ? undefined : [...new Set(lists.flat())].sort()
  }

  /** The running code may be broken, so nothing waits for it. */
  get #isUrgent(): boolean {
    const { packed, trialMs } = this.#plan
    return !packed || (this.#cluster.isForced && trialMs === 0)
  }

  get #terms(): Terms {
    const all = [...this.#findings.values()]
    return {
      epoch: all.find(({ epochs }) => (epochs.pushed ?? 0) >= epochs.active)?.epochs.pushed,
      lacksMap: all.every(({ lacksMap }) => lacksMap),
      readsAllStates: this.#running('node', ({ needsDeploy }) => needsDeploy).length > 0,
    }
  }

  /** The members that serve now, and will go on serving. */
  #running(role: Reached['role'], holds: (findings: Findings) => boolean = () => true): Reached[] {
    return this.#cluster.members.filter((member) => {
      const findings = this.#findings.get(member)!
      return member.role === role && !member.state.isWaiting && !findings.leaves && holds(findings)
    })
  }

  /** A deploy or trial that runs on a node would keep this change waiting. */
  async #makeWay(): Promise<void> {
    const nodes = this.#cluster.members.filter(({ role }) => role === 'node')
    // A node may not answer, and one of 0.8.0 lacks the call.
    if (this.#cluster.isForced)
      for (const node of nodes) this.#tools.nodeAdmin.force(node).catch(() => undefined)
    await Promise.allSettled(nodes.map(({ client }) => client.call('giveway', this.#push)))
  }

  async #deliver(): Promise<void> {
    const { release, packed, warnings } = this.#plan
    const { remark, signal } = this.#tools
    this.#before = await this.#manifestOf(this.#cluster.ledger.accepted)
    for (const line of warnings?.(this.#before) ?? []) remark(line)
    const deliver = async (member: Reached): Promise<void> => {
      if (packed) return this.#send(member, packed)
      const { warning } = await member.client.call('fetch', this.#push, NO_TIME_LIMIT)
      if (warning) remark(`warning: ${member.id}: ${warning}`)
    }
    // The members of a machine share its folder.
    const byFolder = new Map<string, Promise<void>>()
    const deliverOnce = async (member: Reached): Promise<void> => {
      const { folderId } = member.state
      const first = byFolder.get(folderId)
      if (!first) return byFolder.set(folderId, deliver(member)).get(folderId)
      await first
      // The clone of a machine has the same id if it runs 0.7.0, or if the memory was cloned, too.
      const { releases } = await member.client.call('state', {})
      if (!releases?.includes(release)) await deliver(member)
    }
    const served = await this.#cluster
      .some(this.#cluster.members, deliverOnce)
      .finally(() => signal.throwIfAborted())
    const machines = new Set(Array.from(served.keys(), ({ state }) => state.folderId))
    if (packed) remark(`sent ${bytes(this.#sentBytes)} to ${count(machines.size, 'machine')}`)
  }

  async #send({ client }: Reached, { folder, manifest, text }: Packed): Promise<void> {
    const { missing = [] } = await client.read<Offer>(client.stream('offer', this.#push, text))
    for (const batch of inBatches(missing.map((i) => manifest.entries[i]!))) {
      const { signal } = this.#tools
      signal.throwIfAborted()
      const contents = Readable.from(contentsOf(folder, batch), { objectMode: false, signal })
      await client.read(client.stream('fill', this.#push, contents))
      this.#sentBytes += bytesOf(batch)
    }
  }

  async #check(): Promise<void> {
    const { members } = this.#cluster
    const { remark, confirm, signal } = this.#tools
    const { release, packed } = this.#plan
    const input = { ...this.#push, isRollback: !packed, knowsPushCommands: true }
    const check = ({ client }: Reached) => client.call('check', input, LONG_STEP_MS)
    const before = this.#before
    const [findings, after] = await Promise.all([
      this.#cluster.some(members, check, { judges: true }),
      packed?.manifest ?? this.#manifestOf(release),
    ])
    this.#findings = findings
    const all = [...findings.values()]
    for (const line of changeLines(this.#findings, before && after && changesOf(before, after)))
      remark(line)
    signal.throwIfAborted()
    const losses = [...new Set(all.flatMap((each) => each.losses))]
    const risks = [
      losses.length > 0 &&
        `This removes ${losses.join(', ')}, which had traffic in the last 15 minutes.`,
      all.some(({ hasLostDirectory }) => hasLostDirectory) &&
        'Outside its linked folders, the tasks and workers of this release will not find the files that they have written to their working directory, and cannot keep new files.',
      // A firewall may admit only the nodes, so this is no objection.
      all.every(({ storeProblem }) => storeProblem) &&
        `The fronts cannot open the store (${all[0]!.storeProblem}). If the new nodes cannot open it either, all later pushes fail, because a push needs the store.`,
    ].filter((risk) => risk !== false)
    if (risks.length > 0 && !(await confirm(`${risks.join(' ')} Go on?`)))
      refuse('the change was not confirmed at the prompt, so the command stops')
  }

  async #manifestOf(release: string | undefined): Promise<Manifest | undefined> {
    if (release === undefined) return undefined
    try {
      const text = await buffer(
        await this.#cluster.members[0]!.client.stream('manifest', { release }),
      )
      return JSON.parse(text.toString()) as Manifest
    } catch {
      // It serves only to list the changed files.
      return undefined
    }
  }

  get #trialMs(): number {
    const { trialMs: asked = TRIAL_MS_DEFAULT } = this.#plan
    const [first] = [...this.#running('front'), ...this.#running('node')]
    if (asked !== 'configured') return asked
    return this.#findings.get(first ?? this.#cluster.members[0]!)!.trialMs
  }

  /** The code comes first, because new pages and routes may need it. */
  async #try(): Promise<void> {
    const trialMs = this.#trialMs
    const isChanged = ({ routes, settings }: Findings): boolean =>
      [settings, ...Object.values(routes)].some((list) => list.length > 0)
    if (this.#running('front', isChanged).length > 0) this.#frontTrialMs = trialMs / 2
    await this.#tryCode(trialMs)
    // Only a node can compare the older code with the stored states.
    const hasStore = this.#cluster.members.some(({ state }) => state.hasStore)
    const hasNode = this.#cluster.members.some(({ role }) => role === 'node')
    if (this.#plan.goesBack && hasStore && !hasNode)
      refuse(
        'no node takes part, so it is not known whether that release can read the stored states; run the rollback again when a node answers',
      )
    await this.#tryFronts(this.#signal)
  }

  async #tryFronts(signal: AbortSignal): Promise<void> {
    const durationMs = this.#frontTrialMs
    if (durationMs === 0) return
    this.#frontTrialMs = 0
    this.#hasServed = true
    await tryOnFront({
      remark: this.#tools.remark,
      signal,
      cluster: this.#cluster,
      fronts: this.#running('front'),
      release: this.#plan.release,
      durationMs,
      isHeld: () => this.#ownerCheck?.isInDoubt === true,
    })
  }

  async #stage(members: readonly Reached[]): Promise<void> {
    const terms = { ...this.#terms, awaitsFronts: this.#frontTrialMs > 0 }
    const input = { ...this.#push, terms }
    const ask = ({ client }: Reached) => client.call('stage', input, LONG_STEP_MS)
    await this.#cluster.some(members, ask, { judges: true })
  }

  async #tryCode(trialMs: number): Promise<void> {
    const cluster = this.#cluster
    const [admin, signal] = [this.#tools.nodeAdmin, this.#signal]
    await this.#stage(this.#running('node', isStagedForCode))
    const nodes = this.#running('node', ({ needsDeploy }) => needsDeploy)
    if (nodes.length === 0) return
    this.#hasDeployed = true
    const goesBack = this.#plan.goesBack === true
    if (this.#isUrgent) {
      // The newer pages and routes go before the code that they may need.
      const onLoaded = () => this.#stage(goesBack ? this.#running('front') : [])
      const { isForced } = cluster
      return switchCode({
        cluster,
        nodes,
        admin,
        goesBack,
        isUrgent: true,
        isForced,
        signal,
        onLoaded,
      })
    }
    const ms = this.#running('node', ({ hasModules }) => hasModules).length > 0 ? trialMs : 0
    if (ms === 0) return switchCode({ cluster, nodes, admin, goesBack, isUrgent: false, signal })
    if (ms > 0) return this.#putOnTrial(nodes, ms)
    const failure = await this.#deploy(nodes)
    if (failure !== undefined) refuse(failure)
  }

  #deploy(nodes: readonly Reached[], trial?: CodeTrial): Promise<string | undefined> {
    const goesOnWithout = (id: string) =>
      this.#cluster.goesOnWithout(nodes.find((node) => node.id === id)!)
    return this.#tools.deploy({ nodes, goesOnWithout, ...(trial && { trial }) })
  }

  /** Code that migrates states cannot be taken back after its trial, so the configuration is then tried at the end of that trial. */
  async #putOnTrial(nodes: readonly Reached[], durationMs: number): Promise<void> {
    const cluster = this.#cluster
    const over = new AbortController()
    const signal = AbortSignal.any([this.#signal, over.signal])
    let frontFailure: unknown
    let frontTrial: Promise<void> | undefined
    const tryFronts = async (): Promise<void> => {
      try {
        await this.#tryFronts(signal)
        signal.throwIfAborted()
        await cluster.update((ledger) => madeFinal(ledger, this.#terms))
      } catch (error) {
        if (!signal.aborted) frontFailure = error
        await this.#unstage(this.#running('front')).catch(() => undefined)
        return over.abort()
      }
      // A node that is not told reads the store.
      for (const { client } of nodes)
        client.call('adopt', { ledger: cluster.ledger }).catch(() => undefined)
    }
    const onAwaitsFronts = (): void => {
      frontTrial ??= tryFronts()
    }
    const onUndoing = (): void => {
      if (frontTrial) over.abort()
      // The user has to learn the first cause.
      void this.#ownerCheck?.end()
    }
    this.#hasServed = true
    const trial = { durationMs, signal, onAwaitsFronts, onUndoing }
    const failure = await this.#deploy(nodes, trial).finally(() => {
      over.abort()
      return frontTrial
    })
    if (frontFailure !== undefined) throw frontFailure
    if (failure !== undefined) refuse(failure)
    this.#tried = nodes
  }

  async #unstage(members: readonly Reached[]): Promise<void> {
    await this.#cluster.each(members, (member) =>
      member.client.call('unstage', this.#push, LONG_STEP_MS).catch(async (error: unknown) => {
        if (!(await this.#cluster.isStopping(member))) throw error
      }),
    )
  }

  /** Undoes code that has passed its trial. By themselves, the nodes would not take their tasks back first. */
  async #takeCodeBack(): Promise<void> {
    const cluster = this.#cluster
    const nodes = this.#tried
    for (const members of [this.#running('front'), nodes]) await this.#unstage(members)
    const admin = { ...this.#tools.nodeAdmin, onDeployed: () => undefined }
    await switchCode({ cluster, nodes, admin, goesBack: true, isUrgent: true })
  }

  /**
   * Records the failure, waits until the members are back, and throws the error for the user. If the release is accepted
   * already, it resolves with what the user has to know instead.
   */
  async #giveUp(thrown: unknown): Promise<string> {
    const cluster = this.#cluster
    const { release } = this.#plan
    const isCancelled = this.#tools.signal.aborted && !(thrown instanceof AriesError)
    const check = this.#ownerCheck
    const { code, message } = isCancelled
      ? new AriesError('ARIES_E_RELEASE_REFUSED', CANCELLED)
      : toAriesError(check?.convicted.reason ?? thrown, 'ARIES_E_FILE')
    if (check?.complaint) this.#checkOutcome = 'failed'
    // The output stays out of the ledger.
    const reason = [message, ...(check?.complaint ? check.outputLines : [])].join('\n')
    await check?.end()
    this.#checksLater = this.#checksAgain = false
    const own = () => this.#own
    // The nodes may have written the ledger.
    const isKnown = await cluster.readLedger().then(
      () => true,
      () => false,
    )
    if (this.#tried.length > 0 && !own()?.isFinal) await this.#takeCodeBack().catch(() => undefined)
    const outcome = this.#hasServed ? 'undone' : 'refused'
    const isRecorded =
      isKnown &&
      (await cluster
        .update((ledger) =>
          own()?.isFinal
            ? ledger
            : endedAt(ended(ledger, outcome, message), Date.now(), this.#checkOutcome),
        )
        .then(
          () => true,
          () => false,
        ))
    if (own()?.isFinal) return finalText(reason)
    if (!isRecorded && this.#hasDeployed && own()?.outcome === 'running')
      throw new AriesError(code, unknownText(release, reason))
    // Otherwise the members go back when they no longer hear from this command.
    const failures = isRecorded ? await this.#settle(false) : []
    const { ledger } = cluster
    throw new AriesError(code, failureText({ release, outcome, ledger }, [reason, ...failures]))
  }

  /** Tells the members the outcome. Fronts come first, because they must stop sending to what the nodes drop. */
  async #settle(isAccepted: boolean): Promise<string[]> {
    const { members } = this.#cluster
    const waiting = members.filter(({ state }) => state.isWaiting)
    const isFirst = (member: Reached): boolean =>
      member.role === 'front' && !waiting.includes(member)
    const failures: string[] = []
    const told = this.#cluster.tellLeftBehind()
    for (const group of [members.filter(isFirst), members.filter((member) => !isFirst(member))]) {
      await Promise.all(
        group.map(async (member) => {
          const why = await this.#settleMember(member, isAccepted)
          if (why !== undefined)
            failures.push(`${member.id} does not serve the accepted release: ${why}`)
        }),
      )
    }
    await told
    return failures
  }

  async #settleMember(member: Reached, isAccepted: boolean): Promise<string | undefined> {
    const { client, state: first } = member
    const { ledger } = this.#cluster
    // A member that starts closes its admin port for a while.
    const starts = isAccepted && first.isWaiting
    let lastDelay: string | undefined
    let why = 'the member did not switch to the release in time; see `aries status`'
    for (const endMs = performance.now() + SETTLE_MS_MAX; performance.now() < endMs;) {
      try {
        await client.call('adopt', { ledger })
        if (isAccepted && this.#findings.get(member)!.leaves) return undefined
        const state = await client.call('state', {})
        const { isSettled, isReady, trouble, unsaved, copyFailure, copyDelay } = state
        // The next command has begun, and decides what the member serves.
        if (state.ledger.version > ledger.version) return undefined
        if (isSettled && unsaved) this.#tools.remark(unsavedText(member.id, unsaved))
        if (copyDelay && copyDelay !== lastDelay)
          this.#tools.remark(`${member.id} waits for ${copyDelay}`)
        lastDelay = copyDelay
        if (trouble !== undefined) return trouble
        // A member that had no release starts its copies only now, so no deploy has judged them.
        if (isSettled && (isReady || !starts)) return isAccepted ? copyFailure : undefined
      } catch (error) {
        why = toAriesError(error).message
        if (!starts && (await this.#cluster.isStopping(member))) return undefined
        if (!starts) return isAccepted && !this.#findings.get(member)!.leaves ? why : undefined
      }
      await sleep(POLL_MS)
    }
    return why
  }
}

function isStagedForCode({ needsDeploy, addsModules }: Findings): boolean {
  return needsDeploy || addsModules
}

function* inBatches(entries: readonly Entry[]): Generator<Entry[]> {
  let batch: Entry[] = []
  let batchBytes = 0
  for (const entry of entries) {
    // The receiver creates empty files as soon as their turn has come, so none may begin a batch.
    if (batchBytes >= BATCH_BYTES && entry[2] > 0) {
      yield batch
      batch = []
      batchBytes = 0
    }
    batch.push(entry)
    batchBytes += entry[2]
  }
  if (batch.length > 0) yield batch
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
