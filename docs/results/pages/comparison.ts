/** The figures of the benchmarks `peers`, `front`, `sql`, `tasks`, `objects`, `examples` and `moves`. */
import type { Row as Example } from '../../../loadtest/bench-examples.ts'
import type { Row as Forwarding } from '../../../loadtest/bench-front.ts'
import type { Row as Moves } from '../../../loadtest/bench-moves.ts'
import type { Row as Peers } from '../../../loadtest/bench-peers.ts'
import type { Row as Tasks } from '../../../loadtest/bench-tasks.ts'
import type { Row as Writes } from '../../../loadtest/keyed-writes.ts'
import type { Killed } from '../../../loadtest/moves/killed.ts'
import { figuresTable } from '../../reference/pages/markdown.ts'
import { cellOf, originsOf, type Published, Results, whole } from './published.ts'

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
export function peersParts(folder: string): string[] {
  const { report } = new Results<Peers>(folder, 'peers').newest('rows', () => true)
  const line = (key: Peers['key']): string[] => {
    const [title, text, unit] = PEERS[key]
    const row = report.rows.find((one) => one.key === key)
    const cell = (name: keyof Peers): string => cellOf(row, name, text, unit)
    return [title, cell('aries'), cell('rivet'), key === 'gapMs' ? 'cannot move' : cell('workerd')]
  }
  const { aries, setup: { rivet = '', workerd = '' } = {} } = report
  const titles = ['', `Aries ${aries}`, `Rivet ${rivet}`, `workerd ${workerd}`]
  return [figuresTable([titles, ...report.rows.map(({ key }) => line(key))]), originsOf([report])]
}

/** The cases of `front` that the table of `site` lacks. */
const CASES = {
  'h2, 1 stream': 'CPU for a request by HTTP/2, one at a time, as a multiple of the other',
  TLS: '… by HTTP/1.1 with TLS',
  small: '… by HTTP/1.1 without TLS',
  'WebSocket echo': '… for a WebSocket message',
} as const

/** All of one run, because only that compares. */
function frontRows(report: Published<Forwarding>): string[][] {
  return Object.entries(CASES).map(([name, title]) => {
    const row = report.rows.find((one) => one.case === name && one.proxy === 'aries')
    return [title, cellOf(row, 'timesHaproxy', tenths), 'HAProxy']
  })
}

export function otherParts(folder: string): string[] {
  const { report: front } = new Results<Forwarding>(folder, 'front').newest('rows', () => true)
  const isMany = (row: Writes, contender: string): boolean =>
    row.case === '1,000 keys' && row.contender === contender
  const sql = new Results<Writes>(folder, 'sql').newest('the case "1,000 keys"', (row) =>
    isMany(row, 'Aries on SQLite'),
  )
  const workerd = sql.report.rows.find((row) => isMany(row, 'workerd'))
  const objects = new Results<Writes>(folder, 'objects').newest(
    'SQL in 1,000 objects',
    (row) => row.case === '1,000 objects, sql.exec' && row.contender === 'Aries',
  )
  const tasks = new Results<Tasks>(folder, 'tasks').newest(
    'the case "hello"',
    (row) => row.case === 'hello' && row.unit === 'requests/s',
  )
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
      ...frontRows(front),
      [
        'durable inserts a second into 1,000 [databases](../reference/sql.md)',
        cellOf(sql.row, 'perSecond', rough),
        `workerd: ${cellOf(workerd, 'perSecond', rough)}`,
      ],
      [
        'the same from a project with Durable Objects, as a multiple of the other',
        cellOf(objects.row, 'timesWorkerd', tenths),
        'workerd',
      ],
      [
        'requests a second to a task that says hello, as a multiple of the other',
        cellOf(tasks.row, 'compared', tenths),
        'nginx with two Node processes',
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
      [
        '… and the worker pauses for: median; p99',
        `${cellOf(moves.row, 'stallP50Ms', tenths, 'ms')}; ${cellOf(moves.row, 'stallP99Ms', whole, 'ms')}`,
        '–',
      ],
    ]),
    originsOf([front, sql.report, objects.report, tasks.report, examples.report, moves.report]),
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
