/** The copies of commands, as `aries ps` and the admin page show them. */
import { compareNaturally } from '../base/natural-order.ts'
import type { CopyInfo } from '../wire/copies.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { age, bytes, type Column, percent } from './text.ts'

export interface CopyRow extends CopyInfo {
  readonly node: string
  readonly note: string
}

export const COPY_COLUMNS: readonly Column<CopyRow>[] = [
  { title: 'command', cell: ({ command }) => command },
  { title: 'node', cell: ({ node }) => node },
  { title: 'state', cell: ({ state }) => state },
  { title: 'pid', right: true, cell: ({ pid }) => pid || '-' },
  { title: 'port', right: true, cell: ({ port }) => port || '-' },
  { title: 'CPU', right: true, cell: ({ cpu }) => (cpu === undefined ? '-' : percent(cpu)) },
  { title: 'memory', right: true, cell: ({ memoryBytes: size }) => (size ? bytes(size) : '-') },
  { title: 'restarts', right: true, cell: ({ restarts }) => restarts },
  { title: 'age', right: true, cell: ({ pid, ageMs }) => (pid === 0 ? '-' : age(ageMs)) },
  { title: 'note', cell: ({ note }) => note },
]

/** `notesRelease`: false if the release has a column of its own. */
export function copyRows(statuses: readonly NodeStatusInfo[], notesRelease = true): CopyRow[] {
  const all = statuses.flatMap(({ id, copies = [] }) =>
    copies.map((copy) => ({ ...copy, node: id })),
  )
  const releasesDiffer = new Set(all.flatMap(({ release }) => release ?? [])).size > 1
  // Each node counts its generations from its own start.
  const hasOtherGeneration = ({ node, generation }: Omit<CopyRow, 'note'>): boolean =>
    all.some((each) => each.node === node && each.generation !== generation)
  const noteOf = ({ delay, lastEnd, ...copy }: Omit<CopyRow, 'note'>): string =>
    [
      releasesDiffer && copy.release
        ? notesRelease && `release ${copy.release}`
        : hasOtherGeneration(copy) && `generation ${copy.generation}`,
      delay && `it ${delay}`,
      lastEnd && `the last copy ${lastEnd}`,
    ]
      .filter(Boolean)
      .join('; ')
  return all
    .map((copy) => ({ ...copy, note: noteOf(copy) }))
    .sort((a, b) => compareNaturally(a.command, b.command) || compareNaturally(a.node, b.node))
}
