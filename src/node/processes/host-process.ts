import { closeSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { entryUrl, SEMI_SPACE_MB } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { addLimitCount, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { oomKills } from '../../base/oom-killer.ts'
import { signalGroup } from '../../base/signals.ts'
import type { Config } from '../../config/schema.ts'
import type { ResolveOwner } from '../../host/calls/caller.ts'
import type { HostSamples, HostSetup, HostStats } from '../../host/control/child-ipc.ts'
import type { GoneReason, OwnedWorker, ServedToHost } from '../../host/control/control-loop.ts'
import type { WorkerToOpen } from '../../host/host.ts'
import type { HostMethods } from '../../host/main.ts'
import { HEAP_USABLE, type MemoryUse } from '../../placement/memory-limits.ts'
import type { StoreTrouble } from '../../store/store.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import type { PrintedLine } from '../../wire/printed.ts'
import type { SlowTurns } from '../../wire/slow-turns.ts'
import type { ApplicationLoad } from '../../worker/application.ts'
import { ServerProcess } from './child.ts'
import type { StartDeps } from './code-images.ts'
import { LoopMean } from './loop-mean.ts'
import { WorkerView } from './worker-view.ts'

/** A host that has not reported for this long gets no new work. It reports twice a second. */
const SILENT_MS = 2_000
/** After this many questions without an answer, the last answer no longer counts. */
const UNANSWERED_MAX = 4
/** A process that confirms no question for this long counts as stopped. */
const STOPPED_MS = 1_500

/** Resource use of one host process, or of several together. `loop` is that of the busiest one. */
export type HostTotals = Omit<HostStats, 'changed'>

const NO_TOTALS: HostTotals = {
  awake: 0,
  asleep: 0,
  wakes: 0,
  cpu: 0,
  loop: 0,
  memoryBytes: 0,
  heapBytes: 0,
  liveHeapBytes: 0,
  heapBytesPerSecond: 0,
  externalBytesPerSecond: 0,
  collections: 0,
  requests: 0,
  responses: 0,
  connections: 0,
  ioBytesPerSecond: 0,
}

export function totalOf(all: Iterable<HostTotals>): HostTotals {
  const sum = { ...NO_TOTALS }
  for (const one of all) {
    const loop = Math.max(sum.loop, one.loop)
    for (const name of Object.keys(sum) as (keyof HostTotals)[]) sum[name] += one[name]
    sum.loop = loop
  }
  return sum
}

/**
 * The number of V8's threads for garbage collection. Its default of four is more than a small machine has cores.
 * With one on two cores, the 99.9th percentile of durable increments fell from 52 to 36 ms.
 */
const V8_THREADS = Math.min(4, Math.max(1, availableParallelism() - 1))

/** V8's flags for a host process whose heap may grow to `memoryMb`. */
function hostFlags(memoryMb: number): string[] {
  return [
    `--max-old-space-size=${memoryMb}`,
    `--max-semi-space-size=${SEMI_SPACE_MB}`,
    `--v8-pool-size=${V8_THREADS}`,
  ]
}

/** Signals of a process that crashed by its native code, or by V8 when the heap is full. */
const CRASHES: ReadonlySet<string | null> = new Set<NodeJS.Signals>([
  'SIGABRT',
  'SIGBUS',
  'SIGFPE',
  'SIGILL',
  'SIGSEGV',
  'SIGSYS',
  'SIGTRAP',
])

/** The events of a host process that the control loop handles. */
export interface HostEvents {
  /** The process is gone, and every worker in it is closed. */
  readonly down: (host: HostProcess, how: string, ranMs: number) => void
  /** It has reported how some of its work has fared. */
  readonly sampled?: (host: HostProcess, samples: HostSamples) => void
  /** See `ServedToHost['application-load']`. */
  readonly applicationLoad?: (load: ApplicationLoad) => void
  /** See `Store.onTrouble`. */
  readonly storeTrouble: (trouble: StoreTrouble) => void
  /** A worker in the process calls another worker and needs its owner. */
  readonly resolve: ResolveOwner
  /** The code of authors in the process printed something. */
  readonly printed: (lines: readonly PrintedLine[]) => void
  /** Whether this worker may come. Undefined: yes; otherwise why not. */
  readonly reserve: (
    host: HostProcess,
    id: WorkerId,
    from: string,
    stateBytes: number,
  ) => string | undefined
  readonly arrived: (host: HostProcess, id: WorkerId, epoch: number) => void
  /** The process has claimed new workers by itself. */
  readonly claimed: (host: HostProcess, workers: readonly OwnedWorker[]) => void
  readonly gone: (
    host: HostProcess,
    id: WorkerId,
    owner: OwnerAddress | undefined,
    why: GoneReason,
  ) => void
}

interface HostInit {
  readonly setup: HostSetup
  /** The generation of the code that it loads, counted from 1; see `Supervisor`. */
  readonly generation: number
  readonly memoryMb: number
  /** The only worker that may run in the process. Undefined: the process is shared. */
  readonly onlyWorker?: WorkerId
  /** The process leads a group, so that the children of an application can end with it. */
  readonly hasOwnGroup?: boolean
}

/** The control loop's side of one host process: calls, events and the latest statistics. */
export class HostProcess extends ServerProcess<HostMethods> {
  readonly id: number
  /** The only worker that may run in the process. Undefined: the process is shared. */
  readonly onlyWorker: WorkerId | undefined
  /**
   * How long the process has sent nothing: then a worker blocks its event loop. `HostWatch` counts its own rounds, because
   * the messages of the process wait while the node itself is suspended.
   */
  silentMs = 0
  /** The process does not end when its only worker leaves, because the worker may come back. */
  staysWhenEmpty = false
  /** It gets no workers: it loads its modules, or its workers are leaving so that it can end. */
  isLoading = false
  isEmptying = false
  /** Workers that were sent here since its last report. */
  sentSince = 0
  readonly loopMean = new LoopMean()
  rehearsing = false
  /** One of its classes is of `workerFromNode`. */
  hasApplication = false
  /** A move waits for that application to load here. */
  isLoadingApplication = false
  /** How the last load of an application has ended. */
  applicationLoad: ApplicationLoad | undefined
  /** The id of its process group. 0: it has none of its own. */
  #group = 0
  readonly #hasOwnGroup: boolean
  /** As of its last report. */
  slowTurns: readonly SlowTurns[] = []
  /** The process crashed because of the code in it, or had to be killed because of it. */
  crashed = false
  /** It was killed because a turn blocked it beyond every time limit. */
  wasBlocked = false
  /** The worker that blocks the process. Undefined: none, or it is not known yet. */
  blocker: string | undefined
  #unanswered = 0
  /** `silentMs` at the last sign of life from the thread that answers `askBlocker`, or at the first question. */
  #heardMs = SILENT_MS
  /** The worker whose code ran when the process ended: the `blocker`, or one that the process was told to `record`. */
  running: string | undefined
  readonly #log: Logger
  readonly #events: HostEvents
  readonly #recordFile: number | undefined
  /** No worker is or was in the process, or is about to come. */
  unused = true
  #readLeaseMs: number | undefined
  readonly #versions = new Map<string, Promise<number>>()
  /** The last answers of `classVersion`, for the time when the process no longer answers. */
  readonly knownVersions = new Map<string, number>()
  /** Each class has loaded, or has failed to load. */
  hasLoaded = false
  /** The names of the workers that are moving here. */
  readonly #arriving = new Set<string>()
  /** The epochs of the workers that are being opened here, by name. */
  readonly #opening = new Map<string, number>()
  #classes: readonly string[]
  readonly #heapBytesMax: number
  /** The memory of the workers that have left since the last full collection. It is garbage. */
  #departedBytes = 0
  readonly #oomKillsBefore = oomKills()
  stats: HostTotals = NO_TOTALS
  /** What the host has reported about each worker. */
  readonly workers: WorkerView

  constructor(deps: StartDeps, init: HostInit, events: HostEvents) {
    const image = deps.images.of(init.generation)
    const recordFile = deps.images.openScratchFile()
    super(deps, init.generation, {
      role: 'host',
      entry: entryUrl('host/main.ts'),
      execArgv: hostFlags(init.memoryMb),
      detached: init.hasOwnGroup === true,
      files: [image, recordFile, 'pipe'],
      setup: init.setup,
      onMessage: () => this.#heard(),
      onExit: (how, ranMs, signal) => this.#down(how, ranMs, signal),
    })
    this.id = init.setup.host
    this.onlyWorker = init.onlyWorker
    this.#hasOwnGroup = init.hasOwnGroup === true
    this.#classes = init.setup.classes.map(([name]) => name)
    this.#heapBytesMax = Math.round(HEAP_USABLE * init.memoryMb * 2 ** 20)
    this.#log = deps.log
    this.#events = events
    this.workers = new WorkerView(deps.world.clock.nowMs, () => ({
      heapBytes: Math.max(0, this.stats.heapBytes - this.#departedBytes),
      ...(init.onlyWorker && { ownBytes: this.stats.memoryBytes }),
    }))
    this.#recordFile = recordFile
    this.ipc.serve<Omit<ServedToHost, 'ready'>>({
      resolve: ({ id, suspect }) => events.resolve(id, suspect),
      reserve: ({ id, from, stateBytes, isMove }) => {
        this.#markUsed()
        if (isMove) this.#arriving.add(formatWorkerId(id))
        return events.reserve(this, id, from, stateBytes)
      },
      'move-ended': ({ id }) => void this.#arriving.delete(formatWorkerId(id)),
      arrived: ({ id, epoch }) => events.arrived(this, id, epoch),
      claimed: ({ workers }) => events.claimed(this, workers),
      gone: ({ id, owner, why }) => {
        // `open` itself fences an older instance.
        if (why !== 'fenced') this.#endOpening(id)
        this.#departedBytes += this.workers.get(formatWorkerId(id))?.memoryBytes ?? 0
        this.workers.gone(id)
        events.gone(this, id, owner, why)
      },
      stats: ({ stats, samples, slowTurns = [], unloaded }) => {
        if (stats.collections !== this.stats.collections) this.#departedBytes = 0
        this.stats = stats
        this.sentSince = 0
        this.loopMean.add(stats.loop, deps.world.clock.nowMs())
        this.unloaded = unloaded
        this.workers.update(stats.changed)
        this.slowTurns = slowTurns
        deps.onSlowTurns?.(init.generation, slowTurns)
        if (samples) events.sampled?.(this, samples)
      },
      'store-trouble': ({ trouble }) => events.storeTrouble(trouble),
      cut: ({ count, why }) => deps.onCut?.(count, why),
      application: ({ isLoading }) => {
        this.hasApplication = true
        this.isLoadingApplication = isLoading
      },
      'application-load': (load) => {
        this.applicationLoad = load
        events.applicationLoad?.(load)
      },
      'application-closed': () => {
        this.crashed = true
      },
      limit: addLimitCount,
      turns: ({ tallies }) => deps.onTurns?.(init.generation, tallies),
      printed: ({ lines }) => events.printed(lines),
    })
  }

  get reportedResponses(): number {
    return this.stats.responses
  }

  get heap(): MemoryUse {
    const memoryBytes = Math.max(0, this.stats.liveHeapBytes - this.#departedBytes)
    return { memoryBytes, memoryBytesMax: this.#heapBytesMax }
  }

  get loop(): number {
    return this.isSilent ? 1 : this.loopMean.value
  }

  get awake(): number {
    return this.stats.awake + this.sentSince
  }

  get awaitsApplication(): boolean {
    return this.hasApplication && this.applicationLoad === undefined
  }

  get isSilent(): boolean {
    return this.silentMs >= SILENT_MS
  }

  /** Whether a move of the worker to this process is under way. */
  isArriving(id: WorkerId): boolean {
    return this.port !== 0 && this.#arriving.has(formatWorkerId(id))
  }

  override async start(lowMs?: number): Promise<void> {
    await super.start(lowMs)
    if (this.#hasOwnGroup) this.#group = this.pid
    this.silentMs = 0
    this.pipe
      ?.on('error', () => undefined)
      .on('data', (lines) => {
        this.#heardMs = Math.max(this.silentMs, SILENT_MS)
        const name = String(lines).split('\n').slice(0, -1).findLast(Boolean)
        // The worker may have gone on since.
        if (name === undefined || !this.isSilent) return
        this.blocker = name
        this.#unanswered = 0
      })
  }

  /**
   * Asks which worker blocks the process now: another one may have followed the last. Another thread of it answers,
   * unless code outside of V8 runs.
   */
  askBlocker(): void {
    if (++this.#unanswered > UNANSWERED_MAX) this.blocker = undefined
    this.pipe?.write('?')
  }

  /**
   * No thread of the silent process runs, so no worker is to blame: a signal, a debugger or a lack of memory has stopped
   * it.
   */
  get isStopped(): boolean {
    return this.silentMs - this.#heardMs >= STOPPED_MS
  }

  /** Announces that the worker is being claimed from an owner that is gone. `open` follows. */
  expect(id: WorkerId): void {
    this.#markUsed()
    this.tell('expect', { id })
  }

  /** If a worker's departure is read together with the answer to `open`, the departure is handled before that answer. */
  #endOpening(id: WorkerId): void {
    const epoch = this.#opening.get(formatWorkerId(id))
    if (epoch === undefined) return
    this.#opening.delete(formatWorkerId(id))
    this.#events.arrived(this, id, epoch)
  }

  /** False: the worker has already left again. Throws `ARIES_E_HOST_SILENT`: then the worker must be claimed again. */
  async open(worker: WorkerToOpen): Promise<boolean> {
    const { id, epoch } = worker
    const name = formatWorkerId(id)
    this.#markUsed()
    this.#opening.set(name, epoch)
    try {
      await this.call('open', worker)
      return this.#opening.delete(name)
    } catch (error) {
      this.#opening.delete(name)
      // If the process resumes, it finds this message behind the request to open the worker.
      if (isSilent(error)) void this.call('forget', { id, epoch: epoch + 1 }).catch(() => undefined)
      throw error
    }
  }

  /**
   * Rejects the calls that the opening of a worker waits for, so that other processes may open it. Nothing of that worker
   * runs before their answers.
   */
  giveUpOpening(): void {
    this.ipc.abandon(['open', 'version', 'claim-none'], silent())
  }

  /** Closes the only worker of this process if it is asleep. */
  closeSleeper(): void {
    const figures = this.onlyWorker && this.workers.get(formatWorkerId(this.onlyWorker))
    if (!this.onlyWorker || !figures?.asleep || figures.sessions > 0) return
    void this.call('close', { id: this.onlyWorker }).catch(() => undefined)
  }

  /** The version of a class in this process. Throws what `ClassLoader.load` throws. */
  classVersion(name: string): Promise<number> {
    let version = this.#versions.get(name)
    if (!version) {
      version = this.call('version', { class: name })
      this.#versions.set(name, version)
      version.then(
        (known) => this.knownVersions.set(name, known),
        () => this.#versions.delete(name),
      )
    }
    return version
  }

  /** Loads every class now. Rejects with the error of the first one that does not load. */
  async load(): Promise<void> {
    await this.call('load').finally(() => {
      this.hasLoaded = true
    })
    this.loopMean.restart()
    // Each claim names the version. After a failover nobody should wait for it.
    for (const name of this.#classes) this.classVersion(name).catch(() => undefined)
  }

  /** Has the process record whose code runs, for `forMs`. */
  record(forMs: number): void {
    if (this.#recordFile !== undefined) this.tell('record', { forMs })
  }

  /** Rehearses requests in a spare process: see `src/host/rehearsal.ts`. */
  async rehearse(): Promise<void> {
    this.rehearsing = true
    // An error here means that the process has ended.
    await this.call('rehearse').catch(() => undefined)
    this.rehearsing = false
  }

  /** Sends changed routes to the process. */
  declare(classes: Config['classes']): void {
    this.#versions.clear()
    this.loadOutcome.forget()
    this.#classes = [...classes.keys()]
    this.tell('declare', { classes: [...classes] })
  }

  /** Confirms that the incarnation held at `atMs` (`ReadLease`). `mayClaim`: it may claim new workers. */
  renewReadLease(atMs: number, mayClaim = false, drawingTrial?: string): void {
    this.#readLeaseMs = atMs
    if (!this.unused || this.rehearsing) this.tell('read-lease', { atMs, mayClaim, drawingTrial })
  }

  /** The process claims no new workers for now. Resolves when those that it has claimed are known here. */
  async claimNone(): Promise<void> {
    if (this.unused) return
    await this.call('claim-none').catch(() => undefined)
  }

  #markUsed(): void {
    if (!this.unused) return
    this.unused = false
    if (this.#readLeaseMs !== undefined) this.renewReadLease(this.#readLeaseMs)
  }

  #heard(): void {
    this.silentMs = 0
    this.#heardMs = SILENT_MS
    this.blocker = undefined
  }

  #readRecord(): string | undefined {
    if (this.#recordFile === undefined) return undefined
    // The latest entry is at the start, up to a zero byte. Remains of longer ones follow.
    const [running] = readFileSync(this.#recordFile, 'utf8').split('\0')
    closeSync(this.#recordFile)
    return running || undefined
  }

  #down(how: string, ranMs: number, signal: NodeJS.Signals | null): void {
    if (this.#group !== 0 && this.hasApplication) signalGroup(this.#group, 'SIGKILL')
    const hasExited = signal === null && this.hasApplication && !this.retiring
    this.crashed ||= CRASHES.has(signal) || (hasExited && this.onlyWorker !== undefined)
    // V8 aborts when the heap is full. Only its output tells that from an abort of native code.
    if (signal === 'SIGABRT') {
      limitReached(
        'host.memoryMb',
        'a host process aborted: its heap was full, or native code failed',
      )
    }
    if (signal === 'SIGKILL' && !this.retiring && oomKills() > this.#oomKillsBefore) {
      this.crashed = true
      limitReached('fixed.memory', 'the kernel killed a host process for lack of memory')
    }
    this.stats = NO_TOTALS
    this.running = this.#readRecord() ?? this.blocker
    this.#log.debug({ host: this.id, how }, 'host down')
    this.#events.down(this, how, ranMs)
    this.workers.clear()
  }
}

/** The process that should open the worker does not respond. */
export function isSilent(error: unknown): error is AriesError {
  return error instanceof AriesError && error.code === 'ARIES_E_HOST_SILENT'
}

export function silent(): AriesError {
  return new AriesError(
    'ARIES_E_HOST_SILENT',
    'the host process does not answer; a worker may be blocking it',
  )
}
