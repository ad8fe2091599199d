/** What a running node of 0.9.0 speaks in a run. It knows a command as a task with a prefix, and lacks two stages. */
import { commandIn, commandUrl } from '../../config/command-line.ts'
import type { NodeReport, ReleaseFacts, Stage, Tally, TrialOrder } from '../../wire/trial.ts'

export function forOldNodes(order: TrialOrder): TrialOrder {
  const { compared, comparedCommands = [] } = order
  return { ...order, compared: [...compared, ...comparedCommands.map(commandUrl)] }
}

/** Leaves the report of a newer node as it is. */
export function fromOldNode(report: NodeReport, stage: Stage): NodeReport {
  const { old, new: fresh } = report.tallies
  const tallies = { old: old.map(withKind), new: fresh.map(withKind) }
  const facts = report.release as (ReleaseFacts & { stoppingFirst?: string[] }) | undefined
  if (!facts?.stoppingFirst) return { ...report, tallies }
  const { tasks, added, stoppingFirst } = facts
  const commands = tasks.filter(commandIn).map((url) => ({
    name: commandIn(url)!,
    copies: 1,
    isAdded: added.includes(url),
    stopsFirst: stoppingFirst.includes(url),
  }))
  const release = { ...facts, tasks: tasks.filter((name) => !commandIn(name)), commands }
  // Its tasks and copies follow in a later stage.
  const isUnknown = stage === 'tasks-first' || stage === 'copies-first'
  return { ...report, tallies, release, ...(isUnknown && { reached: stage }) }
}

function withKind(tally: Tally): Tally {
  const name = tally.kind === 'task' ? commandIn(tally.name) : undefined
  return name === undefined ? tally : { ...tally, name, kind: 'command' }
}
