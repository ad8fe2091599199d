/**
 * Gives the memory of a peak back to the system. V8's own memory reducer is off in a shard, because it also discards
 * compiled code. Without it, V8 collects garbage only when it needs more memory.
 */
import { performance } from 'node:perf_hooks'
import { getHeapStatistics } from 'node:v8'
import { collectKeepingCode } from '../../base/garbage.ts'
import { returnFreedBuffers } from '../../net/ring/malloc-trim.ts'

const MIB = 1024 * 1024
/** A shard is quiet when its event loop was at most so busy in so many consecutive checks. */
const UTILIZATION_MAX = 0.25
const QUIET_CHECKS_MIN = 30
/** Less growth of the heap is not worth a collection. */
const GROWTH_BYTES_MIN = 16 * MIB
/** Nor are fewer closed connections, or fewer than are still open. */
const CLOSED_MIN = 500
/** The first finds the pages that are nearly empty. Each of the others moves some megabytes out of them. */
const COLLECTIONS = 3

export interface MemoryUse {
  readonly connections: number
  /** What the heap takes from the system, with garbage and gaps. */
  readonly heapBytes: number
  /** Of the event loop since the last check, from 0 to 1. */
  readonly utilization: number
}

/** Decides when a shard collects garbage. */
export class CollectionSchedule {
  #peakConnections = 0
  #lowestHeapBytes = Number.POSITIVE_INFINITY
  #quietChecks = 0
  #collectionsLeft = 0

  /** Call it once a second. */
  isDue({ connections, heapBytes, utilization }: MemoryUse): boolean {
    this.#peakConnections = Math.max(this.#peakConnections, connections)
    this.#lowestHeapBytes = Math.min(this.#lowestHeapBytes, heapBytes)
    if (this.#collectionsLeft > 0) {
      this.#collectionsLeft--
      return true
    }
    const hasGarbage =
      heapBytes - this.#lowestHeapBytes >= GROWTH_BYTES_MIN ||
      this.#peakConnections - connections >= Math.max(CLOSED_MIN, connections)
    this.#quietChecks = hasGarbage && utilization <= UTILIZATION_MAX ? this.#quietChecks + 1 : 0
    if (this.#quietChecks < QUIET_CHECKS_MIN) return false
    this.#peakConnections = connections
    this.#lowestHeapBytes = heapBytes
    this.#quietChecks = 0
    this.#collectionsLeft = COLLECTIONS - 1
    return true
  }
}

/** Runs until the thread ends. `connections`: those that are open. */
export function returnIdleMemory(connections: () => number): void {
  const schedule = new CollectionSchedule()
  let before = performance.eventLoopUtilization()
  setInterval(() => {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, before)
    before = now
    const heapBytes = getHeapStatistics().total_physical_size
    if (schedule.isDue({ connections: connections(), heapBytes, utilization }))
      void collectKeepingCode().then(returnFreedBuffers)
  }, 1_000).unref()
}
