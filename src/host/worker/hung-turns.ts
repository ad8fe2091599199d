/** Gives up the turns that hang, so that their workers can leave the code of this host. */
import type { OpenWorker } from './open-worker.ts'
import { GivenUp, type Turn, timeout } from './turns/turn.ts'

/** A turn that has run for this long counts as hung. */
export const HUNG_MS = 5_000
/** The node repeats its order several times within this time, unless its deploy has ended. */
const ORDER_MS = 2_000

/** The next owner handles a message again, so its session stays open. A request may have had effects, and is not repeated. */
export function giveUp(worker: OpenWorker, hung: readonly Turn[], words: string): void {
  // Reads share an instance, so one cannot be given up alone.
  const turns = worker.running.interleaves ? hung : worker.running.all
  const isMessage = turns.every(({ mail }) => mail.kind === 'message' || mail.kind === 'session')
  worker.abort(turns, isMessage ? new GivenUp(words) : timeout(words))
}

/** While an urgent deploy empties the host, no turn runs for longer than `HUNG_MS`. */
export class HungTurns {
  /** They wait for their moves, because their next turns would hang, too. */
  readonly #paused = new Set<OpenWorker>()
  #untilMs = 0

  hurry(nowMs: number): void {
    this.#untilMs = nowMs + ORDER_MS
  }

  /** Returns whether the order still holds. */
  goesOn(nowMs: number): boolean {
    if (nowMs < this.#untilMs) return true
    for (const worker of this.#paused) {
      const isMoving = worker.onLost !== undefined
      if (worker.isPaused && !isMoving && !worker.dropped && !worker.stopped) worker.resume()
    }
    this.#paused.clear()
    return false
  }

  sweep(worker: OpenWorker, nowMs: number): void {
    const hung = worker.running.all.filter(({ startedMs }) => nowMs - startedMs >= HUNG_MS)
    if (hung.length === 0) return
    if (!worker.isPaused) {
      worker.pause(() => undefined)
      this.#paused.add(worker)
    }
    const words = `a turn of ${worker.name} has run for over ${HUNG_MS} ms, and was given up for a rollback or a forced push`
    giveUp(worker, hung, words)
  }
}
