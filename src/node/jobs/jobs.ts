import { readdir, rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { dirname, join } from 'node:path'
import type { NodeCalls } from '../../admin/operations.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { memoryBytesMax } from '../../base/resources.ts'
import { sleep, type TimerHandle, type World } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import type { Membership } from '../../gossip/types.ts'
import { choose } from '../../placement/choose.ts'
import type { JobRoom, JobStore } from '../../store/store.ts'
import {
  isEnding,
  JOBS_LIMIT_MAX,
  type JobInfo,
  type JobSpec,
  type JobUsage,
} from '../../wire/job.ts'
import type { Peers } from '../../wire/peers.ts'
import { readOutput } from '../commands/relay/job-output.ts'
import type { RelayProcess } from '../commands/relay-process.ts'
import type { Placer } from '../placement/placer.ts'
import { findModule } from './job-folders.ts'
import { JobStarter } from './job-starter.ts'
import { JobTable, newJob, newJobId } from './job-table.ts'
import { OwnJobs } from './own-jobs.ts'
import { PushJobs } from './push-jobs.ts'

/** `true`: follows the output until the job ends. `whole`: the job also waits for this reader. */
export type FollowMode = 'false' | 'true' | 'whole'

/** How many nodes are asked to start a job before it is left in the queue. */
const TRIES_MAX = 8
const KILL_TRIES_MAX = 20
const KILL_RETRY_MS = 50
const TIDY_MS = 60_000
/** The most readers that follow the output of jobs on one node. */
const FOLLOWERS_MAX = 64

export interface JobsDeps {
  readonly store: JobStore
  readonly relay: RelayProcess
  readonly membership: Membership
  readonly placer: Placer
  readonly peers: Peers<NodeCalls>
  readonly log: Logger
  readonly world: World
}

interface JobsInit {
  readonly node: string
  readonly config: Config
  readonly variables?: () => Config['variables']
  readonly incarnation: () => number
  /** Whether this node accepts new work. */
  readonly acceptsJobs: () => boolean
  /** A job that requested this many cores starts here. */
  readonly jobStarted: (cpu: number) => void
}

/** Manages the jobs of the cluster from one node. */
export class Jobs {
  readonly ofPushes: PushJobs
  readonly table: JobTable
  readonly own: OwnJobs
  readonly #deps: JobsDeps
  readonly #init: JobsInit
  readonly #starter: JobStarter
  #tidying: TimerHandle | undefined
  #followers = 0

  constructor(deps: JobsDeps, init: JobsInit) {
    const { store, relay, log, world, membership } = deps
    const { node, incarnation } = init
    const limits = init.config.jobs
    this.#deps = deps
    this.#init = init
    this.table = new JobTable({ store }, { node, incarnation, queueMax: limits.queueMax })
    this.own = new OwnJobs(
      { table: this.table, relay, log, world },
      { node, limits, nodeEnv: init.config.codeStart?.nodeEnv, variables: init.variables },
      { jobEnded: () => this.#onJobEnded(), jobStarted: init.jobStarted },
    )
    this.ofPushes = new PushJobs({ table: this.table, own: this.own, clock: world.clock }, init)
    this.#starter = new JobStarter(
      { table: this.table, own: this.own, log, world },
      {
        node,
        limits,
        mayStart: () => incarnation() !== 0 && relay.leaseMs > 0 && init.acceptsJobs(),
        capacity: () => this.#capacity,
        room: () => {
          const used = membership.member(node)?.load?.memoryBytes ?? 0
          return this.own.room(this.#capacity, used)
        },
        nodes: () => membership.members().length,
      },
    )
  }

  get counts(): OwnJobs['counts'] {
    return this.own.counts
  }

  get workingDirectories(): string[] {
    return this.own.workingDirectories
  }

  get usages(): readonly JobUsage[] {
    return this.own.usages
  }

  start(): void {
    if (this.#init.config.jobs.folders.length === 0) return
    this.#starter.start()
    this.#tidyLater()
  }

  /** Ends the jobs of this node. Needs the store. */
  async stop(): Promise<void> {
    this.#starter.stop()
    this.#tidying?.cancel()
    await this.own.stop()
  }

  onLeaseGranted(): void {
    this.own.adopt().catch((error) => {
      this.#deps.log.warn(
        { err: toAriesError(error) },
        'could not record the jobs of this node in the store, so `aries jobs` may show old states; check the store',
      )
    })
  }

  onLeaseLost(): void {
    this.own.fence()
  }

  /** Waits for the jobs of this node. Resolves with the ids of those that still run. */
  drain(stillWanted: () => boolean): Promise<readonly string[]> {
    return this.own.drain(this.#init.config.jobs.drainMs, stillWanted)
  }

  /** Has a job started on the cheapest node, or queues it when no node has room. */
  async submit(spec: JobSpec): Promise<JobInfo> {
    const { limits } = this
    await findModule(spec.module, limits.folders)
    const room = this.#capacity
    if (spec.cpu > room.cpu || spec.memoryBytes > room.memoryBytes) {
      const memoryMib = Math.floor(room.memoryBytes / 1_048_576)
      throw limitError(
        spec.cpu > room.cpu ? 'jobs.cpu' : 'fixed.jobMemory',
        'ARIES_E_JOB_TOO_LARGE',
        `a node has ${room.cpu} cores and ${memoryMib} MiB of memory for jobs, and the job requests more`,
      )
    }
    const info = { ...newJob(newJobId(), spec.module, this.#deps.world.clock.wallMs()), ...spec }
    if (!(await this.table.make(info))) return this.submit(spec)
    await this.#place(info)
    return this.info(info.id)
  }

  /** Another node chose this one for the job. Resolves with true when the job runs here. */
  async hint(id: string): Promise<boolean> {
    await this.#starter.checkQueue(id)
    return this.own.has(id)
  }

  /** Jobs that are queued or running, followed by past jobs if `past` is set. */
  async list(past: boolean, limit: number): Promise<JobInfo[]> {
    await this.#findLostJobs()
    const live = await this.table.list('live', limit)
    const old = past ? await this.table.list('past', limit) : []
    return [...live, ...old].slice(0, limit).map(({ info }) => info)
  }

  async info(id: string): Promise<JobInfo> {
    await this.#findLostJobs()
    return (await this.table.get(id)).info
  }

  /** Undefined: sends SIGTERM, and SIGKILL if the job has not ended after `jobs.graceMs`. */
  async kill(id: string, signal: NodeJS.Signals | undefined): Promise<JobInfo> {
    for (let tries = 0; tries < KILL_TRIES_MAX; tries++) {
      const entry = await this.table.get(id)
      const { info } = entry
      if (info.state === 'ended' || info.state === 'lost') return info
      if (info.state === 'running') {
        if (await this.#killRunning(info, signal)) return info
        // The store already records that the job starts or has ended here, or is about to.
        await sleep(this.#deps.world.clock, KILL_RETRY_MS)
        continue
      }
      if (!isEnding(signal)) {
        throw new AriesError(
          'ARIES_E_NO_TARGET',
          `job ${id} is queued: there is no process yet to send ${signal} to; send the signal again when \`aries jobs\` shows the job as running`,
        )
      }
      const endedMs = this.#deps.world.clock.wallMs()
      const why = 'it was killed before it began'
      const ended = { ...info, state: 'ended', endedMs, signal: signal ?? 'SIGTERM', why } as const
      if (await this.table.change(entry, ended)) return ended
    }
    throw new AriesError(
      'ARIES_E_OVERLOADED',
      `job ${id} kept changing its state while it was being killed; try again`,
    )
  }

  /** The output of a job of this node, as frames. `isRead`: whether the client is still there. */
  async *output(
    id: string,
    from: number,
    follow: FollowMode,
    isRead = (): boolean => true,
  ): AsyncGenerator<Buffer> {
    if (this.#followers >= FOLLOWERS_MAX) {
      throw limitError(
        'fixed.jobReaders',
        'ARIES_E_OVERLOADED',
        `${FOLLOWERS_MAX} clients already read the output of jobs on this node, which is the limit`,
      )
    }
    this.#followers++
    try {
      // A generator can end only at its next piece, and a job may print nothing for days.
      const isLive = (): boolean => follow !== 'false' && this.own.has(id) && isRead()
      const onRead = (at: number): void => {
        if (follow === 'whole') this.own.hasRead(id, at)
      }
      onRead(from)
      yield* readOutput(this.#deps.world.clock, this.own.folder(id), { from, isLive, onRead })
    } finally {
      if (follow === 'whole') this.own.readerLeft(id)
      this.#followers--
    }
  }

  /** Sends standard input to a job of this node. Input that the job does not read is dropped. */
  async input(id: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const console = this.own.consoles.get(id)
    if (console) return console.feed(pieces)
    if (await this.own.feed(id, pieces)) return
    throw new AriesError(
      'ARIES_E_JOB_UNKNOWN',
      `job ${id} does not run on this node now, so it cannot receive standard input here`,
    )
  }

  get limits(): Config['jobs'] {
    return this.#init.config.jobs
  }

  get #capacity(): JobRoom {
    return { cpu: this.limits.cpu ?? availableParallelism(), memoryBytes: memoryBytesMax() }
  }

  #onJobEnded(): void {
    void this.#starter.checkQueue()
    // No timer does this without `jobs.folders`.
    if (this.limits.folders.length === 0) this.tidy().catch(() => undefined)
  }

  /** Without `jobs.folders`, no node watches the store, but pushes still run jobs. */
  async #findLostJobs(): Promise<void> {
    if (this.limits.folders.length === 0) await this.#starter.checkQueue()
  }

  async #place(info: JobInfo): Promise<void> {
    const { placer, peers, membership, world } = this.#deps
    const refused = new Map<string, string>()
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      const candidates = placer.candidates()
      const { cpu, memoryBytes } = info
      const { chosen } = choose(
        candidates,
        { cpu, memoryBytes, requests: 0, connections: 0, workers: 0 },
        {
          random: world.random,
          sample: this.#init.config.placement.candidates,
          nMachines: Math.max(2, candidates.length),
          local: membership.selfId,
          refused,
          excluded: (node) => placer.exclusion(node),
        },
      )
      if (chosen === undefined) return
      const isHere = chosen === membership.selfId
      const started = isHere
        ? await this.hint(info.id)
        : await peers
            .call(chosen, 'jobhint', { id: info.id })
            .then((answer) => answer.started)
            .catch(() => false)
      if (started) return
      refused.set(chosen, 'no room')
    }
  }

  /** False when the job runs on this node by its record, but is not here now. */
  async #killRunning({ id, node }: JobInfo, signal: NodeJS.Signals | undefined): Promise<boolean> {
    if (node === this.#init.node) return this.own.kill(id, signal)
    await this.#deps.peers.call(node!, 'jobkill', { id, ...(signal && { signal }) })
    return true
  }

  #tidyLater(): void {
    const { clock, random } = this.#deps.world
    this.#tidying = clock.after(TIDY_MS * (0.5 + random.next()), () => {
      void this.tidy()
        .catch((error) =>
          this.#deps.log.debug({ err: toAriesError(error) }, 'could not delete old jobs'),
        )
        .finally(() => this.#tidyLater())
    })
  }

  /** Deletes jobs beyond the limits from the store, and their output on this node. */
  async tidy(): Promise<void> {
    const { keep, keepHours } = this.limits
    await this.table.forget(keep, keepHours)
    const folder = dirname(this.own.folder('any'))
    const found = await readdir(folder).catch(() => [])
    if (found.length === 0) return
    const [live, past] = await Promise.all([
      this.table.list('live', JOBS_LIMIT_MAX),
      this.table.list('past', JOBS_LIMIT_MAX),
    ])
    const known = new Set([...live, ...past].map(({ info }) => info.id))
    for (const id of found) {
      if (known.has(id) || this.own.has(id)) continue
      await rm(join(folder, id), { recursive: true, force: true })
    }
  }
}
