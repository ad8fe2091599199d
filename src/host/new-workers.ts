import { setImmediate } from 'node:timers'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { Logger } from '../base/log.ts'
import { machineMs } from '../base/machine-clock.ts'
import type { Port } from '../base/port.ts'
import { mayBeAnywhere } from '../config/classes.ts'
import type { Store } from '../store/store.ts'
import { isDrawn } from '../wire/trial-lot.ts'
import type { WorkerClass } from '../worker/worker.ts'
import type { ServedToHost } from './control/control-loop.ts'
import type { ClassLoader } from './worker/class-loader.ts'
import type { OpenWorker } from './worker/open-worker.ts'
import type { Committer } from './worker/turns/committer.ts'
import type { WorkerTable } from './worker/worker-table.ts'

/** Later answers are left to the control loop: after two seconds, another node may have the worker. */
const ANSWER_MS_MAX = 1_000

interface NewWorkersDeps {
  readonly store: Pick<Store, 'claim'>
  readonly table: Pick<WorkerTable, 'add' | 'begin' | 'has' | 'settled' | 'newOwnerOf'>
  readonly classes: Pick<ClassLoader, 'configs' | 'load'>
  readonly committer: Pick<Committer, 'incarnation' | 'readLease'>
  readonly log: Logger
  readonly controlLoop: Port<ServedToHost>
}

/** A new worker that the store gave to this host. */
interface ClaimedWorker {
  readonly id: WorkerId
  readonly epoch: number
  readonly incarnation: number
  readonly requestedMs: number
  readonly workerClass: WorkerClass
  readonly done: () => void
}

/**
 * Claims workers that do not exist yet, when a front requests that with the first request to them. Claims are atomic in
 * the store. The claim fails if the store already has the worker. Then the nodes find its owner.
 */
export class NewWorkers {
  readonly #deps: NewWorkersDeps
  readonly #init: { readonly node: string; readonly host: number }
  readonly #claims = new Map<string, Promise<void>>()
  /** Claimed in this iteration of the event loop. They open together, with one message to the control loop. */
  #claimed: ClaimedWorker[] = []
  #mayClaim = false
  #drawingTrial: string | undefined

  constructor(deps: NewWorkersDeps, init: { readonly node: string; readonly host: number }) {
    this.#deps = deps
    this.#init = init
  }

  /** Whether the control loop lets this host claim workers until its confirmation expires. The control loop places the workers that `drawingTrial` draws. */
  allow(mayClaim: boolean, drawingTrial: string | undefined): void {
    this.#mayClaim = mayClaim
    this.#drawingTrial = drawingTrial
  }

  /** Claims no more workers. Resolves when the last one is open or given up. */
  async stop(): Promise<void> {
    this.#mayClaim = false
    await Promise.all(this.#claims.values())
  }

  /** Resolves when the worker is not being claimed. Until then the store may have applied the claim. */
  async settled(name: string): Promise<void> {
    await this.#claims.get(name)
  }

  /**
   * Claims and opens the worker if it does not exist yet. Resolves when it is open, or when this host does not get
   * it. Undefined: this host may not try.
   */
  claim(id: WorkerId): Promise<void> | undefined {
    const name = formatWorkerId(id)
    const claiming = this.#claims.get(name)
    if (claiming) return claiming
    const { table, classes, committer } = this.#deps
    const mayClaim = this.#mayClaim && committer.readLease.fresh
    if (!mayClaim || !mayBeAnywhere(classes.configs.get(id.class))) return undefined
    if (this.#drawingTrial !== undefined && isDrawn(name, this.#drawingTrial)) return undefined
    if (table.has(name) || table.newOwnerOf(name)) return undefined
    const claim = this.#claim(id, name).finally(() => this.#claims.delete(name))
    this.#claims.set(name, claim)
    return claim
  }

  async #claim(id: WorkerId, name: string): Promise<void> {
    const { store, table, classes, committer, log } = this.#deps
    try {
      const workerClass = await classes.load(id.class)
      await table.settled(name)
      if (table.has(name)) return
      const { incarnation } = committer
      const requestedMs = machineMs()
      const by = { ...this.#init, incarnation, mode: 'takeover' } as const
      const claim = await store.claim({ id, fromEpoch: 0, ...by })
      if (!claim.ok) return
      await new Promise<void>((done) => {
        const { epoch } = claim
        this.#claimed.push({ id, epoch, incarnation, requestedMs, workerClass, done })
        if (this.#claimed.length === 1) setImmediate(() => this.#open())
      })
    } catch (error) {
      // The control loop finds the same, or what the store has of the claim.
      log.debug({ err: error, worker: name }, 'could not claim the new worker')
    }
  }

  #open(): void {
    const { table, controlLoop } = this.#deps
    const claimed = this.#claimed
    this.#claimed = []
    const open = claimed.flatMap((one) => this.#add(one) ?? [])
    // The control loop is informed first, because the first turns may block the process.
    if (open.length > 0) {
      controlLoop.tell('claimed', { workers: open.map(({ id, epoch }) => ({ id, epoch })) })
    }
    for (const worker of open) table.begin(worker)
    for (const { done } of claimed) done()
  }

  #add(claimed: ClaimedWorker): OpenWorker | undefined {
    const { table } = this.#deps
    const { id, epoch, workerClass } = claimed
    if (!this.#isStillOwned(claimed) || table.has(formatWorkerId(id))) return undefined
    try {
      return table.add(id, workerClass, { epoch, seq: 0, version: 0, sections: [] })
    } catch (error) {
      this.#deps.log.debug({ err: error, worker: formatWorkerId(id) }, 'the new worker is left')
      return undefined
    }
  }

  #isStillOwned({ incarnation, requestedMs }: ClaimedWorker): boolean {
    const { readLease, incarnation: present } = this.#deps.committer
    return incarnation === present && readLease.fresh && machineMs() - requestedMs < ANSWER_MS_MAX
  }
}
