import { workConcurrently } from '../../base/concurrency.ts'
import { toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import { rescheduled } from '../../config/classes.ts'
import type { Config } from '../../config/schema.ts'
import type { Ownership } from './ownership.ts'

const CONCURRENCY = 4
const RETRY_FIRST_MS = 1_000
const RETRY_MAX_MS = 60_000

interface ScheduledWorkersDeps {
  readonly ownership: Pick<Ownership, 'resolve'>
  readonly log: Logger
  readonly world: World
}

/**
 * Opens the workers whose schedules changed: they set their alarms themselves, see
 * `src/host/worker/alarms/schedules.ts`. The store lets only one node claim a worker.
 */
export class ScheduledWorkers {
  readonly #deps: ScheduledWorkersDeps
  readonly #waiting = new Map<string, WorkerId>()
  #classes: Config['classes'] = new Map()
  #retryMs = RETRY_FIRST_MS
  #timer: TimerHandle | undefined
  #running = false
  #stopped = false

  constructor(deps: ScheduledWorkersDeps) {
    this.#deps = deps
  }

  /** The classes that the configuration declares now. */
  set(classes: Config['classes']): void {
    for (const [name, id] of this.#waiting) if (!classes.has(id.class)) this.#waiting.delete(name)
    for (const id of rescheduled(this.#classes, classes)) {
      this.#waiting.set(formatWorkerId(id), id)
    }
    this.#classes = classes
    this.#retryMs = RETRY_FIRST_MS
    void this.#open()
  }

  /** Opens all workers with schedules: the store may be from before they set their alarms. */
  openAll(): void {
    const classes = this.#classes
    this.#classes = new Map()
    this.set(classes)
  }

  /** Opens the worker if it has a schedule: its state was replaced, and its alarms with it. */
  reopen(id: WorkerId): void {
    if (!this.#classes.get(id.class)?.schedules?.some(({ key }) => key === id.key)) return
    this.#waiting.set(formatWorkerId(id), { ...id })
    this.#retryMs = RETRY_FIRST_MS
    void this.#open()
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  async #open(): Promise<void> {
    if (this.#running) return
    this.#running = true
    this.#timer?.cancel()
    const queue = [...this.#waiting]
    const next = (): [string, WorkerId] | undefined => (this.#stopped ? undefined : queue.shift())
    await workConcurrently(CONCURRENCY, next, (each) => this.#openOne(...each))
    this.#running = false
    if (this.#waiting.size === 0 || this.#stopped) return
    this.#timer = this.#deps.world.clock.after(this.#retryMs, () => void this.#open())
    this.#retryMs = Math.min(RETRY_MAX_MS, 2 * this.#retryMs)
  }

  async #openOne(worker: string, id: WorkerId): Promise<void> {
    try {
      await this.#deps.ownership.resolve(id)
      if (this.#waiting.get(worker) === id) this.#waiting.delete(worker)
    } catch (error) {
      const { code, message } = toAriesError(error)
      this.#deps.log.warn(
        { worker, code, why: message },
        'could not open a worker with a schedule, so the schedule may fire late',
      )
    }
  }
}
