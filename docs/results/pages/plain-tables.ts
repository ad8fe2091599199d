/** Benchmarks whose rows are published as they are. */
import { figuresTable } from '../../reference/pages/markdown.ts'
import { cellOf, originsOf, Results, whole } from './published.ts'

/** The titles of the columns, by benchmark and key. */
const COLUMNS = {
  keys: {
    keys: 'keys',
    perSecond: 'new keys a second',
    frontMb: 'front, MiB',
    n1Mb: 'node 1, MiB',
    n2Mb: 'node 2, MiB',
    failed: 'failed',
  },
  sleepers: {
    sleepers: 'sleepers',
    deployS: 'deploy, s',
    drainS: 'drain, s',
    failoverS: 'failover, s',
  },
  hosts: {
    load: 'hosts and load',
    perSecond: 'requests a second',
    percent: '% of the ideal',
    p99Ms: 'p99, ms',
    failed: 'failed',
  },
  sizing: {
    process: 'process',
    restMb: 'MiB at rest',
    usedMb: 'after the loads',
    tasks: 'tasks',
    writes: 'writes',
    singleWrites: 'writes of one client',
  },
  ceiling: {
    workers: 'active workers',
    perSecond: 'writes a second',
    plainPerSecond: 'pgbench',
    perCpuSecond: 'writes for a second of CPU',
    plainPerCpuSecond: 'pgbench',
    times: '× pgbench',
  },
  backup: {
    store: 'store',
    scene: 'scene',
    p50Ms: 'median, ms',
    p99Ms: 'p99, ms',
    grownMb: 'growth, MiB',
  },
  outage: {
    size: 'outage',
    restarted: 'instances lost',
    closed: 'WebSockets closed',
    writesS: 'new writes after, s',
    echoesS: 'all waiting messages after, s',
  },
  ssh: {
    larger: 'the larger project',
    command: 'command',
    smallS: 'small, s',
    largeS: 'larger, s',
    moreS: 'more, s',
  },
  push: {
    project: 'project',
    change: 'change',
    storedS: 'stored, s',
    servedS: 'served, s',
    commandS: 'the command ends, s',
    commandMib: 'command, MiB',
    writerMib: 'writer, MiB',
    p99Ms: 'p99, ms',
    failed: 'failed',
  },
  'long-answers': {
    event: 'event',
    kind: 'source',
    eventS: 'the event takes, s',
    answers: 'long answers',
    bad: 'not whole',
    requests: 'short requests',
    failed: 'failed',
    slowestMs: 'slowest, ms',
  },
  hocuspocus: {
    document: 'the clients',
    clients: 'clients',
    edits: 'acknowledged edits',
    bad: 'lost',
    requests: 'requests',
    failed: 'failed',
    slowestMs: 'longest wait, ms',
  },
  commands: {
    copies: 'copies',
    proxy: 'proxy',
    perSecond: 'requests a second',
    percent: '% of the second proxy',
    cpuUs: 'CPU of the proxy for a request, µs',
    relayUs: 'of the relay, µs',
  },
  copies: {
    server: 'the server',
    copies: 'copies',
    perSecond: 'requests a second',
    peakPercent: 'from 30 s into the peak, %',
    reachedS: '90 % after, s',
    memoryPercent: 'memory, %',
    copiesMost: 'most copies',
    surplusS: 'too many for, s',
  },
  growth: {
    kind: 'workers hold',
    totalMb: 'MiB',
    moves: 'moves',
    deaths: 'hosts that died',
    failed: 'failed',
  },
  page: {
    member: 'the page of',
    workers: 'open workers',
    closed: 'without it, %',
    cost: 'for the page, %',
    othersCost: 'at another member, at most, %',
  },
  unequal: { placement: 'placement', perSecond: 'requests a second', percent: '% of the last' },
  processes: {
    placement: 'placement',
    perSecond: 'jobs a second',
    percent: '% of the best',
    restarts: 'restarts so far',
    most: 'of one process',
  },
  idle: { part: 'part', processes: 'processes', memoryMb: 'MiB (PSS)', percent: '% of a core' },
  scaling: { kind: 'route', nodes: 'nodes', perSecond: 'requests a second', times: '× one node' },
  troubles: {
    trouble: 'trouble',
    proxy: 'proxy',
    failed: 'failed',
    slowestMs: 'slowest success, ms',
    memoryMb: 'MiB',
  },
  'first-tasks': {
    warmUp: 'warm-up',
    firstMaxMs: 'slowest of the first 100 tasks, ms',
    laterMaxMs: 'of the next 100',
  },
}

const figure = (value: number): string =>
  value >= 100 || Number.isInteger(value) ? whole(value) : value.toFixed(1)

/** A table for each file of the benchmark, and its origin. */
export function plainTables(
  folder: string,
  name: keyof typeof COLUMNS,
  shown = <Row>(rows: readonly Row[]): readonly Row[] => rows,
): string[] {
  const results = new Results<Record<string, number>>(folder, name)
  results.newest('rows', () => true)
  const keys = Object.keys(COLUMNS[name])
  // A benchmark may have a second kind of rows, with a table of its own.
  const reports = results.reports.filter(({ rows }) => rows.some((row) => keys[0]! in row))
  return reports.flatMap((report) => [
    figuresTable([
      Object.values(COLUMNS[name]),
      ...shown(report.rows).map((row) => keys.map((key) => cellOf(row, key, figure))),
    ]),
    originsOf([report]),
  ])
}
