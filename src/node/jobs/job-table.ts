import { randomUUID } from 'node:crypto'
import { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { JobList, JobRecord, JobRoom, JobStore } from '../../store/store.ts'
import type { JobInfo } from '../../wire/job.ts'

/** A job as the store has it. Each write raises `version`, and a change must name the current one. */
export interface JobEntry {
  readonly info: JobInfo
  readonly version: number
  readonly incarnation: number
  /** Time since it was first written. */
  readonly ageMs: number
  /** See `JobRecord`. */
  readonly nodeGone: boolean
}

interface JobTableInit {
  readonly node: string
  readonly incarnation: () => number
  readonly queueMax: number
}

export function newJob(id: string, module: string, queuedMs: number): JobInfo {
  return {
    id,
    module,
    args: [],
    priority: 0,
    cpu: 1,
    memoryBytes: 0,
    restart: false,
    input: false,
    attached: false,
    state: 'queued',
    node: null,
    runs: 0,
    queuedMs,
    startedMs: null,
    endedMs: null,
    exitCode: null,
    signal: null,
  }
}

export function newJobId(): string {
  return randomUUID().replaceAll('-', '').slice(0, 10)
}

/** The jobs of the cluster in the store. */
export class JobTable {
  readonly #store: JobStore
  readonly #init: JobTableInit

  constructor(deps: { store: JobStore }, init: JobTableInit) {
    this.#store = deps.store
    this.#init = init
  }

  /** Throws `ARIES_E_JOB_UNKNOWN`. */
  async get(id: string): Promise<JobEntry> {
    const entry = await this.find(id)
    if (entry) return entry
    throw new AriesError('ARIES_E_JOB_UNKNOWN', `there is no job "${id}"`)
  }

  async find(id: string): Promise<JobEntry | undefined> {
    const record = await this.#store.job(id)
    return record && toEntry(record)
  }

  async list(which: JobList, limit: number): Promise<JobEntry[]> {
    return (await this.#store.jobs(which, limit)).map(toEntry)
  }

  /** See `JobStore.queuedJobs`. */
  async queued(room: JobRoom, limit: number): Promise<JobEntry[]> {
    return (await this.#store.queuedJobs(room, limit)).map(toEntry)
  }

  /** False when the id is taken. Throws `ARIES_E_OVERLOADED` when the queue is full. */
  async make(info: JobInfo): Promise<boolean> {
    const { queueMax } = this.#init
    const result = await this.#write({ info, version: 0, incarnation: 0 }, queueMax)
    if (result !== 'full') return result === 'ok'
    throw limitError(
      'jobs.queueMax',
      'ARIES_E_OVERLOADED',
      `the job queue is full: ${queueMax} jobs are waiting (jobs.queueMax)`,
    )
  }

  /** Replaces the version of `entry` with `info`. False when another node was faster. Throws `ARIES_E_FENCED`. */
  async change(entry: Pick<JobEntry, 'version' | 'incarnation'>, info: JobInfo): Promise<boolean> {
    return (await this.#write({ ...entry, info })) === 'ok'
  }

  forget(keep: number, keepHours: number): Promise<void> {
    return this.#store.forgetJobs(keep, keepHours * 3_600_000)
  }

  async #write(
    { info, version, incarnation }: Pick<JobEntry, 'info' | 'version' | 'incarnation'>,
    queueMax?: number,
  ): Promise<'ok' | 'conflict' | 'full'> {
    const by = { node: this.#init.node, incarnation: this.#init.incarnation() }
    const isOwn = info.state === 'running' && info.node === by.node
    const result = await this.#store.writeJob({
      row: {
        id: info.id,
        version,
        state: info.state,
        node: info.node ?? '',
        // By the incarnation, the store knows whether the node of a running job is gone.
        incarnation: isOwn ? by.incarnation : incarnation,
        body: JSON.stringify(info),
      },
      by,
      ...(queueMax !== undefined && { queueMax }),
    })
    if (result !== 'fenced') return result
    throw new AriesError(
      'ARIES_E_FENCED',
      `node ${by.node} is not registered in the store now, so it cannot record a job or a change of its state`,
    )
  }
}

function toEntry({ body, version, incarnation, ageMs, nodeGone }: JobRecord): JobEntry {
  return { info: JSON.parse(body) as JobInfo, version, incarnation, ageMs, nodeGone }
}
