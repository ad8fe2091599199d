import type { Clock, TimerHandle } from '../../src/base/world.ts'
import type { PlannedRequest, ServerKind, Situation, Trouble } from './situation.ts'

/** The response to one request. `head` comes first; `end` follows at once, except for a stream. */
export interface Responder {
  head(status: number, retryAfterSeconds?: number): void
  end(): void
}

type ServedRequest = Pick<PlannedRequest, 'kind' | 'workMs' | 'luck'>

interface Refusal {
  readonly status: number
  readonly afterMs?: number
  readonly retryAfterSeconds?: number
}

interface Job {
  readonly workMs: number
  readonly isStream: boolean
  readonly responder: Responder
  /** The value of `Server.#doneMs` at which the job is complete. */
  endsAt: number
}

/** A refusal takes this long, unless its trouble says otherwise. */
const REFUSAL_MS = 0.5

/**
 * One server of a situation. It uses no CPU: its clock is virtual time in the simulator, and timers
 * in a real server. The time of the situation begins when it is created. It goes on with a request
 * whose client has left, as most servers do.
 */
export class Server {
  /** Requests that have a slot or wait for one. */
  requests = 0
  /** Called when it begins or ceases to refuse connections. */
  onDown: ((isDown: boolean) => void) | undefined
  readonly #clock: Clock
  readonly #kind: ServerKind
  readonly #situation: Situation
  readonly #troubles = new Set<Trouble>()
  /** The work that a request would have got until `#atMs` if it had always been running. */
  #doneMs = 0
  #atMs: number
  #speed: number
  readonly #running: Job[] = []
  readonly #waiting: Job[] = []
  #timer: TimerHandle | undefined

  constructor(clock: Clock, situation: Situation, index: number) {
    this.#clock = clock
    this.#situation = situation
    this.#kind = situation.servers[index]!
    this.#speed = this.#kind.speed
    this.#atMs = clock.nowMs()
    for (const trouble of situation.troubles) {
      if (trouble.server !== index) continue
      clock.after(trouble.fromMs, () => this.#setTrouble(trouble, true))
      clock.after(trouble.fromMs + trouble.forMs, () => this.#setTrouble(trouble, false))
    }
  }

  /** As it reports them. */
  get slots(): number {
    return this.#kind.reportedSlots ?? this.#kind.slots
  }

  get isDown(): boolean {
    for (const { kind } of this.#troubles) if (kind === 'down') return true
    return false
  }

  serve(request: ServedRequest, responder: Responder): void {
    const refusal = this.#refusal(request)
    if (refusal !== undefined) {
      this.#clock.after(refusal.afterMs ?? REFUSAL_MS, () => {
        responder.head(refusal.status, refusal.retryAfterSeconds)
        responder.end()
      })
      return
    }
    const { stream } = this.#situation.kinds[request.kind]!
    if (stream === 'idle') {
      responder.head(200)
      this.#clock.after(request.workMs, () => responder.end())
      return
    }
    this.requests++
    this.#waiting.push({
      workMs: request.workMs,
      isStream: stream === 'busy',
      responder,
      endsAt: 0,
    })
    this.#advance()
  }

  #refusal({ kind, luck }: ServedRequest): Refusal | undefined {
    const { refusedWith, path } = this.#situation.kinds[kind]!
    if (refusedWith !== undefined) return { status: refusedWith }
    for (const trouble of this.#troubles) {
      if (trouble.kind !== 'fails' || (trouble.path ?? path) !== path) continue
      if (luck < (trouble.share ?? 1)) return trouble
    }
    const { slots, queueMax = Number.POSITIVE_INFINITY } = this.#kind
    return this.requests >= slots + queueMax ? { status: 503 } : undefined
  }

  #setTrouble(trouble: Trouble, begins: boolean): void {
    const wasDown = this.isDown
    if (begins) this.#troubles.add(trouble)
    else this.#troubles.delete(trouble)
    this.#advance()
    if (this.isDown !== wasDown) this.onDown?.(!wasDown)
  }

  /** Ends the jobs that are complete, starts waiting ones, and sets the timer for the next end. */
  #advance(): void {
    const nowMs = this.#clock.nowMs()
    this.#doneMs += (nowMs - this.#atMs) * this.#speed
    this.#atMs = nowMs
    const running = this.#running
    // Rounding can make a timer fire slightly early.
    while (running.length > 0 && running[0]!.endsAt <= this.#doneMs + 1e-6) {
      const { isStream, responder } = running.shift()!
      this.requests--
      if (!isStream) responder.head(200)
      responder.end()
    }
    const { slots, speed, isShared } = this.#kind
    while (this.#waiting.length > 0 && (isShared === true || running.length < slots)) {
      this.#start(this.#waiting.shift()!)
    }
    this.#speed = speed * Math.min(1, slots / running.length)
    for (const trouble of this.#troubles) if (trouble.kind === 'slow') this.#speed *= trouble.share
    this.#timer?.cancel()
    if (running.length === 0 || this.#speed === 0) return
    const leftMs = (running[0]!.endsAt - this.#doneMs) / this.#speed
    this.#timer = this.#clock.after(leftMs, () => this.#advance())
  }

  #start(job: Job): void {
    job.endsAt = this.#doneMs + job.workMs
    const before = this.#running.findLastIndex(({ endsAt }) => endsAt <= job.endsAt)
    this.#running.splice(before + 1, 0, job)
    if (job.isStream) job.responder.head(200)
  }
}
