/** The requests of this node's copies, for operators. They do not pass the node, so it knows them only from the fronts. */
import type { Clock } from '../base/world.ts'
import type { CopiesQuestion } from '../wire/copies.ts'

/** Fronts report once a second, or more often. */
const WINDOW_MS = 5_000

export class CopyRequests {
  readonly #clock: Clock
  /** Oldest first. */
  #reports: { front: string; atMs: number; begun: number; open: number }[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add({ front, work }: CopiesQuestion): void {
    const sum = (part: 'begun' | 'open'): number =>
      Object.values(work).reduce((total, each) => total + (each[part] ?? 0), 0)
    const report = { front, atMs: this.#clock.nowMs(), begun: sum('begun'), open: sum('open') }
    this.#recent().push(report)
  }

  get perSecond(): number {
    return (1_000 * this.#recent().reduce((sum, { begun }) => sum + begun, 0)) / WINDOW_MS
  }

  get inFlight(): number {
    const newest = new Map(this.#recent().map(({ front, open }) => [front, open]))
    return newest.values().reduce((sum, open) => sum + open, 0)
  }

  #recent() {
    const sinceMs = this.#clock.nowMs() - WINDOW_MS
    this.#reports = this.#reports.filter(({ atMs }) => atMs > sinceMs)
    return this.#reports
  }
}
