import { type AddressRow, addressRows } from '../admin/address-info.ts'
import type { ClusterInfo, ClusterMember, RouteInfo } from '../admin/api.ts'
import { replacedText } from '../admin/finishing-text.ts'
import { LATENCY_TARGET_TITLES, latencyTargetRows } from '../admin/latency-target-rows.ts'
import { absentFrom } from '../admin/partial.ts'
import {
  age,
  bold,
  byRoleAndId,
  type Column,
  copiesText,
  count,
  harmless,
  notesOf,
  rateText,
  routeText,
  shareText,
  stateOf,
  survivalText,
  table,
} from '../admin/text.ts'
import { OTHERS, UNROUTED } from '../admin/traffic-info.ts'
import { dateOf } from '../base/certificate.ts'
import type { NodeStatusInfo, ProcessInfo } from '../wire/rpc.ts'
import { warnOfMissingFronts, withClient, withMember } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { EXIT, print, printJson, remark } from './terminal/output.ts'

export async function status(options: ReadOptions & { readonly check?: boolean }): Promise<number> {
  const [cluster, nodeStatuses] = await withClient(options, (client) =>
    Promise.all([client.call('cluster'), client.call('status')]),
  )
  const members = [...nodeStatuses, ...(await otherFronts(cluster.members, nodeStatuses))]
  if (options.json) printJson({ ...cluster, status: members })
  else print(statusText(cluster, members))
  // The notes name the nodes that did not respond.
  warnOfMissingFronts(cluster.members, members)
  if (!options.check) return EXIT.ok
  const unready = absentFrom(
    cluster.members,
    members.filter(({ ready }) => ready),
  )
  if (unready.length > 0) remark(harmless(`warning: not ready: ${unready.join(', ')}`))
  return unready.length > 0 || notesOf(cluster, members).length > 0 ? EXIT.failed : EXIT.ok
}

/** `GET /api/status` has all nodes, but no front besides the one that was asked. */
async function otherFronts(
  members: readonly ClusterMember[],
  nodeStatuses: readonly NodeStatusInfo[],
): Promise<NodeStatusInfo[]> {
  const others = members.filter(
    ({ id, role, state }) =>
      role === 'front' && state === 'alive' && !nodeStatuses.some((each) => each.id === id),
  )
  const answers = await Promise.all(
    others.map((front) =>
      withMember(front, (client) => client.call('status'))
        .then((all) => all.filter(({ id }) => id === front.id))
        .catch(() => []),
    ),
  )
  return answers.flat()
}

/** The traffic is that of all fronts, and is left out while there is none. */
function routesTable(routes: readonly RouteInfo[], members: readonly NodeStatusInfo[]): string {
  // Beside a running member of 0.9.0, it would be incomplete.
  const isKnown =
    routes.every(({ row }) => row) && members.every((each) => each.role !== 'front' || each.traffic)
  const fronts = members.flatMap(({ traffic }) => (isKnown && traffic ? [traffic] : []))
  const used = new Set(fronts.flatMap((traffic) => Object.keys(traffic)))
  const rows = [
    ...routes.map((route, i) => ({
      ...route,
      text: routeText(route),
      // The paths and hosts of a list are counted together.
      row: route.row === routes[i - 1]?.row ? undefined : route.row,
    })),
    ...[OTHERS, UNROUTED].flatMap((row) =>
      used.has(row) ? { row, text: row, kind: '', targets: [] } : [],
    ),
  ]
  type Row = (typeof rows)[number]
  const figure = (
    title: string,
    field: `${'requests' | 'errors' | 'gaveUp'}PerSecond`,
  ): Column<Row> => ({
    title,
    right: true,
    cell: ({ row }) => {
      if (row === undefined) return ''
      const [own, all] = [field, 'requestsPerSecond' as const].map((each) =>
        fronts.reduce((sum, traffic) => sum + (traffic[row]?.[each] ?? 0), 0),
      )
      return field === 'requestsPerSecond' ? rateText(all!) : shareText(own!, all!)
    },
  })
  const figures = [
    figure('REQUESTS/S', 'requestsPerSecond'),
    figure('ERRORS', 'errorsPerSecond'),
    figure('GAVE UP', 'gaveUpPerSecond'),
  ]
  const columns: readonly Column<Row>[] = [
    { title: 'ROUTE', cell: ({ text }) => text },
    ...(used.size > 0 ? figures : []),
    { title: 'KIND', cell: ({ kind }) => kind },
    { title: 'TARGETS', cell: ({ targets }) => targets.join(' ') },
  ]
  return table(columns, rows)
}

const ADDRESSES: readonly Column<AddressRow>[] = [
  { title: 'ADDRESS', cell: ({ address }) => address },
  { title: 'HOLDER', cell: ({ holder }) => holder },
  { title: 'FOR', right: true, cell: ({ heldFor }) => heldFor },
  { title: 'CONNECTIONS', right: true, cell: ({ connections }) => connections },
  { title: 'OTHER FRONTS', cell: ({ others }) => others },
]

const LATENCY_TARGETS: readonly Column<string[]>[] = LATENCY_TARGET_TITLES.map((title, i) => ({
  title: title.toUpperCase(),
  right: i > 1,
  cell: (row) => row[i]!,
}))

function statusText(cluster: ClusterInfo, members: readonly NodeStatusInfo[]): string {
  const ready = members.filter((member) => member.ready).length
  const { mapEpoch } = cluster
  const total = count(cluster.members.length, 'member')
  const notes = notesOf(cluster, members)
  const survival = survivalText(members)
  const addresses = addressRows(members)
  const latencyTargets = latencyTargetRows(members)
  return [
    `cluster ${cluster.cluster}, epoch ${mapEpoch}: ${total}, ${ready} ready`,
    '',
    membersTable(cluster.members, members),
    ...(addresses.length === 0 ? [] : ['', table(ADDRESSES, addresses)]),
    '',
    routesTable(cluster.routes, members),
    ...(latencyTargets.length === 0 ? [] : ['', table(LATENCY_TARGETS, latencyTargets)]),
    ...(survival === undefined ? [] : ['', harmless(survival)]),
    ...fullCommands(members).flatMap((line) => ['', harmless(line)]),
    ...(notes.length === 0 ? [] : ['', bold('WARNINGS'), ...new Set(notes.map(noteLine))]),
  ].join('\n')
}

/** These are no warnings, because a program may have to be alone. */
function fullCommands(members: readonly NodeStatusInfo[]): string[] {
  const full = members.flatMap(({ copies = [] }) => copies.filter(({ isFull }) => isFull))
  return Array.from(
    new Set(full.map(({ command }) => command)),
    (name) =>
      `Requests wait for the command ${name} while cores are idle. If its copies need no shared memory, give it \`copies: auto\` in a named backend.`,
  )
}

function membersTable(
  members: readonly ClusterMember[],
  statuses: readonly NodeStatusInfo[],
): string {
  const isLocal = statuses.every(({ links = 'local' }) => links === 'local')
  const hasCertificates = statuses.some((each) => each.certificateUntilMs !== undefined)
  /** '-' for members that did not answer. */
  const known =
    (text: (own: NodeStatusInfo) => string) =>
    ({ id }: ClusterMember): string => {
      const own = statuses.find((each) => each.id === id)
      return own === undefined ? '-' : text(own)
    }
  const expiryText = ({ certificateUntilMs: untilMs }: NodeStatusInfo): string =>
    untilMs === undefined ? '-' : `until ${dateOf(untilMs)}`
  const columns: readonly Column<ClusterMember>[] = [
    { title: 'MEMBER', cell: ({ id }) => id },
    { title: 'ROLE', cell: ({ role }) => role },
    { title: 'STATE', cell: stateOf },
    { title: 'READY', cell: known(({ ready }) => (ready ? 'yes' : 'no')) },
    { title: 'VERSION', cell: known(({ version }) => version) },
    { title: 'UP', cell: known(({ uptimeMs }) => age(uptimeMs)) },
    ...(isLocal ? [] : [{ title: 'LINKS', cell: known(({ links = 'plain' }) => links) }]),
    ...(hasCertificates ? [{ title: 'CERTIFICATE', cell: known(expiryText) }] : []),
    { title: 'PROCESSES', cell: known(processesOf) },
  ]
  return table(columns, members.toSorted(byRoleAndId))
}

function processesOf(member: NodeStatusInfo): string {
  // Each node counts its generations from its own start.
  const withCode = member.processes.filter(({ role }) => role !== 'relay')
  const withGeneration = new Set(withCode.map(({ generation }) => generation)).size > 1
  const by = member.sockets === 'io_uring' ? ' with io_uring' : ''
  const own = `${member.role} ${member.pid}${by}`
  const children = member.processes.map(({ role, pid, port, restarts, generation, finishing }) => {
    if (finishing)
      return `old ${role} ${pid} (${finishingText(finishing)}), generation ${generation}`
    const again = restarts === 0 ? '' : ` (${count(restarts, 'restart')})`
    const code = withGeneration && role !== 'relay' ? `, generation ${generation}` : ''
    return `${role} ${pid}${port === 0 ? '' : ` at ${port}`}${again}${code}`
  })
  const copies = member.copies ? [copiesText(member.copies.length)] : []
  return [own, ...children, ...copies, ...(member.replaced ?? []).map(replacedText)].join(', ')
}

function finishingText({ responses, leftMs }: NonNullable<ProcessInfo['finishing']>): string {
  const left = leftMs === undefined ? 'no time limit' : `${Math.ceil(leftMs / 1_000)} s left`
  return `${count(responses, 'response')}, ${left}`
}

function noteLine(note: string): string {
  return `  ${harmless(note).replaceAll('\n', '\n  ')}`
}
