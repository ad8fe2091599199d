/** Timers and requests that a worker may leave running after a turn. Early sleep would lose what they are about to do. */
import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers'
import timerPromises from 'node:timers/promises'
import type { Clock } from '../../../base/world.ts'

export class UnawaitedWork {
  readonly #clock: Clock
  /** Cleared timers count, too, and any turn may have called `refresh`. An error only postpones early sleep. */
  #longestTimerMs = 0
  #activeMs = 0
  #requests = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** When all of it is over at the latest. */
  endMs(turnEndedMs: number): number {
    if (this.#requests > 0) return Number.POSITIVE_INFINITY
    return Math.max(turnEndedMs, this.#activeMs) + this.#longestTimerMs
  }

  addTimer(delayMs: number): void {
    if (delayMs > this.#longestTimerMs) this.#longestTimerMs = delayMs
    this.#activeMs = this.#clock.nowMs()
  }

  addRequest<T>(response: Promise<T>): Promise<T> {
    this.#requests++
    return response.finally(() => {
      this.#requests--
      this.#activeMs = this.#clock.nowMs()
    })
  }
}

/** Reports the timers and `fetch` calls of this process. `running`: the work of the worker whose code is running. */
export function watchUnawaitedWork(clock: Clock, running: () => UnawaitedWork | undefined): void {
  // Aries starts timers within turns, too. An alarm for next year must not keep its worker awake.
  let isOwnTimer = false
  const after = clock.after.bind(clock)
  clock.after = (delayMs, fire) => {
    isOwnTimer = true
    const timer = after(delayMs, fire)
    isOwnTimer = false
    return timer
  }
  const watchTimer = <O extends object>(
    owner: O,
    name: keyof O,
    delayMs: (args: unknown[]) => unknown,
  ): void => {
    // A proxy keeps the properties of the function, such as `promisify.custom`.
    owner[name] = new Proxy(owner[name] as (...args: unknown[]) => unknown, {
      apply(start, self, args) {
        if (!isOwnTimer) running()?.addTimer(Number(delayMs(args)))
        return Reflect.apply(start, self, args)
      },
    }) as O[keyof O]
  }
  const endless = (): number => Number.POSITIVE_INFINITY
  watchTimer(timers, 'setTimeout', (args) => args[1])
  watchTimer(timers, 'setInterval', endless)
  watchTimer(timerPromises, 'setTimeout', (args) => args[0])
  watchTimer(timerPromises, 'setInterval', endless)
  watchTimer(timerPromises.scheduler, 'wait', (args) => args[0])
  syncBuiltinESMExports()
  globalThis.setTimeout = timers.setTimeout
  globalThis.setInterval = timers.setInterval
  globalThis.fetch = new Proxy(globalThis.fetch, {
    apply(send, self, args) {
      const response = Reflect.apply(send, self, args) as Promise<Response>
      return running()?.addRequest(response) ?? response
    },
  })
}
