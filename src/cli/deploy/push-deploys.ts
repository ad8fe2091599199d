/** The deploys of a push or rollback, through the admin API of the nodes. */
import type { AdminCalls } from '../admin/client.ts'
import { delayText, waitText, watchResponses } from '../admin/running-work.ts'
import type { releasesCode } from '../members/releases.ts'
import { withProgress } from '../terminal/progress.ts'
import { anyNode } from './any-node.ts'
import { deployOn, nextGeneration, reportText, rollOut } from './deploy.ts'
import { trialOfPush } from './trial.ts'

type Commands = Awaited<ReturnType<Awaited<ReturnType<typeof releasesCode>>['commands']>>
export type Tools = Parameters<Commands['rollback']>[2]

/** `signal`: aborted by Ctrl-C. Call `remarkOnResponses` at the end of the command. */
export function deployTools(
  clientAt: (admin: string) => AdminCalls,
  signal: AbortSignal,
  say: (text: string) => void,
): Pick<Tools, 'deploy' | 'nodeAdmin'> & { remarkOnResponses: () => Promise<void> } {
  let watching: ReturnType<typeof watchResponses> | undefined
  const watch = (client: AdminCalls): Promise<unknown> => (watching ??= watchResponses(client))
  /** A node may be waiting for responses, which takes minutes. Ctrl-C ends that wait. */
  const endingWaits = <T>(client: AdminCalls, work: () => Promise<T>): Promise<T> => {
    const endWait = (): void => void client.call('canceltrial').catch(() => undefined)
    signal.addEventListener('abort', endWait)
    return work().finally(() => signal.removeEventListener('abort', endWait))
  }
  const deploy: Tools['deploy'] = async ({ nodes: reached, goesOnWithout, trial }) => {
    const nodes = reached.map(({ id }) => id)
    const client = anyNode(new Map(reached.map(({ id, address }) => [id, clientAt(address)])))
    await watch(client)
    if (trial) {
      const { durationMs, ...hooks } = trial
      return trialOfPush(
        client,
        { nodes, durationMs, generation: nextGeneration },
        { ...hooks, say },
      )
    }
    return endingWaits(client, async () => {
      for await (const report of rollOut(client, nodes, { cancelSignal: signal, goesOnWithout })) {
        if (report.failure !== null) return `${report.node}: ${report.failure}`
        say(reportText(report, []))
      }
      return undefined
    })
  }
  const nodeAdmin: Tools['nodeAdmin'] = {
    nextGeneration: async ({ address }) => {
      const client = clientAt(address)
      const [generation] = await Promise.all([nextGeneration(client), watch(client)])
      return generation
    },
    deploy: ({ id, address }, order) => {
      const client = clientAt(address)
      if (!order.isUrgent) return endingWaits(client, () => deployOn(client, { id, ...order }))
      return withProgress(
        async () => {
          const status = (await client.call('status')).find((each) => each.id === id)
          return waitText(status) ?? delayText(status)
        },
        () => client.call('deploy', { id, ...order }),
      )
    },
    deployTasks: ({ id, address }) => clientAt(address).call('deploytasks', { id }),
    force: async ({ id, address }) => {
      const client = clientAt(address)
      await watch(client)
      return client.call('forcedeploy', { id })
    },
    onDeployed: (report) => say(reportText(report, [])),
  }
  return { deploy, nodeAdmin, remarkOnResponses: async () => (await watching)?.() }
}
