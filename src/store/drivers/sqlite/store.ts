import type { Worker } from 'node:worker_threads'
import { entryUrl } from '../../../base/child-process.ts'
import { AriesError, type ErrorCode } from '../../../base/errors.ts'
import type { WorkerId } from '../../../base/identity.ts'
import type { Logger } from '../../../base/log.ts'
import { newThread } from '../../../base/threads.ts'
import {
  changesOf,
  checkAlarmRange,
  checkClaim,
  checkCount,
  checkId,
  checkJob,
  checkNode,
  pageBounds,
} from '../../arguments.ts'
import { Batcher } from '../../batcher.ts'
import { StoreRefusal } from '../../common.ts'
import { StoreMonitor } from '../../monitor.ts'
import { checkRelease } from '../../released.ts'
import type {
  BeginLoad,
  ClaimRequest,
  ClaimResult,
  CommitRecord,
  CommitResult,
  DueAlarm,
  Incarnation,
  JobList,
  JobRecord,
  JobRoom,
  JobWrite,
  JobWriteResult,
  ListedWorker,
  LoadedWorker,
  NodeIncarnation,
  NodeRecord,
  OwnerRecord,
  Release,
  Section,
  Store,
  StoreTrouble,
  WorkerPage,
} from '../../store.ts'
import type { OpenMode } from './database.ts'
import { type LoadedSlice, splitSections } from './loads.ts'
import { LockFile } from './lock-file.ts'
import type { Reads } from './reads.ts'
import type { Batch, Call, FromThread, ThreadInit, ToThread } from './sqlite-ipc.ts'
import type { Writes } from './writes.ts'

const READS_MAX = 64
const WRITES_MAX = 4_096
/** Large states are read in slices, so that commits can run in between. */
const SLICE_BYTES = 4 * 1024 * 1024

/** See `Store.watch`. */
interface Watch {
  readonly node: string
  readonly onEvicted: () => void
}

/** Settles the promise for a batch. */
interface PendingBatch {
  resolve(replies: readonly unknown[]): void
  reject(error: AriesError): void
}

/** The embedded store: one file for all processes of a machine. SQLite calls block, so they run in a thread. */
export class SqliteStore implements Store {
  readonly description: string
  readonly nodeLock: LockFile
  readonly #thread: Worker
  readonly #batches = new Map<number, PendingBatch>()
  readonly #reads: Batcher<Call, unknown>
  readonly #writes: Batcher<Call, unknown>
  readonly #watches = new Set<Watch>()
  readonly #monitor = new StoreMonitor(this)
  readonly #openAnother: () => Promise<SqliteStore>
  /**
   * Another thread with a read-only connection, for `holds`: checks the lease when renewing it takes too
   * long. It waits neither for locks nor for a disk that is busy with the writes of another process.
   */
  #leaseReader: Promise<SqliteStore | undefined> | undefined
  id = 0
  #lastNumber = 0
  #snapshots = 0
  #failure: AriesError | undefined
  #closed: Promise<void> | undefined

  private constructor(thread: Worker, path: string, openAnother: () => Promise<SqliteStore>) {
    this.#openAnother = openAnother
    this.description = `sqlite:${path}`
    this.nodeLock = new LockFile(path)
    this.#thread = thread
    this.#reads = new Batcher((reads) => this.#send({ reads }), READS_MAX)
    this.#writes = new Batcher((writes) => this.#send({ writes }), WRITES_MAX)
  }

  /** Opens the file at the absolute `path`. Throws `ARIES_E_STORE`. */
  static async open(
    deps: { log: Logger; pollMs?: number | undefined; beside?: URL | undefined },
    path: string,
    mode: OpenMode,
  ): Promise<SqliteStore> {
    const file = entryUrl('store/drivers/sqlite/thread.ts')
    const workerData: ThreadInit = { path, mode, pollMs: deps.pollMs, beside: deps.beside?.href }
    const thread = newThread(file, { workerData, name: 'store' })
    const store = new SqliteStore(thread, path, () =>
      SqliteStore.open({ log: deps.log }, path, 'ro'),
    )
    await store.#untilOpen()
    deps.log.debug({ store: store.description }, 'store open')
    return store
  }

  onTrouble(report: (trouble: StoreTrouble) => void): void {
    this.#monitor.start(report)
  }

  /** In a transaction of its own, so that it cannot make a renewal fail. */
  async testWrite(): Promise<void> {
    await this.#send({ writes: [{ name: 'testWrite' satisfies keyof Writes, args: [] }] })
  }

  async notes(only?: string): Promise<ReadonlyMap<string, string>> {
    return this.#read('notes', only)
  }

  async note(name: string, text: string, before: string | undefined): Promise<boolean> {
    return this.#write('note', name, text, before)
  }

  async register(node: string, leaseMs: number): Promise<Incarnation> {
    checkNode(node)
    checkCount('leaseMs', leaseMs)
    this.#monitor.forget()
    return this.#write('register', node, leaseMs)
  }

  async renew(node: string, incarnation: Incarnation, leaseMs: number): Promise<boolean> {
    checkCount('incarnation', incarnation)
    checkCount('leaseMs', leaseMs)
    return this.#write('renew', node, incarnation, leaseMs)
  }

  async holds(node: string, incarnation: Incarnation): Promise<boolean> {
    if (this.#closed === undefined) this.#leaseReader ??= this.#openLeaseReader()
    const leaseReader = await this.#leaseReader
    return leaseReader === undefined ? false : leaseReader.#read('holds', node, incarnation)
  }

  async revoke(node: string): Promise<NodeRecord | undefined> {
    checkNode(node)
    return this.#write('revoke', node)
  }

  async leave(node: string, incarnation: Incarnation): Promise<void> {
    checkCount('incarnation', incarnation)
    await this.#write('end', 'left', node, incarnation)
  }

  async evict(node: string, incarnation: Incarnation, by?: NodeIncarnation): Promise<boolean> {
    checkCount('incarnation', incarnation)
    return this.#write('end', 'evicted', node, incarnation, by)
  }

  async nodes(): Promise<NodeRecord[]> {
    return this.#read('nodes')
  }

  watch(node: string, onEvicted: () => void): () => void {
    const watch: Watch = { node, onEvicted }
    this.#watches.add(watch)
    this.#sendWatches()
    return () => {
      if (this.#watches.delete(watch)) this.#sendWatches()
    }
  }

  async owner(id: WorkerId): Promise<OwnerRecord | undefined> {
    checkId(id)
    return this.#read('owner', id)
  }

  async ownedBy(node: string, limit: number, after?: WorkerId): Promise<OwnerRecord[]> {
    checkCount('limit', limit)
    return this.#read('ownedBy', node, limit, after)
  }

  async workers(page: WorkerPage): Promise<ListedWorker[]> {
    return this.#read('workers', pageBounds(page), page.limit, page.details === true)
  }

  async claim(request: ClaimRequest): Promise<ClaimResult> {
    checkClaim(request)
    return this.#monitor.claimed(request.id, this.#write('claim', request))
  }

  async release(releases: readonly Release[]): Promise<void> {
    for (const release of releases) checkRelease(release)
    await this.#write('release', releases)
  }

  async dueReleases(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes: readonly string[],
  ): Promise<DueAlarm[]> {
    checkAlarmRange(afterMs, beforeMs, limit)
    return this.#read('dueReleases', afterMs, beforeMs, limit, classes)
  }

  async commit(
    node: string,
    incarnation: Incarnation,
    records: readonly CommitRecord[],
  ): Promise<CommitResult[]> {
    checkCount('incarnation', incarnation)
    const { changes, values, indexes } = changesOf(records)
    const commit = this.#send({ node, incarnation, changes, values }, [values.buffer]).then(
      (applied) => indexes.map((index) => (applied[index] === true ? 'ok' : 'fenced')),
    )
    return this.#monitor.committed(records, commit)
  }

  async load(id: WorkerId, begin?: BeginLoad): Promise<LoadedWorker | undefined> {
    checkId(id)
    const slice = await this.#read('load', { id, after: undefined, bytesMax: SLICE_BYTES })
    if (slice?.more) return this.#loadLarge(id, begin)
    return slice && toLoaded(slice, slice.parts.flatMap(splitSections))
  }

  async dueAlarms(
    afterMs: number,
    beforeMs: number,
    limit: number,
    classes?: readonly string[],
  ): Promise<DueAlarm[]> {
    checkAlarmRange(afterMs, beforeMs, limit)
    return this.#read('dueAlarms', afterMs, beforeMs, limit, classes)
  }

  async job(id: string): Promise<JobRecord | undefined> {
    return this.#read('job', id)
  }

  async jobs(which: JobList, limit: number): Promise<JobRecord[]> {
    checkCount('limit', limit)
    return this.#read('jobs', which, limit)
  }

  async queuedJobs(room: JobRoom, limit: number): Promise<JobRecord[]> {
    checkCount('limit', limit)
    return this.#read('queuedJobs', room, limit)
  }

  async writeJob(write: JobWrite): Promise<JobWriteResult> {
    checkJob(write)
    return this.#write('writeJob', write)
  }

  async forgetJobs(keep: number, keepMs: number): Promise<void> {
    checkCount('keep', keep)
    checkCount('keepMs', keepMs)
    await this.#write('forgetJobs', keep, keepMs)
  }

  #read<Name extends keyof Reads>(
    name: Name,
    ...args: Parameters<Reads[Name]>
  ): Promise<ReturnType<Reads[Name]>> {
    return this.#reads.add({ name, args }) as Promise<ReturnType<Reads[Name]>>
  }

  #write<Name extends keyof Writes>(
    name: Name,
    ...args: Parameters<Writes[Name]>
  ): Promise<ReturnType<Writes[Name]>> {
    return this.#writes.add({ name, args }) as Promise<ReturnType<Writes[Name]>>
  }

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    this.#monitor.stop()
    this.#watches.clear()
    const leaseReader = this.#leaseReader?.then((store) => store?.close())
    await Promise.all([this.#reads.close(), this.#writes.close(), leaseReader])
    this.nodeLock.close()
    if (this.#failure !== undefined) return
    const ended = new Promise((resolve) => this.#thread.once('exit', resolve))
    this.#thread.postMessage({ close: true } satisfies ToThread)
    await ended
  }

  async #loadLarge(id: WorkerId, begin?: BeginLoad): Promise<LoadedWorker | undefined> {
    const snapshot = ++this.#snapshots
    const sections: Section[] = []
    try {
      const sink = await begin?.()
      for (let after: string | undefined; ;) {
        const slice = await this.#read('load', { id, after, bytesMax: SLICE_BYTES, snapshot })
        if (!slice) return undefined
        for (const section of slice.parts.flatMap(splitSections)) {
          if (sink) sink.set(section.name, section.value)
          else sections.push(section)
          after = section.name
        }
        if (!slice.more) return toLoaded(slice, sections)
      }
    } finally {
      // If the thread has ended, so has the snapshot.
      void this.#read('endLoad', snapshot).catch(() => undefined)
    }
  }

  /** After a failure, the next call tries again. */
  async #openLeaseReader(): Promise<SqliteStore | undefined> {
    try {
      return await this.#openAnother()
    } catch {
      this.#leaseReader = undefined
      return undefined
    }
  }

  #sendWatches(): void {
    const watch = Array.from(this.#watches, ({ node }) => node)
    this.#thread.postMessage({ watch } satisfies ToThread)
  }

  #send(batch: Batch, move?: ArrayBuffer[]): Promise<readonly unknown[]> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    const number = ++this.#lastNumber
    return new Promise((resolve, reject) => {
      this.#batches.set(number, { resolve, reject })
      this.#thread.postMessage({ batch, number } satisfies ToThread, move)
    })
  }

  /** Resolves when the thread has opened the database. */
  #untilOpen(): Promise<void> {
    return new Promise((resolve, reject) => {
      const failed = (message: string, code: ErrorCode = 'ARIES_E_STORE'): void => {
        this.#failure ??= this.#errorOf(code, message)
        for (const waiting of this.#batches.values()) waiting.reject(this.#failure)
        this.#batches.clear()
        reject(this.#failure)
      }
      this.#thread.on('message', (message: FromThread) => {
        if ('number' in message) {
          const waiting = this.#batches.get(message.number)
          this.#batches.delete(message.number)
          if ('replies' in message) waiting?.resolve(message.replies)
          else if (message.isUndone)
            waiting?.reject(new StoreRefusal(`${this.description}: ${message.message}`))
          else waiting?.reject(this.#errorOf(message.code, message.message))
        } else if ('open' in message) {
          this.id = message.open
          resolve()
        } else if ('failed' in message) failed(message.failed, message.code)
        else this.#evicted(message.evicted)
      })
      this.#thread.on('error', (error: Error) => failed(error.message))
      this.#thread.on('exit', () =>
        failed('the thread that accesses SQLite has ended, so this process cannot use the store'),
      )
    })
  }

  #errorOf(code: ErrorCode, message: string): AriesError {
    return new AriesError(code, `${this.description}: ${message}`)
  }

  #evicted(node: string): void {
    for (const watch of this.#watches) if (watch.node === node) watch.onEvicted()
  }
}

function toLoaded({ epoch, seq, version }: LoadedSlice, sections: Section[]): LoadedWorker {
  return { epoch, seq, version, sections }
}
