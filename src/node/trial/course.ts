/** The course of a trial: takes the reports of the nodes, and gives the next order. Pure. */
import { commandIn } from '../../config/command-line.ts'
import {
  CANCELLED,
  type Finding,
  isAtLeast,
  isUndoing,
  type NodeReport,
  type ReleaseFacts,
  type Stage,
  type TrialInfo,
  type TrialOrder,
} from '../../wire/trial.ts'
import { Verdict } from './verdict.ts'

/** The old code is watched for at least this long: before the new code gets work, and after an undo. */
const WATCH_MS = 3_000
/** Before a migration, the past of a worker is all that tells whether it has always failed. */
const ONE_WAY_WATCH_MS = 15_000
/** Long enough for the fronts to hear that the new pools get no more tasks. */
const GOSSIP_MS = 1_500
/** Kinds of events that the first share has not met after this time, or a third of its own, add a worker to it. */
const UNMET_MS = 10_000
export const STAYING_NAMES_MAX = 20

const NO_PLACEMENTS = { onOld: [], onNew: [], compared: [] }

export class Course {
  readonly #verdict = new Verdict()
  /** The newest report of each node. */
  readonly #reports = new Map<string, NodeReport>()
  #info: TrialInfo
  /** The time in this stage since all nodes have reached it, without outages of the store. */
  #stageMs = 0
  #runningMs = 0
  #lastMs: number | undefined
  #added: readonly string[] | undefined
  /** Whether the new code has had work. */
  #hasServed: boolean

  /** `info`: of a new trial, or the last one of an earlier leader. */
  constructor(info: TrialInfo) {
    this.#info = info
    this.#hasServed = info.stage !== 'starting'
  }

  /** `reports`: those since the last round. `lostNodes`: the nodes that the trial no longer waits for. */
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
    const isReached = this.#present.every((report) => hasReached(report?.reached, this.#info.stage))
    const hasStoreTrouble = this.#present.some((report) => report?.hasStoreTrouble)
    if (isReached && !hasStoreTrouble) this.#stageMs += elapsedMs
    const late = this.#present.find((report) => report?.copyDelay)
    if (hasStoreTrouble) this.#info = { ...this.#info, waitsFor: 'the store' }
    else if (late) this.#info = { ...this.#info, waitsFor: `${late.copyDelay} (on ${late.node})` }
    else if (!isReached && this.#present.some((report) => report?.isWaiting))
      this.#info = {
        ...this.#info,
        waitsFor: 'running responses (finishTimeoutMs; --finish-timeout sets another limit)',
      }
    if (isAtLeast(this.#info.stage, 'undoing-tasks')) this.#end(reports, isReached)
    else this.#judge(hasStoreTrouble ? [] : reports, isReached && !hasStoreTrouble, nowMs)
    return this.#order(nowMs)
  }

  get #present(): (NodeReport | undefined)[] {
    const { nodes, lostNodes } = this.#info
    return nodes.filter((node) => !lostNodes.includes(node)).map((node) => this.#reports.get(node))
  }

  /** Nothing changes, but the next stage may be minutes away. The code that serves has to be judged meanwhile. */
  get #onlyWaits(): boolean {
    return this.#present.every(
      (report) =>
        !report?.hasStoreTrouble &&
        (report?.isWaiting || hasReached(report?.reached, this.#info.stage)),
    )
  }

  get #release(): Required<Omit<ReleaseFacts, 'fingerprint'>> {
    const all = [...this.#reports.values()].flatMap(({ release }) => release ?? [])
    const joined = (part: Exclude<keyof ReleaseFacts, 'fingerprint'>): string[] => [
      ...new Set(all.flatMap((facts) => facts[part] ?? [])),
    ]
    return {
      classes: joined('classes'),
      tasks: joined('tasks'),
      oneWay: joined('oneWay'),
      migrated: joined('migrated'),
      added: joined('added'),
      applications: joined('applications'),
      stoppingFirst: joined('stoppingFirst'),
    }
  }

  get #onlyCommands(): TrialInfo['onlyCommands'] {
    const { classes, tasks, stoppingFirst } = this.#release
    if (classes.length > 0 || tasks.length === 0 || !tasks.every(commandIn)) return undefined
    return stoppingFirst.length === tasks.length ? 'stop-first' : 'start-first'
  }

  /** The stages in which new code serves, with their times. What cannot be undone stays with the first share for the whole time. */
  get #plan(): [Stage, number][] {
    const { classes, tasks, oneWay, migrated } = this.#release
    const { durationMs } = this.#info
    const shareMs = oneWay.length + migrated.length > 0 ? durationMs : durationMs / 2
    if (tasks.length === 0)
      return [
        ['share', shareMs],
        ['workers', durationMs / 2],
      ]
    const tasksMs = classes.length === 0 ? durationMs / 2 : durationMs / 4
    return [
      ['share', classes.length === 0 ? 0 : shareMs],
      ['workers', 0],
      ['task-share', tasksMs],
      ['tasks', tasksMs],
    ]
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

  #judge(reports: readonly NodeReport[], mayGoOn: boolean, nowMs: number): void {
    const { stage, durationMs } = this.#info
    const plan = this.#plan
    const index = plan.findIndex(([planned]) => planned === stage)
    const dueMs = plan[index]?.[1] ?? 0
    const { oneWay, migrated, added, applications, stoppingFirst } = this.#release
    // A suspicion must not be put off until there is no way back.
    const extraMs = stage === 'share' && oneWay.length > 0 ? durationMs : 0
    const circumstances = {
      isFirstShare: !isAtLeast(stage, 'workers'),
      isChanging: !mayGoOn && !this.#onlyWaits,
      mayProbe: stage !== 'starting' && this.#stageMs <= dueMs + extraMs,
      oneWay,
      added,
      applications,
      stoppingFirst,
    }
    const finding = this.#verdict.round(reports, circumstances, nowMs) ?? this.#failure()
    const laterMs = plan.slice(index + 1).reduce((sum, [, ms]) => sum + ms, 0)
    const leftMs = Math.round(Math.max(0, dueMs - this.#stageMs) + laterMs)
    const { comparisons, doubt } = this.#verdict
    const isHeld = this.#present.some((report) => report?.isHeld)
    const waitsFor = isHeld ? 'more runs of push.check' : doubt && `more data about the ${doubt}`
    this.#info = { ...(waitsFor && { waitsFor }), ...this.#info, leftMs, comparisons, migrated }
    if (finding) {
      if (this.#info.isFinal) this.#cutShort(finding, mayGoOn)
      else this.#undo(finding)
      return
    }
    if (stage === 'share' && this.#stageMs >= Math.min(UNMET_MS, dueMs / 3))
      this.#added ??= this.#verdict.missingWorkers
    const watchMs = Math.max(
      WATCH_MS,
      oneWay.length > 0 ? Math.min(ONE_WAY_WATCH_MS, durationMs / 4) : 0,
    )
    if (!mayGoOn || waitsFor || this.#stageMs < dueMs || this.#runningMs < watchMs) return
    this.#hasServed = true
    const next = plan[index + 1]?.[0] ?? 'accepted'
    // Once a node has accepted code that has migrated states, no deploy can bring its old tasks and classes back.
    const awaitsFronts = oneWay.length > 0 && this.#present.some((report) => report?.awaitsFronts)
    if (next === 'accepted' && awaitsFronts)
      this.#info = { ...this.#info, awaitsFronts, waitsFor: 'the trial of the configuration' }
    else this.#enter(next)
  }

  /** What ends the trial without a look at the traffic. */
  #failure(): Finding | undefined {
    const reports = [...this.#reports.values()]
    const failures = reports.filter(({ failure }) => failure !== undefined)
    // A trial that is final waits for the moves after a cancellation, but not for a node that has failed.
    const failed =
      failures.find(({ failure }) => this.#info.isFinal && failure !== CANCELLED) ?? failures[0]
    if (failed) return { reason: failed.failure! }
    const [first, ...others] = reports.filter(({ release }) => release?.fingerprint !== undefined)
    const other = others.find(({ release }) => release!.fingerprint !== first!.release!.fingerprint)
    if (!other) return undefined
    return {
      reason: `${other.node} has other code on its disk than ${first!.node}; give all machines the same files`,
    }
  }

  /** Ends a trial that cannot undo its code, so that a fix can follow. */
  #cutShort(finding: Finding, haveWorkersMoved: boolean): void {
    const isCancelled = finding.reason === CANCELLED
    // The tasks must still follow the workers of all nodes.
    if (isCancelled && !haveWorkersMoved) return
    if (!isCancelled) this.#info = { ...this.#info, lateFinding: finding }
    this.#enter('accepted')
  }

  #undo(finding: Finding): void {
    const { waitsFor: _, migrated, ...info } = this.#info
    this.#info = { ...info, finding, leftMs: 0, migrated: this.#hasServed ? migrated : [] }
    this.#enter(isAtLeast(info.stage, 'task-share') ? 'undoing-tasks' : 'undoing')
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
    else if (stage === 'undoing') this.#enter(this.#hasServed ? 'checking' : 'undone')
    else if (stage === 'checking' && this.#stageMs >= WATCH_MS) this.#enter('undone')
    else if (isAtLeast(stage, 'undone')) this.#info = { ...this.#info, isOver: true }
  }

  #enter(stage: Stage): void {
    const { classes, tasks } = this.#release
    const unseen = stage === 'accepted' ? this.#verdict.unseen([...classes, ...tasks]) : []
    this.#info = { ...this.#info, stage, unseen }
    this.#stageMs = 0
  }

  #order(nowMs: number): TrialOrder {
    const info = this.#info
    const isChecked = this.#present[0]?.release !== undefined
    if (isAtLeast(info.stage, 'undoing-tasks')) return { info, isChecked, ...NO_PLACEMENTS }
    const { onOld, onNew, compared } = this.#verdict.placements(nowMs)
    const added =
      info.stage === 'share' ? (this.#added ?? []).filter((worker) => !onOld.includes(worker)) : []
    return { info, isChecked, onOld, onNew: [...onNew, ...added], compared }
  }
}

/** A leader that was suspended or cut off may find that other nodes have gone further towards the end, and they never go back. */
function hasReached(reached: Stage | undefined, stage: Stage): boolean {
  if (reached === undefined || !isAtLeast(stage, 'undoing-tasks')) return reached === stage
  return isAtLeast(reached, stage) || isAtLeast(reached, 'undone')
}
