/** Measures how throughput per node and p99 change from 1 to 1,024 nodes. */
import { runRequests, type ScalingResult } from './requests.ts'
import { runWorkers } from './workers.ts'

/** Required throughput and p99 relative to one node. HAS (2006) reached about this at 16 nodes. */
export const SCALING_REQUIRED = 0.97

const SIZES = [1, 2, 4, 8, 16, 64, 256, 1_024]
const QUICK_MAX = 64
const REQUESTS = 300_000
const QUICK_REQUESTS = 100_000
/** Simulated nodes for each size. On 8 nodes, the random places of a few workers change the p99 by 4 %. */
const NODES_SIMULATED_MIN = 32
/** Minimum number of runs for any size. Even on 256 nodes, the p99 of two runs differs by up to 2 %. */
const RUNS_MIN = 3

interface Kind {
  readonly kind: 'requests' | 'workers'
  /** Offered load as a part of each node's capacity. */
  readonly load: number
  readonly run: typeof runRequests
}

const KINDS: readonly Kind[] = [
  { kind: 'requests', load: 0.9, run: runRequests },
  { kind: 'workers', load: 0.5, run: runWorkers },
]

export interface ScalingRow extends ScalingResult {
  readonly kind: Kind['kind']
  readonly load: number
  readonly nodes: number
  /** `perNode` relative to that of one node. */
  readonly throughput: number
  /** p99 of one node divided by the p99 at this size. 1 is equal, less is slower. */
  readonly latency: number
}

export function* scalingRows(options: { quick: boolean; seed: number }): Generator<ScalingRow> {
  const { quick, seed } = options
  const requests = quick ? QUICK_REQUESTS : REQUESTS
  for (const { kind, load, run } of KINDS) {
    let one: ScalingResult | undefined
    for (const nodes of SIZES.filter((size) => !quick || size <= QUICK_MAX)) {
      const runs = Math.max(RUNS_MIN, Math.ceil(NODES_SIMULATED_MIN / nodes))
      const seeds = Array.from({ length: runs }, (_, i) => seed + i)
      const result = meanOf(seeds.map((each) => run({ nodes, seed: each, load, requests })))
      one ??= result
      const throughput = result.perNode / one.perNode
      yield { kind, load, nodes, ...result, throughput, latency: one.p99Ms / result.p99Ms }
    }
  }
}

function meanOf(results: readonly ScalingResult[]): ScalingResult {
  const mean = (figure: keyof ScalingResult): number =>
    results.reduce((sum, result) => sum + result[figure], 0) / results.length
  return {
    perNode: mean('perNode'),
    p99Ms: mean('p99Ms'),
    refused: mean('refused'),
    ageP50Ms: mean('ageP50Ms'),
    ageP99Ms: mean('ageP99Ms'),
  }
}
