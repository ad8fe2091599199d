/**
 * Lets a new process start behind the serving ones: it has a low priority until it is ready. That costs it nothing while a
 * core is idle. Only Linux has the means, and only for a user who may raise a priority again (`LimitNICE` of the units).
 */
import { readdirSync } from 'node:fs'
import { getPriority, setPriority } from 'node:os'
import { systemText } from '../base/system-files.ts'
import { warmsUp } from '../base/warm-up.ts'
import { type ProcessEntry, processEntry, runningProcesses } from './processes.ts'
import { weighSession } from './session-priority.ts'

/** A thread then gets a tenth of the share of any other. */
const NICE_STEP = 10
const NICE_MAX = 19
const LOW_MS_MAX = 15_000
/** A process that is being forked has inherited the priority, but cannot be found yet. */
const FORK_MS_MAX = 1_000

/** For how long a start may be low here. Add that to its time limits, because a full machine gives it little meanwhile. */
export function lowStartMs(): number {
  return warmsUp() && mayRaise() ? LOW_MS_MAX : 0
}

export class LowStart {
  readonly #pid: number
  readonly #first: ProcessEntry | undefined
  readonly #others: () => readonly ProcessEntry[]
  readonly #lowNice: number
  #timer: NodeJS.Timeout | undefined

  /** `forMs`: at most `lowStartMs`. `others` finds the processes that have left the family of `pid`. */
  constructor(pid: number, forMs: number, others: () => readonly ProcessEntry[] = () => []) {
    this.#pid = pid
    this.#others = others
    // A child does not inherit the raised priority of a node.
    this.#lowNice = (unlessEnded(() => getPriority(pid)) ?? 0) + NICE_STEP
    this.#first = forMs > 0 ? processEntry(pid) : undefined
    if (!this.#first) return
    this.#timer = setTimeout(() => this.end(), forMs).unref()
    for (const thread of threadsOf(pid)) unlessEnded(() => setPriority(thread, this.#lowNice))
    this.#weighSession()
  }

  get isLow(): boolean {
    return this.#timer !== undefined
  }

  /** All threads and processes that have inherited the low priority get the usual one. Cheap to call again. */
  end(): void {
    if (!this.#timer) return
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#raiseAll()
    this.#weighSession()
    setTimeout(() => this.#raiseAll(), FORK_MS_MAX).unref()
  }

  #raiseAll(): void {
    const raise = (thread: number): boolean => {
      const nice = getPriority(thread)
      if (nice >= this.#lowNice) setPriority(thread, nice - NICE_STEP)
      return nice >= this.#lowNice
    }
    // A thread may start another one meanwhile.
    for (let isOver = false; !isOver;) {
      const threads = this.#processes().flatMap(({ pid }) => threadsOf(pid))
      isOver = threads.filter((thread) => unlessEnded(() => raise(thread))).length === 0
    }
  }

  #processes(): ProcessEntry[] {
    const all = runningProcesses()
    const pids = new Set([this.#pid, ...this.#others().map(({ pid }) => pid)])
    // The loop also visits what it adds.
    for (const known of pids) for (const { pid, parent } of all) if (parent === known) pids.add(pid)
    return all.filter(({ pid }) => pids.has(pid))
  }

  #weighSession(): void {
    if (this.#first!.session !== this.#pid) return
    weighSession(() => {
      if (this.isLow) return { pid: this.#pid, nice: NICE_STEP }
      const member = this.#processes().find(({ session }) => session === this.#pid)
      return member && { pid: member.pid, nice: 0 }
    })
  }
}

/** Whether this process may bring a thread back to its own priority. */
function mayRaise(): boolean {
  const nice = getPriority()
  const [, limit] = /^Max nice priority +(\S+)/m.exec(systemText('/proc/self/limits') ?? '') ?? []
  if (limit === undefined || nice + NICE_STEP > NICE_MAX) return false
  const isAllowed = limit === 'unlimited' || Number(limit) >= 20 - nice
  // The programs of root may change their user, and the limit does not reach those.
  if (isAllowed && process.getuid?.() !== 0) return true
  // Root in a container may lack the capability, so only a try tells.
  const tryRaise = (): boolean => {
    setPriority(nice - 1)
    setPriority(nice)
    return true
  }
  return unlessEnded(tryRaise) ?? false
}

function threadsOf(pid: number): number[] {
  return unlessEnded(() => readdirSync(`/proc/${pid}/task`).map(Number)) ?? []
}

function unlessEnded<Result>(act: () => Result): Result | undefined {
  try {
    return act()
  } catch {
    return undefined
  }
}
