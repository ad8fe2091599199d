/**
 * Keeps a program that writes source files from restarting itself again and again. No system says who has written a file,
 * so the times have to tell. A change is an *echo* if it comes right after a start, or at the same pace as the one before. Pure.
 */

const ECHO_MS = 3_000
const SAME_PACE_MS = 1_000
/** By the number of restarts in a row that a file has caused: for how long it has to rest before the next. After the last, none follows. */
const RESTS_MS = [0, 0, 0, 1_000, 2_000, 4_000, 8_000]
/** A file that the first start has written begins with this number. */
const SUSPECT = 4

interface History {
  readonly atMs: number
  /** The time since the start or the change before. */
  readonly gapMs: number
  restarts: number
}

export class OwnWrites {
  #beganMs = 0
  #readyMs = Number.POSITIVE_INFINITY
  #firstReadyMs = Number.POSITIVE_INFINITY
  /** The files that the first start has written, and when the last start that wrote each had begun. */
  readonly #ofStarts = new Map<string, number>()
  /** The first start has written built files. Otherwise those come from a compiler beside `aries dev`. */
  #doesBuild = false
  readonly #histories = new Map<string, History>()

  /** The commands restart because of these files. */
  restarting(files: Iterable<string>, nowMs: number): void {
    this.#beganMs = nowMs
    this.#readyMs = Number.POSITIVE_INFINITY
    for (const name of new Set(Array.from(files, nameOf))) {
      const history = this.#histories.get(name)
      if (history) history.restarts++
    }
  }

  ready(nowMs: number): void {
    this.#readyMs = nowMs
    this.#firstReadyMs = Math.min(this.#firstReadyMs, nowMs)
  }

  /**
   * For how long the changed file has to rest before a restart. `own`: the start has written it. `looping`: each
   * restart is followed by a change of it.
   */
  judge(file: string, atMs: number, isBuilt: boolean): number | 'own' | 'looping' {
    const name = nameOf(file)
    const isInFirstStart = atMs <= this.#firstReadyMs
    const isInStart = atMs > this.#beganMs && atMs <= this.#readyMs
    this.#doesBuild ||= isInFirstStart && isBuilt
    if (isInFirstStart || (isInStart && this.#ofStarts.has(name))) {
      this.#ofStarts.set(name, this.#beganMs)
      return 'own'
    }
    if (isInStart && isBuilt && this.#doesBuild) return 'own'
    // The last start has left it alone, so a person has saved it during the first.
    if (this.#ofStarts.get(name) !== this.#beganMs) this.#ofStarts.delete(name)
    const last = this.#histories.get(name)
    const gapMs = atMs - Math.max(this.#readyMs, last?.atMs ?? 0)
    const isEcho = gapMs < ECHO_MS || Math.abs(gapMs - (last?.gapMs ?? 0)) < SAME_PACE_MS
    const before = last?.restarts ?? (this.#ofStarts.has(name) ? SUSPECT : 0)
    const restarts = isEcho ? before : Math.floor(before / 2)
    this.#histories.set(name, { atMs, gapMs, restarts })
    return RESTS_MS[restarts] ?? 'looping'
  }
}

/** Files whose paths differ only in a time, a pid or a hash count as one. */
function nameOf(file: string): string {
  return file.replace(/[a-z\d]+/gi, (word) => (/\d/.test(word) ? '0' : word))
}
