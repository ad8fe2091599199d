import { getHeapStatistics } from 'node:v8'
import { garbageCollector } from '../../base/garbage.ts'
import type { Clock } from '../../base/world.ts'
import { returnFreedBuffers } from '../../net/ring/malloc-trim.ts'
import type { HostStats } from './child-ipc.ts'

export function collector(): MemoryReclaimerDeps {
  const collect = garbageCollector()
  return {
    collect: () => {
      collect()
      returnFreedBuffers()
    },
    heapBytes: () => getHeapStatistics().used_heap_size,
    allBytes: heapBytes,
  }
}

/** An idle host collects garbage after this many workers have fallen asleep. Fewer leave only a few megabytes. */
const FELL_ASLEEP_MIN = 1_000
/** An idle host also collects garbage when its memory has grown by this much since the last collection. */
const GROWTH_BYTES_MIN = 64 * 1024 * 1024
/** A host is idle when it used at most this share of a core in this many consecutive reports. */
const CPU_MAX = 0.05
const IDLE_REPORTS_MIN = 4
/** Marking takes about a millisecond per megabyte. Larger heaps are left to V8. */
const HEAP_BYTES_MAX = 256 * 1024 * 1024

/** After a collection for lack of memory, the host serves for this many times as long. */
const PAUSES_PER_COLLECTION = 9
/** The same before a collection that may find nothing, and that nobody waits for. */
const PAUSES_PER_GUESS = 99

export interface Shortage {
  /** Growth since the last collection that is worth another. */
  readonly growthBytes?: number
  /** The node sends workers away, or refuses them. */
  readonly isFull: boolean
  /** A new worker has just found no node with memory. */
  readonly isAwaited: boolean
}

interface MemoryReclaimerDeps {
  /** Runs a full collection and returns free memory to the system. Blocks the process. */
  readonly collect: () => void
  /** Bytes in use on the heap. */
  readonly heapBytes: () => number
  /** With the external memory, such as bodies. */
  readonly allBytes: () => number
}

/**
 * Collects garbage while the host is idle. V8 does so only when something allocates. An idle host would keep about
 * ten kilobytes for each worker that has fallen asleep, and the bodies of the last requests.
 */
export class MemoryReclaimer {
  readonly #deps: MemoryReclaimerDeps
  #idleReports = 0
  #fellAsleep = 0
  #asleep = 0
  #bytesAfterCollection: number
  #hasWorkerLeft = false
  /** The earliest time of a collection for each reason. */
  readonly #nextMs = { garbage: 0, awaited: 0, full: 0 }

  constructor(deps: MemoryReclaimerDeps) {
    this.#deps = deps
    this.#bytesAfterCollection = deps.allBytes()
  }

  /** A worker has fallen asleep, moved or ended. */
  onWorkerLeft(): void {
    this.#hasWorkerLeft = true
  }

  /** Memory is nearly full. Collects also in a busy host, if a worker has left or the host has grown. */
  relieve(
    clock: Clock,
    { growthBytes = Number.POSITIVE_INFINITY, isFull, isAwaited }: Shortage,
  ): void {
    const { allBytes, collect } = this.#deps
    const startedMs = clock.nowMs()
    const hasGarbage = this.#hasWorkerLeft || allBytes() - this.#bytesAfterCollection >= growthBytes
    // Nothing shows that workers have dropped objects, and V8 collects only when more are allocated.
    const next = this.#nextMs
    const isDue =
      (hasGarbage && startedMs >= next.garbage) ||
      (isFull && startedMs >= (isAwaited ? next.awaited : next.full))
    if (!isDue) return
    collect()
    this.#hasWorkerLeft = false
    this.#bytesAfterCollection = allBytes()
    const nowMs = clock.nowMs()
    const pauseMs = nowMs - startedMs
    next.garbage = nowMs + PAUSES_PER_COLLECTION * pauseMs
    next.full = nowMs + PAUSES_PER_GUESS * pauseMs
    if (isAwaited) next.awaited = next.garbage
  }

  /** Call it with every report of the host. */
  onReport({ asleep, requests, cpu }: Pick<HostStats, 'asleep' | 'requests' | 'cpu'>): void {
    this.#fellAsleep += Math.max(0, asleep - this.#asleep)
    const isIdle = requests === 0 && cpu <= CPU_MAX && asleep === this.#asleep
    this.#asleep = asleep
    this.#idleReports = isIdle ? this.#idleReports + 1 : 0
    if (this.#idleReports < IDLE_REPORTS_MIN) return
    const { heapBytes, allBytes, collect } = this.#deps
    const hasGrown = allBytes() - this.#bytesAfterCollection >= GROWTH_BYTES_MIN
    if (this.#fellAsleep < FELL_ASLEEP_MIN && !hasGrown) return
    this.#fellAsleep = 0
    if (heapBytes() <= HEAP_BYTES_MAX) collect()
    this.#bytesAfterCollection = allBytes()
  }
}

/** A busy heap is collected at least once in this time. */
const WINDOW_MS = 20_000

/** Bytes in use on the heap and in its external memory, garbage included. Takes a microsecond. */
export function heapBytes(): number {
  const { used_heap_size: heap, external_memory: external } = getHeapStatistics()
  return heap + external
}

/**
 * Estimates the heap that the workers of a host process use, without garbage. It is the lowest
 * recent heap size, since only live objects remain after a collection, minus the heap size before
 * the first worker. The estimate is too high when a heap without memory pressure has not been
 * collected. Code that is loaded for workers is included.
 */
export class HeapUse {
  readonly #clock: Clock
  readonly #heapBytes: () => number
  readonly #emptyBytes: number
  #sinceMs: number
  #lowest = Number.POSITIVE_INFINITY
  #lowestBefore = Number.POSITIVE_INFINITY

  /** Create it before the first worker. */
  constructor(deps: { readonly clock: Clock; readonly heapBytes: () => number }) {
    this.#clock = deps.clock
    this.#heapBytes = deps.heapBytes
    this.#emptyBytes = this.#heapBytes()
    this.#sinceMs = this.#clock.nowMs()
  }

  /** A full collection has just run, so earlier sizes are out of date. */
  onCollected(): void {
    this.#lowestBefore = Number.POSITIVE_INFINITY
    this.#lowest = this.#heapBytes()
    this.#sinceMs = this.#clock.nowMs()
  }

  /** The current estimate. Must be called regularly. */
  sample(): number {
    const nowMs = this.#clock.nowMs()
    if (nowMs - this.#sinceMs >= WINDOW_MS) {
      this.#lowestBefore = this.#lowest
      this.#lowest = Number.POSITIVE_INFINITY
      this.#sinceMs = nowMs
    }
    this.#lowest = Math.min(this.#lowest, this.#heapBytes())
    return Math.max(0, Math.min(this.#lowest, this.#lowestBefore) - this.#emptyBytes)
  }
}
