import { setImmediate } from 'node:timers'
import { AriesError } from '../../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../../base/identity.ts'
import type { Logger } from '../../../base/log.ts'
import { type Clock, sleep } from '../../../base/world.ts'
import type { Sample } from '../../../sickness/sampler.ts'
import { StoreRefusal } from '../../../store/common.ts'
import type { CommitRecord, OwnerRecord, Store } from '../../../store/store.ts'
import { CommitMeter } from './commit-meter.ts'
import { CommitQueue } from './commit-queue.ts'
import { OutageMemory } from './outage-memory.ts'
import { ReadLease } from './read-lease.ts'

/** Without an answer for this long, alarms and messages wait. Writes are refused, unless the store may be restarting. */
const ANSWER_TIMEOUT_MS = 2_000
/** Interval between checks whether the store has answered, or a lost one is back. */
const PROBE_MS = 250

/** The owner of committed records: an open worker. */
export interface CommitOwner {
  /** None of its records may be committed any more. */
  readonly dropped: boolean
  /** The records up to this one were sent to the store and may have been applied. */
  sentSeq: number
  /** Everything up to `seq` is durable. */
  committed(seq: number): void
  /**
   * The store refused the record, or does not say what it has up to `seq`. After an error, `records` are all that the
   * owner has submitted and that are not known to be committed. The committer has forgotten them.
   */
  commitFailed(seq: number, why: 'fenced' | Error, records?: readonly CommitRecord[]): void
}

interface Entry {
  readonly record: CommitRecord
  readonly owner: CommitOwner
  /** The `sentSeq` of the owner before this record was sent. */
  sentBefore: number
  /** It must be ended or discarded when the entry is forgotten. */
  readonly sample: Sample | undefined
  readonly isCostly: boolean
}

type CommitStore = Pick<Store, 'commit' | 'owner' | 'load' | 'hasManyVersions' | 'restartMs'>

/** Runs one transaction at a time. */
interface Lane {
  /** Empty: none is running. */
  batch: readonly Entry[]
  sentMs: number
  /** How long the running transaction has had no answer, without the delays of this event loop. */
  lateMs: number
  /** The part of `lateMs` in which the store has given no sign of life. */
  silentMs: number
}

/**
 * Group commit: one transaction of small records and one of large records run at a time, and records that arrive meanwhile
 * go into the next ones. After a failed transaction, nothing is accepted until the store answers.
 */
export class Committer {
  readonly #store: CommitStore
  readonly #log: Logger
  readonly #clock: Clock
  readonly #node: string
  /** With less than `Store.restartMs`, a planned failover would refuse writes that the store could still take. */
  readonly #timeoutMs: number
  /** The node's incarnation. It changes only while there is nothing to commit. */
  incarnation: number
  /** While it is fresh, turns without changes need no commit. */
  readonly readLease = new ReadLease()
  /** Bytes that all backlogs together hold. */
  backlogBytes = 0
  readonly outageMemory = new OutageMemory()
  readonly meter: CommitMeter
  /** Each is called once, when `isSilent` is over. */
  readonly whenBack = new Set<() => void>()
  /** Resolves when the lost store answers again. */
  #back: Promise<void> | undefined
  #checking: Promise<void> | undefined
  readonly #queue = new CommitQueue<Entry>()
  readonly #small: Lane = { batch: [], sentMs: 0, lateMs: 0, silentMs: 0 }
  readonly #large: Lane = { batch: [], sentMs: 0, lateMs: 0, silentMs: 0 }
  #isScheduled = false
  #failures = 0
  #isCounting = false
  #lostWhy: string | undefined

  constructor(
    deps: { store: CommitStore; log: Logger; clock: Clock },
    init: { node: string; incarnation: number },
  ) {
    this.#store = deps.store
    this.#log = deps.log
    this.#clock = deps.clock
    this.meter = new CommitMeter(deps.clock)
    this.#node = init.node
    this.#timeoutMs = Math.max(ANSWER_TIMEOUT_MS, deps.store.restartMs ?? 0)
    this.incarnation = init.incarnation
  }

  /** Why nothing can be committed or submitted now. Undefined when the store works. */
  get outage(): string | undefined {
    if (this.#lostWhy !== undefined) return this.#lostWhy
    const { silentMs, sentMs } =
      this.#large.silentMs > this.#small.silentMs ? this.#large : this.#small
    if (silentMs <= this.#timeoutMs) return undefined
    return `the store has not answered for ${Math.round(this.#clock.nowMs() - sentMs)} ms`
  }

  /** Whether the store is in an outage, or in a failover that may turn out to be an outage. */
  get isSilent(): boolean {
    const silentMs = Math.max(this.#small.silentMs, this.#large.silentMs)
    return this.isStoreLost || silentMs > ANSWER_TIMEOUT_MS
  }

  /** Whether records pile up: in an outage, in a failover, or behind a large transaction that is stuck while small ones get answers. */
  get isStalled(): boolean {
    return this.isSilent || this.#large.lateMs > ANSWER_TIMEOUT_MS
  }

  /** Whether the last commit failed and the store has not answered since. */
  get isStoreLost(): boolean {
    return this.#lostWhy !== undefined
  }

  /**
   * The last turn of the worker in the store, when that answers. Undefined: this node does not own it in that epoch, or
   * `cancelled` returned true.
   */
  async lastSeq(
    { id, epoch }: CommitRecord,
    cancelled: () => boolean,
  ): Promise<number | undefined> {
    const owner = await this.read(id, (store) => store.owner(id), cancelled)
    return this.#isOurs(owner, epoch) ? owner.seq : undefined
  }

  /** Reads something about a worker when the store answers. Undefined: `cancelled` returned true. */
  async read<T>(
    id: WorkerId,
    read: (store: CommitStore) => Promise<T>,
    cancelled: () => boolean,
  ): Promise<T | undefined> {
    while (!cancelled()) {
      try {
        const found = this.isStoreLost ? undefined : await read(this.#store)
        if (!this.isStoreLost) return found
      } catch (error) {
        this.#log.warn(
          { err: error, worker: formatWorkerId(id) },
          'failed to read the state of a worker from the store; check the store',
        )
        // Waiting for the store does not help against a full disk of this host.
        if (error instanceof AriesError && error.code === 'ARIES_E_DATABASE_FILE') break
        await this.#checkStore()
      }
      await (this.#back ?? sleep(this.#clock, PROBE_MS))
    }
    return undefined
  }

  /** Workers that wait for a read submit nothing, so no commit would notice that the store is away again. */
  async #checkStore(): Promise<void> {
    if (this.isStoreLost) return
    this.#checking ??= this.#store.commit(this.#node, this.incarnation, []).then(
      () => undefined,
      (error: Error) => this.#lose(error),
    )
    await this.#checking
    this.#checking = undefined
  }

  #lose(cause: Error): void {
    this.#lostWhy = cause.message
    this.#failures++
    this.#back ??= this.#probe()
  }

  #isOurs(owner: OwnerRecord | undefined, epoch: number): owner is OwnerRecord {
    return (
      owner?.epoch === epoch &&
      owner.node === this.#node &&
      owner.incarnation === this.incarnation &&
      owner.ownerActive
    )
  }

  /** Records of one owner must be submitted in order of their seq. */
  submit(record: CommitRecord, owner: CommitOwner): void {
    const isCostly = this.#store.hasManyVersions?.(record.id) === true
    const sample = isCostly && this.#queue.delaysCostly ? undefined : this.meter.sample(record)
    this.#queue.add({ record, owner, sentBefore: 0, sample, isCostly })
    if (this.#small.batch.length === 0 || this.#queue.mayHaveLarge) this.#schedule()
  }

  /** Forgets the waiting records of a worker after `seq`. `id`: the very object that its records have. */
  keepUpTo(id: WorkerId, seq: number): void {
    const forgotten = this.#queue.remove(({ record }) => record.id === id && record.seq > seq)
    for (const { sample } of forgotten) sample?.discard()
  }

  /** Waits for a round of the event loop, so that its records and those of the requests that arrived meanwhile share a transaction. */
  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(this.#commitNext)
  }

  readonly #commitNext = (): void => {
    this.#isScheduled = false
    const [small, large] = [this.#small, this.#large]
    const [isSmallFree, isLargeFree] = [small.batch.length === 0, large.batch.length === 0]
    if (isLargeFree) large.batch = this.#queue.takeLarge(small.batch)
    if (isSmallFree) small.batch = this.#queue.takeSmall(large.batch)
    if (isSmallFree && small.batch.length > 0) void this.#commit(small)
    if (isLargeFree && large.batch.length > 0) void this.#commit(large)
  }

  async #commit(lane: Lane): Promise<void> {
    const { batch } = lane
    try {
      const records: CommitRecord[] = []
      for (const entry of batch) {
        const { record, owner } = entry
        records.push(record)
        entry.sentBefore = owner.sentSeq
        owner.sentSeq = Math.max(owner.sentSeq, record.seq)
      }
      lane.sentMs = this.#clock.nowMs()
      if (!this.#isCounting) this.#countSilence()
      const results = await this.#store.commit(this.#node, this.incarnation, records)
      const nowMs = this.#clock.nowMs()
      this.meter.onTransaction(nowMs - lane.sentMs)
      // A store that answers is not away, however long a large transaction takes.
      this.#large.silentMs = 0
      for (let i = 0; i < batch.length; i++) {
        const { record, owner, sample } = batch[i]!
        sample?.end(nowMs)
        if (owner.dropped) continue
        if (results[i] === 'ok') owner.committed(record.seq)
        else owner.commitFailed(record.seq, 'fenced')
      }
    } catch (error) {
      this.#failed(lane, error instanceof Error ? error : new Error(String(error)))
    }
    lane.batch = []
    lane.lateMs = lane.silentMs = 0
    if (!this.#isCounting) this.#countSilence()
    this.#schedule()
    this.#tellIfBack()
  }

  #tellIfBack(): void {
    if (this.whenBack.size === 0 || this.isSilent) return
    for (const callback of this.whenBack) setImmediate(callback)
    this.whenBack.clear()
  }

  /**
   * Counts timers and not the clock: while turns compute or the process gets no CPU, the answer may have arrived and
   * wait unread. One timer serves many transactions.
   */
  #countSilence(): void {
    const lanes = [this.#small, this.#large]
    this.#isCounting = lanes.some(
      ({ batch, silentMs }) => batch.length > 0 && silentMs <= this.#timeoutMs,
    )
    if (!this.#isCounting) return
    this.#clock.after(PROBE_MS, () => {
      for (const lane of lanes) {
        const waitedMs = lane.batch.length === 0 ? 0 : this.#clock.nowMs() - lane.sentMs
        lane.lateMs = Math.min(waitedMs, lane.lateMs + PROBE_MS)
        lane.silentMs = Math.min(waitedMs, lane.silentMs + PROBE_MS)
      }
      this.#countSilence()
    })
  }

  #failed(lane: Lane, cause: Error): void {
    const { batch } = lane
    const hint = 'the store has not confirmed the changes of some workers; check the store'
    this.#log.error({ err: cause, records: batch.length, hint }, 'commit failed')
    this.#lose(cause)
    if (cause instanceof StoreRefusal) {
      for (const { owner, sentBefore } of batch.toReversed()) owner.sentSeq = sentBefore
    }
    const lastSent = new Map(batch.map(({ owner, record }) => [owner, record.seq]))
    // Those that wait were never sent, but the memory of their workers already has the changes.
    // The workers of the other transaction learn their fate when that ends.
    const other = lane === this.#small ? this.#large : this.#small
    const all = [...batch, ...this.#queue.takeAll(other.batch)]
    for (const { sample } of all) sample?.end(this.#clock.nowMs(), true)
    for (const [owner, entries] of Map.groupBy(all, (entry) => entry.owner)) {
      const records = entries.map(({ record }) => record)
      try {
        if (!owner.dropped) owner.commitFailed(lastSent.get(owner) ?? 0, cause, records)
      } catch (error) {
        // A bug that concerns one worker must not stop the commits of all.
        this.#log.error(
          { err: error },
          'failed to drop a worker after a failed commit; this is a bug in Aries, please report it',
        )
      }
    }
  }

  async #probe(): Promise<void> {
    while (this.isStoreLost) {
      await sleep(this.#clock, PROBE_MS)
      try {
        const failures = this.#failures
        await this.#store.commit(this.#node, this.incarnation, [])
        // The probe makes only those commits in doubt durable that failed before it.
        if (failures === this.#failures) this.#lostWhy = undefined
      } catch {
        // The failed commit has logged the reason.
      }
    }
    this.#back = undefined
    this.#log.info('the store answers again')
    this.#tellIfBack()
  }
}
