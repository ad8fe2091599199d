/** The table of the README: one figure for each promise, beside that of the best rival. It has only benchmarks with several rounds. */
import type { PlannedRow } from '../../../loadtest/bench-handover.ts'
import type { BesideRow } from '../../../loadtest/overload/beside-haproxy.ts'
import type { SiteRow } from '../../../loadtest/site/rows.ts'
import { PROGRAM_NAMES, type ProgramName, yearSecondsOf } from '../../../loadtest/year/year.ts'
import { markdownTable } from '../../reference/pages/markdown.ts'
import { Results, rangeOf, whole } from './published.ts'
import { wholeYear } from './year.ts'

type Cells = [ours: string, theirs: string]

const link = (text: string, page: string): string => `[${text}](docs/results/${page})`

export function promisesTable(folder: string): string {
  const find = <Row>(name: string, what: string, isIt: (row: Row) => boolean) =>
    new Results<Row>(folder, name).newest(what, isIt)

  const report = wholeYear(folder)
  const kinds = PROGRAM_NAMES.filter((name) => name !== 'streams')
  const year = (programs: ProgramName[]): string => {
    const seconds = programs.map((program) => yearSecondsOf(report.rows, program))
    return `${rangeOf(seconds, 0)} s`
  }
  const missed = (contender: string): string => {
    const isIt = (row: BesideRow): boolean => row.contender?.startsWith(contender)
    const { missed, requests } = find('overload', contender, isIt).row
    return `${whole((100 * missed) / requests)} %`
  }
  const closed = (system: string): string => {
    const isIt = (row: PlannedRow): boolean => row.system === system && row.clients === 'WebSocket'
    const { closed, moves } = find('handover', system, isIt).row
    return whole(closed / moves)
  }
  const { times } = find<{ kind: string; nodes: string; times: number }>(
    'scaling',
    'eight nodes',
    ({ kind, nodes }) => kind === 'worker' && nodes === '8',
  ).row
  const site = (key: 'fullCpuUs' | 'memoryMb', unit: string): Cells => {
    const { rows } = find<SiteRow>('site', 'proxies', (row) => 'proxy' in row).report
    const ours = rows.find(({ proxy }) => proxy === 'Aries')!
    const rivals = rows.filter((row) => 'proxy' in row && !row.proxy.startsWith('Aries'))
    const [best] = rivals.toSorted((a, b) => a[key] - b[key])
    return [
      `${whole(ours[key])} ${unit}`,
      best ? `${whole(best[key])} ${unit}, ${best.proxy}` : '–',
    ]
  }

  return markdownTable(
    ['', 'Aries', 'best rival'],
    [
      [
        `${link('A year of trouble', 'availability.md#a-year')}, as a model: outage of each of ${kinds.length} kinds of programs`,
        year(kinds),
        '–',
      ],
      ['The same for answers that stream for 40 s', year(['streams']), '–'],
      [
        `${link('Overload', 'overload.md')} of 145 %, with a latency target: failed`,
        missed('Aries with latencyTargetMs'),
        `${missed('HAProxy')}, HAProxy with limits set by hand`,
      ],
      [
        `${link('Maintenance', 'availability.md')} of a front: of 10,000 WebSockets to workers without TLS, the mean number closed`,
        closed('Aries'),
        `${closed('HAProxy with keepalived')}, HAProxy with keepalived`,
      ],
      [
        `${link('Scaling', 'scaling.md#equal-nodes')}: workers on 8 nodes of 0.15 cores`,
        `${times.toFixed(1)} × one node`,
        '–',
      ],
      [
        `${link('CPU', 'comparison.md')} for an HTTPS request at full load`,
        ...site('fullCpuUs', 'µs'),
      ],
      [`${link('Memory', 'comparison.md')} of a front`, ...site('memoryMb', 'MiB')],
    ],
  )
}
