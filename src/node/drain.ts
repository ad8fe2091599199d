import { type StepAside, workWithWaits } from '../base/concurrency.ts'
import { AriesError } from '../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../base/identity.ts'
import type { Logger } from '../base/log.ts'
import { sleep, type World } from '../base/world.ts'
import { SentWork, type Work } from '../placement/sent-work.ts'
import type { DrainReport, StayedWorker } from '../wire/rpc.ts'
import type { Applications } from './applications.ts'
import type { Jobs } from './jobs/jobs.ts'
import type { Mover } from './placement/mover.ts'
import { PACED_MS_MAX, Pacer, type Pacing } from './placement/pacer.ts'
import { type Placer, whyNone } from './placement/placer.ts'
import type { OpenWorkers } from './processes/open-workers.ts'
import type { MoveWait, MoveWaits } from './running-work/move-waits.ts'

/** After this many refusals a worker stays, and the report gives the reason. */
const TRIES_MAX = 5
/** After this many workers that no other node takes, the others get a single try: most have the same reason. */
const STUCK_MAX = 8
const RETRY_MS = 100

export interface DrainDeps {
  readonly open: OpenWorkers
  readonly placer: Placer
  readonly mover: Mover
  readonly applications?: Pick<Applications, 'takeBackIfFailed'>
  readonly jobs: Pick<Jobs, 'drain'>
  /** Undefined: no move waits for running work. */
  readonly waits?: MoveWaits
  readonly pacing?: Pacing
  readonly log: Logger
  readonly world: World
}

/** Why a worker stays on the node. */
type StayReason = Omit<StayedWorker, 'worker'>

interface DrainRun {
  readonly sent: SentWork
  readonly stillWanted: () => boolean
  readonly wait: MoveWait | undefined
  readonly pacer: Pacer
}

interface DrainInit {
  readonly node: string
  readonly concurrency: () => number
  readonly workOf: (id: WorkerId) => Work
}

/** Moves everything off this node, several workers at a time, each to the cheapest node. */
export class Drain {
  readonly #deps: DrainDeps
  readonly #init: DrainInit
  #running: Promise<DrainReport> | undefined
  /** The node stops, so the moves should have ended by this time. */
  stopMs = Number.POSITIVE_INFINITY

  constructor(deps: DrainDeps, init: DrainInit) {
    this.#deps = deps
    this.#init = init
  }

  /** Runs one drain at a time. A second caller gets the report of the first. */
  run(stillWanted: () => boolean): Promise<DrainReport> {
    this.#running ??= this.#run(stillWanted).finally(() => {
      this.#running = undefined
    })
    return this.#running
  }

  async #run(stillWanted: () => boolean): Promise<DrainReport> {
    const startedMs = this.#deps.world.clock.nowMs()
    const jobs = this.#deps.jobs.drain(stillWanted)
    const stuck = new Map<string, StayReason>()
    /** Workers that are being moved off. Their moves may not have begun yet. */
    const taken = new Set<string>()
    const sent = new SentWork()
    const wait = this.#deps.waits?.begin(stillWanted)
    let moved = 0
    let queue: WorkerId[] = []
    const pacer = new Pacer(
      { pacing: this.#deps.pacing, clock: this.#deps.world.clock },
      {
        concurrency: this.#init.concurrency(),
        left: () => queue.length,
        endMs: () => Math.min(this.stopMs, startedMs + PACED_MS_MAX),
        isWanted: stillWanted,
      },
    )
    const next = (): WorkerId | undefined => {
      if (!stillWanted()) return undefined
      // Lists the workers once a pass, because there may be many. The next pass finds new arrivals.
      if (queue.length === 0) {
        queue = this.#toMove(stuck)
          .filter((id) => !taken.has(formatWorkerId(id)))
          // The busiest go first, so that the others can fill the gaps.
          .map((id) => ({ id, cpu: this.#init.workOf(id).cpu }))
          .sort((a, b) => a.cpu - b.cpu)
          .map(({ id }) => id)
      }
      return queue.pop()
    }
    const moveOff = async (id: WorkerId, stepAside: StepAside): Promise<void> => {
      const name = formatWorkerId(id)
      if (!this.#deps.open.has(id) || this.#deps.mover.isMoving(id)) return
      taken.add(name)
      if (wait && (await wait.isBusy(id)) && (await this.#isTaken(id)))
        await stepAside(wait.wait(id).then(() => undefined))
      if (!this.#deps.open.has(id)) {
        taken.delete(name)
        return
      }
      const isClosed = await this.#deps.mover.closeUndeclared(id)
      const tries = stuck.size < STUCK_MAX ? TRIES_MAX : 1
      const why = isClosed
        ? undefined
        : await this.#moveOff(id, tries, { sent, stillWanted, wait, pacer })
      taken.delete(name)
      if (why !== undefined) stuck.set(name, why)
      else if (!isClosed) moved++
    }
    do {
      await workWithWaits(this.#init.concurrency, next, moveOff)
    } while (await this.#isMoreLeft(stuck, stillWanted))
    const left = [...stuck]
      .filter(([worker]) => this.#deps.open.has(parseWorkerId(worker)))
      .map(([worker, why]) => ({ worker, ...why }))
    const ms = Math.round(this.#deps.world.clock.nowMs() - startedMs)
    this.#deps.log.info({ moved, left: left.length, ms }, 'drained')
    return { node: this.#init.node, moved, left, jobs: await jobs, ms }
  }

  /** A worker that no other node takes is reported without a wait. A node that has just returned needs a moment. */
  async #isTaken(id: WorkerId): Promise<boolean> {
    for (let tries = 0; tries <= TRIES_MAX; tries++) {
      if ((await this.#deps.placer.untaken(id)) === undefined) return true
      await sleep(this.#deps.world.clock, RETRY_MS)
    }
    return false
  }

  /** Waits for moves that are already under way: such a worker may stay after all. */
  async #isMoreLeft(
    stuck: ReadonlyMap<string, StayReason>,
    stillWanted: () => boolean,
  ): Promise<boolean> {
    const { open, mover, world } = this.#deps
    while (stillWanted() && Array.from(open.all()).some(({ id }) => mover.isMoving(id))) {
      await sleep(world.clock, RETRY_MS)
    }
    return stillWanted() && this.#toMove(stuck).length > 0
  }

  #toMove(stuck: ReadonlyMap<string, StayReason>): WorkerId[] {
    return Array.from(this.#deps.open.all(), ({ id }) => id).filter(
      (id) => !stuck.has(formatWorkerId(id)) && !this.#deps.mover.isMoving(id),
    )
  }

  /** Undefined when the worker has left, otherwise why it is still here. */
  async #moveOff(
    id: WorkerId,
    triesMax: number,
    { sent, stillWanted, wait, pacer }: DrainRun,
  ): Promise<StayReason | undefined> {
    const refused = new Map<string, string>()
    /** The nodes on which its application does not load. Each try restarts the application. */
    const failed = new Map<string, string>()
    let stuck: StayReason = { why: 'the drain was cancelled' }
    const work = this.#init.workOf(id)
    await this.#deps.placer.prepare(id)
    for (let tries = 0; tries < triesMax && stillWanted(); tries++) {
      const decision = this.#deps.placer.place(id, 'drain', new Map([...refused, ...failed]), {
        work,
        sent,
      })
      if (decision.chosen === undefined) {
        if (failed.size > 0) return { why: [...failed.values()].join('; ') }
        // The nodes that refused it may accept it at the next try.
        const isOnlyHere = refused.size === 0
        stuck = { why: `no other node takes it (${whyNone(decision)})`, isOnlyHere }
        refused.clear()
      } else {
        sent.add(decision.chosen, work)
        try {
          const to = decision.chosen
          const move = await pacer.run(async () =>
            stillWanted() ? this.#deps.mover.move(id, to, decision, { wait }) : undefined,
          )
          if (!move) return stuck
          const why = await this.#deps.applications?.takeBackIfFailed(move, stillWanted)
          if (why === undefined) return undefined
          stuck = { why }
          failed.set(move.to, why)
          if (!this.#deps.open.has(id)) return undefined
        } catch (error) {
          if (!this.#deps.open.has(id)) return undefined
          const why = error instanceof AriesError ? error.message : String(error)
          stuck = { why }
          sent.add(decision.chosen, work, -1)
          refused.set(decision.chosen, why)
        }
      }
      if (tries + 1 < triesMax) await sleep(this.#deps.world.clock, RETRY_MS)
    }
    return stuck
  }
}
