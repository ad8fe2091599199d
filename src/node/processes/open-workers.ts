import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { OwnerRecord } from '../../store/store.ts'
import type { HostProcess } from './host-process.ts'

const OPEN_MAX = 1_000_000

export interface OpenEntry {
  readonly id: WorkerId
  readonly epoch: number
  /** The host process that the worker runs in. */
  readonly host: HostProcess
}

/** Which workers are open on this node, and in which process. If two report one, the higher epoch counts. */
export class OpenWorkers {
  readonly #open = new Map<string, OpenEntry>()
  /** Epochs of this incarnation that may not be resumed: a commit under them may be under way. */
  readonly #retiredEpochs = new Map<string, number>()
  /** The number of open workers of each class. */
  readonly #classes = new Map<string, number>()
  readonly #openedOrClosed: (host: HostProcess, isOpen: boolean, id: WorkerId) => void

  constructor(
    workerOpenedOrClosed: (host: HostProcess, isOpen: boolean, id: WorkerId) => void = () =>
      undefined,
  ) {
    this.#openedOrClosed = workerOpenedOrClosed
  }

  get count(): number {
    return this.#open.size
  }

  get isFull(): boolean {
    return this.count >= OPEN_MAX
  }

  /** The number of open workers of each class. */
  get classes(): ReadonlyMap<string, number> {
    return this.#classes
  }

  get byName(): ReadonlyMap<string, OpenEntry> {
    return this.#open
  }

  all(): IterableIterator<OpenEntry> {
    return this.#open.values()
  }

  /** The workers of one process. */
  openIn(host: HostProcess): OpenEntry[] {
    return Array.from(this.#open.values()).filter((entry) => entry.host === host)
  }

  get(id: WorkerId): OpenEntry | undefined {
    return this.#open.get(formatWorkerId(id))
  }

  hostOf(name: string): HostProcess | undefined {
    return this.#open.get(name)?.host
  }

  has(id: WorkerId): boolean {
    return this.#open.has(formatWorkerId(id))
  }

  /** The process has opened the worker, on request or because a move brought it there. */
  opened(host: HostProcess, id: WorkerId, epoch: number): void {
    const name = formatWorkerId(id)
    const known = this.#open.get(name)
    // A late message of a process that has ended: the worker ended with it.
    if (host.port === 0 || (known && known.epoch >= epoch)) return
    if (!known) this.#countClass(id, 1)
    this.#open.set(name, { id, epoch, host })
    this.#openedOrClosed(host, true, id)
  }

  /** The process no longer has the worker. `inDoubt`: its last commit may or may not be applied. */
  gone(host: HostProcess, id: WorkerId, inDoubt: boolean): void {
    const name = formatWorkerId(id)
    const known = this.#open.get(name)
    this.#openedOrClosed(host, false, id)
    if (known?.host !== host) return
    if (inDoubt) this.retireEpoch(id, known.epoch)
    this.#close(id)
  }

  /** Prevents the worker from being opened again under that epoch. */
  retireEpoch(id: WorkerId, epoch: number): void {
    this.#retiredEpochs.set(formatWorkerId(id), epoch)
  }

  /** The store has a later epoch of the worker. */
  epochEnded(id: WorkerId, epoch: number): void {
    const name = formatWorkerId(id)
    if (this.#retiredEpochs.get(name) === epoch) this.#retiredEpochs.delete(name)
  }

  /** The process has ended: its workers must be claimed again before another process opens them. */
  down(host: HostProcess): void {
    for (const { id } of this.openIn(host)) this.#close(id)
  }

  /** The incarnation is void, and with it every claim. */
  clear(): void {
    this.#open.clear()
    this.#classes.clear()
    this.#retiredEpochs.clear()
  }

  /**
   * Whether the process may open the worker under the record's epoch, which this incarnation owns. Another claim would
   * discard an instance that a move has just brought there.
   */
  mayOpen(host: HostProcess, record: OwnerRecord): boolean {
    if (record.host !== host.id) return false
    return record.epoch > (this.#retiredEpochs.get(formatWorkerId(record.id)) ?? 0)
  }

  /** The worker was claimed again. */
  claimed(id: WorkerId): void {
    this.#retiredEpochs.delete(formatWorkerId(id))
  }

  #close(id: WorkerId): void {
    if (this.#open.delete(formatWorkerId(id))) this.#countClass(id, -1)
  }

  #countClass({ class: name }: WorkerId, more: 1 | -1): void {
    const count = (this.#classes.get(name) ?? 0) + more
    if (count === 0) this.#classes.delete(name)
    else this.#classes.set(name, count)
  }
}
