/**
 * The cost function of placement. The cost of a machine is `Σ_r n^(used_r / capacity_r)` over its
 * resources, with n machines in the cluster. Work goes where it adds the least cost. The cost is convex:
 * a nearly full resource outweighs several idle ones, and different resources add up without weights.
 * Source: Amir, Awerbuch, Barak, Borgstrom, Keren, "An Opportunity Cost Approach for Job Assignment in a
 * Scalable Computing Cluster", IEEE TPDS 11(7), 2000.
 *
 * The event loop that the workers of a node share is a resource of its own. On a machine with many cores
 * it is full long before the CPU is. A node with several loops counts as that many machines, each with its part of
 * the work. Otherwise work would be cheaper on a large node even when that is full.
 *
 * Two resources are counts without a natural capacity. As the paper does for jobs, their capacity is the
 * largest count among the compared machines, with some headroom for workers:
 *
 * - Requests in flight per core, because CPU usage does not show whether one request waits or a hundred.
 * - Workers, because idle ones use almost nothing. Without this count a thousand of them could stay on one
 *   node until they all wake up.
 */
import type { LoadVector } from '../gossip/types.ts'
import { CONNECTIONS_PER_LOOP, REQUESTS_PER_CORE } from './limits.ts'
import type { Candidate, Demand, Peer } from './types.ts'

/** Assumed I/O capacity of a machine: a link of 1 Gbit/s. */
export const IO_BYTES_PER_SECOND_MAX = 125_000_000
/** Lowest capacity for the worker count, so that a difference of one or two is not worth a move. */
const WORKERS_SCALE_MIN = 16
/** Utilisation by workers of the machine with the most. With 1, their number would outweigh all other resources. */
const WORKERS_FULLEST = 0.75
/** Lowest capacity for requests per core: one request per core keeps the CPU busy. */
const REQUESTS_SCALE_MIN = 1
/** Above this utilisation the price rises linearly, so that it stays monotonic and finite. */
const UTILISATION_KNEE = 8
/** An old load report keeps `exp(-age / NEWS_TAU_MS)` of its difference from the mean. */
export const NEWS_TAU_MS = 5_000

export const NO_DEMAND: Required<Demand> = {
  cpu: 0,
  loop: 0,
  memoryBytes: 0,
  requests: 0,
  connections: 0,
  ioBytesPerSecond: 0,
  workers: 0,
}

/** Assumed demand of one request in flight, whose size is unknown when it is placed. */
export const REQUEST_DEMAND: Demand = {
  cpu: 0.05,
  memoryBytes: 65_536,
  requests: 1,
  connections: 0,
  workers: 0,
}

/** Assumed demand of a worker that has not been measured yet. */
export const WORKER_DEMAND: Demand = {
  cpu: 0.005,
  memoryBytes: 65_536,
  requests: 0,
  connections: 0,
  workers: 1,
}

/** Base of the exponential: the number of machines, but at least 2, because with 1 all costs are equal. */
export function costBase(nMachines: number): number {
  return Math.max(2, nMachines)
}

/** `n^utilisation`, at least 1 and linear beyond the knee. A NaN or infinite value counts as overload. */
export function price(base: number, used: number, capacity: number): number {
  const utilisation = used <= 0 ? 0 : used / capacity
  if (utilisation <= UTILISATION_KNEE) return base ** utilisation
  const beyond = Number.isFinite(utilisation) ? utilisation - UTILISATION_KNEE : 1e9
  return base ** UTILISATION_KNEE * (1 + Math.min(beyond, 1e9) * Math.log(base))
}

/** Capacities of the counted resources. They are the same for all compared machines. */
export interface Scale {
  /** For each event loop. */
  readonly workers: number
  readonly requestsPerCore: number
  /** Some machines have several event loops, so each core has a price. */
  readonly isPerCore?: boolean
}

const SCALE_MIN: Scale = { workers: WORKERS_SCALE_MIN, requestsPerCore: REQUESTS_SCALE_MIN }

/** Returns the largest counts among the compared machines. */
export function scaleOf(loads: Iterable<LoadVector>): Scale {
  let { workers, requestsPerCore } = SCALE_MIN
  let isPerCore = false
  for (const load of loads) {
    workers = Math.max(workers, workersPerLoop(load))
    isPerCore ||= loopsOf(load) > 1
    requestsPerCore = Math.max(requestsPerCore, load.requests / load.cpuCapacity)
  }
  return { workers, requestsPerCore, ...(isPerCore && { isPerCore }) }
}

/** A load of gossip, with `loop` as the sum over the loops. Gossip has their mean, which running members of 0.9.0 expect. */
export function withLoops(load: LoadVector): LoadVector {
  const loops = Math.round(load.connectionsMax / CONNECTIONS_PER_LOOP)
  return loops > 1 ? { ...load, loops, loop: load.loop * loops } : load
}

export function loopsOf({ loops = 1 }: LoadVector): number {
  return loops
}

export function meanLoop(load: LoadVector): number {
  return load.loop / loopsOf(load)
}

export function workersPerLoop(load: LoadVector): number {
  return load.workers / loopsOf(load)
}

function cpuWeight(load: LoadVector, scale: Scale): number {
  return scale.isPerCore ? load.cpuCapacity : 1
}

/** Number of requests that fill the machine: by the scale, but at most `requestsMax`. */
export function requestsCapacity(load: LoadVector, scale: Scale): number {
  return Math.min(load.requestsMax, scale.requestsPerCore * load.cpuCapacity)
}

/** Cost of a machine under `load`. */
export function machineCost(load: LoadVector, nMachines: number, scale = SCALE_MIN): number {
  const base = costBase(nMachines)
  const loops = loopsOf(load)
  return (
    cpuWeight(load, scale) * price(base, load.cpu, load.cpuCapacity) +
    loops * price(base, load.loop, loops) +
    price(base, load.memoryBytes, load.memoryBytesMax) +
    price(base, load.requests, requestsCapacity(load, scale)) +
    loops * price(base, load.connections, load.connectionsMax) +
    price(base, load.ioBytesPerSecond, IO_BYTES_PER_SECOND_MAX) +
    loops * price(base, workersPerLoop(load), scale.workers / WORKERS_FULLEST)
  )
}

/** The resources that a move takes from one machine to another. `work` is the CPU and the event loop together. */
export type Resource = 'work' | 'memory' | 'connections' | 'io' | 'workers'

/** What a machine uses of a resource, what `demand` needs of it, and its capacity: one row for each price. */
export function usageOf(
  resource: Resource,
  load: LoadVector,
  demand: Demand,
  scale: Scale,
): (readonly [used: number, needed: number, capacity: number, weight?: number])[] {
  const loops = loopsOf(load)
  switch (resource) {
    case 'work':
      return [
        [load.cpu, demand.cpu, load.cpuCapacity, cpuWeight(load, scale)],
        [load.loop, demand.loop ?? 0, loops, loops],
      ]
    case 'memory':
      return [[load.memoryBytes, demand.memoryBytes, load.memoryBytesMax]]
    case 'connections':
      return [[load.connections, demand.connections, load.connectionsMax, loops]]
    case 'io':
      return [[load.ioBytesPerSecond, demand.ioBytesPerSecond ?? 0, IO_BYTES_PER_SECOND_MAX]]
    case 'workers':
      return [[load.workers, demand.workers, (loops * scale.workers) / WORKERS_FULLEST, loops]]
  }
}

/** The speed of one core. `cpuCapacity` is cores times speed, and `requestsMax` counts cores. */
export function speedOf({ cpuCapacity, requestsMax }: LoadVector): number {
  return (cpuCapacity * REQUESTS_PER_CORE) / requestsMax
}

/** What a demand of this node needs on the peer, whose event loop may be slower or faster. */
export function demandOn({ slowness = 1 }: Pick<Peer, 'slowness'>, demand: Demand): Demand {
  return slowness === 1 ? demand : { ...demand, loop: (demand.loop ?? 0) * slowness }
}

/** Whether more work wants the CPU than it can do. */
export function isOverloaded({ cpu, cpuCapacity }: LoadVector): boolean {
  return cpu > cpuCapacity
}

/** The demands together. */
export function totalDemand(demands: Iterable<Demand>): Required<Demand> {
  const total = { ...NO_DEMAND }
  for (const demand of demands) {
    total.cpu += demand.cpu
    total.loop += demand.loop ?? 0
    total.memoryBytes += demand.memoryBytes
    total.requests += demand.requests
    total.connections += demand.connections
    total.ioBytesPerSecond += demand.ioBytesPerSecond ?? 0
    total.workers += demand.workers
  }
  return total
}

/** Returns `load` plus `times` × `demand`. A negative `times` subtracts. */
export function withDemand(load: LoadVector, demand: Demand, times = 1): LoadVector {
  return {
    ...load,
    cpu: Math.max(0, load.cpu + demand.cpu * times),
    loop: Math.max(0, load.loop + (demand.loop ?? 0) * times),
    memoryBytes: Math.max(0, load.memoryBytes + demand.memoryBytes * times),
    requests: Math.max(0, load.requests + demand.requests * times),
    connections: Math.max(0, load.connections + demand.connections * times),
    ioBytesPerSecond: Math.max(0, load.ioBytesPerSecond + (demand.ioBytesPerSecond ?? 0) * times),
    workers: Math.max(0, load.workers + demand.workers * times),
  }
}

/** What `demand` would add to the cost of the candidate, with the work sent since its last load report. */
export function marginalCost(
  candidate: Candidate,
  demand: Demand,
  nMachines: number,
  scale = SCALE_MIN,
): number {
  const now = withDemand(candidate.load, demand, candidate.sentSince)
  return machineCost(withDemand(now, demand), nMachines, scale) - machineCost(now, nMachines, scale)
}

/** Mean usage of a machine. Where machines differ in size, as a fraction of their capacity. */
export type MeanLoad = NonNullable<ReturnType<typeof meanLoad>>

/** Returns the mean over machines; undefined when there are none. */
export function meanLoad(loads: readonly LoadVector[]) {
  if (loads.length === 0) return undefined
  const mean = (usage: (load: LoadVector) => number): number =>
    loads.reduce((sum, load) => sum + usage(load) / loads.length, 0)
  return {
    cpu: mean((load) => load.cpu / load.cpuCapacity),
    loop: mean(meanLoop),
    memory: mean((load) => load.memoryBytes / load.memoryBytesMax),
    requests: mean((load) => load.requests / load.requestsMax),
    connections: mean((load) => load.connections / load.connectionsMax),
    ioBytesPerSecond: mean((load) => load.ioBytesPerSecond),
    workers: mean(workersPerLoop),
    scale: scaleOf(loads),
  }
}

/**
 * Moves an old load report towards the mean: it keeps `g = exp(-age/τ)` of its difference. Otherwise all nodes would
 * send work to one apparently idle machine until its next report.
 */
export function discounted(
  load: LoadVector,
  ageMs: number,
  mean: MeanLoad,
  tauMs = NEWS_TAU_MS,
): LoadVector {
  const g = Math.exp(-Math.max(0, ageMs) / tauMs)
  const mix = (own: number, other: number): number => other + g * (own - other)
  return {
    ...load,
    cpu: mix(load.cpu, mean.cpu * load.cpuCapacity),
    loop: mix(load.loop, mean.loop * loopsOf(load)),
    // Never assume more free memory than reported: a full machine may still be full.
    memoryBytes: Math.max(
      load.memoryBytes,
      mix(load.memoryBytes, mean.memory * load.memoryBytesMax),
    ),
    requests: mix(load.requests, mean.requests * load.requestsMax),
    connections: mix(load.connections, mean.connections * load.connectionsMax),
    ioBytesPerSecond: mix(load.ioBytesPerSecond, mean.ioBytesPerSecond),
    workers: mix(load.workers, mean.workers * loopsOf(load)),
  }
}
