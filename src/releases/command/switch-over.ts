/** Lets clients meet a release: has the nodes run their plan for its code, and a front try its configuration. */
import { isTrial } from '../../node/deploy/plan.ts'
import {
  acceptedLines,
  comparedReports,
  findingText,
  reportLines,
  undoneLines,
} from '../../node/deploy/texts.ts'
import { beginRun, type Watch, watchRun } from '../../node/deploy/watch.ts'
import { CANCELLED, type Plan, type TrialInfo } from '../../wire/trial.ts'
import { madeFinal } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Findings } from '../shared/steps.ts'
import { anyNode } from './any-node.ts'
import type { Tools } from './change-terms.ts'
import type { CheckStages } from './check-stages.ts'
import type { Reached } from './cluster.ts'
import { tryOnFront } from './front-trial.ts'
import { isStagedForCode, type Staging } from './staging.ts'

type Terms = Pick<Plan, 'durationMs' | 'pace' | 'isForced' | 'release' | 'goesBack'>

export class SwitchOver {
  /** Whether the nodes may have written the ledger, as they do before a migration. */
  hasDeployed = false
  /** Whether the nodes report a cancellation that this command has not asked for. */
  isCancelledElsewhere = false
  readonly #staging: Staging
  readonly #checks: CheckStages
  readonly #remark: Tools['remark']
  /** The nodes on which the code has passed its trial. */
  #tried: readonly Reached[] = []
  /** The time of the trial that the configuration has still to get. */
  #frontTrialMs = 0

  constructor(staging: Staging, checks: CheckStages, { remark }: Tools) {
    this.#staging = staging
    this.#checks = checks
    this.#remark = remark
  }

  /** The code comes first, because new pages and routes may need it. */
  async run(): Promise<void> {
    const staging = this.#staging
    const { cluster, plan, trialMs } = staging
    const isChanged = ({ routes, settings }: Findings): boolean =>
      [settings, ...Object.values(routes)].some((list) => list.length > 0)
    if (staging.running('front', isChanged).length > 0) this.#frontTrialMs = trialMs / 2
    await staging.stage(staging.running('node', isStagedForCode), this.#frontTrialMs > 0)
    const nodes = staging.running('node', ({ needsDeploy }) => needsDeploy)
    if (nodes.length > 0) await this.#changeCode(nodes)
    // Only a node can compare the older code with the stored states.
    const hasStore = cluster.members.some(({ state }) => state.hasStore)
    const hasNode = cluster.members.some(({ role }) => role === 'node')
    if (plan.goesBack && hasStore && !hasNode)
      refuse(
        'no node takes part, so it is not known whether that release can read the stored states; run the rollback again when a node answers',
      )
    await this.#tryFronts(this.#checks.signal)
  }

  /** Undoes code that has passed its trial. By themselves, the nodes would not take their tasks back first. */
  async takeCodeBack(): Promise<void> {
    const staging = this.#staging
    const nodes = this.#tried
    if (nodes.length === 0) return
    for (const members of [staging.running('front'), nodes]) await staging.unstage(members)
    await this.#runPlan(
      nodes,
      { durationMs: 0, pace: 'urgent', goesBack: true },
      { say: this.#remark },
    )
  }

  async #changeCode(nodes: readonly Reached[]): Promise<void> {
    const staging = this.#staging
    const { cluster, plan, isUrgent } = staging
    const hasModules = staging.running('node', (each) => each.hasModules).length > 0
    const durationMs = hasModules ? staging.trialMs : 0
    const terms: Terms = {
      durationMs,
      pace: isUrgent ? 'urgent' : 'patient',
      isForced: cluster.isForced && durationMs === 0,
      release: plan.release,
      goesBack: plan.goesBack === true,
    }
    this.hasDeployed = true
    staging.hasServed ||= isTrial(terms)
    if (terms.goesBack) await cluster.some(nodes, (node) => this.#hold(node, true))
    const info = await this.#besideFronts(nodes, terms)
    if (!info) return
    const { finding, lateFinding, undoneIn } = info
    // Canaries that do not start leave their clients to the old code.
    staging.hasServed ||= undoneIn !== undefined && undoneIn !== 'starting' && undoneIn !== 'share'
    this.isCancelledElsewhere = finding?.reason === CANCELLED && !this.#checks.signal.aborted
    if (lateFinding) refuse(findingText(lateFinding))
    // The last line is advice about the files on the disks.
    if (finding && isTrial(terms)) refuse(undoneLines(info, finding).slice(0, -1).join('\n'))
    if (finding?.reason === CANCELLED) refuse('the deploy was cancelled')
    if (finding) {
      const unfit = finding.unfitNodes?.join(', ')
      refuse(finding.reason + (unfit ? `; ${cluster.forced} goes on without ${unfit}` : ''))
    }
    for (const line of isTrial(terms) ? acceptedLines(info) : reportLines(comparedReports(info)))
      this.#remark(line)
    for (const { name, from } of staging.findings.get(nodes[0]!)?.movedCommands ?? []) {
      const absent = from.filter((node) => !cluster.members.some(({ id }) => id === node))
      if (absent.length === 0) continue
      this.#remark(
        `warning: ${absent.join(', ')} did not answer, so the command ${name} has started without waiting for its old copy there; if that machine is only cut off, the program runs twice until the machine is back`,
      )
    }
    if (isTrial(terms)) this.#tried = nodes.filter((node) => cluster.members.includes(node))
  }

  /** Runs the plan, and does the part of the fronts when the nodes wait for that. */
  async #besideFronts(nodes: readonly Reached[], terms: Terms): Promise<TrialInfo | undefined> {
    const staging = this.#staging
    const over = new AbortController()
    const signal = AbortSignal.any([this.#checks.signal, over.signal])
    let frontFailure: unknown
    let fronts: Promise<void> | undefined
    const onAwaitsFronts = (): void => {
      // Newer pages and routes go before the code that they may need.
      fronts ??= (
        terms.goesBack ? staging.stage(staging.running('front')) : this.#accept(nodes, signal)
      ).catch(async (error: unknown) => {
        if (!signal.aborted) frontFailure = error
        await staging.unstage(staging.running('front')).catch(() => undefined)
        over.abort()
      })
      if (!terms.goesBack) return
      // A node that misses the order gets the next one.
      void fronts.then(() =>
        Promise.allSettled(signal.aborted ? [] : nodes.map((node) => this.#hold(node, false))),
      )
    }
    const onUndoing = (): void => {
      if (fronts) over.abort()
      // The user has to learn the first cause.
      void this.#checks.runner?.end()
    }
    const watch = { signal, say: this.#remark, onAwaitsFronts, onUndoing }
    const info = await this.#runPlan(nodes, terms, watch).finally(() => {
      over.abort()
      return fronts
    })
    if (frontFailure !== undefined) throw frontFailure
    return info
  }

  /** Undefined: all nodes have stopped meanwhile. */
  async #runPlan(
    all: readonly Reached[],
    terms: Terms,
    watch: Watch,
  ): Promise<TrialInfo | undefined> {
    const { cluster } = this.#staging
    const nodes = all.filter((node) => cluster.members.includes(node))
    if (nodes.length === 0) return undefined
    const client = anyNode(nodes)
    const plan = { ...terms, nodes: nodes.map(({ id }) => id) }
    const answers = await cluster.some(nodes.slice(0, 1), () => beginRun(client, plan, watch), {
      judges: true,
    })
    const [begun] = answers.values()
    if (!begun) return this.#runPlan(nodes, terms, watch)
    // A running node of 0.9.0 leads, and does not ask for the fronts.
    if (terms.goesBack && !begun.pace) watch.onAwaitsFronts?.()
    const info = await watchRun(client, begun, watch)
    for (const node of nodes) {
      const why = info.leftBehind?.find(({ id }) => id === node.id)?.why
      if (why !== undefined || info.lostNodes.includes(node.id)) await cluster.dropNode(node, why)
    }
    return info
  }

  #hold({ client }: Reached, isHeld: boolean): Promise<object> {
    return client.call('hold', { ...this.#staging.push, isHeld })
  }

  /** Code that migrates states cannot be taken back after its trial, so the configuration is tried at the end of that trial. */
  async #accept(nodes: readonly Reached[], signal: AbortSignal): Promise<void> {
    const { cluster } = this.#staging
    await this.#tryFronts(signal)
    signal.throwIfAborted()
    await cluster.update((ledger) => madeFinal(ledger, this.#staging.terms))
    // A node that is not told reads the store.
    for (const { client } of nodes)
      client.call('adopt', { ledger: cluster.ledger }).catch(() => undefined)
  }

  async #tryFronts(signal: AbortSignal): Promise<void> {
    const staging = this.#staging
    const durationMs = this.#frontTrialMs
    if (durationMs === 0) return
    this.#frontTrialMs = 0
    staging.hasServed = true
    await tryOnFront({
      remark: this.#remark,
      signal,
      cluster: staging.cluster,
      fronts: staging.running('front'),
      release: staging.plan.release,
      durationMs,
      isHeld: () => this.#checks.runner?.isInDoubt === true,
    })
  }
}
