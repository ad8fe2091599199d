import type { LateListener, RaceRule } from '../../route/step.ts'
import type { AttemptFailure, Picker } from '../plan/plan.ts'
import { Attempt, type AttemptHandler } from './attempt.ts'

interface RacedExchange extends AttemptHandler {
  /** That of the attempt which it uses. */
  readonly picker: Picker | undefined
  readonly isOverloaded: boolean
  /** The exchange continues with that attempt. */
  useAttempt(attempt: Attempt): void
}

/** Starts a second attempt if the first one is slow to respond. The first response wins. */
export class Race implements LateListener {
  readonly #exchange: RacedExchange
  readonly #rule: RaceRule
  readonly #startedMs = performance.now()
  #first: Attempt | undefined
  #second: Attempt | undefined
  /** The attempts that have not failed. */
  readonly #running: Attempt[] = []

  constructor(exchange: RacedExchange, rule: RaceRule) {
    this.#exchange = exchange
    this.#rule = rule
  }

  firstStarted(first: Attempt): void {
    this.#first = first
    this.#running.push(first)
    this.#rule.wait(this)
  }

  late(): void {
    if (this.#exchange.isOverloaded) return
    const picker = this.#first?.picker.second?.()
    if (picker === undefined) return
    const target = picker.pick()
    if (target instanceof Promise) return
    this.#rule.began()
    this.#exchange.head.recording?.races()
    this.#second = new Attempt(this.#exchange, picker, target)
    this.#running.push(this.#second)
    this.#second.begin(false)
  }

  /** Aborts the attempt that the exchange does not use. */
  end(): void {
    this.#rule.cancel(this)
    for (const attempt of this.#running.splice(0)) this.#abort(attempt)
  }

  /** Whether there is another attempt beside that one. */
  hasOther(attempt: Attempt): boolean {
    return this.#running.some((other) => other !== attempt)
  }

  /** Continues with this attempt and aborts the other. */
  choose(attempt: Attempt): void {
    this.#rule.cancel(this)
    const others = this.#running.splice(0).filter((other) => other !== attempt)
    if (attempt.picker !== this.#exchange.picker) this.#exchange.useAttempt(attempt)
    for (const other of others) this.#abort(other)
  }

  answered(attempt: Attempt): void {
    if (attempt === this.#first || attempt === this.#second) {
      this.#rule.answered(performance.now() - this.#startedMs, attempt === this.#second)
    }
    this.choose(attempt)
  }

  /** Call it when an attempt fails. Returns whether the other one continues. */
  continuesWithout(attempt: Attempt, failure: AttemptFailure): boolean {
    const other = this.#running.find((each) => each !== attempt)
    if (other === undefined) {
      this.choose(attempt)
      return false
    }
    this.#running.splice(this.#running.indexOf(attempt), 1)
    if (attempt.picker === this.#exchange.picker) this.#exchange.useAttempt(other)
    attempt.picker.resign?.(failure)
    return true
  }

  #abort(attempt: Attempt): void {
    if (attempt.picker === this.#exchange.picker) return
    attempt.drop()
    attempt.picker.resign?.()
  }
}
