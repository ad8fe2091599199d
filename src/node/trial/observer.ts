/** Collects what the old and the new processes of a node do during a trial. */

import type { Clock } from '../../base/world.ts'
import type { EventKind, MemoryUse, NodeReport, Side, Tally } from '../../wire/trial.ts'
import type { CommandRollout } from '../commands/command-rollout.ts'
import type { Copies } from '../commands/copies.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import { WORKERS_MAX } from './probe.ts'
import { MEMORY_MARGIN_BYTES } from './verdict.ts'

/** A host that a worker blocks for this long counts as crashed. */
const BLOCKED_MS = 10_000
/** A crash of the old code counts for this long before the trial. */
const RECENT_CRASH_MS = 600_000
/** A new host that may leak collects its garbage this often, because its heap tells nothing otherwise. */
const COLLECT_INTERVAL_MS = 2_000
/** Tallies that no leader has fetched. */
const TALLIES_MAX = 5_000

type Process = HostProcess | PoolProcess

interface ObserverDeps {
  readonly hosts: Hosts
  readonly pools: Pools
  readonly commands: Pick<CommandRollout, 'crashes'>
  readonly copies: Pick<Copies, 'infos'>
  readonly clock: Clock
}

export class Observer {
  /** What each worker has done with the old code. */
  readonly seen = new Map<string, { readonly kinds: Set<EventKind>; hasFailed: boolean }>()
  readonly #deps: ObserverDeps
  readonly #generations: Readonly<Record<Side, number>>
  #tallies: Record<Side, Tally[]> = { old: [], new: [] }
  readonly #crashes: Record<Side, string[]> = { old: [], new: [] }
  readonly #running = new Set<Process>()
  readonly #counted = new WeakSet<Process>()
  /** The memory that a new pool had before its first task. */
  readonly #emptyBytes = new WeakMap<PoolProcess, number>()
  /** By command. With `stop-first`, the old copies have ended when the new copies run. */
  readonly #oldCopyBytes = new Map<string, number>()
  #oldResidentBytes = 0
  #collectMs = 0

  constructor(deps: ObserverDeps, generation: number) {
    this.#deps = deps
    this.#generations = { old: deps.hosts.generation, new: generation }
    if (deps.clock.nowMs() - deps.hosts.crashedMs < RECENT_CRASH_MS)
      this.#crashes.old.push('a host process has crashed')
  }

  /** Code that an earlier deploy has left behind is no yardstick. */
  sideOf({ generation }: { readonly generation: number }): Side | undefined {
    if (generation === this.#generations.new) return 'new'
    return generation <= this.#generations.old ? 'old' : undefined
  }

  add(generation: number, tallies: readonly Tally[]): void {
    const side = this.sideOf({ generation })
    if (side === undefined) return
    if (this.#tallies[side].length < TALLIES_MAX) this.#tallies[side].push(...tallies)
    if (side === 'new') return
    for (const { worker, kind, failed, serverErrors } of tallies) {
      if (worker === undefined || kind === 'other') continue
      const seen = this.seen.get(worker) ?? { kinds: new Set(), hasFailed: false }
      seen.kinds.add(kind)
      seen.hasFailed ||= failed + serverErrors > 0
      if (this.seen.size < WORKERS_MAX) this.seen.set(worker, seen)
    }
  }

  /** Keeps the processes counting. `isUndoing`: `Hurry` decides which turns are given up. */
  round(watched: readonly string[], isUndoing: boolean): void {
    const { hosts, pools } = this.#deps
    for (const host of hosts.serving) {
      const givesUp = this.sideOf(host) === 'new' && !isUndoing
      host.tell('observe', { watched, givesUp })
    }
    for (const pool of pools.all) pool.tell('observe', { isNew: this.sideOf(pool) === 'new' })
    for (const process of [...hosts.all, ...pools.all]) this.#running.add(process)
    for (const process of this.#running) this.#checkCrash(process)
    this.#collectIfGrown()
  }

  take(): Pick<NodeReport, 'tallies' | 'crashes' | 'memory' | 'copyMemory'> {
    const tallies = this.#tallies
    this.#tallies = { old: [], new: [] }
    const host = { old: this.#hostMemory('old'), new: this.#hostMemory('new') }
    const pool = { old: this.#poolMemory('old'), new: this.#poolMemory('new') }
    const { old, new: fresh } = this.#deps.commands.crashes
    const crashes = { old: [...this.#crashes.old, ...old], new: [...this.#crashes.new, ...fresh] }
    return { tallies, crashes, memory: { host, pool }, copyMemory: this.#copyMemory() }
  }

  #checkCrash(process: Process): void {
    const host = 'silentMs' in process ? process : undefined
    if (process.pid === 0) this.#running.delete(process)
    const isBlocked = host !== undefined && host.silentMs >= BLOCKED_MS && !host.isStopped
    const side = this.sideOf(process)
    if (!side || !(process.crashed || isBlocked) || this.#counted.has(process)) return
    this.#counted.add(process)
    const what = `a ${host ? 'host' : 'pool'} process with the ${side} code`
    const how = isBlocked
      ? `is blocked by ${host.blocker ?? 'a worker'}`
      : `has crashed: it ${process.ending ?? 'was blocked'}`
    this.#crashes[side].push(`${what} ${how}`)
  }

  #hostsOf(side: Side): HostProcess[] {
    return this.#deps.hosts.serving.filter((host) => this.sideOf(host) === side)
  }

  #hostMemory(side: Side): MemoryUse {
    const stats = this.#hostsOf(side).map((host) => host.stats)
    return {
      bytes: stats.reduce((sum, { heapBytes }) => sum + heapBytes, 0),
      workers: stats.reduce((sum, { awake }) => sum + awake, 0),
    }
  }

  #poolMemory(side: Side): MemoryUse {
    const pool = this.#deps.pools.all.find((each) => each.isUsable && this.sideOf(each) === side)
    const bytes = pool?.stats.memoryBytes ?? 0
    if (!pool || side === 'old') return { bytes, workers: 1 }
    if (pool.stats.completed + pool.stats.failed === 0) this.#emptyBytes.set(pool, bytes)
    return { bytes: bytes - (this.#emptyBytes.get(pool) ?? bytes), workers: 1 }
  }

  #copyMemory(): NonNullable<NodeReport['copyMemory']> {
    const largest = { old: this.#oldCopyBytes, new: new Map<string, number>() }
    for (const copy of this.#deps.copies.infos) {
      const { command, state, memoryBytes } = copy
      const side = this.sideOf(copy)
      if (!side || !memoryBytes || state !== 'ready') continue
      largest[side].set(command, Math.max(memoryBytes, largest[side].get(command) ?? 0))
    }
    return Array.from(largest.old, ([command, bytes]) => ({
      command,
      old: { bytes, workers: 1 },
      new: { bytes: largest.new.get(command) ?? 0, workers: 1 },
    }))
  }

  #collectIfGrown(): void {
    const nowMs = this.#deps.clock.nowMs()
    const old = this.#hostsOf('old').map(({ stats }) => stats.memoryBytes)
    this.#oldResidentBytes = Math.max(this.#oldResidentBytes, ...old)
    if (nowMs < this.#collectMs) return
    this.#collectMs = nowMs + COLLECT_INTERVAL_MS
    for (const host of this.#hostsOf('new')) {
      if (host.stats.memoryBytes < this.#oldResidentBytes + MEMORY_MARGIN_BYTES / 2) continue
      host.tell('collect', { growthBytes: 0, isFull: false, isAwaited: false })
    }
  }
}
