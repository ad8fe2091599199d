import { constants, PerformanceObserver } from 'node:perf_hooks'
import { getHeapSpaceStatistics } from 'node:v8'

/** Bytes in the old generation, which is what `host.memoryMb` limits. */
function oldBytes(): number {
  const spaces = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith('new_'))
  return spaces.reduce((sum, space) => sum + space.space_used_size, 0)
}

/**
 * The heap without garbage, as the last full collection left it. V8 collects again before half of the remaining room is
 * used, so the value is most accurate near the limit.
 */
export class LiveHeap {
  bytes = oldBytes()
  /** Full collections so far. */
  collections = 0
  onCollected: (() => void) | undefined

  constructor() {
    new PerformanceObserver((list) => {
      const entries = list.getEntries() as { detail?: { kind?: number } }[]
      if (!entries.some(({ detail }) => detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR))
        return
      this.bytes = oldBytes()
      this.collections++
      this.onCollected?.()
    }).observe({ entryTypes: ['gc'] })
  }
}
