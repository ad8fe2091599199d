/** The sections of the page about members, and about the servers behind the fronts. */
import type { LoadVector } from '../gossip/types.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { addressRows } from './address-info.ts'
import type { ClusterMember } from './api.ts'
import { HOST_TITLES, hostRows } from './host-rows.ts'
import { card, type Html, html, long, right, table } from './html.ts'
import { LATENCY_TARGET_TITLES, latencyTargetRows } from './latency-target-rows.ts'
import { type PageData, trafficOf } from './page-data.ts'
import { presentOf, TRAFFIC_TITLES, trafficCells } from './page-traffic.ts'
import { workerChips } from './page-workers.ts'
import {
  adminAddressOf,
  age,
  byRoleAndId,
  bytes,
  count,
  percent,
  rateText,
  stateOf,
} from './text.ts'
import type { BackendUse } from './upstream-info.ts'

/** Utilization from which a bar changes its colour. */
const WARM = 0.7
const HOT = 0.9
const BACKENDS_NAMED_MAX = 4

export function memberBoxes(data: PageData): Html {
  const byRole = Map.groupBy(data.cluster.members.toSorted(byRoleAndId), ({ role }) => role)
  const rows = Array.from(
    byRole.values(),
    (members) => html`<div class="boxes">${members.map((member) => box(member, data))}</div>`,
  )
  return html`<section id="machines"><h2>Machines</h2>${rows}</section>`
}

/** A member that does not answer has no figures, because its last ones would look current. */
function box(member: ClusterMember, data: PageData): Html {
  const { id, role, host, load, loadAgeMs, state } = member
  const status = data.statuses.find((each) => each.id === id)
  const name = data.isDirect ? html`<a href="//${adminAddressOf(member)}/">${id}</a>` : id
  const frame = (tone: string, words: string, content: Html): Html =>
    html`<article class="card ${tone}" id="member-${id}">
<h3><span>${name} <small>${role} on ${host}</small></span> <span class="${tone || 'good'}">${words}</span></h3>${content}</article>`
  if (status === undefined) {
    const heard = loadAgeMs === null ? '' : ` It was last heard of ${age(loadAgeMs)} ago.`
    const words = state === 'left' ? 'It has stopped.' : `It does not answer.${heard}`
    return frame(
      state === 'left' ? 'warm' : 'hot',
      state === 'alive' ? 'no answer' : stateOf(member),
      html`<p>${words}</p>`,
    )
  }
  const isWell = status.ready && state === 'alive' && !member.sickness
  const isCurrent = role === 'node' && load !== null && (state === 'alive' || id === data.self)
  return frame(
    isWell ? '' : 'warm',
    `${stateOf(member)}, ${status.ready ? 'ready' : 'not ready'}`,
    html`${isCurrent ? bars(load) : undefined}<p><small>${figures(member, status, data)}</small></p>${workerChips(member, data)}`,
  )
}

function bars({ cpu, cpuCapacity, memoryBytes, memoryBytesMax, loop }: LoadVector): Html[] {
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

function bar(what: string, part: number, figure: string): Html {
  const tone = part >= HOT ? 'hot' : part >= WARM ? 'warm' : ''
  const width = Math.min(100, Math.max(0, part * 100)).toFixed(1)
  return html`<div class="bar"><span>${what}</span><span class="track"><i class="${tone}" style="width:${width}%"></i></span><span>${figure}</span></div>`
}

function figures(
  { id, load, cost }: ClusterMember,
  status: NodeStatusInfo,
  { fronts }: PageData,
): string {
  const { uptimeMs, version, links = 'plain' } = status
  const front = fronts.find((each) => each.status.id === id)
  const requests = front ? presentOf(front.traffic.all).requests : (status.requestsPerSecond ?? 0)
  const connections =
    front?.listeners.reduce((sum, each) => sum + each.connections, 0) ?? load?.connections ?? 0
  return [
    `${rateText(requests)} requests/s`,
    count(connections, 'connection'),
    ...(cost === null ? [] : [`cost ${cost.toFixed(2)}`]),
    `up ${age(uptimeMs)}`,
    ...(links === 'local' ? [] : [`${links} links`]),
    `Aries ${version}`,
  ].join(', ')
}

/** Fronts count by target, so a server has one row, however many backends share it. */
export function targetTable({ cluster, fronts }: PageData): Html | undefined {
  const nodes = cluster.members.toSorted(byRoleAndId).flatMap((node) => {
    const traffic = trafficOf(fronts, 'targets', node.id)
    const cells = [node.id, '', stateOf(node), ...trafficCells(traffic), '']
    return traffic ? { cells, isWrong: node.state === 'unreachable' } : []
  })
  const reported = fronts.flatMap(({ status, upstreams }) =>
    upstreams.map((upstream) => ({ front: status.id, ...upstream })),
  )
  const upstreams = Array.from(
    Map.groupBy(reported, ({ url }) => url),
    ([url, infos]) => {
      // Each front checks upstreams by itself, so their states may differ.
      const odd = infos.filter(({ state }) => state !== 'in')
      const { state, forMs, why } = odd[0] ?? infos[0]!
      const isShared = infos.every((info) => info.state === state)
      const where = isShared ? '' : ` at ${odd.map(({ front }) => front).join(', ')}`
      const cells = [
        long(url),
        long(usesText(infos.flatMap(({ backends }) => backends))),
        long(
          `${state === 'in' ? 'in service' : state}${where} for ${age(forMs)}${why ? `: ${why}` : ''}`,
        ),
        ...trafficCells(trafficOf(fronts, 'targets', url)),
        right(String(infos.reduce((sum, { inFlight }) => sum + inFlight, 0))),
      ]
      return { cells, isWrong: state === 'out' }
    },
  )
  const titles = ['target', 'used by', 'state', ...TRAFFIC_TITLES, 'in flight']
  return card('Targets', table(titles, [...nodes, ...upstreams]), 'with the requests of all routes')
}

function usesText(uses: readonly BackendUse[]): string {
  const texts = Array.from(
    Map.groupBy(uses, ({ name }) => name),
    ([name, all]) => {
      const queued = all.reduce((sum, each) => sum + each.queued, 0)
      const notes = [
        ...new Set(all.flatMap(({ role }) => role ?? [])),
        ...(queued > 0 ? [`${queued} queued`] : []),
      ]
      return { text: notes.length > 0 ? `${name} (${notes.join(', ')})` : name, queued }
    },
  ).sort((a, b) => b.queued - a.queued)
  const more =
    texts.length > BACKENDS_NAMED_MAX ? ` and ${texts.length - BACKENDS_NAMED_MAX} more` : ''
  return (
    texts
      .slice(0, BACKENDS_NAMED_MAX)
      .map(({ text }) => text)
      .join(', ') + more
  )
}

export function hostTable({ statuses, workers }: PageData): Html | undefined {
  const rows = hostRows(statuses).map((row) => ({
    cells: row.map((text, i) => (i > 0 ? right(text) : text)),
  }))
  return workers && card('Host processes', table(HOST_TITLES, rows))
}

export function latencyTargetTable({ statuses }: PageData): Html | undefined {
  const rows = latencyTargetRows(statuses).map((row) => ({
    cells: row.map((text, i) => (i > 1 ? right(text) : text)),
  }))
  return card('Latency targets', table(LATENCY_TARGET_TITLES, rows))
}

export function addressTable({ statuses }: PageData): Html | undefined {
  const rows = addressRows(statuses).map(({ address, holder, heldFor, connections, others }) => ({
    cells: [address, holder, right(heldFor), right(connections), long(others)],
    isWrong: holder === 'none',
  }))
  return card(
    'Virtual IPs',
    table(['address', 'holder', 'for', 'connections', 'other fronts'], rows),
  )
}
