import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { toAriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type TimerHandle, type World } from '../../base/world.ts'
import { programOf } from '../../config/command-line.ts'
import { environmentForCode } from '../../config/environment.ts'
import type { Config } from '../../config/schema.ts'
import { formatQuantity } from '../../config/text/units.ts'
import type { JobRoom } from '../../store/store.ts'
import {
  INPUT_INTERRUPTED,
  isEnding,
  type JobInfo,
  type JobUsage,
  type PushJob,
} from '../../wire/job.ts'
import type { RunInfo } from '../../wire/runs.ts'
import { readOutput } from '../commands/relay/job-output.ts'
import type { JobEnd, JobStart } from '../commands/relay/relay-ipc.ts'
import type { RelayProcess } from '../commands/relay-process.ts'
import type { Console } from './console.ts'
import type { JobModule } from './job-folders.ts'
import type { JobEntry, JobTable } from './job-table.ts'

const RETRY_MS = 500
const POLL_MS = 50
/** A job gets end of input when no client sends its input by then. `aries run` gives up earlier. */
export const INPUT_WAIT_MS = 90_000
/** How long a full log waits for a reader to connect or reconnect before it drops unread output. */
const READER_WAIT_MS = 30_000
/** At the stop of the node, how long the store may take to record the ends of the jobs. */
const RECORD_MS = 2_000
/** A job that has ended its node or its relay this often is not tried again. */
const RUNS_MAX = 5

/** The environment variables of the node that a job gets. */
const ENVIRONMENT = ['PATH', 'HOME', 'USER', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR', 'NODE_ENV']

interface OwnJob {
  readonly info: JobInfo
  readonly cwd: string
  /** Why the node ended the job, which must run again elsewhere. */
  requeue: 'drained' | 'fenced' | undefined
  /** An operator ended the job: it does not run again. */
  killed: boolean
  /** What this node did to the job. */
  why: string | undefined
  /** Ends the input if no client sends it in time. */
  inputTimer: TimerHandle | undefined
  /** Lets the log drop output if no client reads it in time. */
  readerTimer: TimerHandle | undefined
  /** Only for a job of a push or schedule: its time limit, and how it was ended. */
  limitTimer?: TimerHandle
  wasStopped?: boolean
  wasFenced?: boolean
  onEnd?: RunStart['onEnd']
}

export interface RunStart extends Pick<JobStart, 'argv' | 'cwd' | 'env' | 'printsAs'> {
  readonly timeoutMs?: number | undefined
  /** Takes the output of a console, which is not kept. */
  readonly onShown?: (bytes: Uint8Array) => Promise<void>
  /** No process of the run is left. */
  readonly onEnd?: (info: JobInfo) => void
}

interface OwnJobsDeps {
  readonly table: JobTable
  readonly relay: RelayProcess
  readonly log: Logger
  readonly world: World
}

interface OwnJobsInit {
  readonly node: string
  readonly limits: Config['jobs']
  readonly nodeEnv?: string | undefined
  /** The accepted ones of `aries env`. */
  readonly variables?: (() => Config['variables']) | undefined
}

interface OwnJobsEvents {
  /** A job has ended. */
  readonly jobEnded: () => void
  /** A job that requested this many cores starts. */
  readonly jobStarted: (cpu: number) => void
}

/** Whether a job is queued again after the death of its node or its relay. */
export function mayRunAgain({ restart, runs, drainedRuns = 0 }: JobInfo): boolean {
  return restart && runs - drainedRuns < RUNS_MAX
}

/** Whether the store has a job as running, although it cannot run any more. The store may have gone back to before the end of a job of this node. */
export function isOrphaned(
  { info, nodeGone }: JobEntry,
  node: string,
  own: Pick<OwnJobs, 'isUnsettled'>,
): boolean {
  return info.state === 'running' && (nodeGone || info.node === node) && !own.isUnsettled(info.id)
}

/** The next job of its kind may start when the lease of its node has ended. */
function endsWithLease({ isOfPush, kind }: JobInfo): boolean {
  return isOfPush === true || kind === 'schedule'
}

export function lostJob(info: JobInfo, endedMs: number): JobInfo & { readonly why: string } {
  const why = `${info.node} ended or was cut off while the job ran there`
  return { ...info, state: 'lost', endedMs, why }
}

/** A line for a shell may have secrets. */
function nameOf(kind: RunInfo['kind'], module: string): string {
  return kind === 'schedule' ? module : (programOf(module) ?? 'sh')
}

/** The jobs that run on this node, from their start until their end is in the store. */
export class OwnJobs {
  readonly #deps: OwnJobsDeps
  readonly #init: OwnJobsInit
  readonly #events: OwnJobsEvents
  /** The last job of a push as this node knows it. The store may lose its record. */
  lastOfPush: JobInfo | undefined
  /** By the id of the job, until the client has all output. */
  readonly consoles = new Map<string, Console>()
  readonly #running = new Map<string, OwnJob>()
  /** Jobs whose end is not in the store yet. */
  readonly #recording = new Map<Promise<void>, string>()
  /** Jobs that the store may have as running before they run. */
  readonly #starting = new Set<{ readonly id: string }>()
  #stopping = false
  #ended = 0

  constructor(deps: OwnJobsDeps, init: OwnJobsInit, events: OwnJobsEvents) {
    this.#deps = deps
    this.#init = init
    this.#events = events
  }

  get ids(): readonly string[] {
    return [...this.#running.keys()]
  }

  get runs(): RunInfo[] {
    return [...this.#running.values()].flatMap(({ info: { id, kind, module, startedMs } }) => {
      if (kind === undefined) return []
      const usage = this.#deps.relay.usageOf(id)
      return {
        id,
        kind,
        name: nameOf(kind, module),
        startedMs: startedMs!,
        ...(usage && { usage }),
      }
    })
  }

  /** Whether a run goes on, or is about to. */
  get hasRuns(): boolean {
    return this.runs.length > 0 || this.#starting.size > 0
  }

  get workingDirectories(): string[] {
    return Array.from(this.#running.values(), ({ cwd }) => cwd)
  }

  /** The resource use of the jobs that have been measured. */
  get usages(): JobUsage[] {
    return this.ids.flatMap((id) => {
      const usage = this.#deps.relay.usageOf(id)
      return usage ? { id, ...usage } : []
    })
  }

  get counts(): { readonly running: number; readonly ended: number } {
    return { running: this.#running.size, ended: this.#ended }
  }

  has(id: string): boolean {
    return this.#running.has(id)
  }

  /** Whether the job runs here, or its end is not in the store yet. */
  isUnsettled(id: string): boolean {
    const isStarting = [...this.#starting].some((each) => each.id === id)
    return this.has(id) || isStarting || [...this.#recording.values()].includes(id)
  }

  /** Keeps the job from counting as lost while `start` records and begins it. */
  whileStarting(id: string, start: () => Promise<void>): Promise<void> {
    const starting = { id }
    this.#starting.add(starting)
    return start().finally(() => this.#starting.delete(starting))
  }

  /** The frames that the job has written so far. */
  outputOf(id: string, from: number): AsyncIterable<Buffer> {
    return readOutput(this.#deps.world.clock, this.folder(id), { from, isLive: () => false })
  }

  /** The folder for its output. */
  folder(id: string): string {
    return join(this.#init.limits.output, this.#init.node, id)
  }

  /** What is left of `whole` when the node already uses `memoryBytes`. */
  room(whole: JobRoom, memoryBytes: number): JobRoom {
    let { cpu } = whole
    let free = whole.memoryBytes - memoryBytes
    for (const [id, { info }] of this.#running) {
      cpu -= info.cpu
      free -= Math.max(0, info.memoryBytes - (this.#deps.relay.usageOf(id)?.memoryBytes ?? 0))
    }
    return { cpu, memoryBytes: free }
  }

  /** Runs a job that the store already records as running here. */
  begin(info: JobInfo, { file, folder }: JobModule): void {
    const { id, args, restart } = info
    const argv = [process.execPath, file, ...args]
    const env = this.#environment(id)
    this.#begin(info, { argv, cwd: folder, env, needsLease: restart, sparesDaemons: true })
  }

  /** Like `begin`. */
  beginForPush(info: JobInfo, { argv, cwd, env, timeoutMs }: PushJob): void {
    const { id } = info
    this.lastOfPush = info
    const job = this.#begin(info, {
      argv,
      cwd,
      env: { ...env, ARIES_JOB: id, ARIES_NODE: this.#init.node },
      needsLease: true,
    })
    this.#limit(job, timeoutMs, 'push.beforeTimeoutMs')
  }

  /** Like `begin`. */
  beginRun(info: JobInfo, { timeoutMs, onEnd, onShown, ...start }: RunStart): void {
    const env = { ...start.env, ARIES_JOB: info.id, ARIES_NODE: this.#init.node }
    const job = this.#begin(info, { ...start, env, needsLease: endsWithLease(info) }, onShown)
    job.onEnd = onEnd
    if (timeoutMs !== undefined) this.#limit(job, timeoutMs, `schedules.${info.module}.timeoutMs`)
  }

  /** Like `kill` without a signal. Does nothing if the job was told to end before. */
  end(id: string, why: string): void {
    const job = this.#running.get(id)
    if (!job || (job.why !== undefined && job.killed)) return
    job.why = why
    this.kill(id, undefined)
  }

  #limit(job: OwnJob, timeoutMs: number, setting: string): void {
    job.limitTimer = this.#deps.world.clock.after(timeoutMs, () =>
      this.end(job.info.id, `it took over ${formatQuantity(timeoutMs, 'ms')} (${setting})`),
    )
  }

  #begin(
    info: JobInfo,
    start: Pick<JobStart, 'argv' | 'cwd' | 'env' | 'needsLease' | 'sparesDaemons' | 'printsAs'>,
    onShown?: RunStart['onShown'],
  ): OwnJob {
    const { id, attached } = info
    const input = info.input && info.runs === 1
    const why =
      info.input && !input
        ? 'its standard input was used by its first run, so it cannot run again'
        : undefined
    const job: OwnJob = {
      info,
      cwd: start.cwd,
      requeue: undefined,
      killed: false,
      why,
      inputTimer: undefined,
      readerTimer: undefined,
    }
    this.#running.set(id, job)
    if (info.attached) this.readerLeft(id)
    if (input)
      job.inputTimer = this.#deps.world.clock.after(INPUT_WAIT_MS, () => void this.feed(id, []))
    const module = info.kind
      ? nameOf(info.kind, info.module)
      : info.isOfPush
        ? info.module
        : start.argv[1]
    this.#deps.log.info({ job: id, module }, 'job started')
    const isConsole = onShown !== undefined
    this.#events.jobStarted(info.cpu)
    this.#forgetOutput(id)
    const { outputBytesMax, graceMs } = this.#init.limits
    this.#deps.relay.startJob(
      {
        ...start,
        id,
        folder: this.folder(id),
        hasInput: input || isConsole,
        isConsole,
        attached,
        outputBytesMax,
        graceMs,
      },
      ({ end, isKnown }) => this.#end(id, end, isKnown),
      onShown,
    )
    return job
  }

  /** A reader that wants the whole output has read everything before `at`. */
  hasRead(id: string, at: number): void {
    this.#running.get(id)?.readerTimer?.cancel()
    this.#deps.relay.read(id, at)
  }

  readerLeft(id: string): void {
    const job = this.#running.get(id)
    if (!job) return
    job.readerTimer?.cancel()
    job.readerTimer = this.#deps.world.clock.after(READER_WAIT_MS, () => {
      this.#deps.relay.read(id, Number.POSITIVE_INFINITY)
    })
  }

  /** Sends standard input to a job until it takes no more. False when the job does not run here. */
  async feed(
    id: string,
    pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<boolean> {
    const job = this.#running.get(id)
    if (!job) return false
    job.inputTimer?.cancel()
    try {
      for await (const piece of pieces) if (!(await this.#deps.relay.input(id, piece))) return true
    } catch {
      // A terminal that disconnects ends the input, but not the job.
      job.why ??= INPUT_INTERRUPTED
    }
    await this.#deps.relay.input(id, undefined)
    return true
  }

  /** A reader of this run's output must not see the output of an earlier run. */
  #forgetOutput(id: string): void {
    try {
      rmSync(this.folder(id), { recursive: true, force: true })
    } catch (error) {
      this.#deps.log.warn(
        { err: error, job: id },
        'the output of an earlier run of a job cannot be removed, and keeps using disk space',
      )
    }
  }

  /** An operator ends the job: with the given signal alone, or with SIGTERM followed by SIGKILL. */
  kill(id: string, signal: NodeJS.Signals | undefined): boolean {
    const job = this.#running.get(id)
    if (!job) return false
    job.killed ||= isEnding(signal)
    job.wasStopped ||= job.killed
    this.#signal(id, signal)
    return true
  }

  /** Ends the jobs that other nodes may run again once this node's lease has expired, and those of pushes and schedules. */
  fence(): void {
    for (const [id, { info }] of this.#running)
      if (info.restart || endsWithLease(info)) this.#endByNode(id, 'fenced')
  }

  /** Registers the running jobs under a new incarnation, and ends those that other nodes took over. */
  async adopt(): Promise<void> {
    for (const [id, { info }] of this.#running) {
      const entry = await this.#deps.table.find(id)
      if (entry && this.#isOfThisRun(entry, info) && (await this.#deps.table.change(entry, info)))
        continue
      const job = this.#running.get(id)
      if (job) job.why = 'it runs on another node'
      this.#deps.relay.signal(id, 'SIGKILL')
    }
  }

  /** Sends the restartable jobs elsewhere, then waits for all jobs but runs for at most `waitMs`. */
  async drain(waitMs: number, stillWanted: () => boolean): Promise<readonly string[]> {
    const untilMs = this.#deps.world.clock.nowMs() + waitMs
    for (const [id, job] of this.#running) if (job.info.restart) this.#endByNode(id, 'drained')
    const left = (): string[] => this.ids.filter((id) => !this.#running.get(id)!.info.kind)
    while (left().length > 0 && stillWanted() && this.#deps.world.clock.nowMs() < untilMs) {
      await sleep(this.#deps.world.clock, POLL_MS)
    }
    if (left().length > 0 && stillWanted()) {
      limitReached('jobs.drainMs', 'a drain stopped waiting for jobs that still run')
    }
    return left()
  }

  /** Ends all jobs on this node. */
  async stop(): Promise<void> {
    const { clock } = this.#deps.world
    for (const [id, job] of this.#running) {
      job.why = `node ${this.#init.node} was stopped`
      this.#endByNode(id, 'drained')
    }
    const untilMs = clock.nowMs() + this.#init.limits.graceMs + RECORD_MS
    while (this.#running.size > 0 && clock.nowMs() < untilMs) await sleep(clock, POLL_MS)
    await Promise.race([Promise.all(this.#recording.keys()), sleep(clock, RECORD_MS)])
    this.#stopping = true
  }

  #endByNode(id: string, why: 'drained' | 'fenced'): void {
    const job = this.#running.get(id)
    if (!job) return
    if (job.info.restart) job.requeue ??= why
    if (why === 'fenced') job.wasFenced = true
    else job.wasStopped = true
    this.#signal(id, why === 'fenced' ? 'SIGKILL' : undefined)
  }

  #signal(id: string, signal: NodeJS.Signals | undefined): void {
    if (signal) this.#deps.relay.signal(id, signal)
    else this.#deps.relay.stop(id)
  }

  #end(id: string, end: JobEnd, known: boolean): void {
    const job = this.#running.get(id)
    if (!job) return
    this.#running.delete(id)
    job.inputTimer?.cancel()
    job.readerTimer?.cancel()
    job.limitTimer?.cancel()
    this.#ended++
    this.#deps.log.info({ job: id, ...end }, 'job ended')
    const info = this.#endOf(job, end, known)
    if (this.lastOfPush?.id === id) this.lastOfPush = info
    job.onEnd?.(info)
    const writing = this.#record(job, info).finally(() => {
      this.#recording.delete(writing)
      this.#events.jobEnded()
    })
    this.#recording.set(writing, id)
  }

  #endOf(job: OwnJob, end: JobEnd, known: boolean): JobInfo {
    const { info, requeue, killed, why: done, wasStopped, wasFenced } = job
    const endedMs = this.#deps.world.clock.wallMs()
    if (endsWithLease(info) && (!known || (wasFenced && end.signal === 'SIGKILL'))) {
      const why = end.why ?? `the job was killed because ${info.node} lost its lease in the store`
      return { ...info, state: 'lost', endedMs, why }
    }
    if (!killed && (requeue || (!known && mayRunAgain(info)))) {
      const drainedRuns = (info.drainedRuns ?? 0) + (requeue === 'drained' ? 1 : 0)
      return { ...info, state: 'queued', node: null, startedMs: null, drainedRuns }
    }
    const why = end.why ?? done
    const { exitCode, signal } = end
    const state = known || killed ? 'ended' : 'lost'
    const stopped = endsWithLease(info) && wasStopped && { wasStopped }
    return {
      ...info,
      state,
      endedMs,
      exitCode,
      signal,
      ...stopped,
      ...(why !== undefined && { why }),
    }
  }

  /** Retries until the store has recorded the end, or another node has changed the job. */
  async #record({ info: before }: OwnJob, info: JobInfo): Promise<void> {
    while (!this.#stopping) {
      try {
        const entry = await this.#deps.table.find(info.id)
        if (!entry || !this.#isOfThisRun(entry, before)) return
        if (await this.#deps.table.change(entry, info)) return
      } catch (error) {
        this.#deps.log.debug(
          { err: toAriesError(error), job: info.id },
          'could not record the end of a job',
        )
        await sleep(this.#deps.world.clock, RETRY_MS)
      }
    }
  }

  /** Whether the store's record is still about this run. Other nodes may have marked it as lost. */
  #isOfThisRun({ info }: JobEntry, own: JobInfo): boolean {
    const { node, runs, state } = info
    return node === own.node && runs === own.runs && (state === 'running' || state === 'lost')
  }

  #environment(id: string): Record<string, string> {
    const env: Record<string, string> = { ARIES_JOB: id, ARIES_NODE: this.#init.node }
    const { nodeEnv, variables } = this.#init
    const available = { ...environmentForCode({ nodeEnv }), ...variables?.()?.values }
    for (const name of [...ENVIRONMENT, ...this.#init.limits.environment]) {
      const value = available[name]
      if (value !== undefined) env[name] = value
    }
    return env
  }
}
