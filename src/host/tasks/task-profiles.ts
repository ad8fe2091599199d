/** What a run that was alone in its thread has used so far. */
export interface RunUsage {
  readonly cpuMs: number
  /** Time in which the thread had nothing to do. Code that waits for a core does not add to it. */
  readonly waitedMs: number
  /** It is the first run of its module in the thread, so it also compiles code and opens connections. */
  readonly isFirst: boolean
}

/** Blocking the event loop for this long affects other tasks. */
export const BLOCKED_MS = 20
/** A run is light if it uses at most this much CPU time, or mostly waits and cannot have blocked its thread. */
const LIGHT_MS = 5
/** A run mostly waits if it waits this many times as long as it computes. */
const WAITING_RATIO = 10
/** A run that has waited for this time is judged, although it goes on. */
export const LONG_WAIT_MS = 250
/** A task may share a thread after so many light runs in a row. */
const LIGHT_RUNS = 3
/** Each time it blocks a shared thread, it needs this many times as many. */
const BLOCKED_FACTOR = 4
const LIGHT_RUNS_MAX = 10_000
/** The CPU time that the cold code of a framework takes in three threads of a slow core, until its runs are light. */
const COLD_MS_MAX = 500
/** How long after a deploy threads stay loaded for the first runs of a task. Each takes the memory of all modules. */
const KEEP_LOADED_MS = 5 * 60_000

export function mostlyWaits({ cpuMs, waitedMs }: RunUsage): boolean {
  return waitedMs >= WAITING_RATIO * cpuMs
}

export function isLight(usage: RunUsage): boolean {
  return usage.cpuMs <= LIGHT_MS || (usage.cpuMs < BLOCKED_MS && mostlyWaits(usage))
}

interface TaskProfile {
  /** Light runs in a row, and how many the task needs to share a thread. */
  lightRuns: number
  lightRunsNeeded: number
  isAlwaysLight: boolean
  /** The CPU time of the runs after a deploy that were not light. */
  coldMs: number
}

/**
 * Decides which tasks may share a thread. A task that mostly waits may, because it leaves the event loop free. A task
 * that computes would block the others, so it runs alone. So does a new task, until its first runs were light.
 */
export class TaskProfiles {
  readonly #profiles = new Map<string, TaskProfile>()
  readonly #sharedBefore: ReadonlySet<string>
  #keepLoadedUntilMs = performance.now() + KEEP_LOADED_MS

  /** `sharedBefore`: see `PoolSetup`. */
  constructor(sharedBefore: readonly string[] = []) {
    this.#sharedBefore = new Set(sharedBefore)
  }

  mayShare(task: string): boolean {
    const profile = this.#profiles.get(task)
    return profile !== undefined && profile.lightRuns >= profile.lightRunsNeeded
  }

  /** Whether it is not known yet how the task behaves. */
  isNew(task: string): boolean {
    return this.#profiles.get(task)?.isAlwaysLight !== false && !this.mayShare(task)
  }

  /** Whether the task has shared a thread before the deploy, and has yet to show that it still may. */
  isReturning(task: string): boolean {
    return this.#sharedBefore.has(task) && this.isNew(task)
  }

  /** A trial moves the tasks last, and may take longer than `KEEP_LOADED_MS`. */
  onTrial(nowMs = performance.now()): void {
    this.#keepLoadedUntilMs = nowMs + KEEP_LOADED_MS
  }

  /** Whether threads should stay loaded for the first runs of the task. */
  needsLoadedThread(task: string, nowMs = performance.now()): boolean {
    return nowMs < this.#keepLoadedUntilMs && this.isReturning(task)
  }

  /** A run in a separate thread has ended. Returns whether the task may share a thread from now on. */
  ranExclusively(task: string, usage: RunUsage): boolean {
    // The run began before the task could share a thread. From then on, the shared threads judge the task.
    if (this.mayShare(task)) return false
    const light = isLight(usage)
    // Runs that wait make the pool start more threads. If the first run in each counted against the task, it would
    // stay alone for as long as it has a backlog.
    if (!light && usage.isFirst && usage.waitedMs > usage.cpuMs) return false
    const profile = this.#of(task)
    // If cold code counted against the task, it would lose its loaded threads, and its clients would wait for new ones.
    if (!light && this.isReturning(task)) {
      profile.coldMs += usage.cpuMs
      if (profile.coldMs <= COLD_MS_MAX) return false
    }
    profile.isAlwaysLight &&= light
    // Three long answers would keep all loaded threads, and other tasks would wait for new threads.
    const isEnough =
      profile.isAlwaysLight && usage.waitedMs >= LONG_WAIT_MS && this.#sharedBefore.has(task)
    profile.lightRuns = light ? profile.lightRuns + (isEnough ? LIGHT_RUNS : 1) : 0
    return this.mayShare(task)
  }

  /** Another pool has found the same code light. Returns whether the task may share a thread from now on. */
  sharesElsewhere(task: string): boolean {
    if (!this.isNew(task)) return false
    this.#of(task).lightRuns = LIGHT_RUNS
    return true
  }

  /** The task has blocked a shared thread, or may have. */
  blocked(task: string): void {
    const profile = this.#of(task)
    if (profile.lightRuns < profile.lightRunsNeeded) return
    profile.lightRuns = 0
    profile.isAlwaysLight = false
    profile.lightRunsNeeded = Math.min(LIGHT_RUNS_MAX, profile.lightRunsNeeded * BLOCKED_FACTOR)
  }

  /** The code of the task has changed. */
  forget(task: string): void {
    this.#profiles.delete(task)
  }

  #of(task: string): TaskProfile {
    let profile = this.#profiles.get(task)
    if (profile === undefined) {
      profile = { lightRuns: 0, lightRunsNeeded: LIGHT_RUNS, isAlwaysLight: true, coldMs: 0 }
      this.#profiles.set(task, profile)
    }
    return profile
  }
}
