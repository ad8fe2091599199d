import { formatWorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import { IDLE_MAX, USHER } from '../../placement/limits.ts'
import {
  freeBytes,
  fullness,
  isAbove,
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

/** On a nearly full machine, a host collects its garbage whenever it has grown by this part of the memory. */
const GARBAGE_PART = 0.04
/** A worker is isolated when it holds most of its host's memory, and at least this part of the limit. */
const OVERSIZED_PART = 0.25
/** The shares of the other workers are too high until the memory of an isolated one has been collected. */
const ISOLATION_INTERVAL_MS = 30_000

const REMEDY: Readonly<Record<MemoryLimit, string>> = {
  heap: 'raise host.memoryMb, or add a node',
  machine: 'add memory or a node',
}

interface MemoryGuardDeps {
  readonly hosts: Hosts
  readonly mover: Pick<Mover, 'moveInto'>
  readonly log: Logger
  readonly clock: Clock
}

function mib(bytes: number): number {
  return Math.round(bytes / 2 ** 20)
}

/** Keeps the shared hosts of a node from running out of memory: see docs/reference/memory.md. */
export class MemoryGuard {
  readonly #deps: MemoryGuardDeps
  readonly #short = new WeakSet<HostProcess>()
  #limit: MemoryLimit = 'machine'
  #use: MemoryUse | undefined
  #nextIsolationMs = 0

  constructor(deps: MemoryGuardDeps) {
    this.#deps = deps
  }

  /** The warning for `aries status` while workers have to leave. */
  get note(): string | undefined {
    const use = this.#use
    if (!use || !isAbove(USHER.above, use)) return undefined
    const what = this.#limit === 'heap' ? 'the heap of its workers' : 'its memory'
    return `${what} is nearly full, with ${mib(use.memoryBytes)} of ${mib(use.memoryBytesMax)} MiB: ${REMEDY[this.#limit]}`
  }

  isShort(host: HostProcess): boolean {
    return this.#short.has(host)
  }

  /** Has the hosts free memory where it is short. Returns the memory that the node reports. */
  round(machine: MemoryUse): MemoryUse {
    const shared = this.#deps.hosts.serving.filter(({ onlyWorker }) => !onlyWorker)
    for (const host of shared) this.#guard(host, machine)
    const [heap] = shared.map((host) => host.heap).sort((a, b) => fullness(b) - fullness(a))
    this.#limit = heap ? tightestLimit(machine, heap, this.#limit) : 'machine'
    this.#use = heap && this.#limit === 'heap' ? heap : machine
    return this.#use
  }

  #guard(host: HostProcess, machine: MemoryUse): void {
    const { heap, stats } = host
    const short = [
      ...(isShort(machine, stats.memoryBytes) ? [machine] : []),
      ...(isShort(heap, heap.memoryBytes) ? [heap] : []),
    ]
    if (short.length === 0 || host.isSilent) {
      this.#short.delete(host)
      return
    }
    this.#short.add(host)
    host.tell('sleep-early')
    const tight = short.find((use) => isAbove(USHER.below, use))
    if (!tight) return
    // V8 knows the limit of its heap, but not that of the machine.
    const growthBytes = tight === machine ? GARBAGE_PART * machine.memoryBytesMax : undefined
    host.tell('collect', { growthBytes })
    if (this.#deps.clock.nowMs() < this.#nextIsolationMs) return
    const bytesMin = Math.max(stats.heapBytes / 2, OVERSIZED_PART * tight.memoryBytesMax)
    const oversized = host.workers
      .sample(IDLE_MAX)
      .find(({ memoryBytes }) => memoryBytes > bytesMin)
    if (oversized) void this.#isolate(oversized, host, machine)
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
      `a worker holds most of the memory of its host, about ${mib(memoryBytes)} MiB, and gets its own process; check it for a memory leak`,
    )
    if (cannotMove || freeBytes(machine) < PROCESS_BYTES + stateBytes - diskBytes) return
    try {
      await mover.moveInto(await hosts.successor(id, host), id)
    } catch (error) {
      log.debug({ err: error, worker }, 'the worker stays in the shared process')
    }
  }
}
