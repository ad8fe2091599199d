import type { FrontDrainReport } from '../admin/address-info.ts'
import type { ClusterMember } from '../admin/api.ts'
import {
  adminAddressOf,
  byRoleAndId,
  type Column,
  count,
  cpuOf,
  harmless,
  memoryOf,
  milliseconds,
  stateOf,
  table,
  workersOf,
} from '../admin/text.ts'
import { waitText } from '../admin/waits.ts'
import type { DrainReport } from '../wire/rpc.ts'
import { type AdminClient, changing, withClient } from './admin/client.ts'
import { withDeadline } from './admin/deadline.ts'
import { cutText } from './admin/running-work.ts'
import {
  drainFront,
  frontDrainText,
  hasCutResponses,
  isDrained,
  isStopping,
  sharingFronts,
  undrainFront,
  untilStopped,
} from './front-commands.ts'
import type { FinishOptions, ReadOptions } from './terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson } from './terminal/output.ts'
import { withProgress } from './terminal/progress.ts'
import { runCancellable } from './terminal/signals.ts'

const COLUMNS: readonly Column<ClusterMember>[] = [
  { title: 'MEMBER', cell: ({ id }) => id },
  { title: 'ROLE', cell: ({ role }) => role },
  { title: 'STATE', cell: stateOf },
  { title: 'ADMIN', cell: adminAddressOf },
  { title: 'INCARNATION', right: true, cell: ({ incarnation }) => incarnation || '-' },
  { title: 'SPEED', right: true, cell: ({ speed }) => speed?.toFixed(2) ?? '-' },
  { title: 'CPU', right: true, cell: cpuOf },
  { title: 'MEMORY', right: true, cell: memoryOf },
  { title: 'REQUESTS', right: true, cell: ({ load }) => load?.requests.toFixed(0) ?? '-' },
  { title: 'CONNECTIONS', right: true, cell: ({ load }) => load?.connections ?? '-' },
  { title: 'WORKERS', right: true, cell: workersOf },
  { title: 'COST', right: true, cell: ({ cost }) => cost?.toFixed(3) ?? '-' },
  { title: 'HEARD', right: true, cell: loadAgeText },
]

export async function nodes(options: ReadOptions): Promise<void> {
  const [cluster, statuses] = await withClient(options, (client) =>
    Promise.all([client.call('cluster'), client.call('status').catch(() => [])]),
  )
  const members = cluster.members.map((member) => {
    const { id, load } = member
    const ofCopies = statuses.find((status) => status.id === id)?.copyRequests ?? 0
    return { ...member, load: load && { ...load, requests: load.requests + ofCopies } }
  })
  if (options.json) printJson(members)
  else print(table(COLUMNS, members.toSorted(byRoleAndId)))
}

function loadAgeText({ loadAgeMs }: ClusterMember): string {
  return loadAgeMs === null ? '-' : `${milliseconds(loadAgeMs)} ago`
}

/** `aries drain <member>`: resolves with the exit code, 1 when workers, jobs or addresses remain there, or responses were out of time. */
export async function drain(
  id: string,
  options: FinishOptions & { force?: true },
): Promise<number> {
  ignoreClosedOutput()
  if (options.force) return (await import('./forced-drain.ts')).forceDrain(id, options)
  return runCancellable(`cancelled: ${id} is back in use`, async (cancelSignal) => {
    const report = await changing<DrainReport | FrontDrainReport>(
      options,
      async (client, members, info) => {
        const inTime = <T>(work: () => Promise<T>) =>
          withDeadline(options, { isAddressed: (member) => member.id === id }, work)
        const named = members.find((member) => member.id === id && member.role === 'front')
        if (named && (await isStopping(named)))
          return inTime(() => untilStopped(named, cancelSignal))
        const front = sharingFronts(info).find((each) => each.id === id)
        const cordoned = members.some((member) => member.id === id && member.cordoned)
        if (front === undefined)
          return inTime(() => drainNode(client, { id, cordoned }, cancelSignal))
        const drained = await inTime(() => drainFront(front))
        if (cancelSignal.aborted) await undrainFront(front)
        return drained
      },
    )
    if (options.json) printJson(report)
    if ('front' in report) {
      if (!options.json && !cancelSignal.aborted) print(frontDrainText(report))
      return isDrained(report) && !hasCutResponses(report) ? EXIT.ok : EXIT.failed
    }
    if (!options.json && !cancelSignal.aborted) printReport(report)
    const { left, jobs, hasTimedOut, isBlocked, isCancelled } = report
    const hasFailed = left.length > 0 || jobs.length > 0 || hasTimedOut || isBlocked || isCancelled
    return hasFailed ? EXIT.failed : EXIT.ok
  })
}

export async function undrain(id: string, options: ReadOptions): Promise<void> {
  const result = await changing(options, async (client, _, info) => {
    const front = sharingFronts(info).find((each) => each.id === id)
    await (front ? undrainFront(front) : client.call('undrain', { id }))
    return {}
  })
  if (options.json) printJson(result)
  else print(`${id} is in use again`)
}

type NodeBefore = Pick<ClusterMember, 'id' | 'cordoned'>

/** Undoes a drain. `undrain` also lifts a cordon, so a node that was cordoned before is cordoned again. */
export async function undoDrain(client: AdminClient, { id, cordoned }: NodeBefore): Promise<void> {
  await client.call('undrain', { id })
  if (cordoned) await client.call('cordon', { id })
}

/** Drains a node. If that is cancelled, the drain is undone. */
export async function drainNode(
  client: AdminClient,
  before: NodeBefore,
  cancelSignal?: AbortSignal,
  forRestart?: true,
): Promise<DrainReport> {
  const { id } = before
  let undrained: Promise<void> | undefined
  const putBack = (): void => {
    undrained = undoDrain(client, before)
    // A failure is reported when this promise is awaited below.
    undrained.catch(() => undefined)
  }
  cancelSignal?.addEventListener('abort', putBack)
  try {
    const report = await withProgress(
      () => leftText(client, id),
      () => client.call('drain', { id, forRestart }),
    )
    // The signal may have been aborted before the listener was added.
    if (cancelSignal?.aborted && undrained === undefined) putBack()
    await undrained
    return report
  } finally {
    cancelSignal?.removeEventListener('abort', putBack)
  }
}

export function downText(command: string, meanwhile: string): string {
  return `the command ${harmless(command)} will be down while ${meanwhile}, because no other node serves it`
}

function printReport(report: DrainReport): void {
  if (report.isCancelled) {
    print(`${report.node} is not drained: it was put back into use meanwhile, so do not stop it`)
    return
  }
  print(
    `${report.node} is drained: ${count(report.moved, 'worker')} moved in ${milliseconds(report.ms)}`,
  )
  for (const { worker, why } of report.left) print(`  ${worker} stayed: ${harmless(why)}`)
  for (const job of report.jobs) print(`  job ${job} still runs there`)
  for (const name of report.commands ?? [])
    print(`  ${downText(name, `${report.node} is stopped`)}`)
  if (report.cut) print(`  ${cutText(report.node, report.cut)}`)
  if (report.responses) {
    print(`  a stop may cut ${count(report.responses, 'response')} that it still sends`)
  } else if (report.isBlocked)
    print('  one of its processes does not answer, so a stop may cut the responses of that process')
  else if (report.left.length === 0 && report.jobs.length === 0)
    print('  its process can be stopped; `aries undrain` puts it back into use')
}

async function leftText(client: AdminClient, id: string): Promise<string> {
  const [{ members }, statuses] = await Promise.all([
    client.call('cluster'),
    client.call('status').catch(() => []),
  ])
  const left = members.find((member) => member.id === id)?.workers ?? 0
  return waitText(statuses.find((each) => each.id === id)) ?? `${id}: ${count(left, 'worker')} left`
}
