/**
 * The source of a move, as a pure state machine: `(state, event) → effects`.
 *
 *   prepare → copy → fence → commit → over
 *                              └→ reclaim → over
 *
 * Until the fence is sent nothing has changed: the source serves under its epoch and can abort at
 * no cost. After that the target may claim the worker at any moment, so the old epoch can no longer
 * be used. Either the target reports its commit, or the source claims the worker itself. The store
 * accepts exactly one of the two claims.
 */

import { splitVersion, versionText } from '../../../store/class-version.ts'
import type { FileProof } from '../../worker/sql/shared-file.ts'
import type { ClaimOutcome, Failure, Fence, ToSource, ToTarget } from './messages.ts'

/** Smaller states are sent whole with the fence, which is cheaper than copying them first. */
export const SMALL_STATE_BYTES = 64 * 1024
/** The target keeps up when it has applied everything within this time. */
const LAG_MS_MAX = 5
/** The lag is measured at most this often. Then the fence is sent in any case. */
const PROBES_MAX = 8
const RECLAIM_RETRY_MS = 100

interface SourceInit {
  readonly worker: string
  readonly node: string
  /** Id of this host process. The target may be another process of the same node. */
  readonly host: number
  readonly target: string
  readonly epoch: number
  /** Size of the state. */
  readonly bytes: number
  /** Memory that it needs on the target. */
  readonly stateBytes: number
  /** Version of the class that wrote the state. */
  readonly version: number
  /** See `ToTarget`. */
  readonly proof?: FileProof | undefined
  readonly prepareTimeoutMs: number
  readonly copyTimeoutMs: number
  readonly turnBudgetMs: number
  readonly fenceTimeoutMs: number
  /** Limit of a turn, and of new entries in the schema of its database, which may take long. */
  readonly requestTimeoutMs: number
}

export type SourcePhase = 'prepare' | 'copy' | 'fence' | 'commit' | 'reclaim' | 'over'

export type SourceEvent =
  | { readonly type: 'begin' }
  | { readonly type: 'message'; readonly message: ToSource }
  /** The copy has sent all sections. */
  | { readonly type: 'copied' }
  /** Answer to `pause`: no turn is running and everything is committed. */
  | { readonly type: 'quiet'; readonly fence: Fence }
  | { readonly type: 'timer'; readonly name: SourceTimer }
  | { readonly type: 'link-lost' }
  /** The host dropped the worker, because it was fenced or a commit failed. */
  | { readonly type: 'worker-lost'; readonly why: string }
  | { readonly type: 'claimed'; readonly outcome: ClaimOutcome }

export type SourceTimer = 'phase' | 'reclaim'

export type SourceResult =
  | { readonly kind: 'moved'; readonly epoch: number; readonly commitMs: number }
  /** The target refused the worker before anything changed. */
  | ({ readonly kind: 'refused' } & Failure)
  | ({ readonly kind: 'aborted' } & Failure)
  /** The worker is no longer here, although the move failed. */
  | { readonly kind: 'lost'; readonly why: string }

export type SourceEffect =
  | { readonly do: 'send'; readonly message: ToTarget }
  /** Start the `Copy`, which runs until `isCopyOver`. `readsFiles`: the target can read the files of this host. */
  | { readonly do: 'copy'; readonly readsFiles: boolean }
  /** Pause the mailbox. `whole`: the state is sent with the fence. */
  | { readonly do: 'pause'; readonly whole: boolean }
  /** Resume the mailbox under `epoch`. */
  | { readonly do: 'resume'; readonly epoch: number }
  /** Claim the worker from `fromEpoch`. */
  | { readonly do: 'claim'; readonly fromEpoch: number }
  /** The target owns the worker. Forward waiting and later mail to it. */
  | { readonly do: 'hand-over'; readonly epoch: number }
  /** This host no longer owns the worker, and the owner is unknown. Fail the waiting mail. */
  | { readonly do: 'drop' }
  /** Replaces the timer with this name. `delayMs` undefined: only cancels it. */
  | { readonly do: 'timer'; readonly name: SourceTimer; readonly delayMs: number | undefined }
  /** The move is over and the link can be closed. */
  | { readonly do: 'end'; readonly result: SourceResult }

export class Source {
  readonly init: SourceInit
  readonly #isSmall: boolean
  #phase: SourcePhase = 'prepare'
  /** When each phase began. */
  readonly beganMs: Partial<Record<SourcePhase, number>> = {}
  /** Version of the class on the target. */
  #classVersion = 0
  #probes = 0
  #probedMs = 0
  #failure: Failure = { why: '' }

  constructor(init: SourceInit) {
    this.init = init
    this.#isSmall = init.bytes <= SMALL_STATE_BYTES
  }

  get phase(): SourcePhase {
    return this.#phase
  }

  /** Whether the target must get no more turns, because the fence is sent or the move has failed. */
  get isCopyOver(): boolean {
    return this.#phase === 'commit' || this.#phase === 'reclaim' || this.#phase === 'over'
  }

  /** The setting that limits the time of this phase. */
  get phaseLimit(): string {
    if (this.#phase === 'prepare') return 'fixed.movePrepare'
    if (this.#phase === 'copy') return 'move.copyTimeoutMs'
    if (this.#phase === 'fence') return 'move.turnBudgetMs'
    const { name } = this.#commitLimit
    return name === 'requestTimeoutMs' ? `host.${name}` : name
  }

  handle(event: SourceEvent, nowMs: number): SourceEffect[] {
    if (this.#phase === 'over') return []
    switch (event.type) {
      case 'begin':
        return this.#begin(nowMs)
      case 'message':
        return this.#onMessage(event.message, nowMs)
      case 'copied':
        return this.#phase === 'copy' ? this.#probe(nowMs) : []
      case 'quiet':
        return this.#phase === 'fence' ? this.#fence(event.fence, nowMs) : []
      case 'timer':
        return this.#timer(event.name, nowMs)
      case 'link-lost':
        return this.#fail({ why: 'the connection to the target node was lost' }, nowMs)
      case 'worker-lost':
        return this.#workerLost(event.why, nowMs)
      case 'claimed':
        return this.#phase === 'reclaim' ? this.#claimed(event.outcome, nowMs) : []
    }
  }

  #enter(phase: SourcePhase, nowMs: number, limitMs: number | undefined): SourceEffect {
    this.#phase = phase
    this.beganMs[phase] = nowMs
    return { do: 'timer', name: 'phase', delayMs: limitMs }
  }

  #begin(nowMs: number): SourceEffect[] {
    const { worker, node, epoch, bytes, stateBytes, version, proof, prepareTimeoutMs } = this.init
    return [
      this.#enter('prepare', nowMs, prepareTimeoutMs),
      send({ type: 'prepare', worker, from: node, epoch, bytes, stateBytes, version, proof }),
    ]
  }

  #onMessage(message: ToSource, nowMs: number): SourceEffect[] {
    switch (message.type) {
      case 'prepared':
        return this.#phase === 'prepare' ? this.#prepared(message, nowMs) : []
      case 'refused':
        if (this.#phase !== 'prepare') return []
        return this.#end({ kind: 'refused', ...failureOf(message) }, nowMs)
      case 'applied':
        return this.#phase === 'copy' && message.n === this.#probes ? this.#applied(nowMs) : []
      case 'committed':
        if (this.#phase !== 'commit') return []
        return this.#handOver(message.epoch, message.commitMs, nowMs)
      case 'failed':
        return this.#fail(failureOf(message), nowMs)
    }
  }

  #prepared(
    { classVersion, readsFiles = false }: Extract<ToSource, { type: 'prepared' }>,
    nowMs: number,
  ): SourceEffect[] {
    this.#classVersion = classVersion
    if (this.#isSmall) return this.#pause(nowMs)
    return [this.#enter('copy', nowMs, this.init.copyTimeoutMs), { do: 'copy', readsFiles }]
  }

  #probe(nowMs: number): SourceEffect[] {
    this.#probes++
    this.#probedMs = nowMs
    return [send({ type: 'probe', n: this.#probes })]
  }

  #applied(nowMs: number): SourceEffect[] {
    const keepsUp = nowMs - this.#probedMs <= LAG_MS_MAX
    return keepsUp || this.#probes >= PROBES_MAX ? this.#pause(nowMs) : this.#probe(nowMs)
  }

  #pause(nowMs: number): SourceEffect[] {
    return [
      this.#enter('fence', nowMs, this.init.turnBudgetMs),
      { do: 'pause', whole: this.#isSmall },
    ]
  }

  #fence(fence: Fence, nowMs: number): SourceEffect[] {
    return [this.#enter('commit', nowMs, this.#commitLimit.ms), send(fence)]
  }

  #timer(name: SourceTimer, nowMs: number): SourceEffect[] {
    if (name === 'reclaim') return this.#phase === 'reclaim' ? [this.#claim()] : []
    switch (this.#phase) {
      case 'prepare':
        return this.#fail({ why: 'the target node did not answer' }, nowMs)
      case 'copy':
        return this.#timedOut('the copy took', 'copyTimeoutMs', nowMs)
      case 'fence':
        return this.#timedOut('a turn ran on for', 'turnBudgetMs', nowMs)
      case 'commit':
        return this.#fail({ why: this.#whyNotCommitted() }, nowMs)
      default:
        return []
    }
  }

  #timedOut(what: string, limit: 'copyTimeoutMs' | 'turnBudgetMs', nowMs: number): SourceEffect[] {
    return this.#fail({ why: `${what} over ${this.init[limit]} ms (move.${limit})` }, nowMs)
  }

  get #commitLimit(): { readonly ms: number; readonly name: string } {
    const { version, fenceTimeoutMs, requestTimeoutMs } = this.init
    const schemaLength = splitVersion(version).schemaLength ?? Number.POSITIVE_INFINITY
    const hasNewEntries = (splitVersion(this.#classVersion).schemaLength ?? 0) > schemaLength
    return hasNewEntries && requestTimeoutMs > fenceTimeoutMs
      ? { ms: requestTimeoutMs, name: 'requestTimeoutMs' }
      : { ms: fenceTimeoutMs, name: 'move.fenceTimeoutMs' }
  }

  #whyNotCommitted(): string {
    const { version } = this.init
    const { ms, name } = this.#commitLimit
    const limit = `within ${ms} ms (${name})`
    return version > 0 && this.#classVersion > version
      ? `its state was not migrated to version ${versionText(this.#classVersion)} of its class ${limit}`
      : `the target did not confirm the commit ${limit}`
  }

  /** The move has failed. The next step depends on whether the fence was sent. */
  #fail(failure: Failure, nowMs: number): SourceEffect[] {
    const { why } = failure
    switch (this.#phase) {
      case 'prepare':
      case 'copy':
        return [send({ type: 'abort', why }), ...this.#end({ kind: 'aborted', ...failure }, nowMs)]
      case 'fence':
        return [
          send({ type: 'abort', why }),
          { do: 'resume', epoch: this.init.epoch },
          ...this.#end({ kind: 'aborted', ...failure }, nowMs),
        ]
      case 'commit':
        this.#failure = failure
        return [this.#enter('reclaim', nowMs, undefined), this.#claim()]
      default:
        return []
    }
  }

  #claim(): SourceEffect {
    return { do: 'claim', fromEpoch: this.init.epoch }
  }

  #claimed(outcome: ClaimOutcome, nowMs: number): SourceEffect[] {
    if (outcome.ok) return this.#resume(outcome.epoch, nowMs)
    switch (outcome.why) {
      case 'unknown':
        return [{ do: 'timer', name: 'reclaim', delayMs: RECLAIM_RETRY_MS }]
      case 'fenced':
        return [{ do: 'drop' }, ...this.#end({ kind: 'lost', why: this.#failure.why }, nowMs)]
      case 'conflict': {
        // An earlier claim by this host may have been applied although its response was lost.
        const isOurs = outcome.node === this.init.node && outcome.host === this.init.host
        if (isOurs && outcome.epoch === this.init.epoch + 1) {
          return this.#resume(outcome.epoch, nowMs)
        }
        if (outcome.node === this.init.target) return this.#handOver(outcome.epoch, 0, nowMs)
        return [{ do: 'drop' }, ...this.#end({ kind: 'lost', why: this.#failure.why }, nowMs)]
      }
    }
  }

  #resume(epoch: number, nowMs: number): SourceEffect[] {
    return [
      { do: 'resume', epoch },
      send({ type: 'abort', why: this.#failure.why }),
      ...this.#end({ kind: 'aborted', ...this.#failure }, nowMs),
    ]
  }

  #handOver(epoch: number, commitMs: number, nowMs: number): SourceEffect[] {
    return [{ do: 'hand-over', epoch }, ...this.#end({ kind: 'moved', epoch, commitMs }, nowMs)]
  }

  #workerLost(why: string, nowMs: number): SourceEffect[] {
    return [send({ type: 'abort', why }), ...this.#end({ kind: 'lost', why }, nowMs)]
  }

  #end(result: SourceResult, nowMs: number): SourceEffect[] {
    return [
      this.#enter('over', nowMs, undefined),
      { do: 'timer', name: 'reclaim', delayMs: undefined },
      { do: 'end', result },
    ]
  }
}

function failureOf({ why, code }: Failure): Failure {
  return code === undefined ? { why } : { why, code }
}

function send(message: ToTarget): SourceEffect {
  return { do: 'send', message }
}
