/** Tells a client that has given up waiting from one that has navigated away, or has ended a long poll. */

/** A client that leaves sooner has navigated away. One whose time limit is a second has given up. */
const PATIENT_MS = 900
/** Clients with shorter time limits have given up, too, once so many have left in a row, for so long, without a response. */
const HASTY = { clients: 20, forMs: 10_000 }
/** A client that waits so long may end a long poll. It stays known for a while that a path has them. */
const POLL = { ms: 12_000, knownMs: 3_600_000 }
/** Late ends are counted by their time, in steps up to about a minute. */
const LATE_STEP_MS = 250
const LATE_STEPS = 256
/** A wait is usual for a route if this share of its requests takes even longer. */
const USUAL_SHARE = 0.1
const PATHS_MAX = 32
const PATH_LENGTH_MAX = 200

/** Of one route. */
export class UsualWaits {
  /** Responses, and polls that their clients have ended. */
  #ends = 0
  /** Undefined: none has been late. */
  #late: Float64Array | undefined
  /** The paths with late ends, the latest last, and when a client last ended a poll there. */
  readonly #slowPaths = new Map<string, number>()
  #respondedMs = -Infinity
  /** The clients that have left early since the last response. */
  #hasty = 0
  #hastySinceMs = 0

  responded(path: string, waitedMs: number, nowMs: number): void {
    this.#ends += 1
    this.#respondedMs = nowMs
    this.#hasty = 0
    if (waitedMs >= PATIENT_MS) this.#countLate(shapeOf(path), waitedMs)
  }

  /** A client has left before the response began. Returns whether it has given up. `targetMs`: when its target last answered. */
  left(path: string, waitedMs: number, nowMs: number, targetMs: number): boolean {
    const shape = shapeOf(path)
    if (waitedMs >= POLL.ms && this.#mayBePoll(shape, nowMs - waitedMs, targetMs)) {
      this.#ends += 1
      this.#countLate(shape, waitedMs, nowMs)
      return false
    }
    if (this.#isOftenLonger(shape, waitedMs)) return false
    if (waitedMs >= PATIENT_MS) return true
    if (this.#hasty++ === 0) this.#hastySinceMs = nowMs
    return this.#hasty >= HASTY.clients && nowMs - this.#hastySinceMs >= HASTY.forMs
  }

  /** A long wait shows trouble only at a route that was quick, if the route or the target has stopped answering. */
  #mayBePoll(shape: string, beganMs: number, targetMs: number): boolean {
    return (
      this.#respondedMs === -Infinity ||
      Math.min(this.#respondedMs, targetMs) > beganMs + PATIENT_MS ||
      beganMs - (this.#slowPaths.get(shape) ?? -Infinity) < POLL.knownMs ||
      this.#isOftenLonger(shape, 0)
    )
  }

  /** The polls of a site do not excuse its pages. With too many slow paths, any may be one of them. */
  #isOftenLonger(shape: string, waitedMs: number): boolean {
    if (!this.#slowPaths.has(shape) && this.#slowPaths.size < PATHS_MAX) return false
    const longer = this.#late!.subarray(stepOf(waitedMs) + 1).reduce((a, b) => a + b, 0)
    return longer > USUAL_SHARE * this.#ends
  }

  #countLate(shape: string, ms: number, polledMs = this.#slowPaths.get(shape) ?? -Infinity): void {
    const paths = this.#slowPaths
    this.#late ??= new Float64Array(LATE_STEPS)
    this.#late[stepOf(ms)]! += 1
    paths.delete(shape)
    if (paths.size === PATHS_MAX) paths.delete(paths.keys().next().value!)
    paths.set(shape, polledMs)
  }
}

/** Segments with a digit are taken for ids. */
function shapeOf(path: string): string {
  return path.slice(0, PATH_LENGTH_MAX).replaceAll(/\/[^/\d]*\d[^/]*/g, '/*')
}

function stepOf(ms: number): number {
  return Math.min(LATE_STEPS - 1, Math.trunc(ms / LATE_STEP_MS))
}
