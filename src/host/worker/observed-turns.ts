/** What a host does for a trial of new code, besides counting: it finds turns that hang. */

import { HUNG_MS } from '../../wire/slow-turns.ts'
import { OVERDUE_MS } from '../../wire/trial.ts'
import { OBSERVED_MS, type TurnCounts } from '../authors/turn-counts.ts'
import { giveUp } from './hung-turns.ts'
import type { OpenWorker } from './open-worker.ts'
import type { Mail } from './turns/mailbox.ts'
import type { Turn } from './turns/turn.ts'

export interface ObserveOrder {
  /** See `TurnCounts`. */
  readonly watched: readonly string[]
  /**
   * A move does not wait for a hung turn whose sender has gone, or whose worker has timed out before. So code that is
   * merely slow fails no request.
   */
  readonly givesUp: boolean
}

export class ObservedTurns {
  readonly #counts: TurnCounts
  readonly #counted = new WeakSet<Mail>()
  /** Watched workers with a turn that has reached its time limit. */
  readonly #timedOut = new Set<string>()
  #givesUp = false
  #untilMs = 0

  constructor(counts: TurnCounts) {
    this.#counts = counts
  }

  observe({ watched, givesUp }: ObserveOrder, nowMs: number): void {
    this.#counts.isObserved = true
    this.#counts.watched = new Set(watched)
    this.#givesUp = givesUp
    this.#untilMs = nowMs + OBSERVED_MS
  }

  /** Returns whether the host is still observed. */
  goesOn(nowMs: number): boolean {
    if (this.#counts.isObserved && nowMs > this.#untilMs) {
      this.#counts.isObserved = false
      this.#counts.watched = new Set()
      this.#timedOut.clear()
    }
    return this.#counts.isObserved
  }

  /** Call it before `expire` of the worker. */
  sweep(worker: OpenWorker, nowMs: number): void {
    const { turnMs, name } = worker
    if (turnMs < OVERDUE_MS) return
    const count = (mail: Mail): boolean => {
      const { kind } = mail
      if (kind && !this.#counted.has(mail))
        this.#counts.add({
          name: worker.id.class,
          kind,
          worker: name,
          ms: turnMs,
          work: mail,
          phase: 'overdue',
        })
      this.#counted.add(mail)
      return false
    }
    const turns = worker.running.all
    for (const { mail, startedMs } of turns) if (nowMs - startedMs >= OVERDUE_MS) count(mail)
    worker.mailbox.find(count)
    if (turnMs > worker.config.requestTimeoutMs && this.#counts.watched.has(name))
      this.#timedOut.add(name)
    if (!worker.isPaused || !this.#givesUp) return
    const isLost = ({ mail }: Turn): boolean => mail.abandoned || this.#timedOut.has(name)
    const hung = turns.filter((turn) => nowMs - turn.startedMs >= HUNG_MS && isLost(turn))
    if (hung.length > 0)
      giveUp(worker, hung, `a turn of ${name} hung with the new code, and was given up`)
  }
}
