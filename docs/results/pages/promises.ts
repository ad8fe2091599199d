/** The table of the README: one figure for each promise, beside that of the best rival. */
import type { SickRow } from '../../../loadtest/availability/sick-machine.ts'
import { type Result, rivalsOf } from '../../../loadtest/balance/real/results.ts'
import type { AvailabilityRow } from '../../../loadtest/bench-availability.ts'
import type { PlannedRow } from '../../../loadtest/bench-handover.ts'
import type { Row as PeersRow } from '../../../loadtest/bench-peers.ts'
import type { BesideRow } from '../../../loadtest/overload/beside-haproxy.ts'
import type { SiteRow } from '../../../loadtest/site/rows.ts'
import { markdownTable } from '../../reference/pages/markdown.ts'
import { Results, rangeOf, whole } from './published.ts'

type Cells = [ours: string, theirs: string]

const link = (text: string, page: string): string => `[${text}](docs/results/${page})`

export function promisesTable(folder: string): string {
  const find = <Row>(name: string, what: string, isIt: (row: Row) => boolean) =>
    new Results<Row>(folder, name).newest(what, isIt)

  const balance = (situation: string, key: 'p99Ms' | 'failed', unit: string): Cells => {
    const { scores } = find<Result>('balance', situation, ({ name }) => name === situation).row
    const [best] = rivalsOf(scores).toSorted((a, b) => a[key] - b[key])
    const rival = best!.name === 'nginx' ? 'nginx' : 'HAProxy'
    return [`${whole(scores[0]![key])}${unit}`, `${whole(best![key])}${unit}, ${rival}`]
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
  const outage = (system: string): string => {
    const isIt = (row: AvailabilityRow): boolean =>
      row.system === system && row.event.startsWith('power cut') && row.traffic === 'upstream GET'
    const { rows } = find('availability', `a power cut of ${system}`, isIt).report
    return `${(Math.max(...rows.filter(isIt).map(({ outageMs }) => outageMs)) / 1_000).toFixed(1)} s`
  }
  const sick = (system: string): string => {
    const isIt = (row: SickRow): boolean => row.part === 'sickness' && row.system === system
    const { rows } = find('availability', `a sick machine for ${system}`, isIt).report
    return `${rangeOf(
      rows.filter(isIt).map(({ badPercent }) => badPercent),
      0,
    )} %`
  }
  const isBad = ({ kind }: { kind: string; failed: number }): boolean => kind === 'bad'
  const badRelease = find('trials', 'a bad release', isBad).row
  const move = (system: 'aries' | 'rivet'): string => {
    const of = (key: string) => find<PeersRow>('peers', key, (row) => row.key === key).row[system]!
    return `${whole(of('gapMs'))} ms; ${whole(of('movedSockets'))}`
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
        `${link('Unequal servers', 'balancing.md')}, no tuning: p99`,
        ...balance('sizes', 'p99Ms', ' ms'),
      ],
      [
        `${link('One server of eight fails', 'balancing.md')}, no tuning: failed requests`,
        ...balance('broken', 'failed', ''),
      ],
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
        `${link('Power cut', 'availability.md')} of a front: how long your servers are unreachable`,
        `${outage('lan')} with the recommended preset \`lan\`, ${outage('local')} by default`,
        `${outage('haproxy')}, HAProxy with keepalived`,
      ],
      [
        `${link('A sick machine', 'availability.md#a-sick-machine')} of three, with a bad network or a missing file: failed or late requests after 15 s`,
        `${sick('lan')}; ${sick('lan, warn')} if it stayed in service`,
        '–',
      ],
      [
        `${link('A bad release', 'availability.md#releases-on-trial')} that always throws: failed requests until its trial has undone it`,
        whole(badRelease.failed),
        '–',
      ],
      [
        `${link('Live move', 'comparison.md')}: pause; closed of 20 WebSockets`,
        move('aries'),
        `${move('rivet')}, Rivet`,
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
