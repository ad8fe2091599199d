/** The figures of the benchmarks `peers`, `front`, `sql`, `examples` and `moves`. */
import type { Row as Example } from '../../../../loadtest/bench-examples.ts'
import type { Row as Forwarding } from '../../../../loadtest/bench-front.ts'
import type { Row as Moves } from '../../../../loadtest/bench-moves.ts'
import type { Row as Peers } from '../../../../loadtest/bench-peers.ts'
import type { Row as Writes } from '../../../../loadtest/keyed-writes.ts'
import type { Killed } from '../../../../loadtest/moves/killed.ts'
import type { Summary } from '../../../../loadtest/rounds.ts'
import { figuresTable } from '../markdown.ts'
import { cellOf, originsOf, type Published, Results, rangeOf, whole } from './published.ts'

const seconds = (ms: number): string => (ms / 1_000).toFixed(ms < 10_000 ? 1 : 0)
const tenths = (value: number): string => value.toFixed(1)
/** Runs differ by more than the further digits. */
const rough = (value: number): string => whole(Number(value.toPrecision(value < 10_000 ? 2 : 3)))

const PEERS: Record<Peers['key'], readonly [string, (value: number) => string, string?]> = {
  startMs: ['start until the first answer', seconds, 's'],
  oneMb: ['memory (PSS) with 1 object', whole, 'MB'],
  manyMb: ['memory with 1,000 objects', whole, 'MB'],
  onePerSecond: ['durable writes a second, 1 object', rough],
  manyPerSecond: ['durable writes a second, 1,000 objects', rough],
  userUs: ['… CPU for one in user space', rough, 'µs'],
  kernelUs: ['… and in the kernel', rough, 'µs'],
  againMs: ['process killed with `kill -9`: its objects answer again after', seconds, 's'],
  killedSockets: ['… and of 20 open WebSockets are closed', whole],
  gapMs: ['object moved while in use: longest gap', whole, 'ms'],
  movedSockets: ['… and of 20 open WebSockets are closed', whole],
}

/** All of one run, because only that compares. */
export function peersParts(folder: string) {
  const { report } = new Results<Peers>(folder, 'peers').newest('rows', () => true)
  const line = (key: Peers['key']): string[] => {
    const [title, text, unit] = PEERS[key]
    const row = report.rows.find((one) => one.key === key)
    const cell = (name: keyof Peers): string => cellOf(row, name, text, unit)
    return [title, cell('aries'), cell('rivet'), key === 'gapMs' ? 'cannot move' : cell('workerd')]
  }
  const { aries, setup: { rivet = '', workerd = '' } = {} } = report
  const titles = ['', `Aries ${aries}`, `Rivet ${rivet}`, `workerd ${workerd}`]
  const headline = ['manyPerSecond', 'gapMs', 'againMs', 'killedSockets'] as const
  return {
    table: [
      figuresTable([titles, ...report.rows.map(({ key }) => line(key))]),
      originsOf([report]),
    ],
    headline: [figuresTable([['', 'Aries', 'Rivet', 'workerd'], ...headline.map(line)])],
  }
}

const CASES = {
  small: 'small request',
  'WebSocket echo': 'WebSocket message',
  TLS: 'with TLS',
  h2: 'HTTP/2 with TLS',
} as const

/** Each file is a machine. */
export function frontParts(folder: string) {
  const results = new Results<Forwarding>(folder, 'front')
  const { reports } = results
  const find = ({ rows }: Published<Forwarding>, name: string, proxy: string) =>
    rows.find((row) => row.case === name && row.proxy === proxy)
  const hasRing = ({ setup }: Published<Forwarding>): boolean => setup?.['sockets'] === 'io_uring'
  const onRing = (report: Published<Forwarding>, name: string): Summary<Forwarding> | undefined =>
    hasRing(report) ? find(report, name, 'aries') : undefined
  const ratios = reports.map((report) => [
    report.file,
    ...[
      ...Object.keys(CASES).map((name) => onRing(report, name)),
      find(report, 'small', hasRing(report) ? "aries on Node's sockets" : 'aries'),
    ].map((row) => cellOf(row, 'timesHaproxy', tenths)),
  ])
  const splits = reports.flatMap((report) =>
    ['aries', 'haproxy', 'nginx'].flatMap((proxy) => {
      const rows = Object.keys(CASES).map((name) => find(report, name, proxy))
      if (rows.every((row) => row?.userUs === undefined)) return []
      const cells = rows.map((row) =>
        row ? `${tenths(row.userUs)} + ${tenths(row.kernelUs)}` : '–',
      )
      return [[report.file, proxy, ...cells]]
    }),
  )
  const range = (name: keyof typeof CASES): string => {
    results.newest(`the case ${name}`, (row) => row.case === name && row.proxy === 'aries')
    const rows = reports.map((report) => onRing(report, name))
    return rangeOf(
      rows.flatMap((row) => row?.timesHaproxy ?? row?.spread?.timesHaproxy ?? []),
      1,
    )
  }
  const titles = Object.values(CASES)
  return {
    table: [
      figuresTable([['machine', ...titles, 'small, without io_uring'], ...ratios]),
      ...(splits.length === 0
        ? []
        : [
            'CPU in µs, in user space + in the kernel:',
            figuresTable([['machine', 'proxy', ...titles], ...splits]),
          ]),
      originsOf(reports),
    ],
    headline: [
      `For plain HTTP, a front on Linux needs ${range('small')} times the CPU of HAProxy, depending on the machine. For HTTPS it needs
${range('TLS')} times as much, and for HTTP/2 ${range('h2')} times ([figures](docs/reference/comparison.md#a-front-beside-haproxy)).`,
    ],
  }
}

export function otherParts(folder: string): string[] {
  const isMany = (row: Writes, contender: string): boolean =>
    row.case === '1,000 keys' && row.contender === contender
  const sql = new Results<Writes>(folder, 'sql').newest('the case "1,000 keys"', (row) =>
    isMany(row, 'Aries on SQLite'),
  )
  const workerd = sql.report.rows.find((row) => isMany(row, 'workerd'))
  const examples = new Results<Example>(folder, 'examples').newest('rows', () => true)
  const lines = (key: keyof Example): string =>
    examples.report.rows.map((row) => row[key]).join(' · ')
  const moves = new Results<Moves>(folder, 'moves').newest(
    'the size "SQL 1 GB"',
    (row) => row.state === 'SQL 1 GB' && 'stallP50Ms' in row,
  )
  return [
    figuresTable([
      ['', 'Aries', 'others'],
      [
        'durable inserts a second into 1,000 [databases](../guides/sql.md)',
        cellOf(sql.row, 'perSecond', rough),
        `workerd: ${cellOf(workerd, 'perSecond', rough)}`,
      ],
      [
        'lines of a chat room · an assistant that lose no message when their process is killed',
        lines('aries'),
        `Durable Objects: ${lines('objects')}, of which ${examples.row.client} are for clients`,
      ],
      [
        'a database of 1 GB moves between two nodes of one machine in',
        cellOf(moves.row, 'totalP50Ms', seconds, 's'),
        '–',
      ],
      ['… and the worker pauses for', cellOf(moves.row, 'stallP50Ms', tenths, 'ms'), '–'],
    ]),
    originsOf([sql.report, examples.report, moves.report]),
  ]
}

export function killedParts(folder: string): string[] {
  const results = new Results<Killed>(folder, 'moves')
  const found = ['a host process', 'a node'].map((what) =>
    results.newest(`the kills of ${what}`, ({ killed }) => killed === what),
  )
  const rows = found.map(({ row }) => [
    row.killed,
    cellOf(row, 'p50Ms', whole, 'ms'),
    cellOf(row, 'p99Ms', whole, 'ms'),
  ])
  return [
    figuresTable([['killed', 'p50', 'p99'], ...rows]),
    originsOf(found.map((one) => one.report)),
  ]
}
