import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import type { JobRoom } from '../../store/store.ts'
import { JOBS_LIMIT_MAX, type JobInfo } from '../../wire/job.ts'
import { findModule } from './job-folders.ts'
import { nextJobs } from './job-queue.ts'
import type { JobEntry, JobTable } from './job-table.ts'
import { isOrphaned, lostJob, mayRunAgain, type OwnJobs } from './own-jobs.ts'

const CHECK_INTERVAL_MS = 1_000
/** With more nodes than this, each checks the queue less often, so that the load on the store stays the same. */
const CHECKERS = 50
/** The most queued jobs that one check reads. Further ones wait behind them anyway. */
const QUEUED_MAX = 200
/** See `QueueOptions`. */
const PLACING_MS = 1_000
const OVERTAKING_MS = 60_000

interface JobStarterInit {
  readonly node: string
  readonly limits: Config['jobs']
  /** Whether this node may start a job now. */
  readonly mayStart: () => boolean
  /** The resources that this node has for jobs in total, and what is left. */
  readonly capacity: () => JobRoom
  readonly room: () => JobRoom
  readonly nodes: () => number
}

/**
 * Starts queued jobs on this node when there is room. A node checks the queue when one of its jobs has ended, when it is
 * chosen for a job, and at intervals. The store lets only one node have each job.
 */
export class JobStarter {
  readonly #deps: { table: JobTable; own: OwnJobs; log: Logger; world: World }
  readonly #init: JobStarterInit
  #checking: Promise<void> = Promise.resolve()
  #timer: TimerHandle | undefined
  #stopped = false

  constructor(
    deps: { table: JobTable; own: OwnJobs; log: Logger; world: World },
    init: JobStarterInit,
  ) {
    this.#deps = deps
    this.#init = init
  }

  start(): void {
    const { random, clock } = this.#deps.world
    const everyMs = CHECK_INTERVAL_MS * Math.max(1, this.#init.nodes() / CHECKERS)
    this.#timer = clock.after(everyMs * (0.8 + 0.4 * random.next()), () => {
      void this.checkQueue().finally(() => {
        if (!this.#stopped) this.start()
      })
    })
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** Starts the jobs that may start now, also a young one if it is `hinted`. Runs one check at a time. */
  checkQueue(hinted?: string): Promise<void> {
    this.#checking = this.#checking.then(async () => {
      try {
        if (!this.#stopped) await this.#check(hinted)
      } catch (error) {
        this.#deps.log.debug({ err: toAriesError(error) }, 'could not check the queue of jobs')
      }
    })
    return this.#checking
  }

  async #check(hinted: string | undefined): Promise<void> {
    const { table, own } = this.#deps
    const running = await table.list('running', JOBS_LIMIT_MAX)
    for (const entry of running) await this.#settleIfLost(entry)
    if (!this.#init.mayStart() || this.#init.room().cpu <= 0) return
    const capacity = this.#init.capacity()
    // The store may have gone back to before the start of a job that runs here.
    const next = (await table.queued(capacity, QUEUED_MAX)).filter(({ info }) => !own.has(info.id))
    if (next.length === 0) return
    const queued = new Map(next.map((entry) => [entry.info.id, entry]))
    const queue = next.map(({ info, ageMs }) => ({ ...info, ageMs }))
    const chosen = nextJobs(queue, this.#init.room(), {
      capacity,
      hinted,
      placingMs: PLACING_MS,
      overtakingMs: OVERTAKING_MS,
    })
    for (const id of chosen) await this.#begin(queued.get(id)!)
  }

  async #begin(entry: JobEntry): Promise<void> {
    const { table, own, world } = this.#deps
    const { module, runs } = entry.info
    const found = await findModule(module, this.#init.limits.folders).catch(toAriesError)
    if ('message' in found) {
      const endedMs = world.clock.wallMs()
      const why = found.message
      await table.change(entry, {
        ...entry.info,
        state: 'ended',
        node: this.#init.node,
        endedMs,
        why,
      })
      return
    }
    if (!this.#init.mayStart()) return
    const { why: _, ...info } = entry.info
    const running: JobInfo = {
      ...info,
      state: 'running',
      node: this.#init.node,
      startedMs: world.clock.wallMs(),
      runs: runs + 1,
    }
    if (await table.change(entry, running)) own.begin(running, found)
  }

  /** Marks a job as lost when its node is gone, or queues it again. */
  async #settleIfLost(entry: JobEntry): Promise<void> {
    const { info } = entry
    if (!isOrphaned(entry, this.#init.node, this.#deps.own)) return
    const again = mayRunAgain(info)
    const lost = lostJob(info, this.#deps.world.clock.wallMs())
    const changed = await this.#deps.table.change(
      entry,
      again ? { ...info, state: 'queued', node: null, startedMs: null, why: lost.why } : lost,
    )
    // Otherwise another node was faster.
    if (changed)
      this.#deps.log.warn(
        { job: info.id, node: info.node, again },
        'the node of a job is gone; the job runs again only if it was started with --restart',
      )
  }
}
