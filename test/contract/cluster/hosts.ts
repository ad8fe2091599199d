/** What the tests of `host.processes` ask about the host processes of n1. */
import type { RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

export const PATIENCE_MS = 120_000

export const pidOf = (worker: RemoteWorker) => worker.run(() => process.pid)
export const pidsOf = (workers: readonly RemoteWorker[]) => Promise.all(workers.map(pidOf))

export async function statusOf({ cluster }: ScriptedCluster) {
  return (await cluster.get('/api/status')).find(({ id }) => id === 'n1')!
}

export function runsHosts(app: ScriptedCluster, count: number): Promise<void> {
  const isReached = async () => {
    const hosts = (await statusOf(app)).processes.filter(({ role }) => role === 'host')
    return hosts.length === count && hosts.every(({ port }) => port > 0)
  }
  return until(`n1 runs ${count} hosts`, isReached, PATIENCE_MS)
}
