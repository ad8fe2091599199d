/** Renders the screen of `aries top` as lines. Pure functions. */

import { styleText } from 'node:util'
import { HOST_TITLES, hostRows } from '../../admin/host-rows.ts'
import { count, harmless, hostColumn, table } from '../../admin/text.ts'
import { HELP } from './keys.ts'
import { NODE_COLUMNS, nodeRows, type TopColumn, WORKER_COLUMNS, workerRows } from './rows.ts'
import type { Snapshot, TopView } from './view.ts'

/** Lines that are not table rows: summary, filter, titles, help. */
const OTHER_LINES = 4

export interface ScreenSize {
  readonly columns: number
  readonly rows: number
}

/** Number of workers that fit on the screen. No more are requested. */
export function workersShown({ rows }: ScreenSize): number {
  return Math.max(1, rows - OTHER_LINES)
}

interface PictureOptions {
  readonly size: ScreenSize
  readonly trouble: string | undefined
  readonly colours: boolean
}

/** Returns at most as many lines as the screen has, none wider than the screen. */
export function picture(
  snapshot: Snapshot | undefined,
  view: TopView,
  { size, trouble, colours }: PictureOptions,
): string[] {
  const style = (format: 'bold' | 'dim' | 'red', text: string): string =>
    colours ? styleText(format, text, { validateStream: false }) : text
  const cut = (text: string): string => text.slice(0, size.columns)
  const [titles = '', ...rows] = snapshot ? tableOf(snapshot, view) : ['']
  const shown = rows.slice(0, workersShown(size))
  const status = view.typing
    ? `filter: ${view.filter}▏`
    : [view.filter && `filter: ${view.filter}`, view.paused && 'paused'].filter(Boolean).join('  ')
  return [
    style('bold', cut(snapshot ? summary(snapshot) : 'loading …')),
    trouble ? style('red', cut(harmless(trouble).replaceAll('\n', ' '))) : cut(harmless(status)),
    style('bold', cut(titles)),
    ...shown.map(cut),
    style('dim', cut(HELP)),
  ].slice(0, size.rows)
}

/** Both tables as plain text, for `aries top --once`. */
export function plainText(snapshot: Snapshot, view: TopView): string {
  return [
    summary(snapshot),
    ...tableOf(snapshot, { ...view, table: 'nodes' }),
    '',
    ...tableOf(snapshot, { ...view, table: 'workers' }),
  ].join('\n')
}

function tableOf(snapshot: Snapshot, view: TopView): string[] {
  const text =
    view.table === 'nodes'
      ? sortedTable(NODE_COLUMNS, nodeRows(snapshot, view), view.nodeOrder, view.reversed)
      : sortedTable(
          WORKER_COLUMNS.toSpliced(-1, 0, ...hostColumn(snapshot.workers)),
          workerRows(snapshot, view),
          view.workerOrder,
          view.reversed,
        )
  return [...text.split('\n'), ...(view.table === 'nodes' ? hostLines(snapshot, view) : [])]
}

function hostLines(snapshot: Snapshot, view: TopView): string[] {
  const rows = hostRows(nodeRows(snapshot, view).flatMap(({ status }) => status ?? []))
  const columns = HOST_TITLES.map((title, i) => ({
    title: title.toUpperCase(),
    right: i > 0,
    cell: (row: string[]) => row[i]!,
  }))
  return rows.length === 0 ? [] : ['', ...table(columns, rows, { plain: true }).split('\n')]
}

function sortedTable<Row>(
  columns: readonly TopColumn<Row>[],
  rows: readonly Row[],
  order: string,
  isReversed: boolean,
): string {
  const arrow = isReversed ? '▲' : '▼'
  const marked = columns.map((column) =>
    column.order === order ? { ...column, title: `${column.title}${arrow}` } : column,
  )
  return table(marked, rows, { plain: true })
}

function summary({ cluster, statuses, missing }: Snapshot): string {
  const { members } = cluster
  const nodes = members.filter(({ role }) => role === 'node')
  const alive = nodes.filter(({ state }) => state === 'alive').length
  const workers = members.reduce((sum, member) => sum + member.workers, 0)
  const rate = statuses.reduce((sum, status) => sum + (status.requestsPerSecond ?? 0), 0)
  const cpu = nodes.reduce((sum, { load }) => sum + (load?.cpu ?? 0), 0)
  return [
    `cluster ${cluster.cluster}: ${alive} of ${count(nodes.length, 'node')} alive`,
    ...(missing ? [`no response from ${missing.join(' ')}`] : []),
    count(workers, 'worker'),
    `${rate.toFixed(1)} req/s`,
    `${cpu.toFixed(2)} cores used`,
  ].join(', ')
}
