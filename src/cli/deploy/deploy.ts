import { count, harmless, milliseconds } from '../../admin/text.ts'
import { DEPLOYING, type DeployReport } from '../../wire/rpc.ts'
import { type AdminClient, withClient } from '../admin/client.ts'
import { nodesInOrder } from '../admin/node-order.ts'
import { printReports } from '../admin/reports.ts'
import { waitText } from '../admin/running-work.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { EXIT, remark } from '../terminal/output.ts'
import { withProgress } from '../terminal/progress.ts'
import { runCancellable } from '../terminal/signals.ts'
import { buildHere } from './build-project.ts'
import { cancelTrial, deployOnTrial } from './trial.ts'

export interface DeployOptions extends ReadOptions {
  readonly node?: readonly string[]
  readonly trial?: number
  readonly cancel?: boolean
}

interface ComparedReport extends DeployReport {
  /** Set if the node runs other code than another node, which may be intended. */
  readonly warning?: string
}

/** `aries deploy`. Resolves with the exit code: 1 when a node failed. */
export async function deploy(options: DeployOptions): Promise<number> {
  if (options.cancel) return cancelTrial(options)
  await buildHere(options.admin)
  let durationMs = options.trial
  const code = await runCancellable(
    'cancelled: the current node finishes its deploy, and no other node starts deploying; run `aries deploy` again to complete the deploy',
    async (cancelSignal) => {
      const cluster = await withClient(options, (client) => client.call('cluster'))
      if (cluster.release !== undefined) remark(pushedText(cluster.release))
      const hasNodes = cluster.members.some(({ role }) => role === 'node')
      durationMs ??= hasNodes ? (cluster.trialMs ?? 0) : 0
      if (durationMs > 0 && !cancelSignal.aborted) return EXIT.ok
      return printReports(
        options,
        (client) => rollOut(client, options.node, { cancelSignal }),
        reportText,
      )
    },
  )
  if (!durationMs || code !== EXIT.ok) return code
  return deployOnTrial(options, { nodes: options.node, durationMs, generation: nextGeneration })
}

function pushedText(release: string): string {
  return `warning: this cluster runs the pushed release ${harmless(release)}, and a deploy only loads that release again; to send your changes, run \`aries push\``
}

/** Deploys one node after another, until one fails or it is cancelled. `wanted` absent: all live nodes. */
export async function* rollOut(
  client: AdminClient,
  wanted: readonly string[] | undefined,
  { cancelSignal, skipsWait }: { cancelSignal?: AbortSignal; skipsWait?: true } = {},
): AsyncGenerator<ComparedReport> {
  const nodes = await nodesInOrder(client, wanted)
  if (nodes.length === 0) {
    remark(
      'nothing to deploy: the cluster has no nodes, and fronts reload a saved configuration by themselves',
    )
  }
  const generation = await nextGeneration(client)
  /** The first report with changed code. */
  let newest: DeployReport | undefined
  /** Whether unchanged code is the new or a stale one shows only at a node that has changed. */
  const unjudged: DeployReport[] = []
  const holding: string[] = []
  let switched: string | undefined
  try {
    for (const id of nodes) {
      if (cancelSignal?.aborted) break
      const how = {
        ...(id !== nodes[0] && { ownStatesOnly: true }),
        ...(id !== nodes.at(-1) && { holdsTasks: true }),
        ...(skipsWait && { skipsWait }),
      }
      const { holdsTasks, ...report } = await deployOn(client, { id, generation, ...how })
      if (holdsTasks) holding.push(id)
      else if (report.failure === null) switched = id
      unjudged.push(report)
      if (report.failure !== null) break
      const isKnown = report.fingerprint !== undefined
      if (isKnown && !isUnchanged(report)) newest ??= report
      if (newest || !isKnown) yield* unjudged.splice(0).map((each) => compared(each, newest))
    }
  } finally {
    // One by one, because the warm pools take the requests that a cold one cannot. A node that is not told goes on by itself.
    if (switched !== undefined && holding.length > 0) holding.unshift(switched)
    for (const id of holding) await client.call('deploytasks', { id }).catch(() => undefined)
    // Also if a later node cannot be reached.
    yield* unjudged.map((each) => compared(each, newest ?? unjudged[0]))
  }
}

/** Deploys on one node, and prints what the node waits for. */
export function deployOn(
  client: AdminClient,
  order: { readonly id: string; readonly generation: number },
): Promise<DeployReport> {
  return withProgress(
    () => noteOf(client, order.id),
    () => client.call('deploy', order),
  )
}

export async function nextGeneration(client: AdminClient): Promise<number> {
  const processes = (await client.call('status')).flatMap((status) => status.processes)
  return Math.max(1, ...processes.map((each) => each.generation)) + 1
}

function isUnchanged({ fingerprint, oldFingerprint }: DeployReport): boolean {
  return fingerprint !== undefined && fingerprint === oldFingerprint
}

/** A difference is only a warning: each machine may have a module of its own, or get its files later on purpose. */
function compared(report: DeployReport, newest: DeployReport | undefined): ComparedReport {
  const { failure, fingerprint } = report
  const wanted = newest?.fingerprint ?? fingerprint
  if (failure !== null || fingerprint === undefined || fingerprint === wanted) return report
  const why = isUnchanged(report) ? 'its files have not changed' : 'its files differ'
  const todo = 'give all machines the same files, then deploy again'
  return { ...report, warning: `runs other code than ${newest!.node}: ${why}; ${todo}` }
}

async function noteOf(client: AdminClient, id: string): Promise<string | undefined> {
  const statuses = await client.call('status')
  const status = statuses.find((each) => each.id === id)
  const note = status?.notes.find((each) => each.startsWith(DEPLOYING))
  return waitText(status) ?? (note && `${id}: ${note}`)
}

/** Report of one node as text. `before`: the reports of the nodes before it. */
export function reportText(report: ComparedReport, before: readonly DeployReport[]): string {
  const { node, generation, moved, left, failure, ms, warning } = report
  if (failure === null) {
    const figures = `(generation ${generation}): ${count(moved, 'worker')} moved in ${milliseconds(ms)}`
    if (warning) return `${node} runs the code on its disk ${figures}\nwarning: ${node} ${warning}`
    const same = isUnchanged(report) ? '; its modules are the same as before' : ''
    return `${node} runs the new code ${figures}${same}`
  }
  const stays =
    moved === 0
      ? 'with all workers'
      : `with ${count(left, 'worker')} (${moved} already moved to the new code)`
  const summary = `${node} stays on the old code ${stays}: ${harmless(failure)}`
  const done = before.filter((each) => each.failure === null && !isUnchanged(each))
  if (done.length === 0) return summary
  const ahead = done.map((each) => each.node).join(', ')
  return `${summary}\nthe new code is already on ${ahead}: fix the code or restore the old files, then deploy again`
}
