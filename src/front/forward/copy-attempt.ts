import type { CopyRule } from '../../route/step.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'
import { connectTimeoutOf } from '../plan/time-limits.ts'
import type { PoolWaiter } from './connection-queue.ts'
import type { EngineContext } from './context.ts'
import type { UpstreamLink, UpstreamUser } from './upstream-connection.ts'
import { UpstreamPools } from './upstream-pools.ts'

/** A request as it was sent to its original target. */
interface CopiedRequest {
  readonly head: ClientRequest
  readonly body: readonly Buffer[]
  readonly trailers: string
}

/** Sends one copy of a complete request to the target that `rule` names, and drops the response. */
export function sendCopy(engine: EngineContext, request: CopiedRequest, rule: CopyRule): void {
  // The servers of a step are the targets of `RouteCompiler`.
  const target = rule.begin() as Target | undefined
  if (target !== undefined) new CopyAttempt(engine, request, rule, target).begin()
}

class CopyAttempt implements UpstreamUser, PoolWaiter {
  readonly connectTimeoutMs: number
  readonly #engine: EngineContext
  readonly #request: CopiedRequest
  readonly #rule: CopyRule
  readonly #target: Target
  readonly #bytes: number
  /** Set if the copy may log its connection in. The client's own pools would end when it disconnects. */
  readonly #ownPools: UpstreamPools | undefined
  #link: UpstreamLink | undefined
  #isDone = false

  constructor(engine: EngineContext, request: CopiedRequest, rule: CopyRule, target: Target) {
    this.#engine = engine
    this.connectTimeoutMs = connectTimeoutOf(engine.times.connectTimeoutMs, true)
    this.#request = request
    this.#rule = rule
    this.#target = target
    this.#bytes = request.body.reduce((sum, piece) => sum + piece.length, 0)
    this.#ownPools = request.head.connectionLogin && new UpstreamPools(engine.pools.deps)
  }

  begin(): void {
    this.#engine.bufferedBytes += this.#bytes
    const pools = this.#ownPools ?? this.#engine.pools
    pools.acquire(this.#target, this, false)
  }

  connected(link: UpstreamLink): void {
    const { head, body, trailers } = this.#request
    this.#link = link
    link.assign(this)
    try {
      link.begin(head, this.#target, false)
    } catch {
      link.abandon()
      this.#end(false)
      return
    }
    for (const piece of body) link.piece(piece)
    link.end(trailers)
    const { deadlines, times } = this.#engine
    link.deadlineMs = deadlines.after(times.responseTimeoutMs)
    link.flush()
  }

  connectFailed(): void {
    this.#end(false)
  }

  upstreamHead(response: ParsedResponse): 'none' | 'body' {
    if (response.interim) return 'none'
    const bodiless = this.#request.head.method === 'HEAD' || response.bodiless
    this.#link!.discard(this.#engine.times.bodyIdleTimeoutMs)
    this.#end(true)
    return bodiless ? 'none' : 'body'
  }

  upstreamFailed(): void {
    this.#end(false)
  }

  upstreamExpired(): void {
    this.#link!.abandon()
    this.#end(false)
  }

  upstreamDown(): void {
    this.upstreamExpired()
  }

  // The response is not used.
  upstreamData(): void {}
  upstreamEnd(): void {}
  upstreamFlush(): void {}
  upstreamDrain(): void {}

  #end(answered: boolean): void {
    if (this.#isDone) return
    this.#isDone = true
    this.#engine.bufferedBytes -= this.#bytes
    this.#ownPools?.close()
    this.#rule.ended(answered)
  }
}
