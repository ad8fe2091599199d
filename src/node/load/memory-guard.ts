import { Cgroup } from '../../base/cgroup.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { sendSignal } from '../../base/signals.ts'
import type { Clock } from '../../base/world.ts'
import type { Shortage } from '../../host/control/memory.ts'
import { IDLE_MAX, USHER } from '../../placement/limits.ts'
import {
  bytesToShed,
  freeBytes,
  fullness,
  isAbove,
  isFilling,
  isShort,
  type MemoryLimit,
  type MemoryUse,
  tightestLimit,
} from '../../placement/memory-limits.ts'
import type { Mover } from '../placement/mover.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import { PROCESS_BYTES } from '../processes/isolated-hosts.ts'
import type { KnownWorker } from '../processes/worker-view.ts'
import { descendantSizes } from './descendants.ts'
import { OomGuard } from './oom-guard.ts'

/** When memory is nearly full or fills fast, the hosts collect their garbage whenever they have grown together by this part of the memory. */
const GARBAGE_PART = 0.04
const SLEEPY_CLASS_PART = 0.05
/** A worker is isolated when it holds most of its host's memory, and at least this part of the limit. */
const OVERSIZED_PART = 0.25
/** The shares of the other workers are too high until the memory of an isolated one has been collected. */
const ISOLATION_INTERVAL_MS = 30_000
/** Sleepers may need this part of the free memory. Their needs are estimates, and other workers come, too. */
const SLEEPERS_PART = 0.5
/** After growing workers had to leave, the node seems to have room, although the other workers may still grow. */
const FILLED_MS = 30_000

const REMEDY: Readonly<Record<MemoryLimit, string>> = {
  heap: 'raise host.memoryMb, or add a node',
  machine: 'add memory or a node',
}

interface MemoryGuardDeps {
  readonly hosts: Hosts
  readonly mover: Pick<Mover, 'moveInto'>
  readonly log: Logger
  readonly clock: Clock
  /** See `Shortage`. */
  readonly isAwaited: () => boolean
  /** Workers have to leave at once: see `bytesAim`. */
  readonly onFilling: () => void
}

/** A class that takes this much sleeps early. Any class does when workers would have to leave, and lose their fields anyway. */
function sleepyClassBytes(use: MemoryUse): number {
  return isAbove(USHER.above, use) ? 0 : SLEEPY_CLASS_PART * use.memoryBytesMax
}

/** Hosts with the same code even out their heaps, so a single full one is no reason to refuse workers. */
function meanHeap(hosts: readonly HostProcess[]): MemoryUse {
  const totalBytes = hosts.reduce((sum, { heap }) => sum + heap.memoryBytes, 0)
  return { ...hosts[0]!.heap, memoryBytes: Math.round(totalBytes / hosts.length) }
}

function heapBytesToShed(hosts: readonly HostProcess[]): number {
  const heap = meanHeap(hosts)
  const bytesPerSecond = hosts.reduce((sum, { stats }) => sum + stats.heapBytesPerSecond, 0)
  return hosts.length * bytesToShed(heap, heap.memoryBytes, bytesPerSecond / hosts.length)
}

function mib(bytes: number): number {
  return Math.round(bytes / 2 ** 20)
}

function partThatFits(bytes: number, use: MemoryUse): number {
  return bytes > 0 ? Math.max(0, SLEEPERS_PART * freeBytes(use)) / bytes : 1
}

/** Keeps the processes of a node from running out of memory: see docs/internals/placement.md. */
export class MemoryGuard {
  readonly #deps: MemoryGuardDeps
  readonly #short = new WeakSet<HostProcess>()
  readonly oom: OomGuard
  #limit: MemoryLimit = 'machine'
  #use: MemoryUse | undefined
  /** Undefined before the first round. */
  machine: MemoryUse | undefined
  /** While workers grow so fast that some have to leave early: what the reported memory has to come down to. */
  bytesAim: number | undefined
  #filledMs = Number.NEGATIVE_INFINITY
  #nextIsolationMs = 0
  /** The part of all sleepers that the machine has room for. */
  #wakeablePart = 1

  constructor(deps: MemoryGuardDeps) {
    this.#deps = deps
    this.oom = new OomGuard({
      clock: deps.clock,
      cgroup: new Cgroup(),
      sizes: descendantSizes,
      kill: (pid, bytes) => this.#kill(pid, bytes),
    })
  }

  /** The warning for `aries status` while workers have to leave. */
  get note(): string | undefined {
    const use = this.#use
    if (!use || !isAbove(USHER.above, use)) return undefined
    const what = this.#limit === 'heap' ? 'the heap of its workers' : 'its memory'
    return `${what} is nearly full, with ${mib(use.memoryBytes)} of ${mib(use.memoryBytesMax)} MiB: ${REMEDY[this.#limit]}`
  }

  /** Whether workers have to leave for the memory of the machine, and not for that of a heap. */
  get isMachineFull(): boolean {
    return this.machine !== undefined && isAbove(USHER.above, this.machine)
  }

  /** Why the node should get no further workers, although it may have room. */
  get doubt(): string | undefined {
    const isRecent = this.#deps.clock.nowMs() - this.#filledMs < FILLED_MS
    return isRecent ? 'its workers grow, and have just filled its memory' : undefined
  }

  isShort(host: HostProcess): boolean {
    return this.#short.has(host)
  }

  /** How many sleepers of the host could wake at once. A sleeper wakes on its node, however full that is. */
  sleepersThatFit({ heap, workers: { wakeNeeds } }: HostProcess): number {
    const part = Math.min(this.#wakeablePart, partThatFits(wakeNeeds.heapBytes, heap))
    return part < 1 ? Math.floor(part * wakeNeeds.workers) : Number.POSITIVE_INFINITY
  }

  /** Has the hosts free memory where it is short. Returns the memory that the node reports. */
  round(machine: MemoryUse): MemoryUse {
    const { serving, stats } = this.#deps.hosts
    const shared = serving.filter(({ onlyWorker }) => !onlyWorker)
    const needs = shared.map(({ workers }) => workers.wakeNeeds)
    const neededBytes = needs.reduce((sum, one) => sum + one.stateBytes + one.heapBytes, 0)
    this.#wakeablePart = partThatFits(neededBytes, machine)
    // Each of many hosts may be small beside the free memory, although they fill the machine together.
    const isMachineShort = isShort(machine, stats.memoryBytes)
    for (const host of shared) this.#guard(host, machine, isMachineShort)
    const bytesPerSecond = stats.heapBytesPerSecond + stats.externalBytesPerSecond
    if (isMachineShort && (isAbove(USHER.below, machine) || isFilling(machine, bytesPerSecond))) {
      // V8 knows the limit of its heap, but not that of the machine.
      const growthBytes = (GARBAGE_PART * machine.memoryBytesMax) / serving.length
      const shortage = { ...this.#shortageOf(machine), growthBytes }
      for (const host of serving) if (!host.isSilent) host.tell('collect', shortage)
    }
    this.machine = machine
    const generations = [...Map.groupBy(shared, ({ generation }) => generation).values()]
    const [heap] = generations.map(meanHeap).sort((a, b) => fullness(b) - fullness(a))
    this.#limit = heap ? tightestLimit(machine, heap, this.#limit) : 'machine'
    this.#use = heap && this.#limit === 'heap' ? heap : machine
    const machineBytes = bytesToShed(machine, stats.heapBytes, bytesPerSecond)
    this.#aim(this.#use, Math.max(machineBytes, ...generations.map(heapBytesToShed)))
    return this.#use
  }

  #aim({ memoryBytes }: MemoryUse, shedBytes: number): void {
    // Later, because the node has not yet put the result of this round into its load.
    if (shedBytes > 0 && this.bytesAim === undefined) queueMicrotask(this.#deps.onFilling)
    if (shedBytes > 0) this.#filledMs = this.#deps.clock.nowMs()
    this.bytesAim = shedBytes > 0 ? memoryBytes - shedBytes : undefined
  }

  #guard(host: HostProcess, machine: MemoryUse, isMachineShort: boolean): void {
    const { heap, stats } = host
    if (!host.isSilent && isFilling(heap, stats.heapBytesPerSecond)) {
      // Only a collection tells how full the heap is, and V8 may use half of the remaining room before its next one.
      const growthBytes = GARBAGE_PART * heap.memoryBytesMax
      host.tell('collect', { ...this.#shortageOf(heap), growthBytes })
    }
    const short = [
      ...(isMachineShort ? [machine] : []),
      ...(isShort(heap, heap.memoryBytes) ? [heap] : []),
    ]
    if (short.length === 0 || host.isSilent) {
      this.#short.delete(host)
      return
    }
    this.#short.add(host)
    host.tell('sleep-early', { classBytesMin: Math.min(...short.map(sleepyClassBytes)) })
    const tight = short.find((use) => isAbove(USHER.below, use))
    if (!tight) return
    if (isAbove(USHER.below, heap)) host.tell('collect', this.#shortageOf(heap))
    if (this.#deps.clock.nowMs() < this.#nextIsolationMs) return
    const bytesMin = Math.max(stats.heapBytes / 2, OVERSIZED_PART * tight.memoryBytesMax)
    const oversized = host.workers
      .sample(IDLE_MAX)
      .find(({ memoryBytes }) => memoryBytes > bytesMin)
    if (oversized) void this.#isolate(oversized, host, machine)
  }

  #shortageOf(use: MemoryUse): Shortage {
    return { isFull: isAbove(USHER.above, use), isAwaited: this.#deps.isAwaited() }
  }

  #kill(pid: number, memoryBytes: number): void {
    const { hosts, log } = this.#deps
    // It may just have ended.
    if (!sendSignal(pid, 'SIGKILL')) return
    const host = hosts.all.find((one) => one.pid === pid)
    if (host) host.crashed = true
    const worker = host?.onlyWorker && formatWorkerId(host.onlyWorker)
    log.error(
      { host: host?.id, worker, memoryBytes },
      `process ${pid} is killed: the container is out of memory, and this process has grown most, to ${mib(memoryBytes)} MiB; look for a memory leak, or give the container more memory`,
    )
    limitReached('fixed.memory', 'the node killed one of its own processes for lack of memory')
  }

  /** Without room for another process, the worker gets one where it next opens or moves to. */
  async #isolate(known: KnownWorker, host: HostProcess, machine: MemoryUse): Promise<void> {
    const { hosts, mover, log, clock } = this.#deps
    const { memoryBytes, stateBytes, diskBytes = 0, cannotMove } = known
    const id = { class: known.class, key: known.key }
    const worker = formatWorkerId(id)
    this.#nextIsolationMs = clock.nowMs() + ISOLATION_INTERVAL_MS
    hosts.quarantine.hold(id)
    log.warn(
      { worker, memoryBytes, host: host.id },
      `a worker holds most of the memory of its host process, about ${mib(memoryBytes)} MiB, and gets its own process; check the worker for a memory leak`,
    )
    if (cannotMove || freeBytes(machine) < PROCESS_BYTES + stateBytes - diskBytes) return
    try {
      await mover.moveInto(await hosts.successor(id, host), id)
    } catch (error) {
      log.debug({ err: error, worker }, 'the worker stays in the shared process')
    }
  }
}
