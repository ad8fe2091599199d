/** Lets the moves of a command wait while their workers serve: see docs/reference/running-work.md. */
import type { StepAside } from '../../base/concurrency.ts'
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
  readonly finishTimeoutMs: () => number | undefined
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
    const untilMs = all.reduce((latest, each) => Math.max(latest, each.untilMs), 0)
    return { what: `responses of ${names.join(', ')}${more}`, untilMs }
  }

  /** A command begins now. Undefined: moves do not wait. `isWanted`: false ends the wait. */
  begin(isWanted: () => boolean = () => true): MoveWait | undefined {
    const limitMs = this.#deps.finishTimeoutMs()
    if (limitMs === undefined) return undefined
    return new MoveWait(this.#deps, { limitMs, isWanted, waiting: this.#waiting })
  }
}

interface WaitingMove {
  readonly name: string
  readonly untilMs: number
}

interface MoveWaitInit {
  readonly limitMs: number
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
  readonly #answers = new WeakMap<HostProcess, Answer>()

  constructor(deps: MoveWaitsDeps, init: MoveWaitInit) {
    this.#deps = deps
    this.#init = init
    this.#beganMs = deps.clock.nowMs()
  }

  get ageMs(): number {
    return this.#deps.clock.nowMs() - this.#beganMs
  }

  /** Whether moves still give way to running work. */
  get isPatient(): boolean {
    return this.ageMs < this.#init.limitMs && this.#init.isWanted() && !this.#deps.isPressed()
  }

  /** Resolves when the worker may move, has left, or has had its time. */
  async untilFree(id: WorkerId, stepAside: StepAside = (wait) => wait): Promise<void> {
    if (await this.isBusy(id)) await stepAside(this.wait(id))
  }

  /** Like `untilFree`, for a worker that has just been busy. */
  async wait(id: WorkerId): Promise<void> {
    const { limitMs, waiting } = this.#init
    const entry = { name: formatWorkerId(id), untilMs: this.#beganMs + limitMs }
    waiting.add(entry)
    do await sleep(this.#deps.clock, ROUND_MS)
    while (await this.isBusy(id))
    waiting.delete(entry)
  }

  async isBusy(id: WorkerId): Promise<boolean> {
    const host = this.#deps.open.get(id)?.host
    if (!host || !this.isPatient) return false
    const busy = await this.#busyIn(host)
    return busy?.has(formatWorkerId(id)) ?? true
  }

  #busyIn(host: HostProcess): Answer['busy'] {
    const { clock } = this.#deps
    const last = this.#answers.get(host)
    if (last && clock.nowMs() - (last.atMs ?? clock.nowMs()) < ROUND_MS) return last.busy
    const asked = host
      .call('busy-workers', { commandAgeMs: this.ageMs })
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
