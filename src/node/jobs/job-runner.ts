import { entryUrl } from '../../base/child-process.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { machineMs } from '../../base/machine-clock.ts'
import { signalGroup } from '../../base/signals.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { JobUsage } from '../../wire/job.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import { Child } from '../processes/child.ts'
import type { JobEnd, JobStart, KeeperSetup, ServedToKeeper } from './keeper/keeper-ipc.ts'
import type { KeeperMethods } from './keeper/main.ts'

const SHUTDOWN_MS = 1_000

/** A job has ended. `known`: whether it is known how. */
type Ended = (id: string, end: JobEnd, known: boolean) => void

interface RunningJob {
  pid: number
  usage: JobUsage | undefined
  kill: TimerHandle | undefined
  inputTaken: ((open: boolean) => void) | undefined
  /** Signals that arrived before the process was started. */
  readonly earlySignals: NodeJS.Signals[]
}

/** Runs a node's jobs in processes of the keeper, which is started with the first job. */
export class JobRunner {
  readonly #deps: { log: Logger; world: World }
  readonly #setup: KeeperSetup
  readonly #onEnded: Ended
  readonly #jobs = new Map<string, RunningJob>()
  #keeper: Child<KeeperMethods> | undefined
  #keeperStart: Promise<void> | undefined
  #leaseUntilMs = 0

  constructor(deps: { log: Logger; world: World }, setup: KeeperSetup, onEnded: Ended) {
    this.#deps = deps
    this.#setup = setup
    this.#onEnded = onEnded
  }

  get infos(): ProcessInfo[] {
    const pid = this.#keeper?.pid ?? 0
    return pid === 0 ? [] : [{ role: 'keeper', pid, port: 0, generation: 1, restarts: 0 }]
  }

  /** The current resource use of a job. Undefined before the first measurement. */
  usage(id: string): JobUsage | undefined {
    return this.#jobs.get(id)?.usage
  }

  /** The resource use of the jobs that have been measured. */
  get usages(): JobUsage[] {
    return [...this.#jobs.values()].flatMap(({ usage }) => usage ?? [])
  }

  async start(job: JobStart): Promise<void> {
    const { id } = job
    this.#jobs.set(id, {
      pid: 0,
      usage: undefined,
      kill: undefined,
      inputTaken: undefined,
      earlySignals: [],
    })
    try {
      this.#keeperStart ??= this.#startKeeper()
      await this.#keeperStart
      this.#tellLease()
      this.#keeper?.tell('start', { job })
    } catch (error) {
      this.#keeperStart = undefined
      const why = `it could not be started: ${(error as Error).message}`
      this.#ended(id, { exitCode: null, signal: null, why })
    }
  }

  /** The rest of the lease. At its end the keeper ends the jobs that other nodes may run again. */
  get leaseMs(): number {
    return Math.max(0, this.#leaseUntilMs - machineMs())
  }

  /** See `OutputLog`. */
  read(id: string, at: number): void {
    this.#keeper?.tell('read', { id, at })
  }

  /** See `Jobs.onLeaseExtended`. */
  extended(leftMs: number): void {
    this.#leaseUntilMs = machineMs() + leftMs
    this.#tellLease()
  }

  signal(id: string, signal: NodeJS.Signals): void {
    const job = this.#jobs.get(id)
    if (job?.pid === 0) job.earlySignals.push(signal)
    else this.#keeper?.tell('signal', { id, signal })
  }

  /** Asks the job to end, and kills it after `graceMs`. */
  end(id: string, graceMs: number): void {
    const job = this.#jobs.get(id)
    if (!job || job.kill) return
    this.signal(id, 'SIGTERM')
    job.kill = this.#deps.world.clock.after(graceMs, () => this.signal(id, 'SIGKILL'))
  }

  /** Sends standard input, or its end. Resolves when the job has taken it, with whether more may come. */
  async input(id: string, bytes: Uint8Array | undefined): Promise<boolean> {
    // The keeper knows no job while it starts. It receives `start` first.
    await this.#keeperStart?.catch(() => undefined)
    const job = this.#jobs.get(id)
    if (!job || !this.#keeper) return false
    const taken = Promise.withResolvers<boolean>()
    job.inputTaken = taken.resolve
    this.#keeper.tell('input', { id, bytes })
    return taken.promise
  }

  /** Ends the keeper, and with it every remaining job. */
  async stop(): Promise<void> {
    await this.#keeper?.stop(SHUTDOWN_MS)
  }

  #tellLease(): void {
    this.#keeper?.tell('lease', { leftMs: this.leaseMs })
  }

  async #startKeeper(): Promise<void> {
    const keeper = new Child<KeeperMethods>(this.#deps, {
      role: 'keeper',
      entry: entryUrl('node/jobs/keeper/main.ts'),
      detached: true,
      setup: this.#setup,
      onExit: (how) => this.#down(how),
    })
    keeper.ipc.serve<Omit<ServedToKeeper, 'ready'>>({
      started: ({ id, pid }) => {
        const job = this.#jobs.get(id)
        if (!job) return
        job.pid = pid
        for (const signal of job.earlySignals) this.signal(id, signal)
      },
      taken: ({ id, open }) => this.#jobs.get(id)?.inputTaken?.(open),
      usage: ({ usage }) => {
        for (const each of usage) {
          const job = this.#jobs.get(each.id)
          if (job) job.usage = each
        }
      },
      limit: addLimitCount,
      ended: ({ id, end, fenced }) => this.#ended(id, end, !fenced),
    })
    this.#keeper = keeper
    await keeper.start()
  }

  #ended(id: string, end: JobEnd, known = true): void {
    const job = this.#jobs.get(id)
    if (!job) return
    this.#jobs.delete(id)
    job.kill?.cancel()
    job.inputTaken?.(false)
    this.#onEnded(id, end, known)
  }

  /** Without the keeper nothing records the output of its jobs, so they are killed. */
  #down(how: string): void {
    this.#keeper = undefined
    this.#keeperStart = undefined
    for (const [id, { pid }] of this.#jobs) {
      if (pid !== 0) signalGroup(pid, 'SIGKILL')
      const why = `it was killed because its keeper process, which runs the jobs of the node, ${how}`
      this.#ended(id, { exitCode: null, signal: null, why }, false)
    }
  }
}
