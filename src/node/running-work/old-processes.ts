/** Bounds the processes that only finish their responses. Each deploy may leave some for minutes. */
import type { FinishTime } from '../../base/finish-time.ts'
import { formatWorkerId } from '../../base/identity.ts'
import type { Clock } from '../../base/world.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'

/** An old process gets this time even if there are too many of them, or memory is short. */
export const GRACE_MS = 30_000
/** Whatever the deadline, a process that is asked to finish has this long for its short requests. */
const LAST_MS = 1_000
/** After a deadline, an application has at most this long to save and exit. */
export const SAVE_MS_MAX = 5_000
/** Each has a pool and hosts, with their connections to the store. With fewer, a deploy a minute would cut responses. */
export const GENERATIONS_MAX = 8
/** The memory of an ended process is free by then, so that no second process is ended for the same shortage. */
const FREED_MS = 2_000

type Process = HostProcess | PoolProcess

interface OldProcessesDeps {
  readonly hosts: Hosts
  readonly pools: Pools
  readonly clock: Clock
  readonly finishTime: FinishTime
  /** Whether workers would have to leave the machine for lack of memory. */
  readonly isMemoryShort: () => boolean
}

export class OldProcesses {
  readonly #deps: OldProcessesDeps
  readonly #retiredMs = new WeakMap<Process, number>()
  readonly #overdue = new WeakSet<Process>()
  #nextEndMs = 0

  constructor(deps: OldProcessesDeps) {
    this.#deps = deps
  }

  /** The time until the last old process is ended. Undefined: there is none with a time limit. */
  get leftMs(): number | undefined {
    const all = this.#old.flatMap((process) => this.#leftMsOf(process) ?? [])
    return all.length === 0 ? undefined : Math.max(...all)
  }

  /** Adds the responses and the time left to the old processes among `infos`. */
  describe(infos: readonly ProcessInfo[]): ProcessInfo[] {
    const old = this.#old.filter(({ retiredMs }) => retiredMs !== undefined)
    return infos.map((info) => {
      const process = old.find(({ pid }) => pid === info.pid)
      if (!process) return info
      const leftMs = this.#leftMsOf(process)
      const responses = process.reportedResponses
      return { ...info, finishing: { responses, ...(leftMs !== undefined && { leftMs }) } }
    })
  }

  /** Cheap to call often. */
  round(): void {
    const old = this.#old
    for (const process of old) this.#endIfOverdue(process)
    this.#bound(old)
  }

  get #old(): Process[] {
    return [...this.#deps.hosts.all, ...this.#deps.pools.all].filter(({ retiring }) => retiring)
  }

  #leftMsOf(process: Process): number | undefined {
    const endMs = this.#endsOf(process)?.processMs
    if (endMs === undefined) return undefined
    return Math.max(0, Math.round(endMs - this.#deps.clock.nowMs()))
  }

  /** When the process is ended, and when a deadline cuts its responses. Undefined: it has no time limit. */
  #endsOf(process: Process): { processMs: number; responsesMs?: number } | undefined {
    const { hosts, clock, finishTime } = this.#deps
    const { retiredMs, outdatedMs, finishesSinceMs = clock.nowMs() } = process
    if (retiredMs === undefined) return undefined
    const host = 'onlyWorker' in process ? process : undefined
    const deadlineMs = finishTime.deadlineOf(
      retiredMs,
      host?.onlyWorker && formatWorkerId(host.onlyWorker),
    )
    if (deadlineMs !== undefined) {
      const responsesMs = Math.max(deadlineMs, finishesSinceMs + LAST_MS)
      const saveMs = Math.min(SAVE_MS_MAX, host ? hosts.graceOf(host, 0) : 0)
      return { responsesMs, processMs: responsesMs + saveMs }
    }
    if (outdatedMs === undefined) return undefined
    const { settingMs } = finishTime
    const graceMs = host ? hosts.graceOf(host, settingMs) : settingMs
    return { processMs: Math.max(outdatedMs, finishesSinceMs) + graceMs }
  }

  #endIfOverdue(process: Process): void {
    const ends = this.#endsOf(process)
    const nowMs = this.#deps.clock.nowMs()
    if (!ends || this.#overdue.has(process)) return
    if (nowMs >= ends.processMs) {
      this.#overdue.add(process)
      process.endOverdue(Math.round(nowMs - process.retiredMs!))
    } else if ('onlyWorker' in process && nowMs >= (ends.responsesMs ?? ends.processMs)) {
      // An application may save only when its responses have ended.
      process.tell('cut', { why: '--finish-timeout is over', ageMsMin: 0 })
    }
  }

  /** Limits the number and the memory of the old processes. */
  #bound(old: readonly Process[]): void {
    const { pools, clock, isMemoryShort } = this.#deps
    const nowMs = clock.nowMs()
    for (const process of old)
      if (!this.#retiredMs.has(process)) this.#retiredMs.set(process, nowMs)
    // Hosts end the event streams of their workers by themselves.
    for (const pool of pools.all)
      if (old.includes(pool)) void pool.responses({ ageMsMin: 0, endsEventStreams: true })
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
