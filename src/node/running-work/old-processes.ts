/** Bounds the processes that only finish their responses. With `finishTimeoutMs`, each deploy may leave some for minutes. */
import type { Clock } from '../../base/world.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import { GRACE_MS } from './running-work.ts'

/** Each has a pool and hosts, with their connections to the store. With fewer, a deploy a minute would cut responses. */
const GENERATIONS_MAX = 8
/** The memory of an ended process is free by then, so that no second process is ended for the same shortage. */
const FREED_MS = 2_000

type Process = HostProcess | PoolProcess

interface OldProcessesDeps {
  readonly hosts: Hosts
  readonly pools: Pools
  readonly clock: Clock
  readonly finishTimeoutMs: () => number | undefined
  /** Whether workers would have to leave the machine for lack of memory. */
  readonly isMemoryShort: () => boolean
}

export class OldProcesses {
  readonly #deps: OldProcessesDeps
  readonly #retiredMs = new WeakMap<Process, number>()
  #nextEndMs = 0

  constructor(deps: OldProcessesDeps) {
    this.#deps = deps
  }

  /** Cheap to call often. */
  round(): void {
    const { hosts, pools, clock, finishTimeoutMs, isMemoryShort } = this.#deps
    if (finishTimeoutMs() === undefined) return
    const nowMs = clock.nowMs()
    const old = [...hosts.all, ...pools.all].filter(({ retiring }) => retiring)
    for (const process of old)
      if (!this.#retiredMs.has(process)) this.#retiredMs.set(process, nowMs)
    // Hosts end the event streams of their workers by themselves.
    for (const pool of pools.all)
      if (pool.retiring) void pool.responses({ ageMsMin: 0, endsEventStreams: true })
    // No process gets less time than it would without the setting.
    const endable = old.filter((process) => nowMs - this.#retiredMs.get(process)! >= GRACE_MS)
    if (endable.length === 0 || nowMs < this.#nextEndMs) return
    const generations = new Set(old.map(({ generation }) => generation))
    if (generations.size > GENERATIONS_MAX) {
      const oldest = Math.min(...endable.map(({ generation }) => generation))
      const why = `processes of more than ${GENERATIONS_MAX} deploys were still finishing responses`
      for (const process of endable) if (process.generation === oldest) void process.cutOff(why)
    } else if (isMemoryShort()) {
      const largest = endable.reduce((a, b) => (b.stats.memoryBytes > a.stats.memoryBytes ? b : a))
      void largest.cutOff('the node needed the memory of their old process')
    } else return
    this.#nextEndMs = nowMs + FREED_MS
  }
}
