/** Sends a surge to an upstream, a task and a worker of one cluster, from clients that do not wait for each other. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Random, seededRandom } from '../../src/base/world.ts'
import { TestCluster } from '../../test/helpers/cluster.ts'
import { serve } from '../../test/helpers/servers.ts'
import { Clients } from '../balance/real/client.ts'
import { TARGET_MS, WORK_MS } from './work.ts'

export const KINDS = ['upstream', 'task', 'worker'] as const
export const LOADS = ['0.5', '0.9', '1.5', '2', '5', '10']
const CALM_LOAD = 0.5
const SURGE = { fromMs: 2_000, toMs: 12_000 }
const END_MS = 16_000
/** Requests count from so long after the surge has begun or ended. */
const SETTLE_MS = 2_000

export interface Setting {
  /** The offered load, as a multiple of the capacity. */
  readonly load: string
  readonly target: 'with' | 'without'
}

export interface SweepRow extends Setting {
  readonly kind: (typeof KINDS)[number]
  readonly capacity: number
  /** Responses within the target during the surge, in percent of the capacity. */
  readonly inTime: number
  /** Responses within the target after the surge, in percent of the requests. */
  readonly afterwards: number
  readonly refusals: number
  /** The median time of a refusal. */
  readonly refusalMs: number
}

export async function sweep(
  setting: Setting,
  fronts: number,
  shards: number,
  seed: number,
): Promise<SweepRow[]> {
  const stops: (() => unknown)[] = []
  try {
    let freeMs = 0
    const { url } = await serve({ teardown: (stop) => stops.push(stop) }, (_, response) => {
      freeMs = Math.max(freeMs, performance.now()) + WORK_MS
      setTimeout(() => response.end('done'), freeMs - performance.now()).unref()
    })
    const routes = [
      { path: '/upstream/:key', upstreams: [url] },
      { path: '/task/:key', task: join(import.meta.dirname, 'computing-task.ts') },
      { path: '/worker/:key', worker: join(import.meta.dirname, 'waiting-worker.ts') },
    ]
    const target = setting.target === 'with' && { latencyTargetMs: TARGET_MS }
    // The routes for measuring the capacity have no target, so that it learns nothing from that.
    const both = routes.flatMap((route) => [
      { ...route, ...target },
      { ...route, path: `/plain${route.path}` },
    ])
    const config = { routes: both, pool: { threads: 1 }, front: { shards } }
    const cluster = await TestCluster.start({ heuristics: 'all', nodes: 1, fronts, config })
    stops.push(() => cluster.stop())
    const capacities = await Promise.all(
      KINDS.map((kind) => capacityOf(`${cluster.url}/plain/${kind}/a`)),
    )
    const clients = cluster.urls.map((each) => new Clients(Number(new URL(each).port)))
    stops.push(...clients.map((each) => () => each.close()))
    return await Promise.all(
      KINDS.map((kind, i) =>
        offer({ kind, ...setting, capacity: capacities[i]! }, clients, seededRandom(3 * seed + i)),
      ),
    )
  } finally {
    for (const stop of stops.toReversed()) await stop()
  }
}

/** The responses a second with a queue, after a warm-up. */
async function capacityOf(url: string): Promise<number> {
  const count = 40
  const ask = async (): Promise<number> => (await fetch(url)).text().then(() => performance.now())
  for (let i = 0; i < 10; i++) await ask()
  const endsMs = await Promise.all(Array.from({ length: count + 1 }, ask))
  return (1_000 * count) / (Math.max(...endsMs) - Math.min(...endsMs))
}

async function offer(
  row: Setting & Pick<SweepRow, 'kind' | 'capacity'>,
  clients: readonly Clients[],
  random: Random,
): Promise<SweepRow> {
  const { kind, load, capacity } = row
  const beganMs = performance.now()
  const sent: Promise<{ atMs: number; ms: number; outcome: string }>[] = []
  const send = (atMs: number): (typeof sent)[number] =>
    new Promise((resolve) => {
      const end = (outcome: string): void => {
        clearTimeout(timer)
        resolve({ atMs, outcome, ms: performance.now() - beganMs - atMs })
      }
      const leave = clients[sent.length % clients.length]!.get(`/${kind}/a`, end)
      const timer = setTimeout(() => {
        leave()
        end('left')
      }, TARGET_MS)
    })
  for (let atMs = 0; atMs < END_MS;) {
    const earlyMs = beganMs + atMs - performance.now()
    if (earlyMs > 0) await sleep(earlyMs)
    sent.push(send(atMs))
    const now = atMs >= SURGE.fromMs && atMs < SURGE.toMs ? Number(load) : CALM_LOAD
    atMs -= (1_000 * Math.log(1 - random.next())) / (now * capacity)
  }
  const all = await Promise.all(sent)
  const inTime = (some: typeof all): number =>
    some.filter(({ outcome, ms }) => outcome === 'answered' && ms <= TARGET_MS).length
  const during = all.filter(({ atMs }) => atMs >= SURGE.fromMs + SETTLE_MS && atMs < SURGE.toMs)
  const after = all.filter(({ atMs }) => atMs >= SURGE.toMs + SETTLE_MS)
  const refusalsMs = all
    .flatMap(({ outcome, ms }) => (outcome === 'dropped' ? ms : []))
    .sort((a, b) => a - b)
  const possible = (capacity * (SURGE.toMs - SURGE.fromMs - SETTLE_MS)) / 1_000
  return {
    ...row,
    inTime: (100 * inTime(during)) / possible,
    afterwards: (100 * inTime(after)) / after.length,
    refusals: refusalsMs.length,
    refusalMs: refusalsMs[refusalsMs.length >> 1] ?? Number.NaN,
  }
}
