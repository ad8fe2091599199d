import { closeSync, readFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { availableParallelism } from 'node:os'
import type { CommandCall, CommandParams } from '../../admin/operations.ts'
import { entryUrl, SEMI_SPACE_MB } from '../../base/child-process.ts'
import { AriesError, fromBody, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import { answerResolve, type ResolveOwner } from '../../host/calls/ipc-requests.ts'
import type { Answer, FromHost, HostSetup, HostStats, ToHost } from '../../host/control/ipc.ts'
import type { LastTurn } from '../../host/worker/state-reader.ts'
import type { StoreTrouble } from '../../store/store.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import type { PrintedLine } from '../../wire/printed.ts'
import type { MoveReport } from '../../wire/rpc.ts'
import { Child } from './child.ts'
import type { StartDeps } from './code-images.ts'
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
  requests: 0,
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
export function hostFlags(memoryMb: number): string[] {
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
  readonly down: (host: HostClient, how: string, ranMs: number) => void
  /** See `Store.onTrouble`. */
  readonly storeTrouble: (trouble: StoreTrouble) => void
  /** A worker in the process calls another worker and needs its owner. */
  readonly resolve: ResolveOwner
  /** The code of authors in the process printed something. */
  readonly printed: (lines: readonly PrintedLine[]) => void
  /** Whether this worker may come. Undefined: yes; otherwise why not. */
  readonly reserve: (
    host: HostClient,
    id: WorkerId,
    from: string,
    stateBytes: number,
  ) => string | undefined
  readonly arrived: (host: HostClient, id: WorkerId, epoch: number) => void
  /** The process has claimed new workers by itself. */
  readonly claimed: (
    host: HostClient,
    workers: Extract<FromHost, { type: 'claimed' }>['workers'],
  ) => void
  readonly gone: (
    host: HostClient,
    id: WorkerId,
    owner: OwnerAddress | undefined,
    why: Extract<FromHost, { type: 'gone' }>['why'],
  ) => void
}

interface HostInit {
  readonly setup: HostSetup
  /** The generation of the code that it loads, counted from 1; see `Hosts`. */
  readonly generation: number
  /** See `CodeImages`. */
  readonly image: number | undefined
  readonly memoryMb: number
  /** The only worker that may run in the process. Undefined: the process is shared. */
  readonly onlyWorker?: WorkerId
}

/** A message that the process answers. */
type Call = ToHost extends infer M ? (M extends { call: number } ? Omit<M, 'call'> : never) : never

type Waiting = {
  readonly resolve: (result: Answer) => void
  readonly reject: (error: AriesError) => void
  /** The call is needed to open a worker, and nothing of that worker runs before the answer. */
  readonly opens: boolean
}

/** The control loop's side of one host process: calls, events and the latest statistics. */
export class HostClient {
  readonly id: number
  readonly generation: number
  /** The only worker that may run in the process. Undefined: the process is shared. */
  readonly onlyWorker: WorkerId | undefined
  /**
   * How long the process has sent nothing: then a worker blocks its event loop. `HostWatch` counts its own rounds, because
   * the messages of the process wait while the node itself is suspended.
   */
  silentMs = 0
  /** The process is about to end, and no more workers are opened in it. */
  retiring = false
  /** The process does not end when its only worker leaves, because the worker may come back. */
  staysWhenEmpty = false
  rehearsing = false
  /** The process crashed because of the code in it, or had to be killed because of it. */
  crashed = false
  /** The worker that blocks the process. Undefined: none, or it is not known yet. */
  blocker: string | undefined
  #unanswered = 0
  /** `silentMs` at the last sign of life from the thread that answers `askBlocker`, or at the first question. */
  #heardMs = SILENT_MS
  /** The worker whose code ran when the process ended: the `blocker`, or one that the process was told to `record`. */
  running: string | undefined
  readonly #log: Logger
  readonly #events: HostEvents
  readonly #child: Child<ToHost, FromHost>
  readonly #recordFile: number | undefined
  readonly #waiting = new Map<number, Waiting>()
  #calls = 0
  /** No worker is or was in the process, or is about to come. */
  unused = true
  #readLeaseMs: number | undefined
  readonly #versions = new Map<string, Promise<number>>()
  #classes: readonly string[]
  stats: HostTotals = NO_TOTALS
  /** Why classes do not load in the process. */
  unloaded: readonly string[] = []
  /** What the host has reported about each worker. */
  readonly workers: WorkerView

  constructor(deps: StartDeps, init: HostInit, events: HostEvents) {
    this.id = init.setup.host
    this.generation = init.generation
    this.onlyWorker = init.onlyWorker
    this.#classes = init.setup.classes.map(([name]) => name)
    this.#log = deps.log
    this.#events = events
    this.workers = new WorkerView(deps.world.clock.nowMs, () => ({
      heapBytes: this.stats.heapBytes,
      ...(init.onlyWorker && { ownBytes: this.stats.memoryBytes }),
    }))
    this.#recordFile = deps.images.openScratchFile()
    this.#child = new Child<ToHost, FromHost>(
      deps,
      {
        role: 'host',
        entry: entryUrl('host/main.ts'),
        execArgv: hostFlags(init.memoryMb),
        files: [init.image, this.#recordFile, 'pipe'],
        setup: { type: 'setup', setup: init.setup },
      },
      {
        message: (message) => this.#onMessage(message),
        down: (how, ranMs, signal) => {
          this.crashed ||= CRASHES.has(signal)
          this.#down(how, ranMs)
        },
      },
    )
  }

  /** 0 while it does not listen. */
  get port(): number {
    return this.#child.port
  }

  get pid(): number {
    return this.#child.pid
  }

  /** True while the process listens and is not about to end. */
  get isUsable(): boolean {
    return this.port !== 0 && !this.retiring
  }

  get isSilent(): boolean {
    return this.silentMs >= SILENT_MS
  }

  tell(message: ToHost): void {
    this.#child.send(message)
  }

  /** Resolves when the process listens, and rejects when it does not. */
  async start(): Promise<void> {
    await this.#child.start()
    this.silentMs = 0
    this.#child.pipe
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
    this.#child.pipe?.write('?')
  }

  /**
   * No thread of the silent process runs, so no worker is to blame: a signal, a debugger or a lack of memory has stopped
   * it. Unknown for the process of a single worker, which has no thread that answers.
   */
  get isStopped(): boolean {
    return this.onlyWorker === undefined && this.silentMs - this.#heardMs >= STOPPED_MS
  }

  /** `keepsSessions`: keeps the sessions of its workers for the next host that opens them. */
  stop(graceMs: number, keepsSessions = false): Promise<void> {
    return this.#child.stop({ type: 'shutdown', keepsSessions }, graceMs)
  }

  /** Passes on a connection that was made while the process did not run. */
  accept(socket: Socket): void {
    this.#child.send({ type: 'connection' }, socket)
  }

  /** Ends the process at once. */
  kill(): void {
    this.#child.kill()
  }

  /** Announces that the worker is being claimed from an owner that is gone. `open` follows. */
  expect(id: WorkerId): void {
    this.#markUsed()
    this.#child.send({ type: 'expect', id })
  }

  /** `from`: the last turn of a previous owner. Throws `ARIES_E_HOST_SILENT`: then the worker must be claimed again. */
  async open(id: WorkerId, epoch: number, from?: LastTurn): Promise<void> {
    this.#markUsed()
    try {
      await this.#call({ type: 'open', id, epoch, from }, true)
    } catch (error) {
      // If the process resumes, it finds this message behind the request to open the worker.
      if (isSilent(error)) void this.forget(id, epoch + 1).catch(() => undefined)
      throw error
    }
  }

  /** Rejects the pending opens of a silent process, so that other processes may open the workers. */
  giveUpOpening(): void {
    for (const [call, { opens, reject }] of this.#waiting) {
      if (!opens) continue
      this.#waiting.delete(call)
      reject(silent())
    }
  }

  /** Closes the worker after its last turn has run and is committed. */
  async close(id: WorkerId): Promise<void> {
    await this.#call({ type: 'close', id })
  }

  /** Closes the only worker of this process if it is asleep. */
  closeSleeper(): void {
    const figures = this.onlyWorker && this.workers.get(formatWorkerId(this.onlyWorker))
    if (!this.onlyWorker || !figures?.asleep || figures.sessions > 0) return
    void this.close(this.onlyWorker).catch(() => undefined)
  }

  /** The version of a class in this process. Throws what `ClassLoader.load` throws. */
  classVersion(name: string): Promise<number> {
    let version = this.#versions.get(name)
    if (!version) {
      version = this.#call({ type: 'version', class: name }, true) as Promise<number>
      this.#versions.set(name, version)
      version.catch(() => this.#versions.delete(name))
    }
    return version
  }

  async schemaOf(name: string): Promise<readonly string[]> {
    const schema = await this.#call({ type: 'schema', class: name })
    return schema as readonly string[]
  }

  async command(name: CommandCall, params: CommandParams): Promise<void> {
    await this.#call({ type: 'command', name, params })
  }

  async forget(id: WorkerId, epoch: number): Promise<void> {
    await this.#call({ type: 'forget', id, epoch })
  }

  /** `awaitsTurn`: waits for the current turn even when it runs longer than `move.turnBudgetMs`. */
  async move(
    id: WorkerId,
    to: { node: string; host: string; port: number },
    awaitsTurn: boolean,
  ): Promise<MoveReport> {
    const report = await this.#call({ type: 'move', id, to, awaitsTurn })
    return report as MoveReport
  }

  /**
   * Tries a worker that a move brings. Resolves when it has started, or with the error. Nothing else runs in it until
   * it moves or is `release`d. `schema`: that of its present code.
   */
  trial(id: WorkerId, schema: readonly string[]): Promise<AriesError | undefined> {
    const trial = this.#call({ type: 'trial', id, schema })
    return trial.then(() => undefined, toAriesError)
  }

  /** Ends the trial of the worker: it stays. */
  release(id: WorkerId): void {
    this.#child.send({ type: 'release', id })
  }

  /** Loads every class now. Rejects with the error of the first one that does not load. */
  async load(): Promise<void> {
    await this.#call({ type: 'load' })
    // Each claim names the version. After a failover nobody should wait for it.
    for (const name of this.#classes) this.classVersion(name).catch(() => undefined)
  }

  /** Rejects if a class finds that its new code does not fit the stored data. */
  async checkDeploy(): Promise<void> {
    await this.#call({ type: 'check-deploy' })
  }

  /** Has the process record whose code runs, for `forMs`. */
  record(forMs: number): void {
    if (this.#recordFile !== undefined) this.#child.send({ type: 'record', forMs })
  }

  /** Rehearses requests in a spare process: see `src/host/rehearsal.ts`. */
  async rehearse(): Promise<void> {
    this.rehearsing = true
    // An error here means that the process has ended.
    await this.#call({ type: 'rehearse' }).catch(() => undefined)
    this.rehearsing = false
  }

  /** Resolves when the process sends and accepts these tokens, or is gone. */
  async setTokens(tokens: MemberCredentials): Promise<void> {
    // A process that does not listen yet gets the tokens before its first request.
    if (this.port === 0) this.#child.send({ type: 'tokens', call: 0, tokens })
    else await this.#call({ type: 'tokens', tokens }).catch(() => undefined)
  }

  /** Sends changed routes to the process. */
  declare(classes: Config['classes']): void {
    this.#versions.clear()
    this.#classes = [...classes.keys()]
    this.#child.send({ type: 'declare', classes: [...classes] })
  }

  /** Confirms that the incarnation held at `atMs` (`ReadLease`). `mayClaim`: it may claim new workers. */
  renewReadLease(atMs: number, mayClaim = false): void {
    this.#readLeaseMs = atMs
    if (!this.unused || this.rehearsing) this.#child.send({ type: 'read-lease', atMs, mayClaim })
  }

  /** The process claims no new workers for now. Resolves when those that it has claimed are known here. */
  async claimNone(): Promise<void> {
    if (this.unused) return
    await this.#call({ type: 'claim-none' }, true).catch(() => undefined)
  }

  #markUsed(): void {
    if (!this.unused) return
    this.unused = false
    if (this.#readLeaseMs !== undefined) this.renewReadLease(this.#readLeaseMs)
  }

  #call(message: Call, opens = false): Promise<Answer> {
    if (this.#child.port === 0) {
      return Promise.reject(
        new AriesError('ARIES_E_NO_TARGET', 'the host process of the node is restarting'),
      )
    }
    const call = ++this.#calls
    return new Promise((resolve, reject) => {
      this.#waiting.set(call, { resolve, reject, opens })
      this.#child.send({ ...message, call })
    })
  }

  #onMessage(message: FromHost): void {
    this.silentMs = 0
    this.#heardMs = SILENT_MS
    this.blocker = undefined
    switch (message.type) {
      case 'answer':
        this.#settle(message.call)?.resolve(message.result)
        break
      case 'failed':
        this.#settle(message.call)?.reject(
          fromBody(message.error) ?? new AriesError('ARIES_E_INTERNAL', 'the host failed'),
        )
        break
      case 'reserve':
        this.#markUsed()
        this.#child.send({
          type: 'reserved',
          call: message.call,
          refusal: this.#events.reserve(this, message.id, message.from, message.stateBytes),
        })
        break
      case 'resolve':
        void answerResolve(this.#events.resolve, message).then((answer) => this.#child.send(answer))
        break
      case 'arrived':
        this.#events.arrived(this, message.id, message.epoch)
        break
      case 'claimed':
        this.#events.claimed(this, message.workers)
        break
      case 'gone':
        this.workers.gone(message.id)
        this.#events.gone(this, message.id, message.owner, message.why)
        break
      case 'stats':
        this.stats = message.stats
        this.unloaded = message.unloaded
        this.workers.update(message.stats.changed)
        break
      case 'store-trouble':
        this.#events.storeTrouble(message.trouble)
        break
      case 'printed':
        this.#events.printed(message.lines)
        break
      case 'ready':
        break
    }
  }

  #settle(call: number): Waiting | undefined {
    const waiting = this.#waiting.get(call)
    this.#waiting.delete(call)
    return waiting
  }

  #readRecord(): string | undefined {
    if (this.#recordFile === undefined) return undefined
    // The latest entry is at the start, up to a zero byte. Remains of longer ones follow.
    const [running] = readFileSync(this.#recordFile, 'utf8').split('\0')
    closeSync(this.#recordFile)
    return running || undefined
  }

  #down(how: string, ranMs: number): void {
    this.stats = NO_TOTALS
    this.running = this.#readRecord() ?? this.blocker
    for (const waiting of this.#waiting.values()) {
      waiting.reject(new AriesError('ARIES_E_NO_TARGET', `the host process ${how}`))
    }
    this.#waiting.clear()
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
  return new AriesError('ARIES_E_HOST_SILENT', 'the host process does not answer')
}
