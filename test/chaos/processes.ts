/** The processes of a node, and what is done to them. */

import type { ProcessInfo } from '../helpers/admin.ts'
import type { TestCluster } from '../helpers/cluster.ts'

export type Part = 'node' | 'host' | 'spare' | 'pool'
export const WHOLE: readonly Part[] = ['node', 'host', 'spare', 'pool']

export async function pidsOf(
  cluster: TestCluster,
  node: string,
  parts: readonly Part[],
): Promise<number[]> {
  const status = (await cluster.get('/api/status')).find((one) => one.id === node)
  const children = status?.processes ?? []
  return parts.flatMap((part) => {
    if (part === 'node') return [cluster.pid(node)]
    return children.filter((child) => child.role === part).map((child) => child.pid)
  })
}

function isSpare({ role, rehearsing }: ProcessInfo): boolean {
  return role === 'spare' && !rehearsing
}

/** Whether every node has a spare host that is ready to replace the current one. */
export async function hasSpares(cluster: TestCluster): Promise<boolean> {
  const nodes = await cluster.get('/api/status')
  const ready = nodes.filter(({ processes }) => processes.some(isSpare))
  return ready.length === cluster.nodeIds.length
}

export function signal(pids: readonly number[], name: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      if (pid > 0) process.kill(pid, name)
    } catch {
      // It has ended meanwhile: that is what happens here.
    }
  }
}

/** They stand still for that long. */
export async function pause(pids: readonly number[], ms: number): Promise<void> {
  signal(pids, 'SIGSTOP')
  await new Promise((resolve) => setTimeout(resolve, ms))
  signal(pids, 'SIGCONT')
}
