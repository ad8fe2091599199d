/** What a shard remembers of requests to copies, to find the one that has crashed a copy. Each is known by its path and query. */

const TARGETS_MAX = 1_000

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
