/**
 * The store of the simulated cluster: an in-memory implementation of `src/store/store.ts`. Each
 * process has its own connection, on which calls and responses can be delayed, lost or reordered.
 */

import { AriesError } from '../../../src/base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../../src/base/identity.ts'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random } from '../../../src/base/world.ts'
import { claimRefusal, refusedClaim, StoreAway } from '../../../src/store/common.ts'
import { lastNodeHash } from '../../../src/store/released.ts'
import { ALARM_SECTION, decodeAlarm } from '../../../src/store/sections.ts'
import type {
  ClaimRequest,
  ClaimResult,
  CommitRecord,
  CommitResult,
  DueAlarm,
  JobRecord,
  JobWriteResult,
  ListedWorker,
  LoadedWorker,
  NodeIncarnation,
  NodeRecord,
  NodeStatus,
  OwnerRecord,
  Release,
  Store,
} from '../../../src/store/store.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import type { VirtualTcp } from '../runtime/tcp.ts'

export const STORE_MACHINE = 'store'

interface WorkerRow {
  readonly id: WorkerId
  node: string
  incarnation: number
  host: number
  epoch: number
  seq: number
  version: number
  /** Only while it is released. */
  wakeMs?: number | undefined
  readonly sections: Map<string, Uint8Array>
}

interface NodeRow {
  incarnation: number
  status: NodeStatus
  leaseUntilMs: number
  isRevoked: boolean
}

/** Receives the operations of the store as they happen. */
export interface StoreWatcher {
  claimed(request: ClaimRequest, before: OwnerRecord | undefined, epoch: number): void
  committed(node: string, record: CommitRecord, sections: ReadonlyMap<string, Uint8Array>): void
  /** The worker is about to be removed from the store with these sections. */
  ended(node: string, record: CommitRecord, sections: ReadonlyMap<string, Uint8Array>): void
  released(id: WorkerId, epoch: number): void
  registered(node: string, incarnation: number): void
  evicted(node: string, incarnation: number): void
  /** A call arrived, was applied, or its response was sent. Aimed crashes happen at these steps. */
  step(what: string): void
}

export interface StoreFaults {
  delayMsMax: number
  /**
   * Fractions of the calls that are lost, and of those that are applied but whose response is lost.
   */
  lostCalls: number
  lostAnswers: number
  /** Machines whose next claim or release gets no response, whether or not it is applied. */
  readonly unheardClaims: Set<string>
  /** The same for commits. */
  readonly unheardCommits: Set<string>
  /** Machines whose host is killed while its next commit is under way. */
  readonly fatalCommits: Set<string>
}

/** A driver tries to connect for a while, and more turns run meanwhile. */
const CONNECTING_MS_MAX = 400
/** Commits fill packets, and other calls do not. */
const COMMIT_BYTES = 4_096
const UNHEARD = { lostCalls: 0.5, lostAnswers: 1 }

export class VirtualStore {
  readonly faults: StoreFaults
  readonly workers = new Map<string, WorkerRow>()
  /** The highest epoch of all deleted workers. */
  #lastEpoch = 0
  readonly nodes = new Map<string, NodeRow>()
  readonly #deps: {
    readonly clock: VirtualClock
    readonly random: Random
    readonly tcp: VirtualTcp
    readonly watcher: StoreWatcher
  }
  /** How often the store has gone away. */
  outages = 0
  /** `stuck`: calls are delayed until later; `down`: all calls are rejected; `stopped`: no call reaches it. */
  #state: 'up' | 'stuck' | 'down' | 'stopped' = 'up'
  #stuck: (() => void)[] = []

  constructor(
    deps: { clock: VirtualClock; random: Random; tcp: VirtualTcp; watcher: StoreWatcher },
    faults: StoreFaults,
  ) {
    this.#deps = deps
    this.faults = faults
  }

  connect(by: VirtualProcess): Store {
    return new StoreConnection(this, by)
  }

  /**
   * Suspends the store until `up`. Waiting calls are then applied, even if their callers are dead.
   */
  stick(): void {
    this.#goAway('stuck')
  }

  /** Crashes the store. Calls in flight may have been applied. */
  crash(): void {
    this.#goAway('down')
  }

  /** Stops the store in order. Callers know that nothing was applied. */
  stop(): void {
    this.#goAway('stopped')
  }

  #goAway(state: 'stuck' | 'down' | 'stopped'): void {
    if (this.#state === 'up') this.outages++
    this.#state = state
  }

  /** The number of the present outage. Undefined: the store is up. */
  get outage(): number | undefined {
    return this.#state === 'up' ? undefined : this.outages
  }

  get isStopped(): boolean {
    return this.#state === 'stopped'
  }

  up(): void {
    this.#state = 'up'
    for (const go of this.#stuck.splice(0)) this.#deps.clock.after(0, go)
  }

  owner(id: WorkerId): OwnerRecord | undefined {
    const row = this.workers.get(formatWorkerId(id))
    return row && this.#record(row)
  }

  isActive(node: string, incarnation: number): boolean {
    const row = this.nodes.get(node)
    return row?.status === 'active' && row.incarnation === incarnation
  }

  /** Simulates a call from a process: the request, the operation and the response. */
  call<T>(by: VirtualProcess, what: string, run: () => T): Promise<T> {
    const { random, clock, watcher, tcp } = this.#deps
    const wayMs = (): number => this.#delayMs() + tcp.slownessMs(by.machine, STORE_MACHINE)
    return new Promise<T>((resolve, reject) => {
      if (by.dead) return
      watcher.step(`${by.name} asks ${what}`)
      const lost = (why: string): void => {
        clock.after(this.#delayMs(), () =>
          by.run(() => reject(new AriesError('ARIES_E_STORE', why))),
        )
      }
      const isCommit = what === 'commit'
      const { unheardClaims, unheardCommits, fatalCommits } = this.faults
      const isUnheard =
        (isCommit && unheardCommits.delete(by.machine)) ||
        (/^(?:claim|release)/.test(what) && unheardClaims.delete(by.machine))
      if (isCommit && fatalCommits.delete(by.machine)) {
        clock.after(2 * this.#delayMs(), () => by.kill())
      }
      const doIt = (): void => {
        const { lostCalls, lostAnswers } = isUnheard ? UNHEARD : this.faults
        if (
          !tcp.passes(by.machine, STORE_MACHINE, isCommit ? COMMIT_BYTES : 0) ||
          this.#state === 'stuck'
        ) {
          this.#wait(doIt)
        } else if (this.#state === 'stopped') {
          const away = new StoreAway('the store is stopped')
          clock.after(random.next() * CONNECTING_MS_MAX, () => by.run(() => reject(away)))
        } else if (this.#state === 'down') {
          // A call that was in flight during the crash may have been applied.
          if (random.next() < 0.2) run()
          lost('the store is down')
        } else if (random.next() < lostCalls) lost('the call was lost')
        else {
          watcher.step(`${what} of ${by.name} is done`)
          const result = run()
          const answer = (): void => {
            if (tcp.isCut(STORE_MACHINE, by.machine)) this.#wait(answer)
            else by.run(() => resolve(result))
          }
          if (random.next() < lostAnswers) lost('the answer was lost')
          else clock.after(wayMs(), answer)
        }
      }
      clock.after(wayMs(), doIt)
    })
  }

  #wait(go: () => void): void {
    if (this.#state === 'stuck') this.#stuck.push(go)
    else this.#deps.clock.after(20, go)
  }

  #delayMs(): number {
    return 0.1 + this.#deps.random.next() * this.faults.delayMsMax
  }

  register(node: string, leaseMs: number): number {
    const incarnation = (this.nodes.get(node)?.incarnation ?? 0) + 1
    const leaseUntilMs = this.#deps.clock.wallMs() + leaseMs
    this.nodes.set(node, { incarnation, status: 'active', leaseUntilMs, isRevoked: false })
    this.#deps.watcher.registered(node, incarnation)
    return incarnation
  }

  renew(node: string, incarnation: number, leaseMs: number): boolean {
    if (!this.isActive(node, incarnation) || this.nodes.get(node)!.isRevoked) return false
    this.nodes.get(node)!.leaseUntilMs = this.#deps.clock.wallMs() + leaseMs
    return true
  }

  revoke(node: string): NodeRecord | undefined {
    const row = this.nodes.get(node)
    if (row) row.isRevoked = true
    return this.nodeRecords().find(({ id }) => id === node)
  }

  end(node: string, incarnation: number, status: NodeStatus): boolean {
    if (!this.isActive(node, incarnation)) return false
    this.nodes.get(node)!.status = status
    this.#deps.watcher.evicted(node, incarnation)
    return true
  }

  nodeRecords(): NodeRecord[] {
    const nowMs = this.#deps.clock.wallMs()
    return Array.from(this.nodes, ([id, row]) => {
      return { id, ...row, leaseLeftMs: row.leaseUntilMs - nowMs }
    })
  }

  ownedBy(node: string, limit: number, after: WorkerId | undefined): OwnerRecord[] {
    const key = (id: WorkerId): string => `${id.class}\u0000${id.key}`
    return [...this.workers.values()]
      .filter((row) => row.node === node && (!after || key(row.id) > key(after)))
      .toSorted((a, b) => (key(a.id) < key(b.id) ? -1 : 1))
      .slice(0, limit)
      .map((row) => this.#record(row))
  }

  claim(request: ClaimRequest): ClaimResult {
    const { id, node, incarnation, host } = request
    const before = this.owner(id)
    const why = claimRefusal(request, before, this.isActive(node, incarnation))
    if (why !== undefined) return refusedClaim(why, before)
    const row = this.workers.get(formatWorkerId(id))
    const epoch = (row?.epoch ?? this.#lastEpoch) + 1
    if (row) Object.assign(row, { node, incarnation, host, epoch, wakeMs: undefined })
    else {
      const sections = new Map<string, Uint8Array>()
      const row = { id, node, incarnation, host, epoch, seq: 0, version: 0, sections }
      this.workers.set(formatWorkerId(id), row)
    }
    this.#deps.watcher.claimed(request, before, epoch)
    return { ok: true, epoch, seq: before?.seq ?? 0 }
  }

  release(releases: readonly Release[]): void {
    for (const { id, epoch, node, incarnation, wakeMs } of releases) {
      const row = this.workers.get(formatWorkerId(id))
      if (row?.epoch !== epoch || row.node !== node || row.incarnation !== incarnation) continue
      Object.assign(row, {
        node: '',
        incarnation: 0,
        host: lastNodeHash(node),
        epoch: epoch + 1,
        wakeMs,
      })
      this.#deps.watcher.released(id, row.epoch)
    }
  }

  dueReleases(afterMs: number, beforeMs: number, limit: number): DueAlarm[] {
    return Array.from(this.workers.values(), ({ id, wakeMs = 0 }) => ({ id, dueMs: wakeMs }))
      .filter(({ dueMs }) => dueMs > afterMs && dueMs <= beforeMs)
      .toSorted((a, b) => a.dueMs - b.dueMs)
      .slice(0, limit)
  }

  commit(node: string, incarnation: number, records: readonly CommitRecord[]): CommitResult[] {
    const active = this.isActive(node, incarnation)
    const fenced = new Set<WorkerRow>()
    return records.map((record) => {
      const row = this.workers.get(formatWorkerId(record.id))
      const isOwner = row?.node === node && row.incarnation === incarnation
      if (!active || !isOwner || fenced.has(row)) return 'fenced'
      if (row.epoch !== record.epoch || row.seq + 1 !== record.seq) {
        fenced.add(row)
        return 'fenced'
      }
      if (record.ends) {
        this.#deps.watcher.ended(node, record, row.sections)
        this.workers.delete(formatWorkerId(record.id))
        this.#lastEpoch = Math.max(this.#lastEpoch, row.epoch)
        // Later records of the worker are refused.
        return 'ok'
      }
      row.seq++
      row.version = record.version ?? row.version
      for (const name of record.remove) row.sections.delete(name)
      for (const { name, value } of record.set) row.sections.set(name, new Uint8Array(value))
      this.#deps.watcher.committed(node, record, row.sections)
      return 'ok'
    })
  }

  load(id: WorkerId): LoadedWorker | undefined {
    const row = this.workers.get(formatWorkerId(id))
    if (!row) return undefined
    // Copies, as with a real store, because the caller may release the memory.
    const sections = Array.from(row.sections, ([name, value]) => ({
      name,
      value: new Uint8Array(value),
    }))
    return { epoch: row.epoch, seq: row.seq, version: row.version, sections }
  }

  dueAlarms(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes?: readonly string[],
  ): DueAlarm[] {
    const due: DueAlarm[] = []
    for (const { id, sections } of this.workers.values()) {
      if (classes?.includes(id.class) === false) continue
      const value = sections.get(ALARM_SECTION)
      const dueMs = value ? decodeAlarm(value).dueMs : Number.NaN
      if (dueMs > afterMs && dueMs <= beforeMs) due.push({ id, dueMs })
    }
    return due.toSorted((a, b) => a.dueMs - b.dueMs).slice(0, limit)
  }

  #record(row: WorkerRow): OwnerRecord {
    const { id, node, incarnation, host, epoch, seq, version } = row
    const ownerActive = this.isActive(node, incarnation)
    return { id, node, incarnation, host, epoch, seq, version, ownerActive }
  }
}

class StoreConnection implements Store {
  readonly description = 'the store of the simulation'
  readonly id = 1
  readonly #store: VirtualStore
  readonly #by: VirtualProcess

  constructor(store: VirtualStore, by: VirtualProcess) {
    this.#store = store
    this.#by = by
  }

  /** The store belongs to this cluster alone, so nodes need not check that. */
  async notes(): Promise<ReadonlyMap<string, string>> {
    return new Map()
  }

  async note(): Promise<boolean> {
    return true
  }

  register(node: string, leaseMs: number): Promise<number> {
    return this.#call('register', () => this.#store.register(node, leaseMs))
  }

  renew(node: string, incarnation: number, leaseMs: number): Promise<boolean> {
    return this.#call('renew', () => this.#store.renew(node, incarnation, leaseMs))
  }

  revoke(node: string): Promise<NodeRecord | undefined> {
    return this.#call('revoke', () => this.#store.revoke(node))
  }

  async leave(node: string, incarnation: number): Promise<void> {
    await this.#call('leave', () => this.#store.end(node, incarnation, 'left'))
  }

  /** Sends no notifications, so an evicted node learns of it as late as possible. */
  watch(): () => void {
    return () => undefined
  }

  evict(node: string, incarnation: number, by?: NodeIncarnation): Promise<boolean> {
    return this.#call('evict', () => {
      if (by && !this.#store.isActive(by.node, by.incarnation)) return false
      return this.#store.end(node, incarnation, 'evicted')
    })
  }

  nodes(): Promise<NodeRecord[]> {
    return this.#call('nodes', () => this.#store.nodeRecords())
  }

  owner(id: WorkerId): Promise<OwnerRecord | undefined> {
    return this.#call('owner', () => this.#store.owner(id))
  }

  ownedBy(node: string, limit: number, after?: WorkerId): Promise<OwnerRecord[]> {
    return this.#call('ownedBy', () => this.#store.ownedBy(node, limit, after))
  }

  /** No simulated operator lists workers. */
  workers(): Promise<ListedWorker[]> {
    return this.#call('workers', () => [])
  }

  claim(request: ClaimRequest): Promise<ClaimResult> {
    return this.#call(`claim (${request.mode})`, () => this.#store.claim(request))
  }

  commit(
    node: string,
    incarnation: number,
    records: readonly CommitRecord[],
  ): Promise<CommitResult[]> {
    return this.#call('commit', () => this.#store.commit(node, incarnation, records))
  }

  release(releases: readonly Release[]): Promise<void> {
    return this.#call('release', () => this.#store.release(releases))
  }

  dueReleases(afterMs: number, beforeMs: number, limit: number): Promise<DueAlarm[]> {
    return this.#call('dueReleases', () => this.#store.dueReleases(afterMs, beforeMs, limit))
  }

  load(id: WorkerId): Promise<LoadedWorker | undefined> {
    return this.#call('load', () => this.#store.load(id))
  }

  dueAlarms(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes?: readonly string[],
  ): Promise<DueAlarm[]> {
    return this.#call('dueAlarms', () => this.#store.dueAlarms(afterMs, beforeMs, limit, classes))
  }

  /** No simulated member runs jobs. */
  job(): Promise<undefined> {
    return this.#call('job', () => undefined)
  }

  jobs(): Promise<JobRecord[]> {
    return this.#call('jobs', () => [])
  }

  queuedJobs(): Promise<JobRecord[]> {
    return this.#call('queuedJobs', () => [])
  }

  writeJob(): Promise<JobWriteResult> {
    return this.#call('writeJob', () => 'full')
  }

  forgetJobs(): Promise<void> {
    return this.#call('forgetJobs', () => undefined)
  }

  async close(): Promise<void> {}

  #call<T>(what: string, run: () => T): Promise<T> {
    return this.#store.call(this.#by, what, run)
  }
}
