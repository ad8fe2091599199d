/** `aries deploy`. The nodes run it; the command only begins it, and shows what they do. */
import type { ClusterMember } from '../../admin/api.ts'
import { harmless } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { isTrial } from '../../node/deploy/plan.ts'
import { comparedReports, reportLines } from '../../node/deploy/texts.ts'
import { beginRun, GOES_ON, watchRun } from '../../node/deploy/watch.ts'
import type { TrialInfo } from '../../wire/trial.ts'
import { changing } from '../admin/client.ts'
import { withDeadline } from '../admin/deadline.ts'
import { nodesInOrder } from '../admin/node-order.ts'
import { watchResponses } from '../admin/running-work.ts'
import type { FinishOptions } from '../terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson, remark } from '../terminal/output.ts'
import { onStopSignals } from '../terminal/signals.ts'
import { buildHere } from './build-project.ts'
import { trialLines } from './result.ts'

export interface DeployOptions extends FinishOptions {
  readonly node?: readonly string[]
  readonly trial?: number
  readonly cancel?: boolean
}

/** `aries deploy`. Resolves with the exit code: 1 unless all nodes have accepted the same new code. */
export async function deploy(options: DeployOptions): Promise<number> {
  if (!options.cancel) await buildHere(options.admin)
  const isAddressed = ({ id, role }: ClusterMember): boolean =>
    role === 'node' && (options.node?.includes(id) ?? true)
  return withDeadline(options, { isAddressed }, () =>
    options.cancel ? cancel(options) : deployBuilt(options),
  )
}

async function deployBuilt(options: DeployOptions): Promise<number> {
  ignoreClosedOutput()
  const cancelling = new AbortController()
  const leave = (): void => {
    remark(GOES_ON)
    process.exit(EXIT.failed)
  }
  const removeHandlers = onStopSignals({
    onFirst: (signal) => {
      if (signal !== 'SIGINT') leave()
      remark('cancelled: the new code is undone, and the old code serves again')
      cancelling.abort()
    },
    onSecond: leave,
  })
  const watch = { signal: cancelling.signal, say: remark }
  const { info, cluster } = await changing(options, async (client, _members, clusterInfo) => {
    const { release, trialMs = 0 } = clusterInfo ?? {}
    if (release !== undefined) remark(pushedText(release))
    const nodes = await nodesInOrder(client, options.node)
    if (nodes.length === 0) return { info: undefined }
    const remarkOnResponses = await watchResponses(client)
    const begun = await beginRun(client, { nodes, durationMs: options.trial ?? trialMs }, watch)
    return { info: await watchRun(client, begun, watch).finally(remarkOnResponses) }
  }).finally(removeHandlers)
  if (!info) return withoutNodes(options)
  printResult(info, cluster, options)
  const isAccepted =
    !info.finding &&
    comparedReports(info).every(({ failure, warning }) => failure === null && !warning)
  return isAccepted && (isTrial(info) || info.lostNodes.length === 0) ? EXIT.ok : EXIT.failed
}

function pushedText(release: string): string {
  return `warning: this cluster runs the pushed release ${harmless(release)}, and a deploy only loads that release again; to send your changes, run \`aries push\``
}

function withoutNodes({ trial, json }: DeployOptions): number {
  if (trial)
    throw new AriesError(
      'ARIES_E_NO_TARGET',
      'the cluster has no nodes, so it has no code to put on trial; add a node first',
    )
  remark(
    'nothing to deploy: the cluster has no nodes, and fronts reload a saved configuration by themselves',
  )
  if (json) printJson([])
  return EXIT.ok
}

/** `aries deploy --cancel`. Resolves with the exit code: 1 if the new code was accepted first. */
async function cancel(options: FinishOptions): Promise<number> {
  const { info, cluster } = await changing(options, async (client) => {
    const remarkOnResponses = await watchResponses(client)
    const [running] = await client.call('canceltrial')
    return {
      info:
        running && (await watchRun(client, running, { say: remark }).finally(remarkOnResponses)),
    }
  })
  if (!info && options.finishTimeout === undefined)
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      'no deploy runs, and no code is on trial, so there is nothing to cancel',
    )
  if (options.json && !(info && isTrial(info)))
    printJson({ stopped: info?.leader ?? null, cluster })
  else if (info) printResult(info, cluster, options)
  else print('no deploy runs; old processes end when --finish-timeout is over')
  return info?.stage === 'accepted' ? EXIT.failed : EXIT.ok
}

function printResult(info: TrialInfo, cluster: string | undefined, { json }: FinishOptions): void {
  const reports = comparedReports(info)
  // A running node of 0.9.0 gives no report.
  const isPlain = !isTrial(info) && reports.length + info.lostNodes.length >= info.nodes.length
  if (json) {
    printJson(isPlain ? reports.map((report) => ({ ...report, cluster })) : { ...info, cluster })
    return
  }
  const lines = isPlain ? reportLines(reports) : trialLines(info)
  if (info.lostNodes.length > 0)
    lines.push(
      `${info.lostNodes.join(', ')} left the ${isPlain ? 'deploy' : 'trial'}. A node that starts runs the code on its disk; \`aries status\` warns if that code differs from the code of the other nodes.`,
    )
  print(harmless(lines.join('\n')))
}
