/**
 * Commits the turns of one open worker. Every turn that changed something gets a numbered record. Output leaves when
 * every record before it is durable, also that of reads, which may have seen changes.
 *
 * A request whose record has never reached the store is not left in doubt. Its record and all later ones are
 * *withdrawn*, and the worker is *stale* until it has read its state from the store again.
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
import { Backlog, bytesOf } from './backlog.ts'
import type { CommitOwner, Committer } from './committer.ts'
import type { Mail } from './mailbox.ts'
import { type Holder, WAITING_BYTES } from './outage-memory.ts'
import type { Output, Turn } from './turn.ts'

interface TurnCommitsDeps {
  readonly committer: Committer
  readonly clock: Clock
  readonly log: Logger
  /** Nothing more may be committed. The store may have the turns up to `unknownSeq`, and has no later ones. */
  readonly onFailed: (why: 'fenced' | 'store', unknownSeq: number) => void
  /** The records after `keptSeq` are withdrawn, and `turns` with them. Returns the running turns that it has aborted. */
  readonly onWithdrawn: (
    keptSeq: number,
    error: AriesError,
    turns: readonly FinishedTurn[],
  ) => readonly FinishedTurn[]
  /** The store has the records up to `seq`, which are all that were not withdrawn. Call `reloaded`. */
  readonly onReload: (seq: number) => void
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
  readonly turn: Turn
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
  /** The state was read from the store again, so the copy is void. */
  onReloaded(): void
}

interface WaitingTurn {
  readonly turn: FinishedTurn
  /** The last record that the turn may have seen, or its own. */
  readonly seq: number
  readonly afterSeq: number
  readonly isWithdrawn?: true
}

const NO_FOLLOWERS: readonly Follower[] = []
/** A record that itself breaks the connection would otherwise hold up the commits of its host for ever. */
const RESENDS_MAX = 3

export class TurnCommits implements CommitOwner, Holder {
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
  readonly #finished: WaitingTurn[] = []
  /** Only for relaxed workers. */
  readonly #backlog: Backlog | undefined
  /** Only for other workers, from a failed commit until the store has all their turns. */
  #doubt: { readonly backlog: Backlog; resends: number } | undefined
  readonly #classVersion: number
  /** Calls that are sent when the turns before them are durable. */
  readonly #waiters: { seq: number; resolve(): void; reject(error: AriesError): void }[] = []
  /** The answer for turns whose changes the store has refused. Another attempt would meet the same store. */
  #refusal: AriesError | undefined
  /** Clients may have seen the turns up to this one, so they cannot be withdrawn. */
  #shownSeq = 0
  /** The last record that was not withdrawn. Undefined: the state in memory is valid. */
  #keptSeq: number | undefined
  /** The record that ends the last withdrawal; see `reloaded`. */
  #reloadedSeq = 0
  /** What is counted in `OutageMemory` until a record is durable, oldest first. */
  readonly #counted: { readonly seq: number; readonly bytes: number }[] = []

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

  /** Whether the state in memory has changes that were withdrawn. */
  get isStale(): boolean {
    return this.#keptSeq !== undefined
  }

  /** Whether output waits because of an outage, which may have just ended. */
  get isHeldUp(): boolean {
    const { committer } = this.#deps
    return committer.outage !== undefined || committer.outageMemory.has(this)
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
    const { committer } = this.#deps
    // A silent store would keep the records in memory.
    if (committer.outage !== undefined) committer.keepUpTo(this.#id, 0)
    committer.outageMemory.release(this)
  }

  /** Number of finished turns that wait for their commit. */
  get size(): number {
    const backlog = (this.#backlog ?? this.#doubt?.backlog)?.size ?? 0
    return this.#finished.length + backlog + (this.committedSeq < this.#reloadedSeq ? 1 : 0)
  }

  /**
   * Whether turns without changes need no commit, because the node is known to own the worker. Never while a relaxed
   * worker has turns that neither a client nor the store has seen.
   */
  get fresh(): boolean {
    const { committer } = this.#deps
    if (!committer.readLease.fresh || this.isStale) return false
    if (!this.#backlog) return this.#doubt === undefined || !committer.isStoreLost
    return !this.#backlog.mayBeFenced && !(committer.isStoreLost && this.#finished.length > 0)
  }

  /**
   * Why the store cannot take a turn now; see `Mailbox.next`. The front retries a read that gets this error. A relaxed
   * worker continues for a moment; see `Backlog`.
   */
  storeError(changes: boolean): AriesError | undefined {
    const outage = this.#deps.committer.outage
    if (outage === undefined) return undefined
    if (!changes) return new AriesError('ARIES_E_NOT_OWNER', `${this.#name}: ${outage}`)
    return this.#maySendEarly(true) ? undefined : this.writeError()
  }

  /** Whether a turn that begins now may well be undone; see `Mailbox.next`. Always true with a `storeError` for changes. */
  get isAtRisk(): boolean {
    return this.#deps.committer.isSilent && !this.#maySendEarly(true)
  }

  writeError(): AriesError {
    const why = this.#deps.committer.outage ?? 'the store does not answer'
    return new AriesError('ARIES_E_STORE', `${this.#name} cannot be changed now: ${why}`)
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
    const { committer } = this.#deps
    const backlog = this.#backlog ?? this.#doubt?.backlog
    if (backlog) backlog.submit(record)
    else committer.submit(record, this)
    if (committer.isStalled) this.#countUntilDurable(bytesOf(record))
  }

  /** Counts memory that is held because the store is away; see `OutageMemory`. */
  countWaiting(bytes: number): void {
    if (!this.dropped) this.#deps.committer.outageMemory.add(this, bytes)
  }

  #countUntilDurable(bytes: number): void {
    this.#counted.push({ seq: this.seq, bytes })
    this.countWaiting(bytes)
  }

  /** Record by record, because a busy worker of a slow store always has something that waits. */
  #uncountDurable(): void {
    let count = 0
    while (count < this.#counted.length && this.#counted[count]!.seq <= this.committedSeq) count++
    for (const { bytes } of this.#counted.splice(0, count)) this.countWaiting(-bytes)
  }

  closeForMemory(): void {
    limitReached(
      'fixed.outageBacklog',
      `the worker ${this.#name} was closed to free memory while the store is unreachable`,
    )
    this.#deps.onFailed('store', this.sentSeq)
  }

  /** Sends the output of a turn when everything up to it is durable, or at once for a relaxed worker. */
  releaseWhenDurable(turn: FinishedTurn): void {
    const isEarly = this.#backlog !== undefined && this.#maySendEarly(turn.ownSeq > 0)
    const afterSeq = isEarly ? 0 : this.seq
    if (this.#finished.length === 0 && afterSeq <= this.committedSeq) {
      this.#shownSeq = this.seq
      release(turn)
    } else if (this.#failsAtOnce(turn)) release(turn)
    else {
      this.#finished.push({ turn, seq: this.seq, afterSeq })
      if (this.#deps.committer.isStalled) this.#waitInOutage(turn)
    }
  }

  #waitInOutage({ mail, outputs, ownSeq }: FinishedTurn): void {
    let bytes = WAITING_BYTES + (mail.bytes ?? 0)
    for (const { heldBytes = 0 } of outputs) bytes += heldBytes
    this.#countUntilDurable(bytes)
    // An event of an interleaving worker has met the outage. Its turn is still ending.
    if (this.#deps.committer.isStoreLost && mail.writesFrom?.(ownSeq).length) {
      queueMicrotask(() => this.expire(Number.POSITIVE_INFINITY))
    }
  }

  /**
   * Failed requests must not pile up behind a commit for a whole outage. Messages and alarms keep their place: an early
   * retry would repeat those before them.
   */
  #failsAtOnce({ mail, error }: FinishedTurn): boolean {
    if (!error || mail.inOutage !== 'refused') return false
    const { isStoreLost, outage } = this.#deps.committer
    return isStoreLost || (outage !== undefined && isTransient(error))
  }

  /** Resolves when every turn so far is durable. Rejects when they will not be committed. */
  durable(): Promise<void> | undefined {
    const { seq } = this
    if (this.isStale) return Promise.reject(this.writeError())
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
    this.#releaseCommitted()
    while (this.#waiters[0] && this.#waiters[0].seq <= seq) this.#waiters.shift()!.resolve()
    if (this.#counted.length > 0) this.#uncountDurable()
    this.onCommitted?.()
  }

  #releaseCommitted(): void {
    const { committedSeq } = this
    let count = 0
    while (count < this.#finished.length && this.#finished[count]!.afterSeq <= committedSeq) count++
    for (const { turn, seq } of this.#finished.splice(0, count)) {
      this.#shownSeq = seq
      release(turn)
    }
    this.reloadIfDue()
  }

  reloadIfDue(): void {
    if (this.#keptSeq === this.committedSeq) this.#deps.onReload(this.committedSeq)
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
    const keptSeq = this.#firstUnsentWrite(beforeMs) - 1
    if (keptSeq < (this.#keptSeq ?? this.seq) && !this.dropped) this.#withdraw(keptSeq)
    for (const { turn, isWithdrawn } of this.#finished) {
      const { mail, error, ownSeq } = turn
      if (mail.arrivedMs > beforeMs || isWithdrawn) return
      if (error) mail.overdue?.(error)
      else if (ownSeq > 0) mail.overdue?.(outcomeUnknown(this.#name))
      else {
        const message = `${this.#name}: the store does not answer`
        mail.overdue?.(new AriesError('ARIES_E_STORE', message))
      }
    }
  }

  /** The first record of a request from before `beforeMs`, of which neither the store nor a client has anything. */
  #firstUnsentWrite(beforeMs: number): number {
    const knownSeq = Math.max(this.sentSeq, this.#shownSeq)
    let first = Number.POSITIVE_INFINITY
    for (const { turn, seq, isWithdrawn } of this.#finished) {
      if (turn.mail.arrivedMs > beforeMs || isWithdrawn) break
      for (const from of turn.mail.writesFrom?.(turn.ownSeq) ?? []) {
        if (from > knownSeq && from <= seq) first = Math.min(first, from)
      }
    }
    return first
  }

  /** Takes back the records after `keptSeq`, and the turns that have seen them. */
  #withdraw(keptSeq: number): void {
    const { committer, onWithdrawn } = this.#deps
    const error = this.writeError()
    this.#keptSeq = keptSeq
    this.#reloadedSeq = this.seq + 1
    committer.keepUpTo(this.#id, keptSeq)
    ;(this.#backlog ?? this.#doubt?.backlog)?.keepUpTo(keptSeq)
    while ((this.#waiters.at(-1)?.seq ?? 0) > keptSeq) this.#waiters.pop()!.reject(error)
    const first = this.#finished.findIndex(({ seq }) => seq > keptSeq)
    const finished = this.#finished.splice(first)
    const earlier = finished.filter(({ isWithdrawn }) => isWithdrawn).map(({ turn }) => turn)
    const turns = finished
      .filter(({ isWithdrawn }) => !isWithdrawn)
      .map(({ turn }): FinishedTurn => ({ ...turn, error, ownSeq: 0 }))
    turns.push(...onWithdrawn(keptSeq, error, turns))
    for (const turn of turns.toReversed()) withdraw(turn, keptSeq)
    // Messages and alarms fail after the kept turns; see `#failsAtOnce`.
    for (const one of [...turns, ...earlier]) {
      const turn = { ...one, outputs: [] }
      this.#finished.push({ turn, seq: this.seq, afterSeq: keptSeq, isWithdrawn: true })
    }
    for (const turn of turns) turn.mail.overdue?.(turn.error!)
    this.#releaseCommitted()
  }

  /**
   * The state is that of the store again. A standby may still have the withdrawn turns, and would pass for current if
   * the store ever stood at one of their numbers. So empty records skip these numbers, in one transaction.
   */
  reloaded(version: number): void {
    const keptSeq = this.#keptSeq!
    this.#keptSeq = undefined
    this.version = version
    this.seq = this.#reloadedSeq
    for (let seq = keptSeq + 1; seq <= this.seq; seq++) {
      this.#send({ id: this.#id, epoch: this.epoch, seq, set: [], remove: [] })
    }
    for (const follower of this.#followers) follower.onReloaded()
  }

  /** Fails the turns that were not committed. `unknownSeq`: see `onFailed`. */
  failAll(error: AriesError, unknownSeq = this.sentSeq): void {
    this.#doubt?.backlog.clear()
    const turns = this.#backlog?.clear() ?? 0
    if (turns > 0) {
      const hint =
        'the last changes of the worker were not committed; only strict durability prevents this loss'
      this.#deps.log.error(
        { worker: this.#name, turns, hint },
        'lost turns of a relaxed worker, their responses may have been sent',
      )
    }
    for (const { reject } of this.#waiters.splice(0)) reject(error)
    for (const { turn, isWithdrawn } of this.#finished.splice(0)) {
      if (isWithdrawn) {
        release(turn)
        continue
      }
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
    this.#deps.log[level](
      { worker: this.#name, section, bytes },
      'large section of state: a worker has a large entry in its state, which is written in full at each change; split the entry, or use the SQL database of the worker',
    )
  }
}

function release({ mail, outputs, value, error }: FinishedTurn): void {
  for (const output of outputs) output.release()
  if (error) mail.fail(error)
  else mail.succeed(value)
}

function withdraw({ turn, mail, outputs }: FinishedTurn, keptSeq: number): void {
  // Work of `waitUntil` must not pass its changes on. Its timers go on, as after any turn that is undone.
  if (turn.hasBackgroundWork) turn.isAborted = true
  for (const output of outputs.toReversed()) {
    if (output.withdraw) output.withdraw()
    else output.undo()
  }
  if (mail.withdrawn) mail.withdrawn(keptSeq)
  else if (turn.kind !== 'event') mail.undone?.()
}

function outcomeUnknown(name: string): AriesError {
  return new AriesError(
    'ARIES_E_OUTCOME_UNKNOWN',
    `the store failed while a change of ${name} was committed`,
  )
}
