import { constants, PerformanceObserver } from 'node:perf_hooks'
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8'
import type { Clock } from '../../base/world.ts'
import type { HostStats } from './child-ipc.ts'
import { Growth } from './growth.ts'

/** Bytes in the old generation, which is what `host.memoryMb` limits. */
function oldBytes(): number {
  const spaces = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith('new_'))
  return spaces.reduce((sum, space) => sum + space.space_used_size, 0)
}

/** Bytes of buffers and states, which count only for the memory of the machine. */
function externalBytes(): number {
  return getHeapStatistics().external_memory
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
  readonly #clock: Clock
  readonly #heapGrowth: Growth
  readonly #externalGrowth: Growth

  constructor(clock: Clock) {
    this.#clock = clock
    this.#heapGrowth = new Growth(this.bytes, clock.nowMs())
    this.#externalGrowth = new Growth(externalBytes(), clock.nowMs())
    new PerformanceObserver((list) => {
      const entries = list.getEntries() as { detail?: { kind?: number } }[]
      if (!entries.some(({ detail }) => detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR))
        return
      this.bytes = oldBytes()
      this.collections++
      this.#heapGrowth.onCollected(this.bytes, clock.nowMs())
      this.#externalGrowth.onCollected(externalBytes(), clock.nowMs())
      this.onCollected?.()
    }).observe({ entryTypes: ['gc'] })
  }

  /** Must be called regularly. */
  sampleGrowth(): Pick<HostStats, 'heapBytesPerSecond' | 'externalBytesPerSecond'> {
    const nowMs = this.#clock.nowMs()
    return {
      heapBytesPerSecond: this.#heapGrowth.sample(oldBytes(), nowMs),
      externalBytesPerSecond: this.#externalGrowth.sample(externalBytes(), nowMs),
    }
  }
}
