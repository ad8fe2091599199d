import type { AriesError } from '../../base/errors.ts'
import { NO_TARGET } from '../../placement/request-chooser.ts'
import type { ConnectionLogin } from '../../route/connection-login.ts'
import type { HeaderFields } from '../../route/headers.ts'
import type { RequestHead } from '../../route/request.ts'
import type { Affinity } from '../../route/step.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import type { AttemptFailure, AttemptOutcome, Refusal, RetriedStatuses } from '../plan/plan.ts'
import type { Target } from '../plan/target.ts'
import type { Upstream, Upstreams } from '../upstreams/upstreams.ts'
import { type Balance, BalancedPicker, type Candidate } from './balanced.ts'
import type { UpstreamGroup } from './upstream-group.ts'

export interface UpstreamBalance extends Balance {
  readonly upstreams: Upstreams
  readonly onFailed: (upstream: Upstream, why?: string) => void
}

/** The upstreams of a route with its affinity and retry rules, shared by all its requests. */
interface BoundGroup {
  readonly group: UpstreamGroup
  readonly affinity: Affinity | undefined
  readonly retried: RetriedStatuses
  readonly meter: RouteMeter
}

/** Sends a request to the cheapest upstream among a random few of its route. */
export class UpstreamPicker extends BalancedPicker {
  readonly #balance: UpstreamBalance
  readonly #bound: BoundGroup
  readonly #head: RequestHead
  /** What binds the request to an upstream; undefined: nothing. */
  readonly #key: string | undefined
  #draw: number | undefined
  #slot = NO_TARGET
  #upstream: Upstream | undefined

  constructor(balance: UpstreamBalance, bound: BoundGroup, head: RequestHead, isSecond = false) {
    super(
      balance,
      { queue: bound.group.queue, meter: bound.meter, history: bound.group.history },
      'upstreams',
      isSecond,
    )
    this.#balance = balance
    this.#bound = bound
    this.#head = head
    this.#key = bound.affinity?.keyOf(head)
  }

  get retried(): RetriedStatuses {
    return this.#bound.retried
  }

  get path(): string {
    return this.#head.path
  }

  protected choose(nowMs: number): number {
    const { group, affinity } = this.#bound
    const { tried, tunnel } = this
    if (this.#key !== undefined) {
      const bound = affinity!.choose(this.#key, nowMs, tried, tunnel)
      if (bound !== undefined) return bound
    }
    const login = this.#head.connectionLogin
    const known = login && this.#serverOf(login, nowMs, tried)
    if (known !== undefined) return group.chooser.admit(known, nowMs, tunnel)
    this.#draw ??= group.lastingDraw()
    return group.choose(this, nowMs, this.#draw)
  }

  /** The slot of the server at which the client has logged in, or is doing so. */
  #serverOf(
    { servers }: ConnectionLogin,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
  ): number | undefined {
    const { members, chooser } = this.#bound.group
    for (const id of servers) {
      const member = members.find(({ upstream }) => upstream.id === id)
      if (member === undefined || tried?.has(member.slot) === true) continue
      if (chooser.isHealthy(member.slot) && !member.upstream.isDrained(nowMs)) return member.slot
    }
    return undefined
  }

  override get tunnel(): boolean {
    return this.#head.upgrade !== undefined
  }

  protected candidates(): readonly Candidate[] {
    return this.#bound.group.candidates()
  }

  hasOther(): boolean {
    return this.#bound.group.hasOther(this.#slot, this.tried)
  }

  get queueTimeoutMs(): number {
    return this.#bound.group.queue.timeoutMs
  }

  bind(answer: HeaderFields): void {
    this.#bound.affinity?.bind?.(answer, this.#slot, this.#key, this.#head)
  }

  protected target(slot: number): Target | undefined {
    this.#upstream?.end()
    this.#slot = slot
    this.#upstream = this.#balance.upstreams.bySlot(slot)
    this.#upstream?.begin()
    if (this.#upstream !== undefined) this.#head.connectionLogin?.sentTo(this.#upstream.id)
    return this.#upstream?.target(this.#bound.group.forwarder)
  }

  protected override onStatus(slot: number, status: number): void {
    const { counted } = this.#balance.upstreams
    if (status === 0) counted.unanswered(slot)
    else counted.answered(slot, status)
  }

  protected unreachable(_: number, error: AriesError): void {
    if (this.#upstream === undefined) return
    const { message } = error.cause instanceof Error ? error.cause : error
    this.#balance.onFailed(this.#upstream, message)
  }

  protected get noneMessage(): string {
    return this.#bound.group.members.length === 0
      ? 'the names of the upstreams do not resolve'
      : 'the route has no upstream that takes new clients'
  }

  protected refusal({ status }: AttemptOutcome, mayRepeat: boolean): Refusal | undefined {
    return mayRepeat && this.#bound.retried.statuses.has(status) ? 'failed' : undefined
  }

  second(): UpstreamPicker | undefined {
    const other = new UpstreamPicker(this.#balance, this.#bound, this.#head, true)
    other.recording = this.recording
    return other.reserveOtherThan(this) ? other : undefined
  }

  override resign(failure?: AttemptFailure): void {
    super.resign(failure)
    this.#upstream?.end()
    this.#upstream = undefined
  }
}
