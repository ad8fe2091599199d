/** The control loop's side of the relay, which is started with the first copy or job. */
import { entryUrl } from '../../base/child-process.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { ListenPlace } from '../../base/listen.ts'
import type { Logger } from '../../base/log.ts'
import { machineMs } from '../../base/machine-clock.ts'
import { sleep, type World } from '../../base/world.ts'
import { ProcessTree } from '../../programs/process-tree.ts'
import { processEntry } from '../../programs/processes.ts'
import type { ProgramUsage } from '../../programs/program.ts'
import type { PrintedLine } from '../../wire/printed.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import { Child } from '../processes/child.ts'
import type { RelayMethods } from './relay/main.ts'
import type {
  CopyEvents,
  CopyStart,
  JobEvents,
  JobStart,
  ServedToRelay,
} from './relay/relay-ipc.ts'

const SHUTDOWN_MS = 1_000
/** After so many seconds without a message, the relay is replaced. That kills its programs, so a slow relay gets long. */
const SILENT_SECONDS_MAX = { stopped: 5, other: 120 }

interface RelayProcessDeps {
  readonly log: Logger
  readonly world: World
  /** Absent on a node that runs only jobs. */
  readonly copies?: {
    readonly place: ListenPlace
    readonly tokens: () => MemberCredentials
    readonly onPrinted: (lines: readonly PrintedLine[]) => void
  }
}

interface Run {
  readonly events: Partial<Record<keyof CopyEvents, (params: never) => void>>
  /** The relay has ended in this way, and has taken the program with it. */
  readonly onLost: (why: string) => void
  pid?: number | undefined
  onShown?: ((bytes: Uint8Array) => Promise<void>) | undefined
}

/** Runs the processes of copies. */
export type CopyRunner = Pick<RelayProcess, 'port' | 'usageOf' | 'start' | 'stop' | 'kill'>

export class RelayProcess {
  /** 0 while the relay does not listen. */
  port = 0
  readonly #deps: RelayProcessDeps
  readonly #runs = new Map<string, Run>()
  #child: Child<RelayMethods> | undefined
  #usages: ReadonlyMap<string, ProgramUsage | undefined> = new Map()
  #restarts = 0
  #silentSeconds = 0
  #leaseUntilMs = 0

  constructor(deps: RelayProcessDeps) {
    this.#deps = deps
  }

  get infos(): ProcessInfo[] {
    const [pid, port] = [this.#child?.pid, this.port]
    return pid ? [{ role: 'relay', pid, port, generation: 1, restarts: this.#restarts }] : []
  }

  /** The rest of the node's lease. At its end, the relay kills the jobs and copies that need it. */
  get leaseMs(): number {
    return Math.max(0, this.#leaseUntilMs - machineMs())
  }

  extendLease(leftMs: number): void {
    this.#leaseUntilMs = machineMs() + leftMs
    this.#child?.tell('lease', { untilMs: this.#leaseUntilMs })
  }

  /** Undefined before the first measurement. */
  usageOf(id: string): ProgramUsage | undefined {
    return this.#usages.get(id)
  }

  /** `events.gone` always follows, but never during this call. */
  start(copy: CopyStart, events: CopyEvents): void {
    const { id } = copy
    const { place, tokens } = this.#deps.copies!
    const child = this.#add(id, events, (how) => {
      events.failed({ id, end: { how, output: '', wasKilled: true } })
      events.gone({ id })
    })
    child.tell('tokens', { tokens: tokens() })
    child.tell('startCopy', { copy, place })
  }

  /** `gone` always follows, but never during this call. */
  startJob(job: JobStart, gone: JobEvents['gone'], onShown?: Run['onShown']): void {
    const { id } = job
    const child = this.#add(id, { gone }, (how) => {
      gone({ id, end: { exitCode: null, signal: null, why: `it ${how}` }, isKnown: false })
    })
    this.#runs.get(id)!.onShown = onShown
    child.tell('startJob', { job })
  }

  /** Gives a copy or job its stop signal, and kills it if it does not end in time. */
  stop(id: string): void {
    this.#child?.tell('stop', { id })
  }

  /** `how` completes "the copy". */
  kill(id: string, how: string): void {
    this.#child?.tell('killCopy', { id, how })
  }

  /** See `CopyStart`. */
  setNeedsLease(id: string, needsLease: boolean): void {
    this.#child?.tell('needsLease', { id, needsLease })
  }

  signal(job: string, signal: NodeJS.Signals): void {
    this.#child?.tell('signal', { id: job, signal })
  }

  /** See `OutputLog.read`. */
  read(job: string, at: number): void {
    this.#child?.tell('read', { id: job, at })
  }

  /** See `JobProcess.input`. */
  async input(job: string, bytes: Uint8Array | undefined): Promise<boolean> {
    return (await this.#child?.ipc.call('input', { id: job, bytes }).catch(() => false)) ?? false
  }

  async setTokens(tokens: MemberCredentials): Promise<void> {
    await this.#child?.ipc.call('tokens', { tokens }).catch(() => undefined)
  }

  /** Ends the relay, and with it every remaining program. */
  async close(): Promise<void> {
    await this.#child?.stop(SHUTDOWN_MS)
  }

  #add(id: string, events: Run['events'], onLost: Run['onLost']): Child<RelayMethods> {
    this.#runs.set(id, { events, onLost })
    this.#child ??= this.#startChild()
    return this.#child
  }

  #startChild(): Child<RelayMethods> {
    const child = new Child<RelayMethods>(this.#deps, {
      role: 'relay',
      entry: entryUrl('node/commands/relay/main.ts'),
      detached: true,
      setup: {},
      onMessage: () => {
        this.#silentSeconds = 0
      },
      onExit: (how) => this.#onExit(how),
    })
    child.ipc.serve<Omit<ServedToRelay, 'ready'>>({
      event: ({ name, params }) => {
        const run = this.#runs.get(params.id)
        if (run && name === 'started') run.pid = params.pid
        if (name === 'gone') this.#runs.delete(params.id)
        run?.events[name]?.(params as never)
      },
      listening: ({ port }) => {
        this.port = port
      },
      usage: ({ usages }) => {
        this.#usages = usages
      },
      printed: ({ lines }) => this.#deps.copies?.onPrinted(lines),
      shown: async ({ id, bytes }) => this.#runs.get(id)?.onShown?.(bytes),
      limit: addLimitCount,
    })
    // `onExit` reports a start that has failed.
    child.start().then(
      () => this.#watch(child),
      () => undefined,
    )
    child.tell('lease', { untilMs: this.#leaseUntilMs })
    return child
  }

  /** Counts rounds and not time, so that a pause of the whole machine is no silence. */
  async #watch(child: Child<RelayMethods>): Promise<void> {
    while (child.pid !== 0) {
      const isStopped = processEntry(child.pid)?.isStopped
      if (++this.#silentSeconds > SILENT_SECONDS_MAX[isStopped ? 'stopped' : 'other']) {
        this.#deps.log.error(
          'the relay process does not answer, so it is replaced, and its copies and jobs are killed; check whether a signal or a debugger stopped it',
        )
        return child.kill()
      }
      await sleep(this.#deps.world.clock, 1_000)
    }
  }

  #onExit(how: string): void {
    const runs = [...this.#runs.values()]
    this.#runs.clear()
    this.#child = undefined
    this.#usages = new Map()
    this.port = 0
    this.#restarts++
    // The guard of the relay does the same, but may have been killed with it.
    for (const { pid } of runs) if (pid) new ProcessTree(pid).signalAll('SIGKILL')
    for (const { onLost } of runs)
      onLost(`was killed because the relay process of the node ${how}; see the log of the node`)
  }
}
