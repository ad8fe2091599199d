/** Puts what a trial has found into words and lists. Pure. */
import type { Comparison, EventKind, Finding, ReleaseFacts } from '../../wire/trial.ts'
import type { Group } from './group.ts'
import { failuresOf } from './measures.ts'
import type { Suspicion } from './suspicion.ts'

/** With fewer turns, the new code counts as hardly tried. */
const SEEN_TURNS_MIN = 10
const LISTED_MAX = 50

const NOUNS: Readonly<Record<EventKind, string>> = {
  request: 'requests to',
  call: 'calls of',
  message: 'messages to',
  session: 'openings and closings of sessions of',
  alarm: 'alarms of',
  task: 'requests to the task',
  command: 'requests to the command',
  other: 'other turns of',
}

export function textOf({ kind, name }: Group): string {
  return `${NOUNS[kind]} ${name}`
}

export function findingOf(group: Group, { measure, error, slowMs }: Suspicion): Finding {
  const text = textOf(group)
  if (measure === 'latency') {
    return {
      reason: `${text} hang or take over ${slowMs} ms with the new code, and not with the old`,
    }
  }
  const [now, before] = [failuresOf(group.new), failuresOf(group.old)]
  const past =
    before.all === 0 ? 'the old code has had none' : `${before.bad} of ${before.all} with the old`
  const reason = `${now.bad} of ${now.all} ${text} have failed with the new code, and ${past}`
  return { reason, ...(error !== undefined && { error }) }
}

export function silenceOf(group: Group): Finding {
  return {
    reason: `all ${group.new.turns} ${textOf(group)} hang with the new code, and not with the old`,
  }
}

export function relapseOf(group: Group): Finding {
  const { after, old } = group
  const [now, before] = [failuresOf(after), failuresOf(old)]
  const reason = `${now.bad} of ${now.all} ${textOf(group)} have failed since the undo, and ${before.bad} of ${before.all} failed with the old code before that`
  return { reason, ...(after.error !== undefined && { error: after.error }) }
}

export function comparisonsOf(groups: readonly Group[]): Comparison[] {
  return groups
    .toSorted(
      (a, b) => failuresOf(b.new).bad - failuresOf(a.new).bad || textOf(a).localeCompare(textOf(b)),
    )
    .slice(0, LISTED_MAX)
    .map(({ name, kind, old, new: fresh }) => ({ name, kind, old, new: fresh }))
}

/** What the new code has not met often enough to be judged. */
export function unseenOf(
  groups: readonly Group[],
  { classes, tasks, commands }: Pick<ReleaseFacts, 'classes' | 'tasks' | 'commands'>,
): string[] {
  const isSilent = (name: string, isCommand = false): boolean =>
    !groups.some((group) => group.name === name && (group.kind === 'command') === isCommand)
  const rare = groups.filter((group) => group.new.turns < SEEN_TURNS_MIN)
  const texts = [
    ...[...classes, ...tasks].flatMap((name) => (isSilent(name) ? `no event for ${name}` : [])),
    ...commands.flatMap(({ name, isBackground }) =>
      !isBackground && isSilent(name, true) ? `no request to the command ${name}` : [],
    ),
    ...rare.map((group) => {
      const { turns } = group.new
      return `${turns === 0 ? 'none' : `only ${turns}`} of the ${textOf(group)}`
    }),
  ]
  return texts.slice(0, LISTED_MAX)
}
