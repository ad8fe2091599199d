/** Counts the failed turns of a node, and notices those that begin with a deploy. */
import { isWorse, Share, SUSPICIOUS_SURPRISE } from '../../base/evidence.ts'
import type { Clock } from '../../base/world.ts'
import { EVENT_KINDS, type EventKind, type Tally } from '../../wire/trial.ts'

/** Failures count as those of a deploy if they begin within this time after it. The warning lasts as long after the last. */
const RECENT_MS = 600_000
const FAILURES_MIN = 3
/** Failures of the old code are spread over at least this time. Otherwise a single failure would be a high rate. */
const FAILING_MS_MIN = 10_000
/** Old code without failures counts as having run for at least this time. Otherwise a quick second deploy would never warn. */
const HEALTHY_MS_MIN = 60_000
const WARNINGS_MAX = 3

interface Failures {
  count: number
  readonly firstMs: number
  lastMs: number
  readonly error: string
}

/** By kind and name of the class or task. */
type FailuresOfCode = Map<string, Failures>

interface Deploy {
  readonly generation: number
  /** When the new code was loaded, and when it replaced the old code. */
  readonly beganMs: number
  readonly atMs: number
  /** The failures of the old code, and since when that code ran. */
  readonly before: FailuresOfCode
  readonly oldSinceMs: number
}

export class FailedTurns {
  /** Since the node started. */
  readonly totals = Object.fromEntries(EVENT_KINDS.map((kind) => [kind, 0])) as Record<
    EventKind,
    number
  >
  readonly #clock: Clock
  readonly #byGeneration = new Map<number, FailuresOfCode>()
  readonly #startedMs: number
  #beganMs: number
  #deploy: Deploy | undefined

  constructor(clock: Clock) {
    this.#clock = clock
    this.#startedMs = clock.nowMs()
    this.#beganMs = this.#startedMs
  }

  add(generation: number, tallies: readonly Tally[]): void {
    const nowMs = this.#clock.nowMs()
    for (const { name, kind, failed, error = '' } of tallies) {
      if (failed === 0) continue
      this.totals[kind] += failed
      const all = this.#byGeneration.get(generation) ?? new Map<string, Failures>()
      this.#byGeneration.set(generation, all)
      const key = `${kind === 'other' ? 'turn' : kind === 'task' ? 'request' : kind}s of ${name}`
      const known = all.get(key)
      const goesOn = known && nowMs - known.lastMs < RECENT_MS
      const failures = goesOn ? known : { count: 0, firstMs: nowMs, lastMs: nowMs, error }
      failures.count += failed
      failures.lastMs = nowMs
      all.set(key, failures)
    }
  }

  /** New code is loaded as `generation`. Code that was refused may have had the same number. */
  begins(generation: number): void {
    this.#byGeneration.delete(generation)
    this.#beganMs = this.#clock.nowMs()
  }

  /** The code of `generation` has replaced that of `replaced`. */
  deployed(generation: number, replaced: number): void {
    const before = this.#byGeneration.get(replaced) ?? new Map<string, Failures>()
    const oldSinceMs = this.#deploy?.atMs ?? this.#startedMs
    this.#deploy = {
      generation,
      beganMs: this.#beganMs,
      atMs: this.#clock.nowMs(),
      before,
      oldSinceMs,
    }
    for (const each of this.#byGeneration.keys())
      if (each !== generation) this.#byGeneration.delete(each)
  }

  get warnings(): string[] {
    const deploy = this.#deploy
    if (!deploy) return []
    const { generation, beganMs, atMs } = deploy
    const nowMs = this.#clock.nowMs()
    const begun = [...(this.#byGeneration.get(generation) ?? [])].filter(([key, failures]) => {
      const { count, firstMs, lastMs } = failures
      if (count < FAILURES_MIN || firstMs - atMs > RECENT_MS || nowMs - lastMs > RECENT_MS)
        return false
      return isWorse(inTime(count, nowMs - beganMs), pastOf(deploy, key), SUSPICIOUS_SURPRISE)
    })
    return begun
      .slice(0, WARNINGS_MAX)
      .map(
        ([key, { count, error }]) =>
          `${count} ${key} have failed since the last deploy, the first with: ${error}`,
      )
  }
}

/** How often the old code has failed lately. */
function pastOf({ before, beganMs, oldSinceMs }: Deploy, key: string): Share {
  const earlier = before.get(key)
  if (earlier && beganMs - earlier.lastMs < RECENT_MS)
    return inTime(earlier.count, Math.max(FAILING_MS_MIN, beganMs - earlier.firstMs))
  return inTime(0, Math.max(HEALTHY_MS_MIN, beganMs - (earlier?.lastMs ?? oldSinceMs)))
}

/** Outside of trials, nobody counts the turns that succeed. So failures are a share of the microseconds that have passed. */
function inTime(failures: number, ms: number): Share {
  return new Share().add(failures, 1_000 * ms)
}
