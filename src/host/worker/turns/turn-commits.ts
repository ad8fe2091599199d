/**
 * Commits the turns of one open worker. Every turn that changed something gets a numbered record. Output leaves when
 * every record before it is durable, also that of reads, which may have seen changes.
 */
import { AriesError } from '../../../base/errors.ts'
import type { WorkerId } from '../../../base/identity.ts'
import { limitReached } from '../../../base/limits.ts'
import type { Logger } from '../../../base/log.ts'
import type { Clock } from '../../../base/world.ts'
import { StoreAway, StoreRefusal } from '../../../store/common.ts'
import type { CommitRecord } from '../../../store/store.ts'
import { isTransient } from '../../../wire/repeating.ts'
import { SECTION_BYTES_REPORTED, SECTION_BYTES_WARNED } from '../../../worker/section.ts'
import type { Changes } from '../../../worker/state.ts'
import type { Durability } from '../../../worker/worker.ts'
import { Backlog } from './backlog.ts'
import type { CommitOwner, Committer } from './committer.ts'
import type { Mail } from './mailbox.ts'
import type { Output } from './turn.ts'

interface TurnCommitsDeps {
  readonly committer: Committer
  readonly clock: Clock
  readonly log: Logger
  /** Nothing more may be committed. The store may have the turns up to `unknownSeq`, and has no later ones. */
  readonly onFailed: (why: 'fenced' | 'store', unknownSeq: number) => void
}

interface TurnCommitsInit {
  readonly id: WorkerId
  readonly name: string
  readonly epoch: number
  readonly seq: number
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
  /** Version of the class on this host. */
  readonly classVersion: number
  readonly durability: Durability | undefined
}

/** The result and output of a finished turn. */
export interface FinishedTurn {
  readonly mail: Mail
  readonly outputs: readonly Output[]
  readonly value: unknown
  readonly error: AriesError | undefined
  /** Number of the turn's own commit. 0 when it changed nothing. */
  readonly ownSeq: number
}

/** Gets each numbered turn when it ends, before its commit: the copy for a move or a standby. */
export interface Follower {
  onTurn(seq: number, changes: Changes): void
}

const NO_FOLLOWERS: readonly Follower[] = []
/** A record that itself breaks the connection would otherwise hold up the commits of its host for ever. */
const RESENDS_MAX = 3

export class TurnCommits implements CommitOwner {
  /** Called when more turns have become durable. Set while the worker is paused. */
  onCommitted: (() => void) | undefined
  epoch: number
  dropped = false
  /** Number of the last turn that changed the state. */
  seq: number
  /** Number of the last turn that was sent to the store. */
  sentSeq: number
  /** Number of the last turn that is known to be durable. */
  committedSeq: number
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  version: number
  readonly #deps: TurnCommitsDeps
  readonly #id: WorkerId
  readonly #name: string
  /** Replaced and never changed, because a follower may come or go while they get a turn. */
  #followers = NO_FOLLOWERS
  /** Finished turns that wait for commits. */
  readonly #finished: { readonly turn: FinishedTurn; readonly afterSeq: number }[] = []
  /** Only for relaxed workers. */
  readonly #backlog: Backlog | undefined
  /** Only for other workers, from a failed commit until the store has all their turns. */
  #doubt: { readonly backlog: Backlog; resends: number } | undefined
  readonly #classVersion: number
  /** Calls that are sent when the turns before them are durable. */
  readonly #waiters: { seq: number; resolve(): void; reject(error: AriesError): void }[] = []
  /** The answer for turns whose changes the store has refused. Another attempt would meet the same store. */
  #refusal: AriesError | undefined

  constructor(deps: TurnCommitsDeps, init: TurnCommitsInit) {
    this.#deps = deps
    this.#id = init.id
    this.#name = init.name
    this.epoch = init.epoch
    const { committer, clock, onFailed } = deps
    if (init.durability === 'relaxed') {
      const onFenced = (): void => onFailed('fenced', 0)
      this.#backlog = new Backlog({ committer, clock, owner: this, onFenced })
    }
    this.seq = init.seq
    this.sentSeq = init.seq
    this.committedSeq = init.seq
    this.version = init.version
    this.#classVersion = init.classVersion
  }

  /** Whether everything is durable, and no output waits. */
  get settled(): boolean {
    return this.#finished.length === 0 && this.seq <= this.committedSeq
  }

  /** Whether a move or a standby receives each turn. */
  get isFollowed(): boolean {
    return this.#followers.length > 0
  }

  follow(follower: Follower): void {
    this.#followers = [follower, ...this.#followers]
  }

  unfollow(follower: Follower): void {
    this.#followers = this.#followers.filter((other) => other !== follower)
  }

  /** The worker is no longer here. */
  retire(): void {
    this.dropped = true
    this.#followers = NO_FOLLOWERS
  }

  /** Number of finished turns that wait for their commit. */
  get size(): number {
    return this.#finished.length + ((this.#backlog ?? this.#doubt?.backlog)?.size ?? 0)
  }

  /**
   * Whether turns without changes need no commit, because the node is known to own the worker. Never while a relaxed
   * worker has turns that neither a client nor the store has seen.
   */
  get fresh(): boolean {
    const { committer } = this.#deps
    if (!committer.readLease.fresh) return false
    if (!this.#backlog) return this.#doubt === undefined || !committer.isStoreLost
    return !this.#backlog.mayBeFenced && !(committer.isStoreLost && this.#finished.length > 0)
  }

  /**
   * Why the store cannot take a turn now. The turn is then undone, or a read rejected, which the front retries. A
   * relaxed worker continues for a moment; see `Backlog`.
   */
  storeError(changes: boolean): AriesError | undefined {
    const outage = this.#deps.committer.outage
    if (outage === undefined) return undefined
    if (!changes) return new AriesError('ARIES_E_NOT_OWNER', `${this.#name}: ${outage}`)
    if (this.#maySendEarly(true)) return undefined
    return new AriesError('ARIES_E_STORE', `${this.#name} cannot be changed now: ${outage}`)
  }

  /**
   * Returns the number of the turn, or 0 if it changed nothing. Without `fresh`, such a turn is committed too, because
   * it may have read outdated state. `migrated`: the state now has the version of the class.
   */
  submit(changes: Changes, migrated: boolean, fresh = false): number {
    const { set, remove } = changes
    const changed = set.length > 0 || remove.length > 0 || migrated
    if (!changed && (fresh || this.fresh)) return 0
    const seq = ++this.seq
    for (const { name, value } of set) {
      if (value.length > SECTION_BYTES_REPORTED) this.#report(name, value.length)
    }
    const record: CommitRecord = { id: this.#id, epoch: this.epoch, seq, set, remove }
    if (migrated || this.version === 0) {
      this.version = this.#classVersion
      this.#send({ ...record, version: this.version })
    } else this.#send(record)
    for (const follower of this.#followers) follower.onTurn(seq, changes)
    return changed ? seq : 0
  }

  /** Deletes the worker from the store. Nothing can be committed afterwards. */
  end(): void {
    this.seq++
    const record = { id: this.#id, epoch: this.epoch, seq: this.seq, set: [], remove: [] }
    this.#send({ ...record, ends: true })
  }

  #send(record: CommitRecord): void {
    const { committer, onFailed } = this.#deps
    const backlog = this.#backlog ?? this.#doubt?.backlog
    if (!backlog) {
      committer.submit(record, this)
      return
    }
    backlog.submit(record)
    if (!backlog.isFull || !committer.isStoreLost) return
    limitReached('fixed.outageBacklog', `${this.#name} was closed while the store is away`)
    // Not in the middle of its turn.
    queueMicrotask(() => onFailed('store', this.sentSeq))
  }

  /** Sends the output of a turn when everything up to it is durable, or at once for a relaxed worker. */
  releaseWhenDurable(turn: FinishedTurn): void {
    const isEarly = this.#backlog !== undefined && this.#maySendEarly(turn.ownSeq > 0)
    const afterSeq = isEarly ? 0 : this.seq
    if (this.#finished.length === 0 && afterSeq <= this.committedSeq) release(turn)
    else if (this.#failsAtOnce(turn)) release(turn)
    else this.#finished.push({ turn, afterSeq })
  }

  /**
   * Failed requests must not pile up behind a commit for a whole outage. Messages and alarms keep their place: an early
   * retry would repeat those before them.
   */
  #failsAtOnce({ mail, error }: FinishedTurn): boolean {
    if (!error || mail.whenFrozen !== undefined) return false
    const { isStoreLost, outage } = this.#deps.committer
    return isStoreLost || (outage !== undefined && isTransient(error))
  }

  /** Resolves when every turn so far is durable. Rejects when they will not be committed. */
  durable(): Promise<void> | undefined {
    const { seq } = this
    if (seq <= this.committedSeq) return undefined
    return new Promise((resolve, reject) => this.#waiters.push({ seq, resolve, reject }))
  }

  committed(seq: number): void {
    this.#backlog?.committed(seq)
    if (this.#doubt) {
      this.#doubt.backlog.committed(seq)
      if (seq > this.committedSeq) this.#doubt.resends = 0
      if (this.#doubt.backlog.size === 0) this.#doubt = undefined
    }
    this.committedSeq = seq
    let count = 0
    while (count < this.#finished.length && this.#finished[count]!.afterSeq <= seq) count++
    for (const { turn } of this.#finished.splice(0, count)) release(turn)
    while (this.#waiters[0] && this.#waiters[0].seq <= seq) this.#waiters.shift()!.resolve()
    this.onCommitted?.()
  }

  commitFailed(seq: number, why: 'fenced' | Error, records: readonly CommitRecord[] = []): void {
    if (this.#backlog) {
      this.#backlog.failed(why === 'fenced' ? why : 'lost')
      // The turns will be committed later, but the time is unknown.
      if (why !== 'fenced') this.expire(Number.POSITIVE_INFINITY)
    } else if (this.#doubt) this.#resendFailed(why)
    else if (why === 'fenced') this.#deps.onFailed('fenced', 0)
    else if (why instanceof StoreRefusal && !(why instanceof StoreAway)) {
      if (seq > 0) this.#refusal = this.storeError(true)
      this.#deps.onFailed('store', 0)
    } else if (records.some(({ ends }) => ends)) this.#deps.onFailed('store', seq)
    else this.#keep(records)
  }

  /** The worker stays. When the store is back, it gets those of the records that it lacks. */
  #keep(records: readonly CommitRecord[]): void {
    const { committer, clock, onFailed } = this.#deps
    const onFenced = (): void => onFailed('fenced', this.sentSeq)
    const backlog = new Backlog({ committer, clock, owner: this, onFenced })
    this.#doubt = { backlog, resends: 0 }
    for (const record of records) {
      if (record.seq > this.committedSeq) backlog.submit(record)
    }
    if (backlog.size === 0) this.#doubt = undefined
    this.expire(Number.POSITIVE_INFINITY)
  }

  /** `fenced` proves nothing here: the first attempt may have arrived after the look-up. */
  #resendFailed(why: 'fenced' | Error): void {
    const doubt = this.#doubt!
    if (!(why instanceof StoreAway) && ++doubt.resends >= RESENDS_MAX) {
      this.#deps.onFailed('store', this.sentSeq)
      return
    }
    doubt.backlog.failed('lost')
    if (why !== 'fenced') this.expire(Number.POSITIVE_INFINITY)
  }

  /** Fails requests that arrived before `beforeMs`, because the store takes too long to answer. */
  expire(beforeMs: number): void {
    for (const { turn } of this.#finished) {
      const { mail, error, ownSeq } = turn
      if (mail.arrivedMs > beforeMs) return
      if (error) mail.overdue?.(error)
      else if (ownSeq > 0) mail.overdue?.(outcomeUnknown(this.#name))
      else {
        const message = `${this.#name}: the store does not answer`
        mail.overdue?.(new AriesError('ARIES_E_STORE', message))
      }
    }
  }

  /** Fails the turns that were not committed. `unknownSeq`: see `onFailed`. */
  failAll(error: AriesError, unknownSeq = this.sentSeq): void {
    this.#doubt?.backlog.clear()
    const turns = this.#backlog?.clear() ?? 0
    if (turns > 0) {
      this.#deps.log.error(
        { worker: this.#name, turns },
        'lost turns of a relaxed worker, their responses may have been sent',
      )
    }
    for (const { reject } of this.#waiters.splice(0)) reject(error)
    for (const { turn } of this.#finished.splice(0)) {
      const unknown = turn.ownSeq !== 0 && turn.ownSeq <= unknownSeq
      const known = (turn.ownSeq !== 0 && this.#refusal) || error
      turn.mail.fail(unknown ? outcomeUnknown(this.#name) : known)
    }
  }

  /** Without a fresh confirmation the node may have lost the worker. */
  #maySendEarly(changed: boolean): boolean {
    return this.#backlog?.maySendEarly(changed) === true && this.fresh
  }

  #report(section: string, bytes: number): void {
    const level = bytes > SECTION_BYTES_WARNED ? 'warn' : 'info'
    this.#deps.log[level]({ worker: this.#name, section, bytes }, 'large section of state')
  }
}

function release({ mail, outputs, value, error }: FinishedTurn): void {
  for (const output of outputs) output.release()
  if (error) mail.fail(error)
  else mail.succeed(value)
}

function outcomeUnknown(name: string): AriesError {
  return new AriesError(
    'ARIES_E_OUTCOME_UNKNOWN',
    `the store failed while a change of ${name} was committed`,
  )
}
