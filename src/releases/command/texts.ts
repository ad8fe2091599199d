/** What the commands print. */
import { stripVTControlCharacters } from 'node:util'
import { type HistoryRow, historyColumns } from '../../admin/release-rows.ts'
import { bytes, count, table } from '../../admin/text.ts'
import type { CommandLine } from '../../config/schema/command.ts'
import type { Ledger } from '../shared/ledger.ts'
import { bytesOf, type FileChanges } from '../shared/manifest.ts'
import { COMMAND_TEXT_LENGTH_MAX, type Findings, SILENCE_MS_MAX } from '../shared/steps.ts'
import type { Packed } from './pack.ts'
import { isOwn } from './project-settings.ts'

const NAMED_MAX = 5
const SPARE = ['Aries', 'a tool']
/** Reasons to leave a file out that surprise nobody. */
const EXPECTED = ['Git', 'a file manager', ...SPARE, '.ariesignore']

type ByMember = ReadonlyMap<{ readonly id: string }, Findings>

export function sizeText({ release, manifest: { entries } }: Packed): string {
  const files = entries.filter(([, kind]) => kind !== 'folder').length
  return `release ${release}: ${count(files, 'file')}, ${bytes(bytesOf(entries))}`
}

/** Names what the user may miss on the machines. */
export function leftOutLines({ leftOut }: Packed): string[] {
  const names = leftOut
    .filter(([path, why]) => why === 'contains a key' || (!EXPECTED.includes(why) && isOwn(path)))
    .sort(([, a], [, b]) => Number(b === 'data') - Number(a === 'data'))
    .map(([path, why]) => `${path} (${why})`)
  const spare = leftOut.filter(
    ([path, why]) => SPARE.includes(why) && /node_modules\/(?!(?:\.bin\/)?aries$)/.test(path),
  )
  const packages =
    spare.length > 0 ? [`${count(spare.length, 'spare package')} (push.sparePackages)`] : []
  return listLines('left out', [...packages, ...names])
}

function listLines(title: string, names: readonly string[]): string[] {
  return names.length > 0 ? [`  ${title}: ${shortList(names)}`] : []
}

export function shortList(names: readonly string[]): string {
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : ''
  return names.slice(0, NAMED_MAX).join(', ') + more
}

export function changeLines(byMember: ByMember, files: FileChanges | undefined): string[] {
  const all = [...byMember.values()]
  const joined = (of: (findings: Findings) => readonly string[]): string[] => [
    ...new Set(all.flatMap(of)),
  ]
  const lists: [string, readonly string[]][] = [
    ...(['added', 'changed', 'removed'] as const).flatMap((how): [string, readonly string[]][] => [
      [`files ${how}`, files?.[how] ?? []],
      [`routes ${how}`, joined(({ routes }) => routes[how])],
      [`commands ${how}`, joined(({ commands }) => commands[how])],
    ]),
    ['settings changed', joined(({ settings }) => settings)],
    [
      'environment changed on',
      [...byMember].flatMap(([{ id }, each]) => (each.hasOldEnvironment ? id : [])),
    ],
    ['members removed', [...byMember].filter(([, { leaves }]) => leaves).map(([{ id }]) => id)],
  ]
  const lines = lists.flatMap(([title, names]) => listLines(title, names))
  const { pushed } = all[0]!.epochs
  const active = Math.min(...all.map(({ epochs }) => epochs.active))
  if (pushed !== undefined && pushed > active) lines.push(`  cluster file: epoch ${pushed}`)
  if (pushed !== undefined && pushed < active)
    lines.push(
      `  the cluster file is ignored: it has epoch ${pushed}, and the cluster has ${active}`,
    )
  return [...lines, ...joined(({ warnings }) => warnings).map((warning) => `warning: ${warning}`)]
}

export function restartLines(byMember: ByMember): string[] {
  const needing = [...byMember].filter(([, { restartNote, leaves }]) => restartNote && !leaves)
  return Array.from(
    Map.groupBy(needing, ([, { restartNote }]) =>
      restartNote!.slice(restartNote!.indexOf(': ') + 2),
    ),
    ([settings, group]) =>
      `a restart is needed for ${settings}: run \`aries restart ${group.map(([{ id }]) => id).join(' ')}\``,
  )
}

export function keptLines(paths: readonly string[], isListed: boolean): string[] {
  if (paths.length === 0) return isListed ? ['no deleted file stays public'] : []
  const verb = paths.length === 1 ? 'stays' : 'stay'
  const text = `${count(paths.length, 'deleted file')} ${verb} public for open pages (push.keepAssetsMs)`
  return isListed ? [`${text}:`, ...paths.map(indented)] : [`${text}; --list-kept names such files`]
}

export function commandText(command: CommandLine): string {
  const text = [command].flat().join(' ').trim().replace(/\s+/g, ' ')
  if (text.length <= COMMAND_TEXT_LENGTH_MAX) return text
  return `${text.slice(0, COMMAND_TEXT_LENGTH_MAX - 1).toWellFormed()}…`
}

/** The output of a program without its colours and carriage returns. */
export function printable(output: string): string {
  return stripVTControlCharacters(output).replaceAll('\t', '  ').replace(/\r+$/gm, '')
}

export function indented(text: string): string {
  return text.replace(/^/gm, '  ')
}

/** Undefined: no stopped push has left migrated states. */
export function migratedText({ migrations = [] }: Ledger): string | undefined {
  const classes = [...new Set(migrations.map((each) => each.class))].join(', ')
  return classes
    ? `the workers of ${classes} whose states a stopped push has migrated keep its code, also after a restart`
    : undefined
}

/** Why a release is not accepted. */
export function failureText(
  { release, outcome, ledger }: { release: string; outcome: string; ledger: Ledger },
  reasons: readonly string[],
): string {
  const { hasMigrated: isStopped, variables } =
    ledger.history.findLast((each) => each.release === release) ?? {}
  const lasting = `${migratedText(ledger)}; fix the release, keep the \`version\` of its classes, and push again`
  const keeps = ledger.accepted ? `, and the cluster keeps ${ledger.accepted}` : ''
  return [
    variables === undefined
      ? `release ${release} is ${isStopped ? 'stopped' : outcome}${keeps}:`
      : `the change of ${variables} is ${outcome}, and the cluster keeps its variables:`,
    ...[...reasons, ...(isStopped ? [lasting] : [])].map(indented),
  ].join('\n')
}

/** The members cannot tell a command that pauses from one that was killed. */
export function pauseLines(pauseMs: number, isCancelledElsewhere: boolean): string[] {
  const limit = `${SILENCE_MS_MAX / 1_000} s`
  if (pauseMs >= SILENCE_MS_MAX) {
    return [
      `this command has paused for ${Math.round(pauseMs / 1_000)} s, as it does on a computer that sleeps or is overloaded, and the members give up after ${limit}; if that was the cause, run it again`,
    ]
  }
  if (!isCancelledElsewhere) return []
  return [
    `either another command has cancelled it, or a node has not heard from this command for ${limit}; if nobody has cancelled it, run it again`,
  ]
}

/** A deploy has failed, and the command cannot learn whether the nodes have migrated states. */
export function unknownText(release: string, reason: string): string {
  return [
    `the outcome of release ${release} is not known, because the store cannot be reached after this failure:`,
    indented(reason),
    'the members return to their previous release, unless the new release has migrated states; `aries releases` shows the outcome',
  ].join('\n')
}

/** What would have undone a release that is accepted already. */
export function finalText(reason: string): string {
  return [
    'the release cannot be undone, because it has migrated the states of the workers, but:',
    indented(reason),
    'if the release is faulty, fix it, keep the `version` of its classes, and run `aries push --force --trial 0`',
  ].join('\n')
}

export function unsavedText(id: string, why: string): string {
  return `warning: ${id} cannot record the outcome (${why}), so after a restart only its peers can tell it which release to serve`
}

export function historyText(rows: readonly HistoryRow[]): string {
  if (rows.length === 0) return 'nothing has been pushed to this cluster'
  return table(historyColumns(rows), rows)
}
