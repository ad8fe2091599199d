/** Reports slow turns, and gives up those that hang, so that their workers can leave the code of this host. */
import { HUNG_MS, type SlowTurns, STUCK_WORKERS_MIN } from '../../wire/slow-turns.ts'
import type { OpenWorker } from './open-worker.ts'
import { GivenUp, type Turn, timeout } from './turns/turn.ts'

/** A turn is reported from this time on, well before the node would end a host from which no worker moves. */
const SLOW_MS = 1_000
/** The node repeats its order several times within this time, unless its deploy has ended. */
const ORDER_MS = 2_000

/** The next owner handles a message again, so its session stays open. A request may have had effects, and is not repeated. */
export function giveUp(worker: OpenWorker, hung: readonly Turn[], words: string): readonly Turn[] {
  // Reads share an instance, so one cannot be given up alone.
  const turns = worker.running.interleaves ? hung : worker.running.all
  const isMessage = turns.every(({ mail }) => mail.kind === 'message' || mail.kind === 'session')
  worker.abort(turns, isMessage ? new GivenUp(words) : timeout(words))
  return turns
}

/** With `start-first`, a request stays with the old copy of its application, however slow it is. */
function holdsMove(worker: OpenWorker, turn: Turn): boolean {
  return worker.stopsFirst || !worker.mayDetach(turn)
}

export interface HurryOrder {
  /** The turns of all classes get `HUNG_MS`. */
  readonly isForced: boolean
  /** The classes that hang, with the time that their turns get. */
  readonly hanging: readonly (readonly [name: string, limitMs: number])[]
}

interface Report {
  readonly class: string
  readonly runningMs: number[]
  endedMs: number
  hasTimedOut: boolean
  readonly aborted: string[]
}

export class HungTurns {
  /** They wait for their moves, because their next turns would hang, too. */
  readonly #paused = new Set<OpenWorker>()
  readonly #slow = new Map<Turn, OpenWorker>()
  readonly #reports = new Map<string, Report>()
  #isForced = false
  #limitsMs: ReadonlyMap<string, number> = new Map()
  #untilMs = 0

  hurry({ isForced, hanging }: HurryOrder, nowMs: number): void {
    this.#isForced = isForced
    this.#limitsMs = new Map(hanging)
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

  watch(worker: OpenWorker, nowMs: number): void {
    // A move waits for such work, so the node must not take the host for one that keeps its workers.
    if (worker.background.runningMs(nowMs) >= SLOW_MS) this.#reportOf(worker)
    if (worker.turnMs < SLOW_MS) return
    for (const turn of worker.running.all)
      if (nowMs - turn.startedMs >= SLOW_MS && holdsMove(worker, turn)) this.#slow.set(turn, worker)
  }

  sweep(worker: OpenWorker, nowMs: number): void {
    const limitMs = this.#isForced ? HUNG_MS : this.#limitsMs.get(worker.id.class)
    if (limitMs === undefined) return
    const hung = worker.running.all.filter(
      (turn) => nowMs - turn.startedMs >= limitMs && holdsMove(worker, turn),
    )
    if (hung.length === 0) return
    if (!worker.isPaused) {
      worker.pause(() => undefined)
      this.#paused.add(worker)
    }
    const why = this.#isForced ? 'for a command with --force' : 'because its class hangs'
    const words = `a turn of ${worker.name} has run for over ${limitMs} ms, and was given up ${why}`
    for (const turn of giveUp(worker, hung, words)) {
      this.#slow.delete(turn)
      this.#reportOf(worker).aborted.push(worker.name)
    }
  }

  /** Returns what has happened since the last call. */
  take(nowMs: number): SlowTurns[] {
    const busy = new Set<OpenWorker>()
    for (const [turn, worker] of this.#slow) {
      if (worker.running.has(turn)) {
        busy.add(worker)
        continue
      }
      this.#slow.delete(turn)
      const report = this.#reportOf(worker)
      if (turn.hasTimedOut) report.hasTimedOut = true
      else if (!turn.isAborted) report.endedMs = Math.max(report.endedMs, nowMs - turn.startedMs)
    }
    for (const worker of busy) this.#reportOf(worker).runningMs.push(worker.turnMs)
    const reports = Array.from(this.#reports.values(), (report) => ({
      ...report,
      runningMs: report.runningMs.sort((a, b) => b - a).slice(0, STUCK_WORKERS_MIN),
    }))
    this.#reports.clear()
    return reports
  }

  #reportOf({ id }: OpenWorker): Report {
    const empty = { class: id.class, runningMs: [], endedMs: 0, hasTimedOut: false, aborted: [] }
    return this.#reports.getOrInsert(id.class, empty)
  }
}
