/**
 * Real tasks in place of upstreams: a cluster of Aries, and each rival before as many plain Node
 * processes with the same code. The task waits, because five contenders that compute would measure
 * the cores that they share.
 */
import { fileURLToPath } from 'node:url'
import { TestCluster } from '../../../test/helpers/cluster.ts'
import { untilListening } from '../../front/pinned.ts'
import type { Situation } from '../situation.ts'
import { type Contender, type Stage, startBalancer, startProgram } from './contenders.ts'

const TASK = fileURLToPath(new URL('./task.ts', import.meta.url))

export const CLUSTER: Situation = {
  name: 'cluster',
  title: 'a task on 4 unequal nodes at 65 %; one slows down for ten seconds',
  servers: [2, 1, 3, 2].map((speed) => ({ slots: 4, speed })),
  kinds: [{ path: '/items/', weight: 1, workMs: 300, sigma: 0.5 }],
  load: 0.65,
  troubles: [{ kind: 'slow', server: 0, fromMs: 8_000, forMs: 10_000, share: 0.2 }],
  warmUpMs: 4_000,
  endMs: 24_000,
  deadlineMs: 5_000,
}

const WARM_UP = { clients: 8, requestsEach: 100 }

/**
 * Starts a node for each of `servers`, and a front, and returns the port of the front. Requests that
 * the servers answer at once warm them up: Aries runs a new task alone in a thread until it has seen
 * that the task waits.
 */
export const startCluster: typeof startBalancer = async (contender, servers, stage) => {
  const port = await start(contender, servers, stage)
  const client = async (): Promise<void> => {
    for (let i = 0; i < WARM_UP.requestsEach; i++) {
      await (await fetch(`http://127.0.0.1:${port}/items/none`)).text()
    }
  }
  await Promise.all(Array.from({ length: WARM_UP.clients }, client))
  return port
}

async function start(
  contender: Contender,
  servers: readonly number[],
  stage: Stage,
): Promise<number> {
  const envs = servers.map((port) => ({ SERVER_PORT: `${port}` }))
  const { checkout } = contender
  if (checkout === undefined) {
    const ports = await stage.ports(servers.length)
    for (const [i, port] of ports.entries()) {
      await untilListening(startProgram([process.execPath, TASK, `${port}`], stage, envs[i]), port)
    }
    return startBalancer(contender, ports, stage)
  }
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    nodes: servers.length,
    checkout,
    routes: [{ path: '/items/*', task: TASK }],
    config: { front: { shards: stage.shards } },
    env: (id) => (id.startsWith('n') ? envs[Number(id.slice(1)) - 1]! : {}),
  })
  stage.defer(() => cluster.stop())
  return Number(new URL(cluster.url).port)
}
