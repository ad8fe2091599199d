/** Runs the target of one move: applies the effects of the state machine. */

import { toAriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock, TimerHandle } from '../../base/world.ts'
import type { Store } from '../../store/store.ts'
import { closeSections } from '../../worker/sparse-sections.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import type { Applications } from '../applications/applications.ts'
import type { Reserve } from '../control/control-loop.ts'
import type { HostSessions } from '../sessions/sessions.ts'
import type { ClassLoader } from '../worker/class-loader.ts'
import { versionOf } from '../worker/migrate.ts'
import { migrateCopy } from '../worker/migrate-copy.ts'
import { unpackSessions } from '../worker/sessions/carried.ts'
import type { ArrivingSections } from '../worker/sql/arriving-sections.ts'
import type { FileProof } from '../worker/sql/shared-file.ts'
import type { WorkerTable } from '../worker/worker-table.ts'
import { claimHandover } from './claim.ts'
import { copyLimitMs } from './copy.ts'
import { type HostConnection, NO_HANDLERS } from './host-link.ts'
import { PREPARE_TIMEOUT_MS } from './move-source.ts'
import type { ToSource, ToTarget } from './protocol/messages.ts'
import { Target, type TargetEffect, type TargetEvent } from './protocol/target.ts'

/** A connection that carries moves, one after the other. */
export type ArrivalLink = HostConnection<ToSource, ToTarget>

interface MoveTargetDeps {
  readonly table: WorkerTable
  readonly sessions: HostSessions
  readonly classes: ClassLoader
  readonly store: Store
  readonly clock: Clock
  readonly log: Logger
  readonly reserve: Reserve
  readonly applications: Pick<Applications, 'prepare' | 'awaitPredecessor'>
  /** This node may own the worker from now on. It must not be opened otherwise until `over` resolves. */
  readonly onClaiming: (id: WorkerId, over: Promise<void>) => void
  readonly onArrived: (id: WorkerId, epoch: number) => void
  /** The worker moved here, but its instance could not be created. */
  readonly onOpenFailed: (id: WorkerId) => void
  /** The move has ended, with success or without. */
  readonly onEnded: (id: WorkerId) => void
  /** The move succeeded, and the connection can carry the next one. */
  readonly onOver: () => void
}

interface MoveTargetInit {
  readonly node: string
  readonly incarnation: number
  readonly host: number
  readonly copyTimeoutMs: number
  readonly turnBudgetMs: number
}

export class MoveTarget {
  readonly #deps: MoveTargetDeps
  readonly #init: MoveTargetInit
  readonly #core: Target
  readonly #link: ArrivalLink
  #timer: TimerHandle | undefined
  #id: WorkerId | undefined
  #class: WorkerClass | undefined
  /** Collects the state. */
  #sections: Map<string, Uint8Array> | undefined
  /** Set if this host can read the files of the source. */
  #proof: FileProof | undefined
  /** Messages that wait while a database is copied. */
  #queuedMessages: ToTarget[] | undefined
  /** Set from the first claim on: see `onClaiming`. */
  #over: PromiseWithResolvers<void> | undefined
  /** Set if the worker waits for the end of the source's process, which closes the connection. */
  #onSourceEnded: (() => void) | undefined

  constructor(deps: MoveTargetDeps, init: MoveTargetInit, link: ArrivalLink) {
    this.#deps = deps
    this.#init = init
    this.#link = link
    const limitMs = (bytes: number): number =>
      PREPARE_TIMEOUT_MS + copyLimitMs(bytes, init.copyTimeoutMs) + init.turnBudgetMs
    this.#core = new Target({ node: init.node, host: init.host, limitMs })
  }

  /** Starts the move that this message requests. */
  begin(message: ToTarget): void {
    this.#link.handlers = {
      message: (next) => this.#onMessage(next),
      closed: () => this.#handle({ type: 'link-lost' }),
    }
    this.#handle({ type: 'message', message })
  }

  #onMessage(message: ToTarget): void {
    if (this.#queuedMessages) {
      this.#queuedMessages.push(message)
      return
    }
    if (message.type === 'database') {
      void this.#copyDatabase(message)
      return
    }
    try {
      this.#handle({ type: 'message', message })
    } catch (error) {
      // The disk is full, for example.
      this.#fail(error)
    }
  }

  /** Messages that arrive meanwhile are handled after it. */
  async #copyDatabase({ file, set }: Extract<ToTarget, { type: 'database' }>): Promise<void> {
    const queued: ToTarget[] = []
    this.#queuedMessages = queued
    try {
      const sections = this.#sections as ArrivingSections
      await sections.copyDatabase(this.#proof!.pid, { file, logs: set[0]!.value })
    } catch (error) {
      this.#fail(error)
    }
    this.#queuedMessages = undefined
    for (const message of queued) this.#onMessage(message)
  }

  #fail(error: unknown): void {
    const { message: why, code } = toAriesError(error)
    this.#handle({ type: 'failed', failure: { why, code } })
  }

  #handle(event: TargetEvent): void {
    for (const effect of this.#core.handle(event, this.#deps.clock.nowMs())) this.#apply(effect)
  }

  #apply(effect: TargetEffect): void {
    this.#effects[effect.do](effect as never)
  }

  readonly #effects: {
    readonly [D in TargetEffect['do']]: (effect: Extract<TargetEffect, { do: D }>) => void
  } = {
    admit: async (offer) => {
      const refusal = await this.#admit(offer)
      if (refusal === undefined)
        await this.#deps.applications
          .prepare(this.#id!)
          .catch((error: unknown) => this.#fail(error))
      const classVersion = this.#class ? versionOf(this.#class) : 0
      const readsFiles = this.#proof !== undefined
      const sections = this.#sections
      this.#handle({ type: 'admitted', refusal, classVersion, sections, readsFiles })
    },
    send: ({ message }) => this.#link.send(message),
    migrate: (effect) => void this.#migrate(effect),
    claim: async ({ fromEpoch }) => {
      // Without an answer of the store, the claim is repeated.
      if (!this.#over) {
        this.#over = Promise.withResolvers()
        this.#deps.onClaiming(this.#id!, this.#over.promise)
      }
      const outcome = await claimHandover(this.#deps.store, this.#id!, fromEpoch, this.#init)
      this.#handle({ type: 'claimed', outcome })
    },
    announce: ({ epoch }) => this.#deps.onArrived(this.#id!, epoch),
    open: (effect) => this.#open(effect),
    timer: ({ delayMs }) => {
      this.#timer?.cancel()
      if (delayMs === undefined) return
      this.#timer = this.#deps.clock.after(delayMs, () => this.#handle({ type: 'timer' }))
    },
    end: ({ why }) => {
      this.#end(why)
      this.#over?.resolve()
    },
  }

  #end(why: string | undefined): void {
    if (this.#id) this.#deps.onEnded(this.#id)
    if (this.#onSourceEnded) {
      this.#link.handlers = { ...NO_HANDLERS, closed: this.#onSourceEnded }
      return
    }
    if (why === undefined) {
      this.#deps.onOver()
      return
    }
    const worker = this.#id && formatWorkerId(this.#id)
    this.#deps.log.info(
      { worker, why },
      'incoming move failed: a worker that was moving to this node did not arrive',
    )
    closeSections(this.#sections)
    this.#link.end()
  }

  async #admit(offer: Extract<TargetEffect, { do: 'admit' }>): Promise<string | undefined> {
    try {
      this.#id = parseWorkerId(offer.worker)
      const isHere = offer.from === this.#init.node && this.#deps.table.has(offer.worker)
      if (isHere) return 'the worker is already in this host process'
      const [refusal, workerClass] = await Promise.all([
        this.#deps.reserve(this.#id, offer.from, offer.stateBytes),
        this.#deps.classes.load(this.#id.class),
      ])
      this.#class = workerClass
      const { classes } = this.#deps
      this.#sections = await classes.sectionsFor(this.#id.class)
      if (offer.proof && classes.sql?.canRead(offer.proof)) this.#proof = offer.proof
      return refusal
    } catch (error) {
      return toAriesError(error).message
    }
  }

  async #migrate({ from, sections }: Extract<TargetEffect, { do: 'migrate' }>): Promise<void> {
    try {
      const copy = { version: from, sections }
      const migrated = await migrateCopy(this.#deps.classes, this.#id!, this.#class!, copy)
      this.#handle({ type: 'migrated', migrated })
    } catch (thrown) {
      const { message } = toAriesError(thrown)
      this.#deps.log.warn(
        { err: thrown, worker: formatWorkerId(this.#id!), from },
        '`migrate` failed before a move, so the worker stays with its old code; correct `migrate` of its class, and deploy again',
      )
      this.#handle({
        type: 'failed',
        failure: { why: message, code: 'ARIES_E_MIGRATE_FAILED' },
      })
    }
  }

  #open(effect: Extract<TargetEffect, { do: 'open' }>): void {
    const { table, sessions, log, onOpenFailed } = this.#deps
    const id = this.#id!
    const { epoch, seq, sections, version, migrated } = effect
    try {
      const carried = unpackSessions(effect.sessions)
      const name = formatWorkerId(id)
      const existing = table.get(name) ?? table.asleep(name)
      // The worker was opened from the store before the move completed. The carried sessions have
      // missed its messages since then, so their fronts are informed that the sessions are lost.
      if (existing && existing.epoch >= epoch) return
      // In that case the control loop opens the worker from the store on the next request.
      if (!sections)
        throw new Error('the state that arrived in the move differs from the state in the store')
      const state = { epoch, seq, version, sections, migrated }
      const worker = table.add(id, this.#class!, state)
      worker.meter.onArrived(effect.past)
      sessions.add(worker, carried)
      // Without the connection, the end of the source cannot be noticed, and has probably happened.
      if (this.#link.isOpen) this.#onSourceEnded = this.#deps.applications.awaitPredecessor(worker)
      table.begin(worker)
    } catch (error) {
      // If the node has lost its incarnation, that was already logged.
      const level = toAriesError(error).code === 'ARIES_E_FENCED' ? 'info' : 'error'
      log[level](
        { err: error, worker: id, epoch },
        'failed to open a worker after its move to this node',
      )
      onOpenFailed(id)
    }
  }
}
