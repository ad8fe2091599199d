/**
 * Entry point of the keeper, which starts the jobs of a node, records their output, and ends them when its channel
 * to the node closes. It runs no user code and has its own session, so nothing can prevent that.
 */

import { PARENT } from '../../../base/child-process.ts'
import { reportLimitsTo } from '../../../base/limits.ts'
import { createLogger, type Logger } from '../../../base/log.ts'
import { Port } from '../../../base/port.ts'
import { signalGroup } from '../../../base/signals.ts'
import type { JobUsage } from '../../../wire/job.ts'
import { JobProcess } from './job-process.ts'
import type { JobStart, KeeperSetup, ServedToKeeper } from './keeper-ipc.ts'
import { GroupMeter } from './process-group.ts'

const USAGE_MS = 500

class Keeper {
  readonly #setup: KeeperSetup
  readonly #log: Logger
  readonly #jobs = new Map<string, JobProcess>()
  readonly #fenced = new Set<string>()
  #expiry: NodeJS.Timeout | undefined
  readonly #meter = new GroupMeter()
  #hasLease = true

  constructor(setup: KeeperSetup) {
    this.#setup = setup
    this.#log = createLogger({ role: 'keeper', id: setup.node }, setup.logLevel)
    setInterval(() => this.#tellUsage(), USAGE_MS)
  }

  start(job: JobStart): void {
    const { id } = job
    const started = (pid: number): void => node.tell('started', { id, pid })
    const process = new JobProcess(
      {
        started,
        ended: (end) => {
          this.#jobs.delete(id)
          this.#log.debug({ job: id, ...end }, 'job ended')
          const fenced = this.#fenced.delete(id) && end.signal === 'SIGKILL'
          node.tell('ended', { id, end, fenced })
        },
      },
      job,
      this.#setup,
    )
    this.#jobs.set(id, process)
    if (!this.#hasLease) this.#fence()
  }

  job(id: string): JobProcess | undefined {
    return this.#jobs.get(id)
  }

  /** Ends the jobs with the lease, after which other nodes run them. The node itself may be stopped and not notice. */
  lease(leftMs: number): void {
    clearTimeout(this.#expiry)
    this.#hasLease = true
    this.#expiry = setTimeout(() => this.#fence(), leftMs)
  }

  #fence(): void {
    this.#hasLease = false
    for (const [id, job] of this.#jobs) {
      if (!job.restart) continue
      this.#fenced.add(id)
      job.signal('SIGKILL')
    }
  }

  async input(id: string, bytes: Uint8Array | undefined): Promise<void> {
    const open = (await this.#jobs.get(id)?.input(bytes)) ?? false
    node.tell('taken', { id, open })
  }

  endJobs(): void {
    for (const job of this.#jobs.values()) if (job.pid !== 0) signalGroup(job.pid, 'SIGKILL')
  }

  #tellUsage(): void {
    const byGroup = this.#meter.measure(new Set(Array.from(this.#jobs.values(), ({ pid }) => pid)))
    if (this.#jobs.size === 0) return
    const usage = [...this.#jobs].flatMap(([id, { pid }]): JobUsage[] => {
      const own = byGroup.get(pid)
      return own ? [{ id, ...own }] : []
    })
    node.tell('usage', { usage })
  }
}

const node = new Port<ServedToKeeper>(PARENT)
let keeper: Keeper | undefined

const methods = {
  setup: ({ setup }: { setup: KeeperSetup }) => {
    keeper = new Keeper(setup)
    node.tell('ready', { port: 0 })
  },
  start: ({ job }: { job: JobStart }) => keeper?.start(job),
  /** Output before `at` is read, and later output is not dropped. `Infinity`: nothing reads it. */
  read: ({ id, at }: { id: string; at: number }) => keeper?.job(id)?.read(at),
  /** How long the lease of the node lasts from now. */
  lease: ({ leftMs }: { leftMs: number }) => keeper?.lease(leftMs),
  signal: ({ id, signal }: { id: string; signal: NodeJS.Signals }) =>
    keeper?.job(id)?.signal(signal),
  /** A piece of standard input. Without `bytes`: its end. */
  input: ({ id, bytes }: { id: string; bytes: Uint8Array | undefined }) => keeper?.input(id, bytes),
  shutdown: () => process.exit(0),
}

export type KeeperMethods = typeof methods

node.serve(methods)
reportLimitsTo((counted) => node.tell('limit', counted))
process.on('message', node.receive)
process.once('disconnect', () => process.exit(0))
// Runs at every kind of exit.
process.once('exit', () => keeper?.endJobs())
// The node decides the order in which processes end.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => {})
