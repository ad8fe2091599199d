import type { ConnectionLogin } from '../../route/connection-login.ts'
import type { HeaderFields } from '../../route/headers.ts'
import type { RequestHead } from '../../route/request.ts'
import type { AttemptOutcome, Refusal, RetriedStatuses } from '../plan/plan.ts'
import type { Target } from '../plan/target.ts'
import { BackendPicker, type BoundGroup, type UpstreamBalance } from './backend-picker.ts'

interface RouteGroup extends BoundGroup {
  readonly retried: RetriedStatuses
}

/** Sends a request to the cheapest upstream among a random few of its route. */
export class UpstreamPicker extends BackendPicker<RouteGroup> {
  readonly #head: RequestHead

  constructor(balance: UpstreamBalance, bound: RouteGroup, head: RequestHead, isSecond = false) {
    super(balance, bound, bound.affinity?.keyOf(head), isSecond)
    this.#head = head
  }

  get retried(): RetriedStatuses {
    return this.bound.retried
  }

  override get requestTarget(): string {
    return this.#head.target
  }

  get path(): string {
    return this.#head.path
  }

  protected override chooseUnbound(nowMs: number): number {
    const login = this.#head.connectionLogin
    const known = login && this.#serverOf(login, nowMs, this.tried)
    return known === undefined
      ? super.chooseUnbound(nowMs)
      : this.bound.group.chooser.admit(known, nowMs, this.tunnel)
  }

  /** The slot of the server at which the client has logged in, or is doing so. */
  #serverOf(
    { servers }: ConnectionLogin,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
  ): number | undefined {
    const { members, chooser } = this.bound.group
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

  get queueTimeoutMs(): number {
    return this.bound.group.queue.timeoutMs
  }

  bind(answer: HeaderFields): void {
    this.bound.affinity?.bind?.(answer, this.slot, this.key, this.#head)
  }

  protected override target(slot: number): Target | undefined {
    const target = super.target(slot)
    if (this.upstream !== undefined) this.#head.connectionLogin?.sentTo(this.upstream.id)
    return target
  }

  protected refusal({ status }: AttemptOutcome, mayRepeat: boolean): Refusal | undefined {
    return mayRepeat && this.bound.retried.statuses.has(status) ? 'failed' : undefined
  }

  second(): UpstreamPicker | undefined {
    const other = new UpstreamPicker(this.balance, this.bound, this.#head, true)
    other.recording = this.recording
    other.owner = this.owner
    return other.reserveOtherThan(this) ? other : undefined
  }
}
