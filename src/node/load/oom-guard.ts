/**
 * With `memory.oom.group`, which Kubernetes sets, the kernel kills all processes of a container at its limit. One
 * leaking worker, task or job would end the node. So the node kills the process to blame shortly before.
 */
import type { Cgroup } from '../../base/cgroup.ts'
import type { Clock, TimerHandle } from '../../base/world.ts'
import { USHER } from '../../placement/limits.ts'
import { isAbove } from '../../placement/memory-limits.ts'

const MIB = 2 ** 20
/** A process is killed when less is free. It is less than `MEMORY_FULL` leaves, so all milder means come first. */
const RESERVE = { part: 0.03, bytesMax: 256 * MIB }
/** The next check comes before a process could use up the free memory at this rate. */
const GROWTH_BYTES_PER_MS = 2 * MIB
const INTERVAL_MS = { min: 10, max: 2_000 }
/** How often the sizes of the processes are noted while there is room. */
const BASELINE_MS = 2_000
/** How long the memory of a killed process may take to become free. No other is killed for it meanwhile. */
const FREED_MS = 1_000

interface OomGuardDeps {
  readonly clock: Clock
  readonly cgroup: Pick<Cgroup, 'fatalMemory'>
  /** The bytes of each process that may be killed, by its id. */
  readonly sizes: () => ReadonlyMap<number, number>
  readonly kill: (pid: number, bytes: number) => void
}

export class OomGuard {
  readonly #deps: OomGuardDeps
  #timer: TimerHandle | undefined
  /** The sizes when there was last room. The largest process may be a healthy host, so growth since then decides. */
  #baseline: ReadonlyMap<number, number> = new Map()
  #nextBaselineMs = 0
  #lastFreeBytes = 0
  #freeing: { readonly untilMs: number; readonly freeBytes: number } | undefined

  constructor(deps: OomGuardDeps) {
    this.#deps = deps
  }

  start(): void {
    const { min, max } = INTERVAL_MS
    const delayMs = Math.min(max, Math.max(min, this.#check() / GROWTH_BYTES_PER_MS))
    this.#timer = this.#deps.clock.after(delayMs, () => this.start())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Returns the bytes that are free beyond the reserve. */
  #check(): number {
    const { cgroup, clock, sizes } = this.#deps
    const memory = cgroup.fatalMemory
    if (!memory) return Number.POSITIVE_INFINITY
    const { bytes, bytesMax } = memory
    const nowMs = clock.nowMs()
    const freeBytes = bytesMax - bytes
    const reserve = Math.min(RESERVE.bytesMax, RESERVE.part * bytesMax)
    // A fast leak would cross the reserve between two checks. The bound spares a single large allocation that fits.
    const growth = Math.min(2 * reserve, Math.max(0, this.#lastFreeBytes - freeBytes))
    this.#lastFreeBytes = freeBytes
    if (this.#freeing && nowMs < this.#freeing.untilMs && freeBytes < this.#freeing.freeBytes)
      return 0
    this.#freeing = undefined
    const hasRoom = !isAbove(USHER.below, { memoryBytes: bytes, memoryBytesMax: bytesMax })
    if (freeBytes < reserve + growth) {
      this.#killMostGrown()
      this.#freeing = { untilMs: clock.nowMs() + FREED_MS, freeBytes: freeBytes + reserve }
    } else if (hasRoom && nowMs >= this.#nextBaselineMs) {
      this.#baseline = sizes()
      this.#nextBaselineMs = nowMs + BASELINE_MS
    }
    return freeBytes - reserve - growth
  }

  #killMostGrown(): void {
    const growthOf = ([pid, bytes]: [number, number]): number =>
      bytes - (this.#baseline.get(pid) ?? 0)
    const [most] = [...this.#deps.sizes()].sort((a, b) => growthOf(b) - growthOf(a))
    if (most) this.#deps.kill(...most)
  }
}
