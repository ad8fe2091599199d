import { createHash } from 'node:crypto'
import { stripVTControlCharacters } from 'node:util'
import { toAriesError } from '../base/errors.ts'
import { formatWorkerId, parseWorkerId } from '../base/identity.ts'
import { nameOfRoute } from '../config/routes.ts'
import type { LoadVector } from '../gossip/types.ts'
import {
  COMPARE,
  type NodeStatusInfo,
  type WorkerDetail,
  type WorkerInfo,
  type WorkerOrder,
  type WorkersQuery,
} from '../wire/rpc.ts'
import type { StoredState } from '../wire/stored.ts'
import { addressRows } from './address-info.ts'
import type { ClusterInfo, ClusterMember, FrontInfo } from './api.ts'
import type { ClusterView } from './cluster-view.ts'
import { COPY_COLUMNS, copyRows } from './copy-rows.ts'
import { HOST_TITLES, hostRows } from './host-rows.ts'
import { Html, html, right, table } from './html.ts'
import { LATENCY_TARGET_TITLES, latencyTargetRows } from './latency-target-rows.ts'
import { LIVE, STYLE } from './page-assets.ts'
import { certificateTable, listenerTable } from './page-listeners.ts'
import { sumOf, TREND_TITLES, trends } from './page-traffic.ts'
import { absentFrom, partialWarning } from './partial.ts'
import { stateText } from './state-text.ts'
import {
  adminAddressOf,
  age,
  byRoleAndId,
  bytes,
  count,
  explainText,
  notesOf,
  percent,
  requestsText,
  stateOf,
  targetText,
  workerNotes,
} from './text.ts'
import type { UpstreamInfo } from './upstream-info.ts'
import { byBackend } from './upstream-info.ts'

export interface PageData {
  /** The member that was asked. */
  readonly self: string
  readonly cluster: ClusterInfo
  readonly statuses: readonly NodeStatusInfo[]
  readonly workers: readonly WorkerInfo[]
  /** The fronts that answered. */
  readonly fronts: readonly FrontInfo[]
  /** The warning that members are missing. */
  readonly partial?: string | undefined
  readonly routes: readonly PageRoute[]
  /** Whether the configuration has a worker class. */
  readonly hasWorkerClasses: boolean
  readonly query: WorkersQuery
  /** The worker that `?worker=` names, or an error message when it is not open. */
  readonly worker: WorkerDetail | string | undefined
  /** The state of that worker, or why it is not shown. */
  readonly state?: StoredState | string | undefined
}

interface PageRoute {
  /** See `nameOfRoute`. */
  readonly name: string
  /** A description of the requests that match, and one of their target. */
  readonly takes: string
  readonly goesTo: string
}

// The sections of the page, the most urgent first.

/** Workers shown in the box of their node: the busiest. */
const WORKERS_IN_BOX = 12
/** Utilization from which a bar changes its colour. */
const WARM = 0.7
const HOT = 0.9

function noteList({ cluster, statuses, partial }: PageData): Html | undefined {
  const all = [...new Set(notesOf(cluster, statuses)), ...(partial ? [partial] : [])]
  if (all.length === 0) return undefined
  return html`<ul class="notes">${all.map((note) => html`<li>${note}</li>`)}</ul>`
}

/** The output of `aries explain` for the chosen worker. */
function explanation({ worker }: PageData): Html | undefined {
  if (worker === undefined) return undefined
  const text = typeof worker === 'string' ? worker : explainText(worker)
  return html`<h2>Why there? <a href="/">close</a></h2><pre>${stripVTControlCharacters(text)}</pre>`
}

/** The output of `aries state` for the chosen worker. */
function workerState({ state }: PageData): Html | undefined {
  if (state === undefined) return undefined
  return html`<h2>State</h2><pre>${typeof state === 'string' ? state : stateText(state)}</pre>`
}

/** Workers of a class that has left the configuration may still run. */
function showsWorkers({ hasWorkerClasses, workers, cluster }: PageData): boolean {
  return hasWorkerClasses || workers.length > 0 || cluster.members.some((one) => one.workers > 0)
}

function nodeBoxes(data: PageData): Html | undefined {
  const boxes = data.cluster.members
    .filter(({ role }) => role === 'node')
    .toSorted(byRoleAndId)
    .map((member) => box(member, data))
  return boxes.length === 0 ? undefined : html`<section class="nodes">${boxes}</section>`
}

function box(member: ClusterMember, data: PageData): Html {
  const { statuses, workers } = data
  const { id, load, cost } = member
  const status = statuses.find((one) => one.id === id)
  const state = cost === null ? stateOf(member) : `${stateOf(member)}, cost ${cost.toFixed(2)}`
  const busiest = workers.filter(({ node }) => node === id).slice(0, WORKERS_IN_BOX)
  // Sorted by name, so that the order does not change with the load.
  const shown = busiest.toSorted(COMPARE.name)
  const others = member.workers - shown.length
  const more = shown.length === 0 ? count(others, 'worker') : `and ${others} more`
  return html`<article class="box${status === undefined ? ' away' : ''}">
<h3>${pageOf(member)} <small>${state}</small></h3>
${load === null ? undefined : bars(load)}
<small>${figures(member, status)}</small>
${showsWorkers(data) ? html`<p class="workers">${shown.map(chip)}${others > 0 ? html`<small>${more}</small>` : undefined}</p>` : undefined}
</article>`
}

function bars(load: LoadVector): Html[] {
  const { cpu, cpuCapacity, memoryBytes, memoryBytesMax, loop } = load
  return [
    bar('CPU', cpu / cpuCapacity, `${cpu.toFixed(2)} of ${cpuCapacity.toFixed(1)}`),
    bar(
      'memory',
      memoryBytes / memoryBytesMax,
      `${bytes(memoryBytes)} of ${bytes(memoryBytesMax)}`,
    ),
    bar('event loop', loop, percent(loop)),
  ]
}

function figures({ load }: ClusterMember, status: NodeStatusInfo | undefined): string {
  if (status === undefined || load === null) return 'does not answer'
  const { requestsPerSecond = 0, uptimeMs, version } = status
  const connections = count(load.connections, 'connection')
  const links = status.links === 'local' ? '' : `, ${status.links ?? 'plain'} links`
  return `${requestsPerSecond.toFixed(0)} requests/s, ${connections}, up ${age(uptimeMs)}${links}, version ${version}`
}

function bar(what: string, part: number, figure: string): Html {
  const heat = part >= HOT ? ' hot' : part >= WARM ? ' warm' : ''
  const width = Math.min(100, Math.max(0, part * 100)).toFixed(1)
  return html`<div class="bar"><span>${what}</span><span class="track"><span class="part${heat}" style="width:${width}%"></span></span><span>${figure}</span></div>`
}

/** A worker in the box of its node. Browsers animate it to another box when it has moved. */
function chip(worker: WorkerInfo): Html {
  const name = formatWorkerId(worker)
  const sign = createHash('sha256').update(name).digest('hex').slice(0, 16)
  const heat = Math.min(1, worker.cpuShare).toFixed(2)
  return html`<a class="worker" href="${linkTo(name)}" data-place="${name}@${worker.node}" style="--heat:${heat};view-transition-name:w${sign}">${name} <small>${worker.requestsPerSecond.toFixed(0)}/s</small></a>`
}

function copyTable({ statuses }: PageData): Html | undefined {
  const rows = copyRows(statuses).map((row, i) =>
    COPY_COLUMNS.map((column) => {
      const text = String(column.cell(row, i))
      return column.right ? right(text) : text
    }),
  )
  const titles = COPY_COLUMNS.map(({ title }) => title)
  return rows.length === 0 ? undefined : html`<h2>Copies of commands</h2>${table(titles, rows)}`
}

function hostTable({ statuses }: PageData): Html | undefined {
  const rows = hostRows(statuses).map((row) => row.map((text, i) => (i > 0 ? right(text) : text)))
  return rows.length === 0 ? undefined : html`<h2>Host processes</h2>${table(HOST_TITLES, rows)}`
}

function frontTable({ cluster, fronts }: PageData): Html {
  const rows = cluster.members
    .filter(({ role }) => role === 'front')
    .toSorted(byRoleAndId)
    .map((member) => {
      const reported = fronts.find(({ status }) => status.id === member.id)
      const { ready, uptimeMs, version = '' } = reported?.status ?? {}
      return [
        pageOf(member),
        stateOf(member),
        ready === undefined ? 'does not answer' : ready ? 'ready' : 'not ready',
        version,
        right(uptimeMs === undefined ? '' : age(uptimeMs)),
        ...trends(reported?.traffic.all),
      ]
    })
  const titles = ['front', 'state', 'readiness', 'version', 'up for', ...TREND_TITLES]
  return html`<h2>Fronts <small>with the last 15 minutes</small></h2>${table(titles, rows)}`
}

function latencyTargetTable({ fronts }: PageData): Html | undefined {
  const rows = latencyTargetRows(fronts.map(({ status }) => status))
  if (rows.length === 0) return undefined
  const cells = rows.map((row) => row.map((text, i) => (i > 1 ? right(text) : text)))
  return html`<h2>Latency targets</h2>${table(LATENCY_TARGET_TITLES, cells)}`
}

function addressTable({ fronts }: PageData): Html | undefined {
  const rows = addressRows(fronts.map(({ status }) => status)).map((row) => {
    const holder = row.holder === 'none' ? html`<span class="out">none</span>` : row.holder
    return [row.address, holder, right(row.heldFor), right(row.connections), row.others]
  })
  if (rows.length === 0) return undefined
  const titles = ['address', 'holder', 'for', 'connections', 'other fronts']
  return html`<h2>Virtual IPs</h2>${table(titles, rows)}`
}

function routeTable({ routes, fronts }: PageData): Html {
  const shown = new Set<string>()
  const rows = routes.map(({ name, takes, goesTo }) => {
    const isCounted = shown.has(name)
    shown.add(name)
    const series = fronts.flatMap(({ traffic }) => traffic.routes[name] ?? [])
    return [takes, goesTo, ...(isCounted ? ['with the one above', '', ''] : trends(sumOf(series)))]
  })
  return html`<h2>Routes</h2>${table(['requests', 'go to', ...TREND_TITLES], rows)}`
}

/** Nodes that receive requests of fronts, and upstreams by backend. */
function targetTable({ cluster, fronts }: PageData): Html | undefined {
  const trendsOf = (target: string): (Html | string)[] =>
    trends(sumOf(fronts.flatMap(({ traffic }) => traffic.targets[target] ?? [])))
  const nodes = cluster.members
    .filter(({ id }) => fronts.some(({ traffic }) => traffic.targets[id] !== undefined))
    .toSorted(byRoleAndId)
    .map((node) => ['', '', pageOf(node), stateOf(node), '', '', ...trendsOf(node.id), ''])
  const reported = fronts.flatMap(({ status, upstreams }) =>
    upstreams.map((upstream) => ({ front: status.id, ...upstream })),
  )
  const upstreams = [...byBackend(reported)].flatMap(([name, members]) =>
    Array.from(
      Map.groupBy(members, ({ url }) => url),
      ([url, infos], i) => {
        const sum = (field: 'queued' | 'inFlight') =>
          right(String(infos.reduce((total, info) => total + info[field], 0)))
        const roles = [...new Set(infos.flatMap(({ role }) => role ?? []))].join(', ')
        return [
          ...(i === 0 ? [html`<b>${name}</b>`, sum('queued')] : ['', '']),
          roles === '' ? url : html`${url} <small>${roles}</small>`,
          upstreamState(infos),
          right(age(Math.min(...infos.map(({ forMs }) => forMs)))),
          sum('inFlight'),

          ...trendsOf(url),
          infos.find(({ why }) => why !== undefined)?.why ?? '',
        ]
      },
    ),
  )
  const rows = [...nodes, ...upstreams]
  if (rows.length === 0) return undefined
  const titles = [
    'backend',
    'queued',
    'target',
    'state',
    'for',
    'in flight',
    ...TREND_TITLES,
    'reason',
  ]
  return html`<h2>Targets</h2>${table(titles, rows)}`
}

/** Each front checks upstreams by itself, so their states may differ. */
function upstreamState(infos: readonly (UpstreamInfo & { readonly front: string })[]): Html {
  const [first] = infos
  const odd = infos.filter(({ state }) => state !== 'in')
  const [{ state } = first!] = odd
  const isShared = infos.every((info) => info.state === first!.state)
  const where = isShared ? '' : ` at ${odd.map(({ front }) => front).join(', ')}`
  return html`<span class="${state}">${state}${where}</span>`
}

const ORDERS: readonly (readonly [title: string, order?: WorkerOrder])[] = [
  ['worker', 'name'],
  ['node'],
  ['CPU', 'cpu'],
  ['state', 'state'],
  ['requests/s', 'requests'],
  ['I/O', 'io'],
  ['waiting', 'queue'],
  ['sessions', 'sessions'],
  ['here for', 'age'],
  ['notes'],
]

function workerTable(data: PageData): Html | undefined {
  if (!showsWorkers(data)) return undefined
  const { workers, query } = data
  const titles = ORDERS.map(([title, order]) => {
    if (order === undefined || order === query.order) return title
    const link = new URLSearchParams({ order, ...(query.contains && { contains: query.contains }) })
    return { title, href: `/?${link.toString()}` }
  })
  const rows = workers.map((worker) => {
    const name = formatWorkerId(worker)
    return [
      html`<a href="${linkTo(name)}">${name}</a>`,
      worker.node,
      right(percent(worker.cpuShare)),
      right(bytes(worker.stateBytes)),
      right(worker.requestsPerSecond.toFixed(1)),
      right(`${bytes(worker.ioBytesPerSecond)}/s`),
      right(String(worker.queued)),
      right(String(worker.sessions)),
      right(age(worker.ageMs)),
      workerNotes(worker).join('; '),
    ]
  })
  return html`<h2>Workers</h2>${rows.length === 0 ? 'no worker is open' : table(titles, rows)}`
}

/** Link to the member's own page, with its view of the cluster. */
function pageOf(member: ClusterMember): Html {
  return html`<a href="http://${adminAddressOf(member)}/">${member.id}</a>`
}

function linkTo(worker: string): string {
  return `/?${new URLSearchParams({ worker }).toString()}`
}

// The cluster as a web page: the output of `aries top`, `ps`, `upstreams` and `explain`. The page
// is read-only, so that read access to the admin port is enough for it.

/** No foreign code runs in the page, and no other page can embed it. */
const POLICY = [
  "default-src 'none'",
  "style-src 'unsafe-inline'",
  `script-src 'sha256-${createHash('sha256').update(LIVE).digest('base64')}'`,
  "connect-src 'self'",
  'img-src data:',
  "form-action 'self'",
  "frame-ancestors 'none'",
  "base-uri 'none'",
].join('; ')

export const PAGE_HEADERS: Readonly<Record<string, string>> = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': POLICY,
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
}

const SECTIONS = [
  noteList,
  explanation,
  workerState,
  nodeBoxes,
  copyTable,
  frontTable,
  addressTable,
  listenerTable,
  latencyTargetTable,
  routeTable,
  targetTable,
  certificateTable,
  hostTable,
  workerTable,
]

export function pageText(data: PageData): string {
  const { cluster, self, query } = data
  const search = html`<input type="search" name="contains" placeholder="find workers" aria-label="find workers" value="${query.contains ?? ''}">`
  return html`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>${cluster.cluster} · Aries</title>
<link rel="icon" href="data:,">
<style>${new Html(STYLE)}</style>
<header>
<h1>${cluster.cluster}</h1>
<small>epoch ${cluster.mapEpoch}, as ${self} sees it</small>
<form>
<label><input type="checkbox" id="live" checked> live</label>
${showsWorkers(data) ? search : undefined}
</form>
</header>
<main>
${SECTIONS.flatMap((section) => section(data) ?? [])}
</main>
<script>${new Html(LIVE)}</script>
</html>
`.text
}

interface PageRequest extends Pick<PageData, 'query' | 'fronts'> {
  readonly worker: string | null
  readonly canReadState: boolean
}

/** The page is read every second, so it does not show large states. */
const STATE_BYTES_MAX = 1_048_576

export async function gatherPage(view: ClusterView, request: PageRequest): Promise<string> {
  const { worker: name, canReadState } = request
  const missing = new Set<string>()
  const [known, workers, worker, state] = await Promise.all([
    view.status(),
    view.ask('workers', request.query, missing),
    name === null ? undefined : orWhyNot(() => view.worker(parseWorkerId(name), missing)),
    name === null || !canReadState
      ? undefined
      : orWhyNot(() => view.ask('state', { ...parseWorkerId(name), bytesMax: STATE_BYTES_MAX })),
  ])
  const cluster = view.cluster()
  const statuses = [
    ...known,
    ...request.fronts.flatMap(({ status }) => (status.id === view.self.id ? [] : [status])),
  ]
  const routes = view.routes.map((route) => ({
    name: nameOfRoute(route),
    takes: requestsText(route),
    goesTo: targetText(route),
  }))
  const data = { ...request, self: view.self.id, cluster, statuses, workers, worker, state, routes }
  const partial = partialWarning([...missing, ...absentFrom(cluster.members, statuses)])
  return pageText({ ...data, partial, hasWorkerClasses: view.hasWorkerClasses })
}

/** Returns the error message instead of throwing, so that a closed worker does not fail the whole page. */
async function orWhyNot<T>(ask: () => Promise<T>): Promise<T | string> {
  try {
    return await ask()
  } catch (error) {
    return toAriesError(error).message
  }
}
