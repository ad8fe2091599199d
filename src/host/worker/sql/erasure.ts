/**
 * Erases deleted rows from the sections of a database. SQLite overwrites them in its pages, but a log also has what its
 * pages were before. All logs are replaced, because SQLite moves rows between pages.
 */
import { performance } from 'node:perf_hooks'
import { RESERVED } from '../../../worker/section.ts'
import type { SectionState } from '../../../worker/state.ts'
import type { PageSections } from './page-sections.ts'

/** An empty section while logs may have deleted rows. So the next owner continues. */
const MARK = `${RESERVED}erase`
/** A turn replaces this many logs, up to a megabyte, and the next one follows after a break. */
const LOGS_AT_ONCE = 16
const BREAK_MS = 100
/** The pause after all logs doubles while a worker keeps deleting, because a log is far larger than a change. */
const PAUSE_MS_MIN = 100
const PAUSE_MS_MAX = 60_000

export class Erasure {
  /** The group at which the present pass continues. 0: none has begun. */
  #group = 0
  /** Rows were deleted after the pass began. */
  #isOutdated = false
  #pauseMs = 0
  #nextMs = Number.NEGATIVE_INFINITY

  /** The time until `run` is due. Undefined: there is nothing to erase. */
  dueInMs({ sections }: SectionState): number | undefined {
    return sections.has(MARK) ? Math.max(0, this.#nextMs - performance.now()) : undefined
  }

  /** Call it at the end of a turn, when the sections have its changes. `page`: see `PagedDatabase`. */
  run(sections: PageSections, page: (page: number) => Uint8Array, hasDeleted: boolean): void {
    const { state } = sections
    const isMarked = state.reserved(MARK) !== undefined
    if (!isMarked && sections.nextLog(0) === undefined) return
    if (hasDeleted && this.#group > 0) this.#isOutdated = true
    const isDone = performance.now() >= this.#nextMs && this.#replaceSome(sections, page)
    if (isDone === isMarked) state.setReserved(MARK, isDone ? undefined : new Uint8Array())
  }

  /** The last turn may have been undone. */
  restart(): void {
    this.#group = 0
  }

  /** Returns whether everything is erased. */
  #replaceSome(sections: PageSections, page: (page: number) => Uint8Array): boolean {
    if (this.#group === 0) this.#isOutdated = false
    let group = sections.nextLog(this.#group)
    for (let count = 0; group !== undefined && count < LOGS_AT_ONCE; count++) {
      sections.replaceLog(group, page)
      group = sections.nextLog(group + 1)
    }
    this.#group = group ?? 0
    const nowMs = performance.now()
    if (group !== undefined) {
      this.#nextMs = nowMs + BREAK_MS
      return false
    }
    const wasQuiet = nowMs - this.#nextMs > PAUSE_MS_MAX
    this.#pauseMs = Math.min(PAUSE_MS_MAX, Math.max(PAUSE_MS_MIN, wasQuiet ? 0 : 2 * this.#pauseMs))
    this.#nextMs = nowMs + this.#pauseMs
    return !this.#isOutdated
  }
}
