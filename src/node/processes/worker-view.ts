/**
 * What the control loop knows of the workers in a host. The host reports only changes, and this view
 * keeps the rest. Reports and rounds of the balancer touch only a few workers, because there may be a million.
 */

import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { ClassLoad } from '../../gossip/types.ts'
import type { WorkerFigures } from '../../host/control/child-ipc.ts'
import type { Partners } from '../../sickness/gathered.ts'
import type { WorkerInfo } from '../../wire/rpc.ts'

interface HostReport {
  readonly figures: WorkerFigures
  readonly atMs: number
  readonly needs: WakeNeeds | undefined
  /** Its last traffic that included another worker. A worker that hangs has none any more. */
  readonly calls: WorkerFigures['traffic']
}

/** Like `ClassLoad`, but the total of all workers. */
type ClassTotal = Omit<ClassLoad, 'name'>

/** The figures of a worker. */
export type KnownWorker = Omit<WorkerInfo, 'node' | 'generation'>

/** Memory use of the process that holds the workers. */
export interface ProcessMemory {
  /** Heap of all its workers together. */
  readonly heapBytes: number
  /** Memory of the whole process, when it holds a single worker. */
  readonly ownBytes?: number
}

/** What sleepers held when they were last awake, and will probably need again. */
interface WakeNeeds {
  workers: number
  stateBytes: number
  heapBytes: number
}

/** The workers of one host process. */
export class WorkerView {
  readonly #nowMs: () => number
  readonly #reports = new Map<string, HostReport>()
  /** Workers that use something besides memory. */
  readonly #busy = new Set<string>()
  readonly #classes = new Map<string, ClassTotal>()
  readonly #memory: () => ProcessMemory
  /** Of all workers together. */
  #stateBytes = 0
  #allocatedBytes = 0
  readonly wakeNeeds: WakeNeeds = { workers: 0, stateBytes: 0, heapBytes: 0 }
  /** The names from which the next sample of idle workers is taken. */
  #names: Iterator<string> | undefined

  constructor(nowMs: () => number, memory: () => ProcessMemory) {
    this.#nowMs = nowMs
    this.#memory = memory
  }

  update(changed: readonly WorkerFigures[]): void {
    const atMs = this.#nowMs()
    for (const figures of changed) {
      const name = formatWorkerId(figures)
      const before = this.#reports.get(name)
      const report = {
        figures,
        atMs,
        needs: figures.asleep ? this.#needsOf(figures, before) : undefined,
        calls: figures.traffic?.some((peer) => peer.with) ? figures.traffic : before?.calls,
      }
      this.#addToTotals(before, -1)
      this.#addToTotals(report, 1)
      this.#reports.set(name, report)
      if (isBusy(figures)) this.#busy.add(name)
      else this.#busy.delete(name)
    }
  }

  /** Whether the worker uses something besides memory. */
  isBusy(name: string): boolean {
    return this.#busy.has(name)
  }

  /** The busy workers, each with the busiest of its partners that `isHere`. */
  *partners(isHere: (name: string) => boolean): ReturnType<Partners['entries']> {
    for (const name of this.#busy) {
      const { figures, calls } = this.#reports.get(name)!
      const partner = calls?.find((peer) => peer.with !== undefined && isHere(peer.with))?.with
      if (partner !== undefined) yield [name, { class: figures.class, key: figures.key, partner }]
    }
  }

  gone(id: WorkerId): void {
    const name = formatWorkerId(id)
    this.#addToTotals(this.#reports.get(name), -1)
    this.#reports.delete(name)
    this.#busy.delete(name)
  }

  clear(): void {
    this.#reports.clear()
    this.#busy.clear()
    this.#classes.clear()
    this.#stateBytes = 0
    this.#allocatedBytes = 0
    Object.assign(this.wakeNeeds, { workers: 0, stateBytes: 0, heapBytes: 0 })
  }

  /** The total resource use of each class. */
  get classes(): ReadonlyMap<string, ClassTotal> {
    return this.#classes
  }

  /** Of all workers together. */
  get requestsPerSecond(): number {
    let sum = 0
    for (const name of this.#busy) sum += this.#reports.get(name)!.figures.requestsPerSecond
    return sum
  }

  /** As the host has last sent them. Much cheaper than `get`. */
  reported(name: string): WorkerFigures | undefined {
    return this.#reports.get(name)?.figures
  }

  get(name: string): KnownWorker | undefined {
    const report = this.#reports.get(name)
    if (!report) return undefined
    const { allocatedBytes, broughtBytes: _, ...figures } = report.figures
    const memoryBytes = figures.asleep ? 0 : this.#memoryOf(heldBytes(figures), allocatedBytes)
    const ageMs = figures.ageMs + Math.round(this.#nowMs() - report.atMs)
    return { ...figures, ageMs, memoryBytes }
  }

  /**
   * The size of its state, plus a share of the rest of the heap in proportion to what it allocated. The sum is exact.
   * The share is too low for a worker that keeps what it allocates.
   */
  #memoryOf(stateBytes: number, allocatedBytes: number): number {
    const { heapBytes, ownBytes } = this.#memory()
    if (ownBytes !== undefined) return Math.max(stateBytes, ownBytes)
    const others = Math.max(0, heapBytes - this.#stateBytes)
    const all = this.#allocatedBytes
    const part = all > 0 ? allocatedBytes / all : 1 / Math.max(1, this.#reports.size)
    return Math.round(stateBytes + others * part)
  }

  /** The heap that the worker needs when it is in use, here or on another host. */
  heapNeededBy(name: string): number {
    const report = this.#reports.get(name)
    return report ? (report.needs?.heapBytes ?? this.#heapOf(report.figures)) : 0
  }

  *all(): IterableIterator<KnownWorker> {
    for (const name of this.#reports.keys()) yield this.get(name)!
  }

  /** All busy workers, and `idleMax` of the others, which are different ones each time. */
  sample(idleMax: number): KnownWorker[] {
    const found = Array.from(this.#busy, (name) => this.get(name)!)
    let left = Math.min(idleMax, this.#reports.size - this.#busy.size)
    // One step more than there are workers, because the end of the iterator takes a step.
    for (let steps = 0; left > 0 && steps <= this.#reports.size; steps++) {
      const name = this.#nextName()
      if (name === undefined || this.#busy.has(name)) continue
      found.push(this.get(name)!)
      left--
    }
    return found
  }

  #heapOf({ allocatedBytes, broughtBytes = 0 }: WorkerFigures): number {
    // The share of the last workers to fall asleep includes the garbage of the others.
    const ownBytes = Math.min(allocatedBytes, this.#memoryOf(0, allocatedBytes))
    // A worker that has not been used since its move has not yet loaded what it needs.
    return Math.max(ownBytes, broughtBytes)
  }

  #needsOf(sleeper: WorkerFigures, last: HostReport | undefined): WakeNeeds {
    if (last?.needs) return last.needs
    const heapBytes = this.#heapOf(last?.figures ?? sleeper)
    return { workers: 1, stateBytes: last ? heldBytes(last.figures) : 0, heapBytes }
  }

  #addToTotals(report: HostReport | undefined, sign: 1 | -1): void {
    if (!report) return
    const { figures, needs } = report
    if (needs) {
      this.wakeNeeds.workers += sign * needs.workers
      this.wakeNeeds.stateBytes += sign * needs.stateBytes
      this.wakeNeeds.heapBytes += sign * needs.heapBytes
    }
    const stateBytes = heldBytes(figures)
    this.#stateBytes += sign * stateBytes
    this.#allocatedBytes += sign * figures.allocatedBytes
    const total = this.#classes.get(figures.class) ?? { workers: 0, cpu: 0, stateBytes: 0 }
    const workers = total.workers + sign
    if (workers === 0) {
      this.#classes.delete(figures.class)
      return
    }
    this.#classes.set(figures.class, {
      workers,
      cpu: total.cpu + sign * figures.cpuShare,
      stateBytes: total.stateBytes + sign * stateBytes,
    })
  }

  #nextName(): string | undefined {
    this.#names ??= this.#reports.keys()
    const { value, done } = this.#names.next()
    if (done) this.#names = undefined
    return value as string | undefined
  }
}

/** The workers of all host processes of a node. */
export class KnownWorkers {
  readonly #views: () => readonly WorkerView[]

  constructor(views: () => readonly WorkerView[]) {
    this.#views = views
  }

  get(name: string): KnownWorker | undefined {
    for (const view of this.#views()) {
      const known = view.get(name)
      if (known) return known
    }
    return undefined
  }

  *all(): IterableIterator<KnownWorker> {
    for (const view of this.#views()) yield* view.all()
  }

  /** All busy workers, and `idleMax` others of each process; see `WorkerView`. */
  sample(idleMax: number): KnownWorker[] {
    return this.#views().flatMap((view) => view.sample(idleMax))
  }

  partners(): Partners {
    const isHere = (name: string): boolean => this.get(name) !== undefined
    return new Map(this.#views().flatMap((view) => [...view.partners(isHere)]))
  }

  /** The total resource use of each class. */
  classes(): Map<string, ClassTotal> {
    const all = new Map<string, ClassTotal>()
    for (const { classes } of this.#views()) {
      for (const [name, { workers, cpu, stateBytes }] of classes) {
        const sum = all.get(name) ?? { workers: 0, cpu: 0, stateBytes: 0 }
        all.set(name, {
          workers: sum.workers + workers,
          cpu: sum.cpu + cpu,
          stateBytes: sum.stateBytes + stateBytes,
        })
      }
    }
    return all
  }
}

/** The part of the state that is in memory. */
function heldBytes({
  stateBytes,
  diskBytes = 0,
  asleep,
}: Omit<WorkerFigures, 'allocatedBytes'>): number {
  return asleep ? 0 : stateBytes - diskBytes
}

function isBusy(figures: WorkerFigures): boolean {
  const { cpuShare, requestsPerSecond, queued, sessions } = figures
  return cpuShare > 0 || requestsPerSecond > 0 || queued > 0 || sessions > 0
}
