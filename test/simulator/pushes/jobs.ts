/** The production jobs of pushes on one node. Their processes, the node's lease and the rows of the store are models. */
import { setTimeout as sleep } from 'node:timers/promises'
import { realWorld } from '../../../src/base/world.ts'
import { JobTable } from '../../../src/node/jobs/job-table.ts'
import { PushJobs } from '../../../src/node/jobs/push-jobs.ts'
import type { JobStore, JobWrite } from '../../../src/store/store.ts'
import type { JobInfo, PushJob } from '../../../src/wire/job.ts'
import { currentProcess } from '../runtime/process.ts'
import { type BeforeRun, type PushWorld, STORE } from './world.ts'

const LEASE_MS = 9_000
const STORE_TIMEOUT_MS = 5_000

export class Jobs {
  readonly ofPushes: PushJobs
  readonly #world: PushWorld
  readonly #node: string
  readonly #table: JobTable
  readonly #unsettled = new Set<string>()
  readonly #runs = new Set<BeforeRun>()
  #incarnation = 0
  #leaseUntilMs = 0
  #expiry: NodeJS.Timeout | undefined

  constructor(world: PushWorld, node: string) {
    this.#world = world
    this.#node = node
    const init = { node, incarnation: () => (this.#hasLease ? this.#incarnation : 0) }
    const store = {
      job: (id: string) => this.#atStore(() => this.#recordOf(id)),
      writeJob: (write: JobWrite) => this.#atStore(() => this.#write(write)),
    }
    this.#table = new JobTable({ store: store as JobStore }, { ...init, queueMax: 0 })
    const starting = new Set<string>()
    const own = {
      whileStarting: (id: string, start: () => Promise<void>) => {
        starting.add(id)
        return start().finally(() => starting.delete(id))
      },
      beginForPush: (info: JobInfo, job: PushJob) => void this.#run(info, job),
      isUnsettled: (id: string) => starting.has(id) || this.#unsettled.has(id),
      outputOf: () => [] as never,
      lastOfPush: undefined,
    }
    this.ofPushes = new PushJobs({ table: this.#table, own, clock: realWorld.clock }, init)
    currentProcess()!.onDeath(() => this.#killAll())
    void this.#keepLease()
  }

  get #hasLease(): boolean {
    return this.#world.clock.nowMs() < this.#leaseUntilMs
  }

  /** P8. */
  async #run(info: JobInfo, { cwd }: PushJob): Promise<void> {
    const { beforeRuns, catalog, violate, say } = this.#world
    const release = cwd.slice(1)
    const { exitCode, durationMs } = catalog.get(release).before!
    const other = beforeRuns.find((each) => each.state === 'running' || each.release === release)
    if (other)
      violate(`P8 the job of ${Number(release)} runs beside that of ${Number(other.release)}`)
    const run: BeforeRun = { release, state: 'running' }
    beforeRuns.push(run)
    this.#runs.add(run)
    this.#unsettled.add(info.id)
    say(`${this.#node} starts the job of ${Number(release)}`)
    for (let ms = 0; ms < durationMs && this.#runs.has(run); ms += 500) await sleep(500)
    if (this.#runs.delete(run)) run.state = exitCode === 0 ? 'succeeded' : 'failed'
    say(`the job of ${Number(release)}: ${run.state}`)
    const end: JobInfo =
      run.state === 'killed' ? { ...info, state: 'lost' } : { ...info, state: 'ended', exitCode }
    const record = async (): Promise<boolean> => {
      const entry = await this.#table.find(info.id)
      return !entry || this.#table.change(entry, end)
    }
    while (!(await record().catch(() => false))) await sleep(500)
    this.#unsettled.delete(info.id)
  }

  #killAll(): void {
    for (const run of this.#runs) run.state = 'killed'
    this.#runs.clear()
  }

  async #keepLease(): Promise<void> {
    const { store, clock } = this.#world
    for (; ; await sleep(LEASE_MS / 3)) {
      const askedMs = clock.nowMs()
      // Only the process that had the incarnation may renew it, and only in time.
      const held = this.#hasLease ? this.#incarnation : 0
      const incarnation = await this.#atStore(() => {
        const own = store.leases.get(this.#node)
        const isHeld = own?.incarnation === held && clock.nowMs() < own.untilMs
        if (held !== 0 && !isHeld) return 0
        const next = isHeld ? held : Math.ceil(askedMs)
        if (next < (own?.incarnation ?? 0)) return 0
        store.leases.set(this.#node, { incarnation: next, untilMs: clock.nowMs() + LEASE_MS })
        return next
      }).catch(() => 0)
      if (incarnation === 0) continue
      this.#incarnation = incarnation
      this.#leaseUntilMs = askedMs + LEASE_MS
      clearTimeout(this.#expiry)
      this.#expiry = setTimeout(() => this.#killAll(), this.#leaseUntilMs - clock.nowMs() - 1)
    }
  }

  #atStore<T>(work: () => T): Promise<T> {
    return this.#world.network.call(STORE, work, STORE_TIMEOUT_MS)
  }

  #isActive(node: string, incarnation: number): boolean {
    const lease = this.#world.store.leases.get(node)
    return lease?.incarnation === incarnation && this.#world.clock.nowMs() < lease.untilMs
  }

  #recordOf(id: string) {
    const row = this.#world.store.jobs.get(id)
    return row && { ...row, ageMs: 0, nodeGone: !this.#isActive(row.node, row.incarnation) }
  }

  #write({ row, by }: JobWrite): string {
    const { jobs } = this.#world.store
    if (!this.#isActive(by.node, by.incarnation)) return 'fenced'
    if ((jobs.get(row.id)?.version ?? 0) !== row.version) return 'conflict'
    jobs.set(row.id, { ...row, version: row.version + 1 })
    return 'ok'
  }
}
