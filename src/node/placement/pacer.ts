/** Lets the moves of a deploy or a drain begin as a `MoveWindow` allows. */
import type { Clock, TimerHandle } from '../../base/world.ts'
import { COUNTED_MS_MAX, isLate, MoveWindow } from '../../placement/pacing.ts'
import type { MoveReport } from '../../wire/rpc.ts'

/** A change is paced so that its moves end within this time, also on a machine that is always full. */
export const PACED_MS_MAX = 120_000

export interface Pacing {
  /** Whether this node, or the other one, has little room. */
  readonly isBusy: (other?: string) => boolean
  /** False while the workers have to leave at once. */
  readonly isOn: () => boolean
  /** Several paced moves at a time are late, so the change itself may be what slows the node. */
  readonly onCrowding?: () => void
}

interface PacerInit {
  readonly concurrency: number
  /** The moves that have not begun. */
  readonly left: () => number
  /** When they should have ended. */
  readonly endMs: () => number
  /** False: the change is over or urgent, so no move waits. */
  readonly isWanted: () => boolean
}

export class Pacer {
  readonly #pacing: Pacing | undefined
  readonly #clock: Clock
  readonly #init: PacerInit
  readonly #window: MoveWindow
  readonly #waiting: (() => void)[] = []
  /** A timer for each move that counts, and for each pause. */
  readonly #places = new Set<TimerHandle>()

  /** Without `pacing`, no move waits. */
  constructor(deps: { pacing?: Pacing | undefined; clock: Clock }, init: PacerInit) {
    this.#pacing = deps.pacing
    this.#clock = deps.clock
    this.#init = init
    this.#window = new MoveWindow(init.concurrency, deps.pacing?.isBusy() === true)
  }

  /** Calls `move` in its turn. That resolves with undefined if the worker need not move any more. */
  run<Report extends MoveReport | undefined>(move: () => Promise<Report>): Promise<Report> {
    if (!this.#pacing) return move()
    return new Promise((resolve) => {
      this.#waiting.push(() => resolve(this.#measure(move)))
      this.#fill()
    })
  }

  async #measure<Report extends MoveReport | undefined>(
    move: () => Promise<Report>,
  ): Promise<Report> {
    const beganMs = this.#clock.nowMs()
    const place = this.#hold(COUNTED_MS_MAX)
    const add = (stallMs: number, to?: string): void => {
      const tookMs = this.#clock.nowMs() - beganMs
      const outcome = { tookMs, stallMs, isBusy: this.#pacing!.isBusy(to) }
      this.#window.add(outcome)
      const { moves, pauseMs } = this.#pace
      if (pauseMs > 0) this.#hold(pauseMs)
      if (moves > 1 && isLate(outcome) && this.#leftMs > 0) this.#pacing!.onCrowding?.()
    }
    try {
      const report = await move()
      if (report) add(report.stallMs, report.to)
      return report
    } catch (error) {
      add(Number.POSITIVE_INFINITY)
      throw error
    } finally {
      this.#free(place)
    }
  }

  /** For how long moves are still paced. */
  get #leftMs(): number {
    const { endMs, isWanted } = this.#init
    return isWanted() && this.#pacing!.isOn() ? endMs() - this.#clock.nowMs() : 0
  }

  get #pace() {
    const moves = this.#init.left() + this.#waiting.length
    return this.#window.paceFor({ moves, ms: this.#leftMs })
  }

  #hold(ms: number): TimerHandle {
    const place = this.#clock.after(ms, () => this.#free(place))
    this.#places.add(place)
    return place
  }

  #free(place: TimerHandle): void {
    place.cancel()
    this.#places.delete(place)
    this.#fill()
  }

  #fill(): void {
    while (this.#waiting.length > 0 && this.#places.size < this.#pace.moves)
      this.#waiting.shift()!()
  }
}
