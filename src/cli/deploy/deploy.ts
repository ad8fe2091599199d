import { count, harmless, milliseconds } from '../../admin/text.ts'
import { DEPLOYING, type DeployReport } from '../../wire/rpc.ts'
import type { AdminClient } from '../admin/client.ts'
import { nodesInOrder } from '../admin/node-order.ts'
import { printReports } from '../admin/reports.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { remark } from '../terminal/output.ts'
import { withProgress } from '../terminal/progress.ts'
import { runCancellable } from '../terminal/signals.ts'
import { buildHere } from './build-project.ts'

export interface DeployOptions extends ReadOptions {
  readonly node?: readonly string[]
}

/** `aries deploy`. Resolves with the exit code: 1 when a node failed. */
export async function deploy(options: DeployOptions): Promise<number> {
  await buildHere(options.admin)
  return runCancellable(
    'cancelled: the current node finishes its deploy, and no other starts; run `aries deploy` again to complete it',
    (cancelSignal) =>
      printReports(options, (client) => rollOut(client, options.node, cancelSignal), reportText),
  )
}

/** Deploys one node after another, until one fails or it is cancelled. `wanted` absent: all live nodes. */
export async function* rollOut(
  client: AdminClient,
  wanted: readonly string[] | undefined,
  cancelSignal?: AbortSignal,
): AsyncGenerator<DeployReport> {
  const nodes = await nodesInOrder(client, wanted)
  if (nodes.length === 0) {
    remark(
      'nothing to deploy: the cluster has no nodes, and fronts reload a saved configuration by themselves',
    )
  }
  const statuses = await client.call('status')
  const processes = statuses.flatMap((status) => status.processes)
  const generation = Math.max(1, ...processes.map((each) => each.generation)) + 1
  for (const id of nodes) {
    if (cancelSignal?.aborted) return
    const report = await withProgress(
      () => noteOf(client, id),
      () =>
        client.call('deploy', { id, generation, ...(id !== nodes[0] && { ownStatesOnly: true }) }),
    )
    yield report
    if (report.failure !== null) return
  }
}

async function noteOf(client: AdminClient, id: string): Promise<string | undefined> {
  const statuses = await client.call('status')
  const notes = statuses.find((status) => status.id === id)?.notes
  const note = notes?.find((each) => each.startsWith(DEPLOYING))
  return note && `${id}: ${note}`
}

/** Report of one node as text. `before`: the reports of the nodes before it. */
export function reportText(report: DeployReport, before: readonly DeployReport[]): string {
  const { node, generation, moved, left, failure, ms } = report
  if (failure === null) {
    return `${node} runs the new code (generation ${generation}): ${count(moved, 'worker')} moved in ${milliseconds(ms)}`
  }
  const stays =
    moved === 0
      ? 'with all workers'
      : `with ${count(left, 'worker')}, ${count(moved, 'worker')} moved`
  const summary = `${node} stays on the old code ${stays}: ${harmless(failure)}`
  if (before.length === 0) return summary
  const ahead = before.map((each) => each.node).join(', ')
  return `${summary}\nthe new code is already on ${ahead}: fix it or restore the old files, then deploy again`
}
