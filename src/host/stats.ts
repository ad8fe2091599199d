import { performance } from 'node:perf_hooks'
import { parseWorkerId } from '../base/identity.ts'
import { residentBytes } from '../base/resources.ts'
import type { Clock } from '../base/world.ts'
import type { HostStats, WorkerFigures } from './control/child-ipc.ts'
import type { LiveHeap } from './control/live-heap.ts'
import type { HeapUse } from './control/memory.ts'
import type { HostServer } from './host-server.ts'
import type { Moves } from './moves/moves.ts'
import type { StandbyFeeds } from './moves/standby-feeds.ts'
import type { HostSessions } from './sessions/sessions.ts'
import type { OpenWorker } from './worker/open-worker.ts'
import { hasLongWork, staysFor, yields } from './worker/running-work.ts'
import type { Sleeper } from './worker/sleepers.ts'
import type { CpuRates } from './worker/turns/meter.ts'
import type { WorkerTable } from './worker/worker-table.ts'

/** A longer report would block the event loops of host and node. */
const REPORTED_MAX = 1_000
/** After this idle time the rates of a worker are reported as zero. */
const SETTLED_MS = 3_000
const NO_GROWTH = { heapBytesPerSecond: 0, externalBytesPerSecond: 0 }

interface StatsDeps {
  /** Undefined: heap use is not measured. */
  readonly heap: HeapUse | undefined
  readonly liveHeap: LiveHeap | undefined
  readonly table: WorkerTable
  readonly sessions: HostSessions
  readonly server: HostServer
  readonly moves: Moves
  readonly feeds: StandbyFeeds
  readonly clock: Clock
  /** The node may run several shared hosts. */
  readonly hasSiblings: boolean
}

/** Collects the statistics of the host. Rates cover the time since the last sample. */
export class StatsSampler {
  /** How long the event loop was busy between the last two samples. */
  busyMs = 0
  readonly #deps: StatsDeps
  #lastMs: number
  #lastCpu = process.cpuUsage()
  #lastLoop = performance.eventLoopUtilization()
  #lastBytes = 0

  constructor(deps: StatsDeps) {
    this.#deps = deps
    this.#lastMs = deps.clock.nowMs()
  }

  sample(): HostStats {
    const { sessions, server, clock } = this.#deps
    const nowMs = clock.nowMs()
    const elapsedMs = Math.max(1, nowMs - this.#lastMs)
    const cpu = process.cpuUsage(this.#lastCpu)
    const loop = performance.eventLoopUtilization(this.#lastLoop).utilization
    const cpuMs = (cpu.user + cpu.system) / 1_000
    const bytes = server.bytes + sessions.bytes
    const ioBytesPerSecond = ((bytes - this.#lastBytes) * 1_000) / elapsedMs
    this.busyMs = loop * elapsedMs
    this.#lastMs = nowMs
    this.#lastCpu = process.cpuUsage()
    this.#lastLoop = performance.eventLoopUtilization()
    this.#lastBytes = bytes
    return {
      changed: this.#changed(nowMs, this.#deps.table.work.rates(cpuMs, this.busyMs)),
      ...this.#deps.table.counts,
      cpu: cpuMs / elapsedMs,
      loop,
      memoryBytes: residentBytes(),
      heapBytes: this.#deps.heap?.sample() ?? 0,
      liveHeapBytes: this.#deps.liveHeap?.bytes ?? 0,
      ...(this.#deps.liveHeap?.sampleGrowth() ?? NO_GROWTH),
      collections: this.#deps.liveHeap?.collections ?? 0,
      requests: this.#load(),
      responses: server.inFlight,
      connections: sessions.connections,
      ioBytesPerSecond,
    }
  }

  #load(): number {
    const { table } = this.#deps
    let load = 0
    for (const name of table.active.keys()) load += table.awake.get(name)?.load ?? 0
    return load
  }

  #changed(nowMs: number, rates: CpuRates): WorkerFigures[] {
    const { table } = this.#deps
    const { active } = table
    const changed: WorkerFigures[] = []
    // A copy, because reported entries move to the end.
    for (const [name, reportedMs] of Array.from(active)) {
      if (changed.length >= REPORTED_MAX) break
      const worker = table.awake.get(name)
      if (!worker) {
        const sleeper = table.asleep(name)
        if (sleeper) changed.push(figuresOf(sleeper, nowMs))
        active.delete(name)
      } else if (reportedMs === 0) {
        worker.meter.sample(rates)
        changed.push(this.#figures(worker, nowMs))
        // A running or waiting turn will change the figures again, and so does the end of its work.
        active.delete(name)
        const isChanging =
          worker.load + worker.background.size > 0 || staysFor(worker, nowMs) === 'response'
        active.set(name, isChanging ? 0 : nowMs)
      } else if (nowMs - reportedMs >= SETTLED_MS) {
        worker.meter.settle(rates)
        changed.push(this.#figures(worker, nowMs))
        active.delete(name)
      }
    }
    return changed
  }

  #figures(worker: OpenWorker, nowMs: number): WorkerFigures {
    const { meter, state } = worker
    const cannotMove = this.#deps.moves.cannotMove(worker)
    const standby = this.#deps.feeds.standbyOf(worker)
    const { traffic } = meter
    const broughtBytes = Math.round(meter.broughtBytes)
    const stays = staysFor(worker, nowMs)
    const yielding = stays && yields(worker, nowMs)
    return {
      class: worker.id.class,
      key: worker.id.key,
      epoch: worker.epoch,
      seq: worker.seq,
      stateBytes: state.bytes,
      ...(state.absentBytes > 0 ? { diskBytes: state.absentBytes } : {}),
      sections: state.sections.size,
      requestsPerSecond: meter.requestsPerSecond,
      cpuShare: meter.cpuShare,
      ...(this.#deps.hasSiblings ? { loopShare: meter.loopShare } : {}),
      ioBytesPerSecond: meter.ioBytesPerSecond,
      allocatedBytes: Math.round(meter.allocatedBytes),
      ...(broughtBytes > 0 ? { broughtBytes } : {}),
      ageMs: Math.round(nowMs - meter.openedMs),
      sessions: worker.sessions.size,
      queued: worker.mailbox.size,
      asleep: false,
      ...(worker.frozen ? { frozen: true } : {}),
      ...(worker.isVacant ? { vacant: true } : {}),
      ...(cannotMove ? { cannotMove } : {}),
      ...(stays ? { staysFor: stays } : {}),
      ...(yielding ? { yields: yielding } : {}),
      ...(hasLongWork(worker, nowMs) ? { hasLongWork: true } : {}),
      ...(standby ? { standby } : {}),
      ...(traffic.length > 0 ? { traffic } : {}),
    }
  }
}

function figuresOf(sleeper: Sleeper, nowMs: number): WorkerFigures {
  const { name, epoch, seq, stateBytes, sections, openedMs, broughtBytes, isVacant } = sleeper
  return {
    ...parseWorkerId(name),
    epoch,
    seq,
    stateBytes,
    sections,
    requestsPerSecond: 0,
    cpuShare: 0,
    ioBytesPerSecond: 0,
    allocatedBytes: 0,
    ...(broughtBytes > 0 ? { broughtBytes } : {}),
    ageMs: Math.round(nowMs - openedMs),
    sessions: 0,
    queued: 0,
    asleep: true,
    ...(isVacant ? { vacant: true } : {}),
  }
}
