/** What a shard remembers of requests to copies, to find the one that has crashed a copy. Each is known by its path and query. */
import { cachedNowMs } from '../../net/time.ts'

const TARGETS_MAX = 1_000
/** The connections of a copy that crashes break within this time. */
const CRASH_MS = 250
/** A request for a harmless URL may still crash a copy, as by its cookies, but then does so within this time. */
const FRESH_MS = 1_000

export interface LostRequest {
  readonly target: string
  readonly sentMs: number
  /** The system resets a connection whose request the program has not read. */
  readonly wasReset: boolean
  /** It is sent again, and has no response yet. */
  isRetried: boolean
}

/** The requests that one copy has lost at one time. Those that may have crashed it go to its successor one by one. */
export class Crash {
  readonly lost: LostRequest[] = []
  /** One of them has ended another copy, too. */
  isSolved = false
  readonly #atMs = cachedNowMs()
  #suspects: readonly LostRequest[] | undefined

  get isOver(): boolean {
    return cachedNowMs() - this.#atMs > CRASH_MS
  }

  /** The requests that may be the cause, the most likely first. The first call decides. */
  suspects(known: CrashSuspects): readonly LostRequest[] {
    if (this.isSolved) return []
    this.#suspects ??= this.#rank(known)
    return this.#suspects
  }

  /** The youngest request that the copy has read comes first, and harmless URLs count only if there are no others. */
  #rank(known: CrashSuspects): LostRequest[] {
    const read = this.lost.filter(({ wasReset }) => !wasReset)
    const byAge = (read.length > 0 ? read : this.lost).toSorted((a, b) => a.sentMs - b.sentMs)
    const isFresh = ({ sentMs }: LostRequest): boolean => this.#atMs - sentMs < FRESH_MS
    const unknown = byAge.filter(({ target }) => !known.isHarmless(target))
    const first = unknown.pop() ?? byAge.findLast(isFresh)
    const others = read.length > 0 ? unknown.filter(isFresh).toReversed() : []
    return first ? [first, ...others] : []
  }
}

export class CrashSuspects {
  readonly #answered = new Set<string>()
  /** Two copies were lost while they had such a request. */
  readonly #fatal = new Set<string>()

  onAnswered(target: string): void {
    remember(this.#answered, target)
    if (this.#fatal.size > 0) this.#fatal.delete(target)
  }

  onLostTwice(target: string): void {
    // A frequent request is at each copy that crashes.
    if (!this.#answered.delete(target)) remember(this.#fatal, target)
  }

  isHarmless(target: string): boolean {
    return this.#answered.has(target)
  }

  isFatal(target: string): boolean {
    return this.#fatal.has(target)
  }
}

function remember(targets: Set<string>, target: string): void {
  if (targets.size >= TARGETS_MAX) targets.clear()
  targets.add(target)
}
