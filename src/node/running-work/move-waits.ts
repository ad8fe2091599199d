/** Lets the moves of a command wait while their workers serve: see docs/reference/running-work.md. */
import type { StepAside } from '../../base/concurrency.ts'
import type { FinishTime } from '../../base/finish-time.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { type Clock, sleep } from '../../base/world.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'

/** A host searches all its awake workers for each answer, so all moves share an answer for this long. */
const ROUND_MS = 200
const NAMED_MAX = 3

interface MoveWaitsDeps {
  readonly open: OpenWorkers
  readonly clock: Clock
  readonly finishTime: FinishTime
  /** Whether the node is sick or short of memory. Its workers then have to leave at once. */
  readonly isPressed: () => boolean
}

export class MoveWaits {
  readonly #deps: MoveWaitsDeps
  /** An entry for each move that waits. */
  readonly #waiting = new Set<WaitingMove>()

  constructor(deps: MoveWaitsDeps) {
    this.#deps = deps
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0
  }

  /** The workers that commands wait for, and until when. Undefined: there are none. */
  get waiting(): { readonly what: string; readonly untilMs: number } | undefined {
    if (this.#waiting.size === 0) return undefined
    const all = [...this.#waiting]
    const names = all.slice(0, NAMED_MAX).map(({ name }) => name)
    const more = all.length > names.length ? ` and ${all.length - names.length} more workers` : ''
    const untilMs = all.reduce((latest, each) => Math.max(latest, each.untilMs()), 0)
    return { what: `responses of ${names.join(', ')}${more}`, untilMs }
  }

  /** A command begins now. `isWanted`: false ends the wait. */
  begin(isWanted: () => boolean, terms: WaitTerms = {}): MoveWait {
    const { spentMs = 0, onlyRequests = false } = terms
    return new MoveWait(this.#deps, { spentMs, onlyRequests, isWanted, waiting: this.#waiting })
  }
}

interface WaitTerms {
  /** The part of `finishTimeoutMs` that earlier stages of the command have waited. */
  readonly spentMs?: number
  /** See `BusyQuery`. */
  readonly onlyRequests?: boolean
}

interface WaitingMove {
  readonly name: string
  readonly untilMs: () => number
}

interface MoveWaitInit {
  readonly spentMs: number
  readonly onlyRequests: boolean
  readonly isWanted: () => boolean
  readonly waiting: Set<WaitingMove>
}

interface Answer {
  /** Undefined: the host has not answered yet. */
  atMs: number | undefined
  /** Undefined: the host has not answered within a round. */
  busy: Promise<ReadonlySet<string> | undefined>
}

/** The wait of one command. */
export class MoveWait {
  readonly #deps: MoveWaitsDeps
  readonly #init: MoveWaitInit
  readonly #beganMs: number
  #waitingMoves = 0
  #waitedMs = 0
  readonly #answers = new WeakMap<HostProcess, Answer>()

  constructor(deps: MoveWaitsDeps, init: MoveWaitInit) {
    this.#deps = deps
    this.#init = init
    this.#beganMs = deps.clock.nowMs()
  }

  get ageMs(): number {
    return this.#deps.clock.nowMs() - this.#beganMs
  }

  get isWaiting(): boolean {
    return this.#waitingMoves > 0
  }

  /** The time from the command to the end of its last wait. */
  get waitedMs(): number {
    return this.isWaiting ? this.ageMs : this.#waitedMs
  }

  /** Whether the move of the worker still gives way to running work. */
  isPatient(id: WorkerId): boolean {
    const { clock, isPressed } = this.#deps
    return clock.nowMs() < this.#endOf(id) && this.#init.isWanted() && !isPressed()
  }

  #endOf(id: WorkerId): number {
    const { finishTime } = this.#deps
    return (
      finishTime.deadlineOf(this.#beganMs, formatWorkerId(id)) ??
      this.#beganMs + finishTime.settingMs - this.#init.spentMs
    )
  }

  /** Resolves when the worker may move, has left, or has had its time. */
  async untilFree(id: WorkerId, stepAside: StepAside = (wait) => wait): Promise<void> {
    if (await this.isBusy(id)) await stepAside(this.wait(id).then(() => undefined))
  }

  /** Like `untilFree`, for workers that have just been busy. Resolves with the first of them that may move. */
  async wait(first: WorkerId, others: readonly WorkerId[] = []): Promise<WorkerId> {
    const { waiting } = this.#init
    const entry = { name: formatWorkerId(first), untilMs: () => this.#endOf(first) }
    waiting.add(entry)
    this.#waitingMoves++
    let free: WorkerId | undefined
    while (free === undefined) {
      await sleep(this.#deps.clock, ROUND_MS)
      free = await this.firstFree([first, ...others])
    }
    this.#waitingMoves--
    this.#waitedMs = this.ageMs
    waiting.delete(entry)
    return free
  }

  async firstFree(ids: readonly WorkerId[]): Promise<WorkerId | undefined> {
    for (const id of ids) if (!(await this.isBusy(id))) return id
    return undefined
  }

  async isBusy(id: WorkerId): Promise<boolean> {
    const host = this.#deps.open.get(id)?.host
    if (!host || !this.isPatient(id)) return false
    const busy = await this.#busyIn(host)
    return busy?.has(formatWorkerId(id)) ?? true
  }

  #busyIn(host: HostProcess): Answer['busy'] {
    const { clock } = this.#deps
    const last = this.#answers.get(host)
    if (last && clock.nowMs() - (last.atMs ?? clock.nowMs()) < ROUND_MS) return last.busy
    const asked = host
      .call('busy-workers', { commandAgeMs: this.ageMs, onlyRequests: this.#init.onlyRequests })
      // Its workers have ended with it.
      .catch(() => [])
      .then((names) => {
        Object.assign(answer, { atMs: clock.nowMs(), busy: asked })
        return new Set(names)
      })
    const late = sleep(clock, ROUND_MS).then(() => undefined)
    const answer: Answer = { atMs: undefined, busy: Promise.race([asked, late]) }
    this.#answers.set(host, answer)
    return answer.busy
  }
}
