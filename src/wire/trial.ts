/** What the processes of a node, the nodes, and the command tell each other about a run of new code, with or without a trial. */

export const TRIAL_MS_MAX = 86_400_000

/** The `failure` of a node at which an operator has cancelled the trial. */
export const CANCELLED = 'the trial was cancelled'

export const EVENT_KINDS = [
  'request',
  'call',
  'message',
  'session',
  'alarm',
  'task',
  'other',
] as const
/** `session`: its opening and closing. `other`: `start`, `stop`, and work of Aries itself. `command`: a request to a copy. */
export type EventKind = (typeof EVENT_KINDS)[number] | 'command'

export interface TurnTotals {
  turns: number
  /** Turns that threw or timed out, or whose response broke off. */
  failed: number
  timeouts: number
  /** Turns that returned a status of 500 or more. */
  serverErrors: number
  /** The number of turns in each `bucketOf`. */
  durations: number[]
  /** The part of `durations` that failed or returned 500 or more. */
  failedDurations?: number[]
  /** Turns that were counted while they still ran, because they may never end. */
  overdue?: number
  /** Overdue turns that have ended, and were counted a second time then. */
  overdueEnded?: number
}

/** A turn that has run for this long is counted at once, and again when it ends: it may never end. */
export const OVERDUE_MS = 1_000

const BUCKET_MAX = 13

/** Bucket 0 ends at 8 ms, and each further bucket at twice the time. */
export function bucketOf(ms: number): number {
  return Math.min(BUCKET_MAX, Math.max(0, Math.floor(Math.log2(ms)) - 2))
}

export function bucketEndMs(bucket: number): number {
  return 2 ** (bucket + 3)
}

/** The bucket up to which this part of the turns lies. */
export function quantileBucket(
  { durations, turns }: Pick<TurnTotals, 'durations' | 'turns'>,
  part: number,
): number {
  let below = 0
  return durations.findIndex((count) => {
    below += count
    return below >= part * turns
  })
}

export function noTurns(): TurnTotals {
  return { turns: 0, failed: 0, timeouts: 0, serverErrors: 0, durations: [] }
}

export function addTurns(sum: TurnTotals, more: TurnTotals): void {
  sum.turns += more.turns
  sum.failed += more.failed
  sum.timeouts += more.timeouts
  sum.serverErrors += more.serverErrors
  for (const [bucket, turns] of more.durations.entries()) addDuration(sum, bucket, turns)
  for (const [bucket, turns] of more.failedDurations?.entries() ?? [])
    addFailedDuration(sum, bucket, turns)
  if (more.overdue) sum.overdue = (sum.overdue ?? 0) + more.overdue
  if (more.overdueEnded) sum.overdueEnded = (sum.overdueEnded ?? 0) + more.overdueEnded
}

export function addFailedDuration(totals: TurnTotals, bucket: number, turns: number): void {
  totals.failedDurations ??= []
  addDuration({ durations: totals.failedDurations }, bucket, turns)
}

export function addDuration(
  { durations }: Pick<TurnTotals, 'durations'>,
  bucket: number,
  turns: number,
): void {
  while (durations.length <= bucket) durations.push(0)
  durations[bucket]! += turns
}

export interface MethodCounts {
  readonly method: string
  answers: number
  refusals: number
}

/** The turns of one kind, since the last report. */
export interface Tally extends TurnTotals {
  /** Of the class, task or command. */
  readonly name: string
  readonly kind: EventKind
  /** `formatWorkerId`. Absent: the turns of a task, or of all workers that did not fit into the report. */
  readonly worker?: string
  /** The first error, with its stack. A fault goes before a refusal. */
  error?: string
  /** The failed calls whose method seems to have thrown by design. */
  refusals?: number
  /** How often each method has answered and refused. */
  methods?: MethodCounts[]
  /** Counted where the callers run: the errors of these calls that have not made their caller fail. */
  handled?: number
}

/** In their order. A run ends with `undone` or with `accepted`. See `node/deploy/plan.ts`. */
export const STAGES = [
  'starting',
  'copies-first',
  'tasks-first',
  'share',
  'workers',
  'task-share',
  'tasks',
  'undoing-tasks',
  'undoing',
  'checking',
  'undone',
  'accepted',
] as const
export type Stage = (typeof STAGES)[number]

export function isAtLeast(stage: Stage, least: Stage): boolean {
  return STAGES.indexOf(stage) >= STAGES.indexOf(least)
}

export function isUndoing(stage: Stage): boolean {
  return isAtLeast(stage, 'undoing-tasks') && stage !== 'accepted'
}

export const STAGE_TEXTS: Readonly<Record<Stage, string>> = {
  starting: 'the new processes are starting',
  'copies-first': 'the new copies take the place of the old copies before a state is migrated',
  'tasks-first': 'the tasks get the new code before the workers',
  share: 'a twentieth of the workers runs the new code',
  workers: 'all workers run the new code',
  'task-share': 'a twentieth of the tasks runs the new code',
  tasks: 'all workers and tasks run the new code',
  'undoing-tasks': 'the tasks return to the old code',
  undoing: 'the workers return to the old code',
  checking: 'the old code runs again, and is being checked',
  undone: 'the processes with the new code are stopping',
  accepted: 'the processes with the old code are stopping',
}

const COMMAND_STAGE_TEXTS: Readonly<Partial<Record<Stage, string>>> = {
  share: STAGE_TEXTS.starting,
  workers: STAGE_TEXTS.starting,
  'task-share': 'a twentieth of the requests goes to the new copies',
  tasks: 'all requests go to the new copies',
  'undoing-tasks': 'the requests return to the old code',
  undoing: 'the requests return to the old code',
}

export function stageText({ stage, onlyCommands }: TrialInfo): string {
  if (onlyCommands === 'stop-first' && (stage === 'task-share' || stage === 'tasks'))
    return 'the new copies take the place of the old copies'
  return (onlyCommands && COMMAND_STAGE_TEXTS[stage]) ?? STAGE_TEXTS[stage]
}

/** The turns of one kind of a class or task, with the old and with the new code. */
export interface Comparison {
  readonly name: string
  readonly kind: EventKind
  readonly old: TurnTotals
  readonly new: TurnTotals
}

/** Why new code is not accepted. */
export interface Finding {
  readonly reason: string
  /** The first error of that kind, with its stack. */
  readonly error?: string
  /** The nodes that could not load the code, if another node could. */
  readonly unfitNodes?: readonly string[]
}

export interface StayingWorkers {
  readonly count: number
  /** The first of them. */
  readonly names: readonly string[]
}

export const PACES = ['patient', 'prompt', 'urgent'] as const
/**
 * How much a run waits for the running code. `patient`: moves wait for running responses. `prompt`: they do not. `urgent`: the
 * turns of classes that hang are aborted, too.
 */
export type Pace = (typeof PACES)[number]

export interface Plan {
  readonly nodes: readonly string[]
  /** Each node raises it as far as it must. */
  readonly generation: number
  /** Of the trial. 0: the run has none. */
  readonly durationMs: number
  /** Absent while a running node of 0.9.0 leads. */
  readonly pace?: Pace
  /** Nodes that fail or lag are left behind. An urgent run also aborts all slow turns. */
  readonly isForced?: boolean
  /** The pushed release that the nodes have staged. A node that has another one fails. */
  readonly release?: string
  /** The code is older than the running code. */
  readonly goesBack?: boolean
}

/** Result of a run on one node. */
export interface DeployReport {
  readonly node: string
  /** Generation of the new code. */
  readonly generation: number
  /** Workers that moved to a process with the new code. After a failure: those that could not return. */
  readonly moved: number
  /** New copies of commands. Absent: the code has no command. */
  readonly copies?: number
  /** Workers that stayed in a process with the old code. */
  readonly left: number
  /** Why the deploy stopped; null when the new code is active. */
  readonly failure: string | null
  readonly ms: number
  /** The fingerprint of the new code. Absent: it is not known. */
  readonly fingerprint?: number
  /** The same for the old code. */
  readonly oldFingerprint?: number
  /** The deploy has stopped because the new code does not fit the stored states. */
  readonly isOfStates?: boolean
}

export interface TrialInfo extends Plan {
  readonly id: string
  /** The node that leads the trial. `term` rises when another node takes over. */
  readonly leader: string
  readonly term: number
  /** Nodes that have failed or restarted meanwhile. They run what their disks have. */
  readonly lostNodes: readonly string[]
  /** Nodes that a forced run has gone on without. */
  readonly leftBehind?: readonly { readonly id: string; readonly why: string }[]
  readonly stage: Stage
  /** Set if the code has neither workers nor tasks. `stop-first`: all its commands have that lifecycle. */
  readonly onlyCommands?: 'start-first' | 'stop-first'
  /** All nodes have accepted or undone the new code. */
  readonly isOver: boolean
  /** About how long the trial goes on if the new code does well. */
  readonly leftMs: number
  /** What the trial waits for besides time. */
  readonly waitsFor?: string
  readonly comparisons: readonly Comparison[]
  /** Why the new code is undone. */
  readonly finding?: Finding
  /** The stage in which the undo has begun. */
  readonly undoneIn?: Stage
  /** A push has migrated more than the first share, so its release is accepted, and the trial cannot undo it. */
  readonly isFinal?: boolean
  /** Why the new code would have been undone after that. */
  readonly lateFinding?: Finding
  /**
   * The run waits for its command. Code that has migrated states has passed its trial, and a front has yet to try the
   * configuration. Or older code has loaded, and the fronts have yet to give up the newer pages.
   */
  readonly awaitsFronts?: boolean
  /** What the new code has hardly met. */
  readonly unseen: readonly string[]
  /** The commands without a port, of which a trial judges only crashes and memory. */
  readonly background?: readonly string[]
  /** Workers that stay with the new code after an undo. */
  readonly staying: StayingWorkers
  /** Workers whose databases the new code migrates for good, although they can return to the old code. */
  readonly migrated: readonly string[]
  /** The old code does worse after the undo than before the trial. */
  readonly relapse?: Finding
  /** Of the nodes that have ended the run. Set when it is over. */
  readonly reports?: readonly DeployReport[]
}

/** Where the workers and tasks that are under suspicion run. */
export interface Placements {
  readonly onOld: readonly string[]
  readonly onNew: readonly string[]
  /** Classes and tasks of which a share runs the old code again, for comparison. */
  readonly compared: readonly string[]
  readonly comparedCommands?: readonly string[]
}

/** The leader sends it to each node in each round. */
export interface TrialOrder extends Placements {
  readonly info: TrialInfo
  /** A node has tried the new code on all stored states. In a trial, the other nodes start it only then. */
  readonly isChecked: boolean
  /** See `heldNodes`. */
  readonly heldNodes?: readonly string[]
}

export interface MemoryUse {
  readonly bytes: number
  readonly workers: number
}

export interface NodeReport {
  readonly node: string
  /** What the node follows, which may come from another leader. */
  readonly follows: Pick<TrialInfo, 'leader' | 'term' | 'stage' | 'finding'>
  /** The last stage whose changes are complete on the node. */
  readonly reached?: Stage
  /** Why the new code cannot run on the node, or that an operator has cancelled the trial. */
  readonly failure?: string
  /** See `DeployReport`. */
  readonly isOfStates?: boolean
  /** Set when the node has ended the run. */
  readonly result?: DeployReport
  /** See `TrialInfo`. */
  readonly isFinal?: boolean
  /** The push has a configuration that no front has tried yet. */
  readonly awaitsFronts?: boolean
  /** See `Migrations.isHeld`. */
  readonly isHeld?: boolean
  readonly hasStoreTrouble: boolean
  /** Its cores have little room. */
  readonly isBusy?: boolean
  /** Its other moves are done, and the remaining moves wait for running responses. */
  readonly isWaiting?: boolean
  /** See `delayOf`. */
  readonly copyDelay?: string
  readonly release?: ReleaseFacts
  readonly tallies: Readonly<Record<Side, readonly Tally[]>>
  /** How processes have crashed since the trial began. For the old code, also shortly before. */
  readonly crashes: Readonly<Record<Side, readonly string[]>>
  readonly memory: Readonly<Record<'host' | 'pool', Readonly<Record<Side, MemoryUse>>>>
  /** Of the largest copy of each command whose old code has run on the node. */
  readonly copyMemory?: readonly (Readonly<Record<Side, MemoryUse>> & {
    readonly command: string
  })[]
  readonly staying: StayingWorkers
}

const NO_MEMORY = { old: { bytes: 0, workers: 0 }, new: { bytes: 0, workers: 0 } }

export const EMPTY_REPORT: Omit<NodeReport, 'node' | 'follows'> = {
  hasStoreTrouble: false,
  tallies: { old: [], new: [] },
  crashes: { old: [], new: [] },
  memory: { host: NO_MEMORY, pool: NO_MEMORY },
  staying: { count: 0, names: [] },
}

export type Side = 'old' | 'new'

export interface CommandFacts {
  readonly name: string
  /** On the node. */
  readonly copies: number
  /** The old release lacks it. */
  readonly isAdded: boolean
  /** Its old copies do not run beside the new ones. */
  readonly stopsFirst: boolean
  /** Only the old code has copies on the node. */
  readonly hasMovedAway?: boolean
  /** It has no port, and so no requests. */
  readonly isBackground?: boolean
}

/** What a node knows when it has started the new code. */
export interface ReleaseFacts {
  readonly fingerprint?: number | undefined
  /** The node has tried the code only on the stored states of its own workers. */
  readonly ownStatesOnly?: boolean
  readonly classes: readonly string[]
  readonly tasks: readonly string[]
  readonly commands: readonly CommandFacts[]
  /** Classes with a new version: their workers cannot return to the old code. */
  readonly oneWay: readonly string[]
  /** See `TrialInfo`. */
  readonly migrated: readonly string[]
  /** Classes whose workers a move restarts, so that no probe moves them. */
  readonly applications: readonly string[]
  /** Classes and tasks that the old release lacks. */
  readonly added: readonly string[]
  /** A cold pool would not keep up with the present requests. */
  readonly hasHeavyTasks?: boolean
}
