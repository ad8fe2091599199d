/** Drives a change of code through its plan: takes the reports of the nodes, and gives the next order. Pure. */
import {
  CANCELLED,
  type Finding,
  isAtLeast,
  isUndoing,
  type NodeReport,
  type Stage,
  type TrialInfo,
  type TrialOrder,
} from '../../wire/trial.ts'
import { Verdict } from '../trial/verdict.ts'
import {
  type Facts,
  factsOf,
  hasNewTasks,
  heldNodes,
  isTrial,
  presentNodes,
  stagesOf,
} from './plan.ts'

/** The old code is watched for at least this long: before the new code gets work, and after an undo. */
const WATCH_MS = 3_000
/** Before a migration, the past of a worker is all that tells whether it has always failed. */
const ONE_WAY_WATCH_MS = 15_000
/** Long enough for the fronts to hear that the new pools get no more tasks. */
const GOSSIP_MS = 1_500
/** Kinds of events that the first share has not met after this time, or a third of its own, add a worker to it. */
const UNMET_MS = 10_000
/** In a forced run, a node may take this much longer for a stage than the quickest node, or twice as long. */
const STRAGGLER_MS = 10_000
export const STAYING_NAMES_MAX = 20
export const RESPONSES = 'running responses (finishTimeoutMs; --finish-timeout sets another limit)'

const NO_PLACEMENTS = { onOld: [], onNew: [], compared: [] }

export class Course {
  readonly #verdict = new Verdict()
  /** The newest report of each node. */
  readonly #reports = new Map<string, NodeReport>()
  #info: TrialInfo
  /** The time in this stage since all nodes have reached it, without outages of the store. */
  #stageMs = 0
  #runningMs = 0
  /** In `#runningMs`: when this stage began, and when the first node reached it. */
  #stageTimes: { readonly beganMs: number; firstMs?: number } = { beganMs: 0 }
  #lastMs: number | undefined
  #added: readonly string[] | undefined
  /** Whether the new code has had work. */
  #hasServed: boolean

  /** `info`: of a new run, or the last one of an earlier leader. */
  constructor(info: TrialInfo) {
    this.#info = info
    this.#hasServed = info.stage !== 'starting'
  }

  /** `reports`: those since the last round. `lostNodes`: the nodes that the run no longer waits for. */
  round(reports: readonly NodeReport[], lostNodes: readonly string[], nowMs: number): TrialOrder {
    const elapsedMs = nowMs - (this.#lastMs ?? nowMs)
    this.#lastMs = nowMs
    this.#runningMs += elapsedMs
    for (const report of reports) this.#reports.set(report.node, report)
    const { waitsFor: _, awaitsFronts: _awaits, ...info } = this.#info
    const isFinal = reports.some((report) => report.isFinal)
    const onlyCommands = this.#onlyCommands
    this.#info = {
      ...info,
      lostNodes,
      ...(isFinal && { isFinal }),
      ...(onlyCommands && { onlyCommands }),
    }
    this.#followOthers()
    if (this.#info.isForced) this.#leaveBehind()
    const isReached = this.#present.every((report) => hasReached(report?.reached, this.#info.stage))
    // Tasks can be deployed while the store is away, but not judged.
    const needsStore = isTrial(this.#info) || !isReached
    const hasStoreTrouble = needsStore && this.#present.some((report) => report?.hasStoreTrouble)
    if (isReached && !hasStoreTrouble) this.#stageMs += elapsedMs
    const late = this.#present.find((report) => report?.copyDelay)
    if (hasStoreTrouble) this.#info = { ...this.#info, waitsFor: 'the store' }
    else if (late) this.#info = { ...this.#info, waitsFor: `${late.copyDelay} (on ${late.node})` }
    else if (!isReached && this.#present.some((report) => report?.isWaiting))
      this.#info = { ...this.#info, waitsFor: RESPONSES }
    if (isAtLeast(this.#info.stage, 'undoing-tasks')) this.#end(reports, isReached)
    else this.#advance(hasStoreTrouble ? [] : reports, isReached && !hasStoreTrouble, nowMs)
    return this.#order(nowMs)
  }

  get #present(): (NodeReport | undefined)[] {
    return presentNodes(this.#info).map((node) => this.#reports.get(node))
  }

  /** Nothing changes, but the next stage may be minutes away. The code that serves has to be judged meanwhile. */
  get #onlyWaits(): boolean {
    return this.#present.every(
      (report) =>
        !report?.hasStoreTrouble &&
        (report?.isWaiting || hasReached(report?.reached, this.#info.stage)),
    )
  }

  get #release(): Facts {
    return factsOf(this.#reports.values())
  }

  get #isChecked(): boolean {
    // A later leader has no report of the node that has tried all states if that node is lost.
    if (this.#info.stage !== 'starting') return true
    return [...this.#reports.values()].some(({ release }) => release && !release.ownStatesOnly)
  }

  get #onlyCommands(): TrialInfo['onlyCommands'] {
    const { classes, tasks, commands } = this.#release
    if (classes.length + tasks.length > 0 || commands.length === 0) return undefined
    return commands.every(({ stopsFirst }) => stopsFirst) ? 'stop-first' : 'start-first'
  }

  /** A node may have heard more from an earlier leader. */
  #followOthers(): void {
    for (const { follows } of this.#reports.values()) {
      const { stage } = this.#info
      if (isAtLeast(stage, 'undoing-tasks') || isAtLeast(stage, follows.stage)) continue
      this.#hasServed = true
      if (isUndoing(follows.stage))
        this.#undo(follows.finding ?? { reason: 'another node has ended the trial' })
      else this.#enter(follows.stage)
    }
  }

  /** Goes on without the nodes that fail or lag, as long as another node remains. */
  #leaveBehind(): void {
    const { stage } = this.#info
    if (isUndoing(stage)) return
    const times = this.#stageTimes
    if (this.#present.some((report) => report?.reached === stage)) times.firstMs ??= this.#runningMs
    const { beganMs, firstMs = Number.POSITIVE_INFINITY } = times
    const isLate = this.#runningMs > firstMs + Math.max(STRAGGLER_MS, firstMs - beganMs)
    for (const id of presentNodes(this.#info)) {
      const { failure, isOfStates, reached, result } = this.#reports.get(id) ?? {}
      const lags = isLate && reached !== stage
      const why =
        result?.failure ??
        failure ??
        (lags ? 'it has taken far longer than the other nodes' : undefined)
      if (why === undefined || failure === CANCELLED || isOfStates || this.#present.length === 1)
        continue
      this.#info = { ...this.#info, leftBehind: [...(this.#info.leftBehind ?? []), { id, why }] }
    }
  }

  /** Undoes the code, stays in the stage, or enters the next one. */
  #advance(reports: readonly NodeReport[], mayGoOn: boolean, nowMs: number): void {
    const { stage, durationMs } = this.#info
    const { oneWay, migrated } = this.#release
    const hasTrial = isTrial(this.#info)
    const stages = stagesOf(this.#info, this.#release)
    const later = stages.filter(([planned]) => !isAtLeast(stage, planned))
    const dueMs = stages.find(([planned]) => planned === stage)?.[1] ?? 0
    const verdict = hasTrial ? this.#judge(reports, mayGoOn, dueMs, nowMs) : undefined
    const finding = verdict ?? this.#failure()
    const laterMs = later.reduce((sum, [, ms]) => sum + ms, 0)
    const leftMs = Math.round(Math.max(0, dueMs - this.#stageMs) + laterMs)
    const { comparisons, doubt } = this.#verdict
    const isHeld = this.#present.some((report) => report?.isHeld)
    const waitsFor =
      isHeld && hasTrial ? 'more runs of push.check' : doubt && `more data about the ${doubt}`
    this.#info = { ...(waitsFor && { waitsFor }), ...this.#info, leftMs, comparisons, migrated }
    if (finding) {
      if (this.#info.isFinal) this.#cutShort(finding, mayGoOn)
      else this.#undo(finding)
      return
    }
    if (stage === 'share' && this.#stageMs >= Math.min(UNMET_MS, dueMs / 3))
      this.#added ??= this.#verdict.missingWorkers
    const watchMs = Math.max(
      hasTrial ? WATCH_MS : 0,
      oneWay.length > 0 ? Math.min(ONE_WAY_WATCH_MS, durationMs / 4) : 0,
    )
    if (!mayGoOn || waitsFor || this.#stageMs < dueMs || this.#runningMs < watchMs) return
    if (stage === 'starting' && !this.#isChecked) return
    const next = later[0]?.[0] ?? 'accepted'
    // Once a node has accepted code that has migrated states, no deploy can bring its old tasks and classes back.
    const awaitsTrial = oneWay.length > 0 && this.#present.some((report) => report?.awaitsFronts)
    if (isHeld) this.#info = { ...this.#info, awaitsFronts: true, waitsFor: 'the fronts' }
    else if (next === 'accepted' && awaitsTrial)
      this.#info = { ...this.#info, awaitsFronts: true, waitsFor: 'the trial of the configuration' }
    else {
      this.#hasServed = true
      this.#enter(next)
    }
  }

  /** Returns why the code has failed its trial. */
  #judge(
    reports: readonly NodeReport[],
    mayGoOn: boolean,
    dueMs: number,
    nowMs: number,
  ): Finding | undefined {
    const { stage, durationMs } = this.#info
    const facts = this.#release
    // A suspicion must not be put off until there is no way back.
    const extraMs = stage === 'share' && facts.oneWay.length > 0 ? durationMs : 0
    const circumstances = {
      ...facts,
      isFirstShare: !isAtLeast(stage, 'workers'),
      isChanging: !mayGoOn && !this.#onlyWaits,
      isLastStage: stage === stagesOf(this.#info, facts).at(-1)![0],
      mayProbe: stage !== 'starting' && this.#stageMs <= dueMs + extraMs,
    }
    return this.#verdict.round(reports, circumstances, nowMs)
  }

  /** What ends the run without a look at the traffic. */
  #failure(): Finding | undefined {
    const { isFinal, leftBehind = [] } = this.#info
    const reports = [...this.#reports.values()].filter(
      ({ node }) => !leftBehind.some(({ id }) => id === node),
    )
    const failures = reports.filter(({ failure }) => failure !== undefined)
    // A run that is final waits for the moves after a cancellation, but not for a node that has failed.
    const failed = failures.find(({ failure }) => isFinal && failure !== CANCELLED) ?? failures[0]
    if (failed) return { reason: failed.failure! }
    const [first, ...others] = reports.filter(({ release }) => release?.fingerprint !== undefined)
    const other = others.find(({ release }) => release!.fingerprint !== first!.release!.fingerprint)
    // Without a trial, each machine may have modules of its own.
    if (!other || !isTrial(this.#info)) return undefined
    return {
      reason: `${other.node} has other code on its disk than ${first!.node}; give all machines the same files`,
    }
  }

  /** Ends a run that cannot undo its code, so that a fix can follow. */
  #cutShort(finding: Finding, haveWorkersMoved: boolean): void {
    const isCancelled = finding.reason === CANCELLED
    // The tasks must still follow the workers of all nodes.
    if (isCancelled && !haveWorkersMoved) return
    if (!isCancelled) this.#info = { ...this.#info, lateFinding: finding }
    this.#enter('accepted')
  }

  #undo(finding: Finding): void {
    const { waitsFor: _, migrated, ...info } = this.#info
    this.#info = {
      ...info,
      finding,
      undoneIn: info.stage,
      leftMs: 0,
      migrated: this.#hasServed ? migrated : [],
    }
    this.#enter(hasNewTasks(info, info.stage) ? 'undoing-tasks' : 'undoing')
  }

  #end(reports: readonly NodeReport[], isReached: boolean): void {
    const { stage } = this.#info
    const relapse = stage === 'checking' && this.#verdict.relapse(reports)
    const all = [...this.#reports.values()].map(({ staying }) => staying)
    const staying = {
      count: all.reduce((sum, { count }) => sum + count, 0),
      names: all.flatMap(({ names }) => names).slice(0, STAYING_NAMES_MAX),
    }
    this.#info = { ...this.#info, staying, ...(relapse && { relapse }) }
    if (!isReached) return
    if (stage === 'undoing-tasks' && this.#stageMs >= GOSSIP_MS) this.#enter('undoing')
    else if (stage === 'undoing')
      this.#enter(this.#hasServed && isTrial(this.#info) ? 'checking' : 'undone')
    else if (stage === 'checking' && this.#stageMs >= WATCH_MS) this.#enter('undone')
    else if (isAtLeast(stage, 'undone')) this.#finish()
  }

  #finish(): void {
    const { finding } = this.#info
    const all = this.#present.filter((report) => report !== undefined)
    const unfitNodes = all.flatMap(({ node, failure, isOfStates, release }) =>
      failure === undefined || failure === CANCELLED || isOfStates || release ? [] : node,
    )
    const isOfNodes = unfitNodes.length > 0 && all.some(({ release }) => release)
    this.#info = {
      ...this.#info,
      ...(finding && isOfNodes && { finding: { ...finding, unfitNodes } }),
      isOver: true,
      reports: all.flatMap(({ result }) => result ?? []),
    }
  }

  #enter(stage: Stage): void {
    const isJudged = stage === 'accepted' && isTrial(this.#info)
    const unseen = isJudged ? this.#verdict.unseen(this.#release) : []
    const judged = isJudged ? this.#release.commands : []
    const background = judged.flatMap(({ name, isBackground }) => (isBackground ? name : []))
    this.#info = { ...this.#info, stage, unseen, ...(background.length > 0 && { background }) }
    this.#stageMs = 0
    this.#stageTimes = { beganMs: this.#runningMs }
  }

  #order(nowMs: number): TrialOrder {
    const info = this.#info
    const isChecked = this.#isChecked
    if (isAtLeast(info.stage, 'undoing-tasks')) return { info, isChecked, ...NO_PLACEMENTS }
    const placements = this.#verdict.placements(nowMs)
    const { onOld, onNew } = placements
    const added =
      info.stage === 'share' ? (this.#added ?? []).filter((worker) => !onOld.includes(worker)) : []
    const held = heldNodes(info, this.#reports)
    return { info, isChecked, heldNodes: held, ...placements, onNew: [...onNew, ...added] }
  }
}

/** A leader that was suspended or cut off may find that other nodes have gone further towards the end, and they never go back. */
function hasReached(reached: Stage | undefined, stage: Stage): boolean {
  if (reached === undefined || !isAtLeast(stage, 'undoing-tasks')) return reached === stage
  return isAtLeast(reached, stage) || isAtLeast(reached, 'undone')
}
