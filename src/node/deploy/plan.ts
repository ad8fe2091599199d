/**
 * The plan of a change of code: its stages, their times, and how many nodes may be in a stage at once. A deploy, a push, a
 * rollback and a node that catches up all run this plan. Pure.
 *
 *     with a trial    starting → share → workers → task-share → tasks → accepted
 *     without         starting → share → workers → tasks → accepted
 *     to older code   starting → tasks-first → share → workers → accepted
 *     an undo         [undoing-tasks →] undoing → [checking →] undone
 *
 * Newer tasks may call methods that only newer workers have. So no task is ever newer than a worker. A migration
 * has no way back, so commands with `stop-first` show in the stage `copies-first` that they start, before the first share.
 */
import {
  type CommandFacts,
  isAtLeast,
  type NodeReport,
  type Plan,
  type ReleaseFacts,
  type Stage,
  type TrialInfo,
} from '../../wire/trial.ts'

export type Facts = Omit<ReleaseFacts, 'fingerprint' | 'ownStatesOnly'>

export function isTrial({ durationMs }: Pick<Plan, 'durationMs'>): boolean {
  return durationMs > 0
}

export function isUrgent({ pace }: Pick<Plan, 'pace'>): boolean {
  return pace === 'urgent'
}

/** Whether requests reach the new tasks and copies in this stage. */
export function hasNewTasks({ goesBack }: Pick<Plan, 'goesBack'>, stage: Stage): boolean {
  return isAtLeast(stage, goesBack ? 'tasks-first' : 'task-share')
}

/** The nodes that the run waits for. */
export function presentNodes({ nodes, lostNodes, leftBehind = [] }: TrialInfo): string[] {
  return nodes.filter(
    (node) => !lostNodes.includes(node) && !leftBehind.some(({ id }) => id === node),
  )
}

/** What the nodes together know of the new code. */
export function factsOf(reports: Iterable<NodeReport>): Facts {
  const all = [...reports].flatMap(({ release }) => release ?? [])
  const joined = (part: Exclude<keyof Facts, 'commands' | 'hasHeavyTasks'>): string[] => [
    ...new Set(all.flatMap((facts) => facts[part])),
  ]
  const commands = all.flatMap((facts) => facts.commands)
  return {
    classes: joined('classes'),
    tasks: joined('tasks'),
    commands: [...new Map(commands.map((command) => [command.name, command])).values()],
    oneWay: joined('oneWay'),
    migrated: joined('migrated'),
    added: joined('added'),
    applications: joined('applications'),
    hasHeavyTasks: all.some(({ hasHeavyTasks }) => hasHeavyTasks),
  }
}

/** The stages in which new code serves, with their times. What cannot be undone stays with the first share for a whole trial. */
export function stagesOf(plan: Plan, facts: Facts): [Stage, number][] {
  const { classes, tasks, commands, oneWay, migrated } = facts
  const { durationMs, goesBack } = plan
  if (goesBack) return untimed('tasks-first', 'share', 'workers')
  const isRisky = oneWay.length > 0 && commands.some(({ stopsFirst }) => stopsFirst)
  const first = isRisky ? untimed('copies-first') : []
  if (!isTrial(plan)) return [...first, ...untimed('share', 'workers', 'tasks')]
  const shareMs = oneWay.length + migrated.length > 0 ? durationMs : durationMs / 2
  if (tasks.length + commands.length === 0)
    return [
      ['share', shareMs],
      ['workers', durationMs / 2],
    ]
  const tasksMs = classes.length === 0 ? durationMs / 2 : durationMs / 4
  return [
    ...first,
    ['share', classes.length === 0 ? 0 : shareMs],
    ['workers', 0],
    ['task-share', tasksMs],
    ['tasks', tasksMs],
  ]
}

function untimed(...stages: Stage[]): [Stage, number][] {
  return stages.map((stage) => [stage, 0])
}

/**
 * The nodes that must not begin the present stage yet. Without a trial, code that ends old code as it starts is tried on one
 * node at a time, so that the old code still runs elsewhere if it fails.
 */
export function heldNodes(info: TrialInfo, reports: ReadonlyMap<string, NodeReport>): string[] {
  const { stage } = info
  if (stage === 'starting' || stage === 'accepted' || (isTrial(info) && stage !== 'copies-first'))
    return []
  const nodes = presentNodes(info)
  // A new leader does not know the code yet, nor which nodes have had their turn.
  if (!nodes.every((node) => reports.has(node))) return nodes
  const { classes, commands, hasHeavyTasks } = factsOf(reports.values())
  const due = nodes.filter((node) => reports.get(node)?.reached !== stage)
  if (stage === 'share' && classes.length > 0 && !isUrgent(info))
    return due.filter((node) => !reports.get(node)?.isWaiting).slice(1)
  if (stage === 'share' || stage === 'workers') return []
  const started = nodes
    .flatMap((node) => (due.includes(node) ? [] : (reports.get(node)!.release?.commands ?? [])))
    .flatMap(({ name, copies }) => (copies > 0 ? name : []))
  const has = (node: string, holds: (command: CommandFacts) => boolean): boolean =>
    reports.get(node)!.release?.commands.some(holds) === true
  // The copy on the new node waits for the end of the copy on the old node.
  const mayWait = (node: string): boolean =>
    !has(node, (each) => each.stopsFirst && each.hasMovedAway === true)
  const isUntried = ({ name, stopsFirst }: CommandFacts): boolean =>
    stopsFirst && !started.includes(name)
  if (commands.some(isUntried) && !isUrgent(info)) {
    const first =
      due.find((node) => has(node, (each) => each.copies > 0 && isUntried(each))) ?? due[0]
    return due.filter((node) => node !== first && mayWait(node))
  }
  if (stage === 'copies-first') return []
  // The warm pools take the requests that the cold pools cannot.
  return hasHeavyTasks ? due.slice(Math.max(1, Math.floor(nodes.length / 2))).filter(mayWait) : []
}
