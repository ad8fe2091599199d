/**
 * The jobs of `push.before`. The command of the push chooses their id and their node, so they pass no queue. An id can be
 * entered into the store only once: by the node that starts the job, or by a node that is asked for the job before that.
 */
import { AriesError } from '../../base/errors.ts'
import type { Clock } from '../../base/world.ts'
import type { JobInfo, JobProgress, PushJob } from '../../wire/job.ts'
import { OutputDecoder, STREAM } from '../commands/relay/job-output.ts'
import { type JobTable, newJob } from './job-table.ts'
import { isOrphaned, lostJob, type OwnJobs } from './own-jobs.ts'

const NEW_ENTRY = { version: 0, incarnation: 0 }
const OUTPUT_BYTES_MAX = 256 * 1024

interface PushJobsDeps {
  readonly table: Pick<JobTable, 'find' | 'change'>
  readonly own: Pick<
    OwnJobs,
    'whileStarting' | 'beginForPush' | 'isUnsettled' | 'outputOf' | 'lastOfPush'
  >
  readonly clock: Clock
}

export class PushJobs {
  readonly #deps: PushJobsDeps
  readonly #init: { readonly node: string; readonly incarnation: () => number }

  constructor(deps: PushJobsDeps, init: { node: string; incarnation: () => number }) {
    this.#deps = deps
    this.#init = init
  }

  /** Does nothing if the store has the id already. */
  start(job: PushJob): Promise<void> {
    const { table, own } = this.#deps
    const { node, incarnation } = this.#init
    return own.whileStarting(job.id, async () => {
      const queued = this.#infoOf(job.id, job.text)
      const info: JobInfo = {
        ...queued,
        state: 'running',
        node,
        runs: 1,
        startedMs: queued.queuedMs,
      }
      const before = incarnation()
      if (!(await table.change(NEW_ENTRY, info))) return
      if (incarnation() === before) return own.beginForPush(info, job)
      // Other nodes may count the job as lost already.
      throw new AriesError('ARIES_E_FENCED', `node ${node} has lost its lease in the store`)
    })
  }

  /** Unless the job is reported as running, no process of it runs, and none will. `from`: undefined if no output is wanted. */
  async read(id: string, from: number | undefined): Promise<JobProgress> {
    const job = await this.#settle(id)
    const decoder = new OutputDecoder()
    decoder.at = from ?? 0
    const pieces: Buffer[] = []
    const isWanted = from !== undefined && job.node === this.#init.node
    for await (const chunk of isWanted ? this.#deps.own.outputOf(id, from) : []) {
      for (const { stream, bytes } of decoder.push(chunk))
        pieces.push(stream === STREAM.gap ? Buffer.from('\n… output is missing here\n') : bytes)
      if (decoder.at - from! > OUTPUT_BYTES_MAX) break
    }
    return { job, output: Buffer.concat(pieces).toString('base64'), next: decoder.at }
  }

  async #settle(id: string): Promise<JobInfo> {
    const { table, own, clock } = this.#deps
    for (;;) {
      const entry = await table.find(id)
      // The store may have gone back, and another node may have entered the job as lost since.
      if (own.lastOfPush?.id === id && (!entry || entry.info.state === 'lost'))
        return own.lastOfPush
      if (entry && !isOrphaned(entry, this.#init.node, own)) return entry.info
      const lost: JobInfo = entry
        ? lostJob(entry.info, clock.wallMs())
        : {
            ...this.#infoOf(id, 'push.before'),
            state: 'lost',
            endedMs: clock.wallMs(),
            why: 'the job has never started, or the store no longer has its record',
          }
      if (await table.change(entry ?? NEW_ENTRY, lost)) return lost
    }
  }

  #infoOf(id: string, text: string): JobInfo {
    return { ...newJob(id, text, this.#deps.clock.wallMs()), isOfPush: true }
  }
}
