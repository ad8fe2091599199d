/** The alarms of a worker in a test. They ring as in a host, and also when the test moves the time on. */
import type { AriesError } from '../../base/errors.ts'
import { type Clock, realWorld, type TimerHandle } from '../../base/world.ts'
import { encodeValue } from '../../worker/section.ts'
import { alarmsIn, earliest, type StoredAlarm } from '../worker/alarms/alarm-book.ts'
import { AlarmClock, type AlarmClockDeps } from '../worker/alarms/alarm-clock.ts'
import type { Mail } from '../worker/turns/mailbox.ts'

const { clock: realClock } = realWorld

interface Timer {
  readonly atMs: number
  readonly fire: () => void
}

export class TestAlarms {
  readonly alarmClock: AlarmClock
  readonly #deps: AlarmClockDeps
  readonly #worker: string
  readonly #onError: (error: AriesError) => void
  /** The first error since `ring` has begun to wait for its alarm. */
  #error: AriesError | undefined
  /** An `AlarmClock` has one timer at a time. */
  #timer: Timer | undefined
  #realTimer: TimerHandle | undefined
  /** Resolves when the turn that waits or runs has ended. */
  #turn: PromiseWithResolvers<void> | undefined
  /** While `ring` runs, no alarm rings by itself, and the clock shows at least this time. */
  #ringMs: number | undefined
  #lastRing: Promise<unknown> | undefined

  constructor(deps: AlarmClockDeps, worker: string, onError: (error: AriesError) => void) {
    this.#deps = deps
    this.#onError = onError
    this.#worker = worker
    const offer = (mail: Mail): void => this.#offer(mail)
    // Otherwise `advance` would take a step for each hour and each worker.
    const timerMsMax = Number.POSITIVE_INFINITY
    this.alarmClock = new AlarmClock({ ...deps, clock: this.#clock, offer, timerMsMax }, worker)
  }

  readonly #clock: Clock = {
    nowMs: realClock.nowMs,
    wallMs: () => Math.max(this.#ringMs ?? Number.NEGATIVE_INFINITY, Date.now()),
    after: (delayMs, fire) => {
      const timer = { atMs: this.#clock.wallMs() + delayMs, fire }
      this.#setTimer(timer)
      return { cancel: () => this.#timer === timer && this.#setTimer(undefined) }
    },
  }

  /** When it has something to do next. */
  get nextMs(): number {
    return this.#timer?.atMs ?? Number.POSITIVE_INFINITY
  }

  get isRinging(): boolean {
    return this.#turn !== undefined
  }

  /** Does now what it would do at `nextMs`. */
  fire(): void {
    const timer = this.#timer
    this.#setTimer(undefined)
    timer?.fire()
  }

  /** Call it when `Date` has jumped. */
  follow(): void {
    this.#realTimer?.cancel()
    if (!this.#timer || this.#ringMs !== undefined) return
    const delayMs = Math.min(Math.max(0, this.nextMs - Date.now()), 2 ** 31 - 1)
    this.#realTimer = realClock.after(delayMs, () => this.fire())
  }

  async whenQuiet(): Promise<void> {
    while (this.#turn) await this.#turn.promise
  }

  /** The worker has left, with the mail that waited. */
  close(): void {
    this.#turn?.resolve()
    this.#turn = undefined
  }

  /** See `TestWorker`. `whenIdle`: resolves when the mail that waits has run. */
  ring(whenIdle: () => Promise<void>, name?: string, payload?: unknown): Promise<void> {
    const ring = (): Promise<void> => this.#ring(whenIdle, name, payload)
    const ringing = this.#lastRing?.then(ring, ring) ?? ring()
    this.#lastRing = ringing
    return ringing.finally(() => {
      if (this.#lastRing === ringing) this.#lastRing = undefined
    })
  }

  async #ring(whenIdle: () => Promise<void>, name?: string, payload?: unknown): Promise<void> {
    const choose = (alarms: readonly StoredAlarm[]): StoredAlarm | undefined =>
      earliest(alarms.filter((alarm) => name === undefined || alarm.name === name))
    const first = earliest(this.#alarms)
    const ringsByItself = this.isRinging && first && first.dueMs <= Date.now() && choose([first])
    this.#ringMs = Date.now()
    this.#error = undefined
    this.follow()
    try {
      if (!ringsByItself) {
        await whenIdle()
        await this.whenQuiet()
        const alarm = choose(this.#alarms)
        if (!alarm && name === undefined) throw new Error(`${this.#worker} has no alarm`)
        this.#ringMs = alarm?.dueMs ?? Date.now()
        const scheduled = alarm ? undefined : scheduledNow(name!, payload)
        this.#error = undefined
        this.alarmClock.ring((alarms) => scheduled ?? choose(alarms))
      }
      await this.whenQuiet()
    } finally {
      this.#ringMs = undefined
      this.follow()
    }
    if (this.#error) throw this.#error
  }

  get #alarms(): StoredAlarm[] {
    return alarmsIn((section) => this.#deps.state().sections.get(section))
  }

  #setTimer(timer: Timer | undefined): void {
    this.#timer = timer
    this.follow()
  }

  #offer(mail: Mail): void {
    const turn = Promise.withResolvers<void>()
    this.#turn = turn
    const [succeed, fail] = [mail.succeed.bind(mail), mail.fail.bind(mail)]
    // After a failure, the next turn has been offered by now: it sets the time of the next attempt.
    const end = (): void => {
      if (this.#turn === turn) this.#turn = undefined
      turn.resolve()
    }
    const handlers: Partial<Mail> = {
      succeed: (result) => {
        succeed(result)
        end()
      },
      fail: (error) => {
        this.#error ??= error
        this.#onError(error)
        fail(error)
        end()
      },
    }
    this.#deps.offer(Object.assign(mail, handlers))
  }
}

function scheduledNow(name: string, given: unknown): StoredAlarm {
  const atMs = Date.now()
  const payload = given === undefined ? null : new Uint8Array(encodeValue(given))
  return { name, atMs, dueMs: atMs, attempts: 0, rule: null, payload, scheduled: true }
}
