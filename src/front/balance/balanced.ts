import type { RouteKind, TargetCost } from '../../admin/request-detail.ts'
import { AriesError } from '../../base/errors.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import { cachedNowMs } from '../../net/time.ts'
import {
  type BalancedRequest,
  FULL,
  NO_TARGET,
  type RequestChooser,
  type RouteHistory,
} from '../../placement/request-chooser.ts'
import { httpStatusOf, statusInTrailers } from '../../route/grpc.ts'
import { type PoolLoad, parseLoad } from '../../wire/headers.ts'
import { countRequest, type Meters, type RouteMeter } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { AttemptFailure, AttemptOutcome, Picker, Refusal } from '../plan/plan.ts'
import type { Recording } from '../plan/recording.ts'
import type { Target } from '../plan/target.ts'
import { type Capacities, Turn } from './capacities.ts'
import type { RetryBudget } from './retry-budget.ts'
import type { Waiting, WaitQueue, WaitQueues } from './wait-queues.ts'

/** The state that all balancing pickers of a shard share. */
export interface Balance {
  readonly chooser: RequestChooser
  readonly queues: WaitQueues
  /** Only upstreams have them. */
  readonly capacities?: Capacities
  readonly retries: RetryBudget
  /** Requests that were not added to `retries` yet. */
  undeposited: number
  /** The last load that each target has reported, by slot. It is parsed again only when its text changes. */
  readonly reportedLoads: (
    | { readonly text: string; readonly load: PoolLoad | undefined }
    | undefined
  )[]
  readonly stats: ShardStats
  readonly meters: Meters
}

export interface Place {
  readonly queue: WaitQueue
  readonly meter: RouteMeter
  readonly history: RouteHistory
}

export interface Candidate {
  readonly slot: number
  readonly id: string
  /** True when the candidate takes no new clients. */
  readonly drains: boolean
}

/** Most candidates that one choice records, the compared ones first. */
const CANDIDATES_MAX = 32
const NO_SLOT = -1
/** So many requests are added to the retry budget together. */
const DEPOSITED_TOGETHER = 10

/**
 * Picks a target for a request that several targets can serve. It takes the cheapest one, waits while
 * all are full, and tries another one after a failure. It reports the result of each attempt to the
 * chooser.
 */
export abstract class BalancedPicker implements Picker, BalancedRequest {
  readonly history: RouteHistory
  abstract readonly path: string
  sentMs = 0
  /** How long it has waited in the queue. */
  queuedMs = 0
  queueFactor = 1
  readonly #balance: Balance
  readonly #kind: RouteKind
  readonly #queue: WaitQueue
  readonly #meter: RouteMeter
  /** Where the current attempt was sent. */
  #slot = NO_SLOT
  /** Whether the chooser knows the result of the attempt at `#slot`. */
  #isReported = false
  /** When the head of a gRPC response came whose status is still to come. */
  #grpcHeadMs: number | undefined
  #hasSucceeded = false
  /** The request has become a tunnel to the target in `#slot`. */
  #isTunnel = false
  /** The tunnel has given back its part of the capacity. */
  #hasReleased = false
  /** The response is a long-lived stream, so the request no longer counts as in flight. */
  #isStream = false
  #tried: Set<number> | undefined
  /** The slot of the next attempt, if it is chosen already and counted in the retry budget. `FULL`: it is only counted. */
  #reserved = NO_SLOT
  /** Set while the request is in the queue. */
  #waiting: Waiting | undefined
  #turn: Turn | undefined
  protected recording: Recording | undefined

  /** `isSecond`: it adds nothing to the retry budget, as for `Picker.second`. */
  constructor(
    balance: Balance,
    { queue, meter, history }: Place,
    kind: RouteKind,
    isSecond = false,
  ) {
    this.history = history
    this.#balance = balance
    this.#kind = kind
    this.#meter = meter
    this.#queue = queue
    if (isSecond || ++balance.undeposited < DEPOSITED_TOGETHER) return
    balance.retries.deposit(cachedNowMs(), balance.undeposited)
    balance.undeposited = 0
  }

  /** Returns the slot for the next attempt, `NO_TARGET`, `FULL` or `TUNNELS_FULL`. Skips the slots in `tried`. */
  protected abstract choose(nowMs: number): number
  protected abstract target(slot: number): Target | undefined
  /** The targets that `choose` selects from. */
  protected abstract candidates(): readonly Candidate[]
  /** Called with the status of an attempt at that slot; 0 when there was no response. */
  protected onStatus?(slot: number, status: number): void
  protected onAttemptEnded?(): void
  /** No connection could be made to the target in that slot. */
  protected abstract unreachable(slot: number, error: AriesError): void
  protected abstract get noneMessage(): string
  /** Why the request should go to another target after this response; undefined: the client gets it. */
  protected abstract refusal(answer: AttemptOutcome, mayRepeat: boolean): Refusal | undefined

  /** Whether the request asks for an upgrade. */
  get tunnel(): boolean {
    return false
  }

  get tried(): ReadonlySet<number> | undefined {
    return this.#tried
  }

  /** Whether a queued request stays although no target is left. */
  protected get expectsTarget(): boolean {
    return false
  }

  get awaitsSlot(): boolean {
    return this.#waiting !== undefined
  }

  record(recording: Recording): void {
    this.recording = recording
  }

  pick(failure?: AttemptFailure): Target | Promise<Target> {
    if (failure !== undefined) this.#endFailedAttempt(failure)
    if (this.#reserved >= 0) return this.#send(this.#reserved)
    const slot = this.#choose()
    if (slot < 0 && slot !== FULL) return this.noTarget(slot, failure)
    if (failure !== undefined && failure.phase !== 'connect' && this.#reserved !== FULL) {
      if (!this.#balance.retries.withdraw(cachedNowMs())) throw failure.error
    }
    if (slot >= 0) return this.#send(slot)
    this.#waiting = this.#queue.wait(
      () => this.#takeFromQueue(failure),
      () => this.#refusedByQueue(),
    )
    this.#awaitCapacity()
    this.#balance.stats.queued++
    this.#meter.queued()
    this.recording?.waits()
    return this.#waiting.promise
  }

  /** Throws the error to answer with. Overridden to wait for a target that is expected soon. */
  protected noTarget(slot: number, failure: AttemptFailure | undefined): Promise<Target> {
    throw this.#noTargetError(slot, failure)
  }

  refused(answer: AttemptOutcome, mayRepeat: boolean): Refusal | undefined {
    const refusal = this.refusal(answer, mayRepeat)
    if (refusal === undefined || !this.reserveOtherThan(this, true)) return undefined
    this.#report(answer)
    return refusal
  }

  answered(outcome: AttemptOutcome): void {
    this.#report(outcome)
    if (outcome.status === 101) this.beginTunnel(false)
  }

  /** The attempt has succeeded, and stays open. `keepsCapacity`: it still counts for the `capacity` of its server. */
  protected beginTunnel(keepsCapacity: boolean): void {
    if (!this.#isReported) this.#reportStatus(101)
    this.#isTunnel = true
    this.#hasReleased = !keepsCapacity
    if (this.#hasReleased) this.#balance.capacities?.release(this.#slot)
    this.#balance.chooser.tunnelBegan(this.#slot)
    this.#balance.queues.advance()
  }

  ended(trailers: string): void {
    if (this.#grpcHeadMs === undefined) return
    // The latency counts until the head, as for any other response.
    this.sentMs += cachedNowMs() - this.#grpcHeadMs
    this.#grpcHeadMs = undefined
    if (!this.#isReported) this.#reportStatus(httpStatusOf(statusInTrailers(trailers) ?? '0'))
  }

  lasts(): void {
    if (this.#slot === NO_SLOT) return
    this.ended('')
    this.#isStream = true
    this.history.countResponse(this.path, true)
    this.#balance.chooser.streamBegan(this.#slot)
    this.#balance.queues.advance()
  }

  done(failure: AttemptFailure | undefined, ms: number, status: number): void {
    this.resign(failure)
    countRequest(this.#balance.stats, this.#kind, status, ms)
  }

  resign(failure?: AttemptFailure): void {
    if (this.#reserved >= 0) this.#balance.capacities?.release(this.#reserved)
    this.#reserved = NO_SLOT
    if (this.#waiting !== undefined) this.#leaveQueue(this.#waiting)
    if (failure !== undefined) this.#endFailedAttempt(failure)
    else this.#endAttempt()
  }

  /**
   * Reserves another target than the last one of `picker`. False if there is none, or no retry budget for it.
   * `mayWait`: one that is at its capacity will do.
   */
  protected reserveOtherThan(picker: BalancedPicker, mayWait = false): boolean {
    this.#avoid(picker.#slot)
    const slot = this.#choose()
    if (slot < 0 && !(mayWait && slot === FULL && this.#lacksCapacity)) return false
    if (!this.payForRetry()) {
      if (slot >= 0) this.#balance.capacities?.release(slot)
      return false
    }
    this.#reserved = slot
    return true
  }

  /** False: the retry budget is used up. */
  protected payForRetry(): boolean {
    return this.#balance.retries.withdraw(cachedNowMs())
  }

  #send(slot: number): Target {
    // If this throws, `resign` releases the slot.
    this.#reserved = slot
    const target = this.target(slot)
    if (target === undefined) throw this.#noTargetError(NO_TARGET)
    if (this.#waiting !== undefined) this.#leaveQueue(this.#waiting)
    this.#reserved = NO_SLOT
    this.#slot = slot
    this.#balance.chooser.sent(slot, this, cachedNowMs())
    this.#isReported = false
    return target
  }

  /** Chooses a target, and takes a part of its capacity. */
  #choose(): number {
    const { capacities } = this.#balance
    for (;;) {
      const slot = capacities?.isUsed === true ? this.#chooseInTurn(capacities) : this.#chooseOnce()
      if (slot < 0 || capacities === undefined || capacities.take(slot)) return slot
    }
  }

  #chooseInTurn(capacities: Capacities): number {
    this.#turn ??= new Turn(this.#queue.priority)
    return capacities.chooseFor(this.#turn, () => this.#chooseOnce())
  }

  /** Whether the last choice that found no target met one at its capacity. */
  get #lacksCapacity(): boolean {
    return this.#turn !== undefined && this.#turn.wanted.length > 0
  }

  #awaitCapacity(): void {
    if (!this.#lacksCapacity || this.#turn!.offer !== undefined) return
    this.#balance.capacities!.join(this.#turn!, () => this.#queue.offer(this.#waiting!))
  }

  #refusedByQueue(): void {
    if (this.#turn !== undefined) this.#balance.capacities!.leave(this.#turn)
    if (this.#lacksCapacity)
      limitReached(
        'upstreams[].capacity',
        'a request was refused, because all its upstreams stayed at their `capacity`',
      )
  }

  #chooseOnce(): number {
    if (this.recording?.explains === true) return this.#chooseRecorded(this.recording)
    return this.choose(cachedNowMs())
  }

  /** Also records the candidates, for `aries explain`. */
  #chooseRecorded(recording: Recording): number {
    const { chooser } = this.#balance
    const nowMs = cachedNowMs()
    const compared: number[] = []
    chooser.comparedSlots = compared
    const chosen = this.choose(nowMs)
    chooser.comparedSlots = undefined
    const costs = this.candidates().map((candidate): TargetCost => {
      const { id, slot } = candidate
      const excluded =
        slot === chosen && chooser.isAiling(slot) ? undefined : this.#exclusion(candidate, nowMs)
      return {
        id,
        cost: chooser.cost(slot, this, nowMs),
        inFlight: chooser.loads.ofFront(slot),
        compared: compared.includes(slot),
        ...(excluded !== undefined && { excluded }),
      }
    })
    const rank = ({ compared, excluded }: TargetCost): number =>
      compared ? Number(excluded !== undefined) : 2
    costs.sort((a, b) => rank(a) - rank(b) || a.cost - b.cost)
    recording.considered(costs.slice(0, CANDIDATES_MAX), compared.length === 0 ? 'sticky' : 'cost')
    return chosen
  }

  #exclusion({ slot, drains }: Candidate, nowMs: number): TargetCost['excluded'] {
    const { chooser } = this.#balance
    if (this.#tried?.has(slot) === true) return 'tried'
    if (drains) return 'drains'
    if (!chooser.isHealthy(slot)) return 'ill'
    return chooser.admit(slot, nowMs, this.tunnel) < 0 ? 'full' : undefined
  }

  #takeFromQueue(failure: AttemptFailure | undefined): Target | undefined {
    const slot = this.#choose()
    if (slot >= 0) return this.#send(slot)
    if (slot !== FULL && !this.expectsTarget) {
      this.#leaveQueue(this.#waiting!)
      throw this.#noTargetError(slot, failure)
    }
    this.#awaitCapacity()
    return undefined
  }

  #noTargetError(slot: number, failure?: AttemptFailure): AriesError {
    if (failure !== undefined) return failure.error
    if (slot === NO_TARGET) return new AriesError('ARIES_E_NO_TARGET', this.noneMessage)
    const message = 'every upstream has reached its limit of upgraded connections (tunnelsMax)'
    return limitError('upstreams[].tunnelsMax', 'ARIES_E_OVERLOADED', message)
  }

  #report({ status, load, retryAfter, grpcStatus }: AttemptOutcome): void {
    const { chooser, reportedLoads } = this.#balance
    const nowMs = cachedNowMs()
    if (load !== undefined) {
      let last = reportedLoads[this.#slot]
      if (last?.text !== load) {
        last = { text: load, load: parseLoad(load) }
        reportedLoads[this.#slot] = last
      }
      if (last.load !== undefined) chooser.loadReported(this.#slot, this, last.load, nowMs)
    }
    chooser.heard(this.#slot)
    if (grpcStatus === '') this.#grpcHeadMs = nowMs
    else
      this.#reportStatus(grpcStatus === undefined ? status : httpStatusOf(grpcStatus), retryAfter)
  }

  #reportStatus(status: number, retryAfter?: string): void {
    const { chooser } = this.#balance
    this.#isReported = true
    this.onStatus?.(this.#slot, status)
    // A redirect or a 4xx counts against the target only if the others would not give it, as after a bad deploy.
    this.#hasSucceeded = status < 300 || status === 304
    if (this.#hasSucceeded) chooser.answered(this.#slot, this, cachedNowMs())
    else chooser.failed(this.#slot, this, cachedNowMs(), retryAfterMs(retryAfter))
  }

  /** Failed targets may be chosen again: they have been replaced meanwhile. */
  protected forgetTried(): void {
    this.#tried = undefined
  }

  #endFailedAttempt({ phase, error, byClient }: AttemptFailure): void {
    if (this.#slot === NO_SLOT) return
    this.#avoid(this.#slot)
    if (byClient === true) {
      this.#endAttempt()
      return
    }
    if (phase === 'connect') this.unreachable(this.#slot, error)
    if (!this.#isReported) {
      this.#isReported = true
      this.onStatus?.(this.#slot, 0)
      this.#balance.chooser.failed(this.#slot, this, cachedNowMs())
    }
    this.#endAttempt()
  }

  #leaveQueue(waiting: Waiting): void {
    this.#waiting = undefined
    this.#queue.leave(waiting)
    if (this.#turn !== undefined) this.#balance.capacities!.leave(this.#turn)
    this.#balance.stats.queued--
    this.queuedMs = performance.now() - waiting.sinceMs
    this.#meter.unqueued(this.queuedMs)
  }

  #avoid(slot: number): void {
    this.#tried ??= new Set()
    this.#tried.add(slot)
  }

  #endAttempt(): void {
    if (this.#slot === NO_SLOT) return
    const { chooser, queues } = this.#balance
    this.ended('')
    if (!this.#isReported) chooser.clientDisconnected(this.#slot, this, cachedNowMs())
    if (this.#isTunnel) chooser.tunnelEnded(this.#slot)
    else if (this.#isStream) chooser.streamEnded(this.#slot)
    else {
      chooser.done(this.#slot)
      if (this.#hasSucceeded) this.history.countResponse(this.path, false)
    }
    if (!this.#hasReleased) this.#balance.capacities?.release(this.#slot)
    this.#slot = NO_SLOT
    this.onAttemptEnded?.()
    if (queues.areInUse) queues.advance()
  }
}

/** The wait that `Retry-After` asks for, in seconds or as a date (RFC 9110 §10.2.3); 0 if it is absent or invalid. */
function retryAfterMs(value: string | undefined): number {
  if (value === undefined) return 0
  const ms = /^\d+$/.test(value) ? 1_000 * Number(value) : Date.parse(value) - Date.now()
  return Number.isNaN(ms) ? 0 : Math.max(0, ms)
}
