import type { AriesError } from '../../base/errors.ts'
import { FULL, NO_TARGET } from '../../placement/request-chooser.ts'
import type { Affinity } from '../../route/step.ts'
import type { CopyClient, CopyUse } from '../copies/copy-use.ts'
import type { CopyWait } from '../copies/copy-wait.ts'
import type { Crash, CrashSuspects, LostRequest } from '../copies/crash-suspects.ts'
import type { CopyFacts } from '../copies/known-copies.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import type { AttemptFailure, PickerOwner } from '../plan/plan.ts'
import type { Target } from '../plan/target.ts'
import type { ServerClient, Upstream, Upstreams } from '../upstreams/upstreams.ts'
import { type Balance, BalancedPicker, type Candidate } from './balanced.ts'
import type { UpstreamGroup } from './upstream-group.ts'

/** How long a request waits while its command has no copy. A node soon explains why a copy refuses connections. */
const COPY_WAIT_MS = { awaited: 60_000, unexplained: 2_000 }
/**
 * How long a lost request waits for the other losses of its copy. A suspect then waits for the news of the crash, and
 * for the next copy in that seat. `unlikely`: the whole wait of each suspect but the first.
 */
const SUSPECT_WAIT_MS = { others: 10, news: 1_000, successor: 10_000, unlikely: 3_000 }

/** The first loss of a request at a copy. */
interface Loss {
  readonly copy: CopyFacts
  readonly crash: Crash
  readonly request: LostRequest
}

export interface UpstreamBalance extends Balance {
  readonly upstreams: Upstreams
  readonly copyWait: CopyWait
  readonly suspects: CrashSuspects
  readonly onFailed: (upstream: Upstream, why?: string) => void
}

/** A backend with its affinity, shared by all clients of a route or listener. A reload replaces its fields: see `Balancing.bind`. */
export interface BoundGroup {
  readonly group: UpstreamGroup
  readonly affinity: Affinity | undefined
  readonly meter: RouteMeter
}

/** Chooses the server of a backend for a request or a TCP connection. */
export abstract class BackendPicker<Bound extends BoundGroup>
  extends BalancedPicker
  implements ServerClient, CopyClient
{
  protected readonly balance: UpstreamBalance
  protected readonly bound: Bound
  /** What binds the client to an upstream; undefined: nothing. */
  protected readonly key: string | undefined
  protected slot = NO_TARGET
  protected owner: PickerOwner | undefined
  /** The server of the last attempt. */
  upstream: Upstream | undefined
  /** The clients of that server, while this is one of them. */
  #clients: Set<ServerClient> | undefined
  /** Set while it has an attempt at the copy of a command. */
  #use: CopyUse | undefined
  copyProgress: CopyClient['copyProgress'] = 'sent'
  /** Set while it waits for a copy. */
  #retry: (() => boolean) | undefined
  #loss: Loss | undefined
  /** The copy that the next choice prefers. */
  #successor: number | undefined
  #draw: number | undefined
  backendName: string | undefined

  constructor(balance: UpstreamBalance, bound: Bound, key: string | undefined, isSecond: boolean) {
    super(
      balance,
      { queue: bound.group.queue, meter: bound.meter, history: bound.group.history },
      'upstreams',
      isSecond,
    )
    this.balance = balance
    this.bound = bound
    this.key = key
  }

  setOwner(owner: PickerOwner): void {
    this.owner = owner
  }

  cut(): void {
    this.owner?.onServerDown(this, this.upstream!.target('aries'))
  }

  override pick(failure?: AttemptFailure): Target | Promise<Target> {
    this.#clients?.delete(this)
    if (this.#loss === undefined || this.#loss.request.isRetried) return super.pick(failure)
    this.#loss.request.isRetried = true
    return this.#awaitSuccessor(this.#loss, failure)
  }

  lost({ cause }: AriesError): boolean {
    const [use, target, copy] = [this.#use, this.requestTarget, this.upstream?.address.copy]
    if (!use || target === undefined || !copy) return false
    const { suspects } = this.balance
    const wasReset = (cause as NodeJS.ErrnoException | undefined)?.code !== undefined
    const request = { target, sentMs: this.sentMs, wasReset, isRetried: false }
    const { crash } = use
    // A second attempt at the same copy is no further request.
    if (this.#loss?.copy.id !== copy.id) crash.lost.push(request)
    this.#loss ??= { copy, crash, request }
    const isSecond = this.#loss.copy.id !== copy.id
    if (isSecond) suspects.onLostTwice(target)
    const isFatal = suspects.isFatal(target)
    if (isSecond || isFatal) crash.isSolved = this.#loss.crash.isSolved = true
    return isFatal
  }

  /** A request that may have crashed a copy is sent again to the successor of that copy, so that the others keep serving. */
  #awaitSuccessor(
    { copy: { id, seat }, crash, request }: Loss,
    failure: AttemptFailure | undefined,
  ): Promise<Target> {
    this.resign(failure)
    const isOver = (waitedMs: number): boolean => {
      if (waitedMs < SUSPECT_WAIT_MS.others) return false
      const suspects = crash.suspects(this.balance.suspects)
      const rank = suspects.indexOf(request)
      if (rank < 0 || (rank > 0 && waitedMs > SUSPECT_WAIT_MS.unlikely)) return true
      if (suspects.find(({ isRetried }) => isRetried) !== request) return false
      const next = this.bound.group.members.find(
        ({ upstream }) => upstream.address.copy?.seat === seat,
      )
      if (!next) return waitedMs > SUSPECT_WAIT_MS.successor
      if (next.upstream.address.copy!.id === id) return waitedMs > SUSPECT_WAIT_MS.news
      this.forgetTried()
      this.#successor = next.slot
      return !next.upstream.isUnchecked || waitedMs > SUSPECT_WAIT_MS.successor
    }
    return this.#waitUntil(isOver, () => super.pick(failure))
  }

  #waitUntil(
    isOver: (waitedMs: number) => boolean,
    then: () => Target | Promise<Target>,
  ): Promise<Target> {
    const { promise, resolve } = Promise.withResolvers<Target>()
    const sinceMs = performance.now()
    const retry = (): boolean => {
      if (!isOver(performance.now() - sinceMs)) return false
      resolve(Promise.try(then))
      return true
    }
    this.balance.copyWait.join(retry)
    this.#retry = retry
    this.recording?.waits()
    return promise
  }

  /** Its path and query. Undefined: it is no request. */
  get requestTarget(): string | undefined {
    return undefined
  }

  get movedBytes(): number {
    return this.owner?.movedBytes ?? 0
  }

  protected override get expectsTarget(): boolean {
    return this.bound.group.copyLack === 'awaited'
  }

  get isEndless(): boolean {
    return this.owner?.isEndless === true
  }

  dismiss(): void {
    this.owner?.dismiss?.()
  }

  broken(): void {
    this.#use?.broken()
  }

  protected override onAttemptEnded(): void {
    this.#use?.end(this)
    this.#use = undefined
  }

  /** A request that no copy has begun waits while its command restarts. */
  protected override noTarget(slot: number, failure: AttemptFailure | undefined): Promise<Target> {
    const { group } = this.bound
    const isUnsent = failure === undefined || failure.phase === 'connect'
    const isExpected = group.copyLack === 'awaited' || (group.copyLack && group.members.length > 0)
    if (slot !== NO_TARGET || !isUnsent || !isExpected) return super.noTarget(slot, failure)
    const isOver = (waitedMs: number): boolean => {
      const lack = this.bound.group.copyLack
      return lack === undefined || waitedMs >= COPY_WAIT_MS[lack]
    }
    return this.#waitUntil(isOver, () => {
      this.forgetTried()
      return this.bound.group.copyLack === undefined ? this.pick() : super.noTarget(slot, failure)
    })
  }

  protected choose(nowMs: number): number {
    const { key } = this
    const successor = this.#successor
    this.#successor = undefined
    if (successor !== undefined)
      return this.bound.group.chooser.admit(successor, nowMs, this.tunnel)
    let bound =
      key === undefined
        ? undefined
        : this.bound.affinity?.choose(key, nowMs, this.tried, this.tunnel)
    if (bound !== undefined && bound >= 0) {
      const upstream = this.balance.upstreams.bySlot(bound)
      if (upstream?.isUnchecked) return FULL
      if (
        upstream?.address.copy?.isSilent &&
        this.bound.group.isNeedlessBackup(bound, this.tried, nowMs)
      )
        bound = undefined
    }
    const slot = bound ?? this.chooseUnbound(nowMs)
    return slot >= 0 && this.tried !== undefined && this.bound.group.isOut(slot) ? NO_TARGET : slot
  }

  protected chooseUnbound(nowMs: number): number {
    const { group } = this.bound
    this.#draw ??= group.lastingDraw()
    return group.choose(this, nowMs, this.#draw)
  }

  protected candidates(): readonly Candidate[] {
    return this.bound.group.candidates()
  }

  hasOther(): boolean {
    return this.bound.group.hasOther(this.slot, this.tried)
  }

  protected target(slot: number): Target | undefined {
    const { closesWhenDown, forwarder, name } = this.bound.group
    this.backendName = name
    this.upstream?.end()
    this.slot = slot
    this.upstream = this.balance.upstreams.bySlot(slot)
    this.upstream?.begin()
    this.#use = this.upstream?.use
    this.#use?.begin(this)
    // A tunnel may outlive the reload that sets `closeWhenDown`.
    if (closesWhenDown || this.tunnel) this.#clients = this.upstream?.clients.add(this)
    return this.upstream?.target(forwarder)
  }

  protected override onStatus(slot: number, status: number): void {
    const { counted } = this.balance.upstreams
    this.#use?.answered(this, status)
    if (this.#use !== undefined && status !== 0 && this.requestTarget !== undefined) {
      this.balance.suspects.onAnswered(this.requestTarget)
      if (this.#loss) this.#loss.request.isRetried = false
      this.#loss = undefined
    }
    if (status === 0) counted.unanswered(slot)
    else counted.answered(slot, status)
    if (this.upstream?.health === 'ailing')
      this.balance.upstreams.onAilingResponse(this.upstream, status)
  }

  protected unreachable(_: number, error: AriesError): void {
    if (this.upstream === undefined) return
    const { message } = error.cause instanceof Error ? error.cause : error
    this.balance.onFailed(this.upstream, message)
  }

  protected get noneMessage(): string {
    if (this.bound.group.isOfCommand)
      return 'no copy of the command is ready; `aries status` says why'
    return this.bound.group.members.length === 0
      ? 'the names of the upstreams do not resolve; check their spelling and DNS'
      : 'the route has no upstream that takes new clients; `aries upstreams` shows their state'
  }

  override resign(failure?: AttemptFailure): void {
    super.resign(failure)
    if (this.#retry !== undefined) this.balance.copyWait.leave(this.#retry)
    this.#clients?.delete(this)
    this.upstream?.end()
    this.upstream = undefined
  }
}
