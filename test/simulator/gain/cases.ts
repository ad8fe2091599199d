/** Fixed situations of three equal machines and sixty equal workers, for tests and scores. */
import { GainRun } from './run.ts'
import type { MachinePlan, Situation } from './situation.ts'

const NODES = 3
const PER_SECOND = 120
const SETTLED_MS = 40_000
const WATCHED_MS = 30_000

type Size = Pick<MachinePlan, 'cores' | 'isQuota'>

/** `load`: the part of what its event loop can do that each node needs. `more`: what is special about the i-th machine. */
export function threeNodes(
  size: Size,
  load: number,
  more: (i: number) => Partial<MachinePlan> = () => ({}),
): Situation {
  return {
    machines: Array.from({ length: NODES }, (_, i) => ({ ...size, speed: 1, ...more(i) })),
    isFrontOnFirst: false,
    workers: 60,
    skew: 0,
    perSecond: PER_SECOND,
    cpuMs: (1_000 * NODES * load * Math.min(1, size.cores)) / PER_SECOND,
    serviceMs: 0,
    doClientsWait: false,
    interleaves: false,
    longPart: 0,
    briefPart: 0,
    stateBytes: 1_000,
    newsDelayMsMax: 300,
  }
}

/** Other programs fill each machine in turn for five seconds. */
export function withShortJobs(size: Size, load: number): Situation {
  const job = { threads: 3 * Math.max(1, size.cores), lastsMs: 5_000, everyMs: 30_000 }
  return threeNodes(size, load, (i) => ({ job: { ...job, firstMs: 30_000 + 10_000 * i } }))
}

/** The workers of one node come to need 130 % of its event loop. Returns the time until a quarter of them have left. */
export function reliefMs(load: number, seed: number): number {
  const situation = threeNodes({ cores: 2, isQuota: false }, load)
  const run = new GainRun(situation, { seed, doesMove: true })
  run.until(SETTLED_MS)
  const node = run.cluster.nodes[0]!
  const hot = [...node.workers.keys()]
  run.surge(hot, (1.3 * situation.workers) / (NODES * load * hot.length))
  let ms = 0
  while (ms < WATCHED_MS && hot.filter((name) => !node.workers.has(name)).length < hot.length / 4) {
    ms += 250
    run.clock.runUntil(SETTLED_MS + ms)
  }
  return ms
}
