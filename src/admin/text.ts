import { stripVTControlCharacters, styleText } from 'node:util'
import { formatAddress } from '../base/address.ts'
import { formatWorkerId } from '../base/identity.ts'
import { compareNaturally } from '../base/natural-order.ts'
import { moduleName } from '../config/module-name.ts'
import { listOf, positionOf, urlsOf } from '../config/routes.ts'
import type { WantedValue } from '../config/schema/routes.ts'
import type { Backend, Route } from '../config/schema.ts'
import { isRegexPath } from '../config/text/key-parts.ts'
import type { CandidateCost, Decision } from '../placement/types.ts'
import { exitCodeOfJob, type JobInfo } from '../wire/job.ts'
import type {
  MoveReport,
  NodeStatusInfo,
  ReachedLimit,
  WorkerDetail,
  WorkerInfo,
  WorkerTraffic,
} from '../wire/rpc.ts'
import type { ClusterInfo, ClusterMember, RouteInfo } from './api.ts'

const CONTROL = /[\p{Cc}\u2028\u2029]/gu

/** Replaces control characters in untrusted text. They could control the terminal. */
export function harmless(text: string): string {
  return text.replace(CONTROL, (letter) => (letter === '\n' ? letter : '?'))
}

export interface Column<Row> {
  readonly title: string
  readonly cell: (row: Row, index: number) => string | number
  readonly right?: boolean
  /** Maximum width in characters. Longer cells are shortened in the middle. */
  readonly widthMax?: number
}

/** Columns for rows that are lists of texts. */
export function columnsOf(titles: readonly string[]): Column<readonly string[]>[] {
  return titles.map((title, i) => ({ title, cell: (row) => row[i] ?? '' }))
}

/** Rows under their titles, aligned, two spaces apart, without trailing spaces. */
export function table<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  { plain = false }: { readonly plain?: boolean } = {},
): string {
  const clean = rows.map((row, i) =>
    columns.map(({ cell, widthMax }) =>
      shorten(harmless(String(cell(row, i))).replaceAll('\n', ' '), widthMax),
    ),
  )
  const widths = columns.map((column, index) =>
    Math.max(column.title.length, ...clean.map((row) => widthOf(row[index]!))),
  )
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, index) => {
        const pad = ' '.repeat(Math.max(0, widths[index]! - widthOf(cell)))
        return columns[index]?.right ? pad + cell : cell + pad
      })
      .join('  ')
      .trimEnd()
  const titles = line(columns.map((column) => column.title))
  return [...(titles === '' ? [] : [plain ? titles : bold(titles)]), ...clean.map(line)].join('\n')
}

/** Bold, unless the terminal does not support it or NO_COLOR is set. */
export function bold(text: string): string {
  return styleText('bold', text, { stream: process.stdout })
}

function shorten(text: string, widthMax = Number.POSITIVE_INFINITY): string {
  if (text.length <= widthMax) return text
  const half = widthMax / 2
  return `${text.slice(0, half)}…${text.slice(1 - half)}`
}

function widthOf(text: string): number {
  return stripVTControlCharacters(text).length
}

/** Fronts first; n10 after n9. */
export function byRoleAndId(a: ClusterMember, b: ClusterMember): number {
  if (a.role !== b.role) return a.role === 'front' ? -1 : 1
  return compareNaturally(a.id, b.id)
}

export function adminAddressOf({
  host,
  adminHost = host,
  adminPort,
}: Pick<ClusterMember, 'host' | 'adminHost' | 'adminPort'>): string {
  return formatAddress(adminHost, adminPort)
}

/** Used and available cores, and memory. */
export function cpuOf({ load }: ClusterMember): string {
  return load ? `${load.cpu.toFixed(2)}/${load.cpuCapacity.toFixed(1)}` : '-'
}

export function memoryOf({ load }: ClusterMember): string {
  return load ? `${bytes(load.memoryBytes)}/${bytes(load.memoryBytesMax)}` : '-'
}

export function workersOf({ role, workers }: ClusterMember): string {
  return role === 'front' ? '-' : String(workers)
}

/** State in gossip, with draining and cordoned. */
export function stateOf(member: ClusterMember): string {
  const own = member.joined ? `${member.state}, joined` : member.state
  const state = member.sickness ? `${own}, sick` : own
  if (member.draining) return `${state}, draining`
  return member.cordoned ? `${state}, cordoned` : state
}

/** All notes, each prefixed with the id of the member that reports it. The asked member may have notes of its own. */
export function notesOf(
  cluster: Pick<ClusterInfo, 'notes'> & Partial<Pick<ClusterInfo, 'members' | 'routes'>>,
  statuses: readonly (StoreSpeed &
    Pick<
      NodeStatusInfo,
      | 'id'
      | 'notes'
      | 'limits'
      | 'storeOutage'
      | 'risks'
      | 'storeStandbyMissingSinceMs'
      | 'codeWarnings'
      | 'scheduleWarnings'
      | 'traffic'
    >)[],
): string[] {
  const own = cluster.notes.filter((note) => !statuses.some(({ notes }) => notes.includes(note)))
  const ofMembers = statuses.flatMap(({ id, notes, codeWarnings = [], limits = [] }) =>
    [...notes, ...codeWarnings, ...limitWarnings(limits)].map((note) => `${id}: ${note}`),
  )
  const sick = (cluster.members ?? []).flatMap(sicknessWarnings)
  return [
    ...routeWarnings(cluster.routes ?? [], statuses),
    ...outageWarnings(statuses),
    ...oneCopyWarnings(statuses),
    ...monitorWarnings(statuses),
    ...slowStoreWarnings(statuses),
    ...sick,
    ...new Set(statuses.flatMap(({ scheduleWarnings = [] }) => scheduleWarnings)),
    ...own,
    ...ofMembers,
  ]
}

const FAILING_ROUTES_MAX = 5

function routeWarnings(
  routes: readonly RouteInfo[],
  statuses: readonly Pick<NodeStatusInfo, 'id' | 'traffic'>[],
): string[] {
  const all = statuses.flatMap(({ id, traffic = {} }) =>
    Object.entries(traffic).flatMap(([row, { failing }]) =>
      failing ? { id, row, ...failing } : [],
    ),
  )
  const lines = Array.from(
    Map.groupBy(all, ({ row }) => row),
    ([row, fronts]) => {
      const sum = (field: 'requests' | 'errors' | 'gaveUp'): number =>
        fronts.reduce((total, each) => total + each[field], 0)
      const route = routes.find((each) => each.row === row)
      const time = age(Math.max(...fronts.map(({ withinMs }) => withinMs)))
      const ends = [
        sum('errors') > 0 && `${sum('errors')} got an error`,
        sum('gaveUp') > 0 && `${sum('gaveUp')} clients gave up waiting`,
      ]
      const cause =
        sum('gaveUp') >= sum('errors')
          ? 'its servers hang, or are overloaded'
          : 'see `aries logs` and `aries explain --requests`'
      return `${fronts.map(({ id }) => id).join(', ')}: route ${route ? routeText(route) : row} fails: of ${sum('requests')} requests in the last ${time}, ${ends.filter(Boolean).join(' and ') || 'none has been answered'}; ${cause}`
    },
  )
  const more = lines.length - FAILING_ROUTES_MAX
  return more > 1 ? [...lines.slice(0, FAILING_ROUTES_MAX), `${more} more routes fail`] : lines
}

/** `shop.example/orders (POST)` */
export function routeText({ host = '', path, conditions }: RouteInfo): string {
  return `${host}${path}${conditions ? ` (${conditions.join(', ')})` : ''}`
}

const SICKNESS_WORDS = {
  sick: 'is sick',
  out: 'is sick, and has left service for a while',
  returning: 'was sick, and now gets a little work to test whether it has recovered',
}

function sicknessWarnings({ id, role, sickness }: ClusterMember): string[] {
  if (sickness === undefined) return []
  const evidence =
    sickness.evidence ??
    'its requests are much slower, or fail much more often, than the requests of other members'
  return [`${id}: this ${role} ${SICKNESS_WORDS[sickness.state]}: ${evidence}`]
}

const WORKERS_IN_OUTAGE = {
  reading: 'answer only reads',
  paused: 'are paused and keep their connections',
  closed: 'are closed',
}

/** One line for all nodes in the same state. Their own warnings have the reasons. */
function outageWarnings(statuses: readonly Pick<NodeStatusInfo, 'id' | 'storeOutage'>[]): string[] {
  const outages = statuses.flatMap(({ id, storeOutage }) =>
    storeOutage ? { id, ...storeOutage } : [],
  )
  return Array.from(
    Map.groupBy(outages, ({ workers }) => workers),
    ([workers, nodes]) => {
      const ids = nodes.map(({ id }) => id).join(', ')
      const time = age(Math.min(...nodes.map(({ ageMs }) => ageMs)))
      return `the store has been away for ${time}: workers on ${ids} ${WORKERS_IN_OUTAGE[workers]}; tasks and upstreams are served; check the store and the network to it`
    },
  )
}

function oneCopyWarnings(
  statuses: readonly Pick<NodeStatusInfo, 'storeStandbyMissingSinceMs'>[],
): string[] {
  const timesMs = statuses.flatMap(({ storeStandbyMissingSinceMs: sinceMs }) => sinceMs ?? [])
  if (timesMs.length === 0) return []
  const since = new Date(Math.min(...timesMs)).toISOString().slice(0, 19).replace('T', ' ')
  return [
    `the store has had no synchronous standby since ${since} UTC: new writes are certain to be only on the primary's disk; bring the standby back, or see "When the store has no standby" in docs/reference/stores.md`,
  ]
}

/** Of the risks, only this one is a fault that has no other warning. */
function monitorWarnings(statuses: readonly Pick<NodeStatusInfo, 'risks'>[]): string[] {
  const risk = statuses.flatMap(({ risks = [] }) => risks).find(({ cause }) => cause === 'monitor')
  if (risk === undefined) return []
  return [
    `${risk.words}, so the standby may not take over; bring that machine back, or see "The loss of a machine" in docs/reference/stores.md`,
  ]
}

/** Undefined: no node has judged it. */
export function survivalText(
  statuses: readonly Pick<NodeStatusInfo, 'risks' | 'ready'>[],
): string | undefined {
  const judges = statuses.filter(({ risks }) => risks)
  // A node that is not ready may lack the store, or be cut off.
  const { risks } = judges.find(({ ready }) => ready) ?? judges[0] ?? {}
  if (risks === undefined) return undefined
  const known = risks.filter(({ cause }) => cause !== 'unknown')
  const reasons = (known.length > 0 ? known : risks).map(({ words }) => words).join('; ')
  const answer = reasons ? `${known.length > 0 ? 'no' : 'unknown'}, because ${reasons}` : 'yes'
  return `Survives the loss of any one machine: ${answer}`
}

type StoreSpeed = Pick<NodeStatusInfo, 'commitMs' | 'oldSnapshot'>

/** A distant store may always need tens of milliseconds, so the lower limit counts only if there is a likely cause. */
const SLOW_COMMIT_MS = { always: 100, withOldSnapshot: 20 }

/** A node that is slow by itself is reported as sick. */
function slowStoreWarnings(statuses: readonly StoreSpeed[]): string[] {
  const timesMs = statuses.flatMap(({ commitMs }) => commitMs ?? [])
  const snapshot = statuses.find(({ oldSnapshot }) => oldSnapshot)?.oldSnapshot
  const quickestMs = Math.min(...timesMs)
  const limitMs = snapshot ? SLOW_COMMIT_MS.withOldSnapshot : SLOW_COMMIT_MS.always
  if (timesMs.length === 0 || quickestMs < limitMs) return []
  const slow = `the store is slow for all nodes that write: a typical commit takes ${milliseconds(quickestMs)} or more`
  if (!snapshot) return [`${slow}; check its disk, CPU, network and standby`]
  const { holder, transactions, ageMs } = snapshot
  const held = ageMs === undefined ? count(transactions, 'transaction') : age(ageMs)
  return [
    `${slow}; ${holder} has held a snapshot for ${held}, which keeps old versions of rows and slows commits; end that transaction if you can`,
  ]
}

/** A limit is shown for this long after it was last reached. */
const LIMIT_SHOWN_MS = 15 * 60_000

function limitWarnings(limits: readonly ReachedLimit[]): string[] {
  return limits
    .filter(({ ageMs }) => ageMs < LIMIT_SHOWN_MS)
    .map(
      ({ limit, count: times, ageMs, message }) =>
        `limit ${limit} was reached ${count(times, 'time')}, last ${age(ageMs)} ago: ${message}`,
    )
}

export function moveText(report: MoveReport): string {
  const { from, to, fromEpoch, toEpoch } = report
  const name = formatWorkerId(report)
  if (fromEpoch === toEpoch) return `${name} is already on ${to}: nothing to do`
  const phases = report.phases.map(({ name: phase, ms }) => `${phase} ${milliseconds(ms)}`)
  const carried = `${count(report.sessions, 'session')}, ${count(report.carried, 'waiting request')}`
  return [
    // A deploy or the balancing of hosts moves workers within a node.
    from === to
      ? `${name} moved to ${report.isForBalance ? 'another' : 'a newer'} process of ${to}`
      : `${name} moved from ${from} to ${to}`,
    `  epoch    ${fromEpoch} to ${toEpoch}`,
    `  carried  ${bytes(report.bytes)}, ${carried}`,
    `  phases   ${phases.join(', ')}`,
    `  stall    ${milliseconds(report.stallMs)}, including ${milliseconds(report.commitMs)} for the store`,
  ].join('\n')
}

/** No column while the workers of each node share one host. */
export function hostColumn(workers: readonly WorkerInfo[]): Column<WorkerInfo>[] {
  const lastHosts = new Map(workers.map(({ node, host }) => [node, host]))
  const isShown = workers.some(({ node, host }) => host !== lastHosts.get(node))
  return isShown ? [{ title: 'HOST', right: true, cell: ({ host }) => host ?? '-' }] : []
}

export function workerNotes(worker: WorkerInfo): string[] {
  const { asleep, frozen, vacant, quarantined, cannotMove } = worker
  const notes = [
    asleep && 'asleep',
    worker.released && 'released: asleep, and kept only in the store',
    frozen && 'frozen',
    vacant && 'has no state, only stored replies for Idempotency-Key',
    quarantined &&
      'quarantined: a host process crashed while this worker ran, so the worker has its own process for now',
    cannotMove,
  ]
  return notes.filter((note) => typeof note === 'string')
}

/** Where a worker lives, and the decisions that placed it there. */
export function explainText(detail: WorkerDetail): string {
  const { node, epoch, decision, earlier = [], lastMove, cannotMove, standby, traffic } = detail
  const lines = [`${formatWorkerId(detail)} lives on ${node} under epoch ${epoch}`]
  if (standby) lines.push(`its standby is on ${standby}`)
  if (cannotMove) lines.push(`it cannot move now: ${harmless(cannotMove)}`)
  for (const one of traffic ?? []) lines.push(trafficLine(one))
  lines.push(
    '',
    ...(decision
      ? decisionLines(decision)
      : [
          'no decision about it is recorded: the node has no record of why the worker was placed here',
        ]),
  )
  for (const one of earlier) lines.push('', ...decisionLines(one, 'before'))
  if (lastMove) lines.push('', 'last move', moveText(lastMove))
  return lines.join('\n')
}

function trafficLine(traffic: WorkerTraffic): string {
  const { node, address, messagesPerSecond, bytesPerSecond } = traffic
  const peer = traffic.with ?? (node === undefined ? 'fronts' : 'tasks')
  const at = node ?? address ?? 'an unknown place'
  const rate = `${messagesPerSecond.toFixed(1)}/s, ${bytes(bytesPerSecond)}/s`
  return `it talks to ${harmless(peer)} on ${harmless(at)}: ${rate}`
}

function decisionLines(decision: Decision, which = 'last decision'): string[] {
  const { why, by, chosen, atMs, candidates, failure } = decision
  const columns: readonly Column<CandidateCost>[] = [
    { title: 'NODE', cell: ({ id }) => id },
    { title: 'COST', right: true, cell: ({ cost }) => cost.toFixed(3) },
    { title: 'MARGINAL', right: true, cell: ({ marginal }) => marginal.toFixed(4) },
    { title: 'PLACE', right: true, cell: ({ place }) => place?.toFixed(4) ?? '' },
    { title: 'NEWS', right: true, cell: ({ loadAgeMs }) => `${milliseconds(loadAgeMs)} old` },
    { title: '', cell: ({ id, excluded }) => excluded ?? (id === chosen ? 'chosen' : '') },
  ]
  return [
    `${which}: ${why}, by ${by}, ${ageSince(atMs)} ago; chosen: ${chosen ?? 'none'}`,
    ...(failure === undefined ? [] : [`it failed: ${harmless(failure)}`]),
    table(columns, candidates),
  ]
}

const JOB_COLUMNS: readonly Column<JobInfo>[] = [
  { title: 'JOB', cell: ({ id }) => id },
  { title: 'STATE', cell: ({ state }) => state },
  { title: 'NODE', cell: ({ node }) => node ?? '-' },
  { title: 'PRIORITY', right: true, cell: ({ priority }) => priority },
  {
    title: 'SINCE',
    right: true,
    cell: (job) => ageSince(job.endedMs ?? job.startedMs ?? job.queuedMs),
  },
  { title: 'CPU', right: true, cell: ({ usage }) => usage?.cpu.toFixed(2) ?? '-' },
  { title: 'MEMORY', right: true, cell: ({ usage }) => (usage ? bytes(usage.memoryBytes) : '-') },
  { title: 'EXIT', right: true, cell: exitText },
  { title: 'MODULE', widthMax: 60, cell: ({ module }) => module },
  { title: 'NOTE', cell: jobNote },
]

export function jobsText(jobs: readonly JobInfo[], { all }: { readonly all?: boolean }): string {
  if (jobs.length > 0) return table(JOB_COLUMNS, jobs)
  return all ? 'there are no jobs' : 'no job is running; --all shows ended jobs'
}

function jobNote({ kind, runs, why }: JobInfo): string {
  return [kind, runs > 1 && `run ${runs}`, why].filter(Boolean).join('; ')
}

function exitText({ state, exitCode, signal }: JobInfo): string {
  if (signal !== null) return `${signal} (${exitCodeOfJob({ exitCode, signal })})`
  if (exitCode !== null) return String(exitCode)
  return state === 'ended' || state === 'lost' ? '?' : '-'
}

// Descriptions of routes: which requests they match, and where these go.

/** One line for each route. The first route that matches a request handles it. */
export function routesTable(routes: readonly Route[]): string {
  const columns: readonly Column<Route>[] = [
    { title: '', right: true, cell: positionOf },
    { title: 'REQUESTS', widthMax: 90, cell: requestsText },
    { title: 'GO TO', widthMax: 50, cell: targetText },
  ]
  return table(columns, routes)
}

/** `all below /api/ at shop.example, by GET, HEAD or POST` */
export function requestsText({
  path,
  host,
  scheme,
  methods,
  listener,
  headers,
  cookies,
  query,
}: Route): string {
  const text = (value: WantedValue): string =>
    typeof value === 'string' ? value : `~${value.regex}`
  const conditions = [
    ...Object.entries(headers ?? {}).map(([name, value]) =>
      value === '*' ? `a header ${name}` : `${name}: ${text(value)}`,
    ),
    ...Object.keys(cookies ?? {}).map((name) => `a cookie ${name}`),
    ...Object.entries(query ?? {}).map(([name, value]) =>
      value === '*' ? `a parameter ${name}` : `?${name}=${text(value)}`,
    ),
  ]
  return [
    host === undefined ? pathText(path) : `${pathText(path)} at ${hostText(host)}`,
    ...(listener === undefined ? [] : [`on ${orList(listOf(listener))}`]),
    ...(methods === undefined ? [] : [`by ${orList(withHead(methods))}`]),
    ...(scheme === undefined ? [] : [`over ${scheme}`]),
    ...(conditions.length === 0 ? [] : [`with ${conditions.join(' and ')}`]),
  ].join(', ')
}

/** Routes for GET also match HEAD. */
function withHead(methods: readonly string[]): readonly string[] {
  if (!methods.includes('GET') || methods.includes('HEAD')) return methods
  return methods.flatMap((method) => (method === 'GET' ? ['GET', 'HEAD'] : [method]))
}

function pathText(path: string): string {
  if (isRegexPath(path)) return path
  if (path === '/*') return 'every path'
  return path.endsWith('/*') ? `all below ${path.slice(0, -1)}` : path
}

function hostText(host: string): string {
  return host.startsWith('*.') ? `any host under ${host.slice(2)}` : host
}

function orList(words: readonly string[]): string {
  return words.length < 2 ? words.join('') : `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`
}

/** `task hello`, `http://10.0.0.1:8080 and 2 more` */
export function targetText(route: Route): string {
  if ('task' in route) return `task ${moduleName(route.task)}`
  if ('worker' in route) return `worker ${moduleName(route.worker)}`
  if ('files' in route) {
    const isOneFile = route.rewrite === `/${encodeURIComponent(route.index)}`
    return isOneFile ? `file ${route.files}/${route.index}` : `files in ${route.files}`
  }
  if ('redirect' in route) return `${route.status} to ${route.redirect}`
  if ('respond' in route) return `respond ${route.respond.status}`
  return backendText(route)
}

export function backendText({ backend, program, upstreams }: Backend): string {
  if (program) return `command ${program.name}`
  if (backend !== undefined) return `backend ${backend}`
  const [first = '', ...others] = upstreams.flatMap(urlsOf)
  return others.length === 0 ? first : `${first} and ${others.length} more`
}

const BYTE_UNITS = ['B', 'kB', 'MB', 'GB', 'TB']

/** Units are powers of 1000: `1.2 MB`. */
export function bytes(size: number): string {
  let value = size
  let unit = 0
  while (value >= 999.5 && unit < BYTE_UNITS.length - 1) {
    value /= 1000
    unit++
  }
  return `${unit === 0 || value >= 99.5 ? Math.round(value) : value.toFixed(1)} ${BYTE_UNITS[unit]}`
}

/** A short duration: `0.35 ms`, `12 ms`, `1.2 s`. */
export function milliseconds(ms: number): string {
  if (ms >= 1000) return `${(ms / 1000).toFixed(1)} s`
  return ms >= 10 ? `${Math.round(ms)} ms` : `${ms.toFixed(2)} ms`
}

/** A longer duration: `45s`, `12m`, `3h 20m`, `4d 2h`. */
export function age(ms: number): string {
  const seconds = Math.floor(ms / 1000)
  if (seconds < 60) return `${seconds}s`
  const minutes = Math.floor(seconds / 60)
  if (minutes < 60) return `${minutes}m`
  const hours = Math.floor(minutes / 60)
  if (hours < 24) return `${hours}h ${minutes % 60}m`
  return `${Math.floor(hours / 24)}d ${hours % 24}h`
}

/** Time since `atMs`. Never negative, because the other clock may be slightly ahead. */
export function ageSince(atMs: number): string {
  return age(Math.max(0, Date.now() - atMs))
}

export function percent(part: number): string {
  return `${(part * 100).toFixed(part < 0.1 ? 1 : 0)}%`
}

export function rateText(perSecond: number): string {
  return perSecond.toFixed(perSecond < 10 ? 1 : 0)
}

/** A target counts a request at its start and the failure at its end, so `part` may exceed `whole`. */
export function shareText(part: number, whole: number): string {
  return part + whole === 0 ? '-' : percent(part / Math.max(part, whole))
}

export function copiesText(n: number): string {
  return n === 1 ? '1 copy' : `${n} copies`
}

/** `1 node`, `3 nodes` */
export function count(n: number, noun: string): string {
  return `${n} ${noun}${n === 1 ? '' : 's'}`
}
