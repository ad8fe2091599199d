import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import type { HostProcess } from './host-process.ts'

/** How long the next process records whose code runs after a crash, and a worker is isolated. */
const QUARANTINE_MS = 600_000

/** Workers that crashed a shared host process. Each gets its own for a time: docs/adr/0034-quarantine.md. */
export class Quarantine {
  readonly #clock: Clock
  readonly #log: Logger
  readonly #untilMs = new Map<string, number>()
  #recordUntilMs = 0

  constructor({ world, log }: { readonly world: { readonly clock: Clock }; readonly log: Logger }) {
    this.#clock = world.clock
    this.#log = log
  }

  /** Whether there are workers in quarantine. */
  get hasWorkers(): boolean {
    const nowMs = this.#clock.nowMs()
    return [...this.#untilMs.values()].some((untilMs) => untilMs > nowMs)
  }

  has(id: WorkerId): boolean {
    if (this.#untilMs.size === 0) return false
    return (this.#untilMs.get(formatWorkerId(id)) ?? 0) > this.#clock.nowMs()
  }

  /** Isolates the worker from now on: another node did, or it crashed again. */
  hold(id: WorkerId): void {
    const nowMs = this.#clock.nowMs()
    for (const [name, untilMs] of this.#untilMs) if (untilMs < nowMs) this.#untilMs.delete(name)
    this.#untilMs.set(formatWorkerId(id), nowMs + QUARANTINE_MS)
  }

  /** The code that has crashed is replaced. */
  clear(): void {
    this.#untilMs.clear()
  }

  /** Workers open in that process from now on. After a crash, it records whose code runs. */
  recordRunning(host: HostProcess | undefined): void {
    if (this.#clock.nowMs() < this.#recordUntilMs) host?.record(QUARANTINE_MS)
  }

  /** Handles the crash of a process. `current`: where its workers will open, if there is one yet. */
  crashed({ id: host, onlyWorker, running }: HostProcess, current: HostProcess | undefined): void {
    if (onlyWorker) {
      if (this.has(onlyWorker)) this.hold(onlyWorker)
      return
    }
    this.#recordUntilMs = this.#clock.nowMs() + QUARANTINE_MS
    this.recordRunning(current)
    if (running === undefined) return
    this.hold(parseWorkerId(running))
    const words = `${running} was running when a host process crashed: it gets its own process for ${QUARANTINE_MS / 60_000} minutes`
    const err = new AriesError('ARIES_E_QUARANTINED', words)
    this.#log.error(
      { err, worker: running, host },
      'worker in quarantine: it may have crashed a host process, so it gets a process of its own',
    )
  }
}
