/** Runs the source of one move: applies the effects of the state machine. */

import { AriesError, toAriesError } from '../../base/errors.ts'
import type { WorkerId } from '../../base/identity.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { type Clock, sleep, type TimerHandle } from '../../base/world.ts'
import type { Store } from '../../store/store.ts'
import type { HostAddress, OwnerAddress } from '../../wire/headers.ts'
import type { MoveReport } from '../../wire/rpc.ts'
import { releaseState } from '../../worker/release.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { hasLongWork, PAUSE_MS_MAX } from '../worker/running-work.ts'
import { packSessions } from '../worker/sessions/carried.ts'
import type { DatabaseSource, FileProof } from '../worker/sql/shared-file.ts'
import type { Mail } from '../worker/turns/mailbox.ts'
import { claimHandover } from './claim.ts'
import { Copy, copyLimitMs, memoryBytes } from './copy.ts'
import { type MoveLink, type MoveLinks, NO_HANDLERS } from './host-link.ts'
import type { Fence } from './protocol/messages.ts'
import {
  Source,
  type SourceEffect,
  type SourceEvent,
  type SourceResult,
  type SourceTimer,
} from './protocol/source.ts'

function rounded(ms: number): number {
  return Math.round(ms * 1_000) / 1_000
}

export const PREPARE_TIMEOUT_MS = 5_000
/** A running statement prevents that the file of a database is shared. */
const SHARE_TRIES = 20
const SHARE_PAUSE_MS = 5

interface MoveSourceDeps {
  readonly worker: OpenWorker
  readonly store: Store
  readonly clock: Clock
  readonly log: Logger
  readonly links: MoveLinks
  /** Undefined: no worker here has a database. */
  readonly fileProof: (() => FileProof | undefined) | undefined
  /** Removes the worker here and announces the new owner. Returns the waiting mail. */
  readonly handOver: (worker: OpenWorker, owner: OwnerAddress) => readonly Mail[]
  /** The worker continues here under a new epoch. */
  readonly onReclaimed: (id: WorkerId, epoch: number) => void
}

interface MoveSourceInit {
  readonly node: string
  readonly incarnation: number
  readonly host: number
  readonly to: HostAddress
  readonly copyTimeoutMs: number
  readonly turnBudgetMs: number
  readonly fenceTimeoutMs: number
  readonly requestTimeoutMs: number
  /** See `MoveOrder`. */
  readonly heapBytes: number
  /** Set if the move gives way to running work. */
  readonly patience?: MovePatience | undefined
}

interface MovePatience {
  /** See `isBusy`. */
  readonly commandMs: number
  /** See `MoveOrder`. */
  readonly isOptional: boolean
  readonly isForOverload: boolean
}

export class MoveSource {
  readonly #deps: MoveSourceDeps
  readonly #init: MoveSourceInit
  readonly #core: Source
  readonly #copy: Copy
  #link: MoveLink
  /** The connection was used by an earlier move. */
  #isReused: boolean
  /** Bytes that earlier moves sent over the connection. */
  #bytesBefore: number
  readonly #timers = new Map<SourceTimer, TimerHandle>()
  readonly #sessions: number
  /** No other connection can have unsent parts of the state. */
  readonly #ownsMemory: boolean
  readonly #report = Promise.withResolvers<MoveReport | undefined>()
  #hasGivenWay = false
  /** The target reads the database from its file. */
  #isShared = false
  /** The last message of the target confirmed that the worker has moved. */
  #isConfirmed = false
  /** When the last turn had ended and no new one could begin. */
  #closedMs = 0
  /** When everything was committed. */
  #quietMs = 0
  #committedMs = 0
  #switchedMs = 0
  #carried = 0

  constructor(
    deps: MoveSourceDeps,
    init: MoveSourceInit,
    { link, isReused }: { readonly link: MoveLink; readonly isReused: boolean },
  ) {
    const { worker } = deps
    this.#deps = deps
    this.#init = init
    this.#sessions = worker.sessions.size
    this.#ownsMemory = !worker.isStateShared
    this.#core = new Source({
      worker: worker.name,
      node: init.node,
      host: init.host,
      target: init.to.node,
      epoch: worker.epoch,
      bytes: worker.state.bytes,
      stateBytes: memoryBytes(worker.state),
      version: worker.version,
      proof: worker.state.source && deps.fileProof?.(),
      // The target loads an application before it answers.
      prepareTimeoutMs: PREPARE_TIMEOUT_MS + (worker.isApplication ? init.requestTimeoutMs : 0),
      copyTimeoutMs: copyLimitMs(worker.state.bytes, init.copyTimeoutMs),
      turnBudgetMs: init.turnBudgetMs,
      fenceTimeoutMs: init.fenceTimeoutMs,
      requestTimeoutMs: init.requestTimeoutMs,
    })
    this.#copy = new Copy(worker, deps.clock)
    this.#link = link
    this.#isReused = isReused
    this.#bytesBefore = link.bytes
  }

  /**
   * Rejects with `ARIES_E_MOVE_REFUSED` or `ARIES_E_CLASS_OLDER` when the move did not begin, with
   * `ARIES_E_MOVE_ABORTED` or `ARIES_E_MIGRATE_FAILED` when the worker stays here, and with
   * `ARIES_E_FENCED` when the worker is lost. Resolves with undefined when the move has given way to running work.
   */
  run(): Promise<MoveReport | undefined> {
    this.#deps.worker.onLost = (why) => this.#handle({ type: 'worker-lost', why })
    this.#begin()
    return this.#report.promise
  }

  #begin(): void {
    this.#link.handlers = {
      message: (message) => {
        this.#isConfirmed = message.type === 'committed'
        this.#handle({ type: 'message', message })
      },
      closed: () => this.#linkLost(),
    }
    if (this.#link.isOpen) this.#handle({ type: 'begin' })
    else this.#linkLost()
  }

  #linkLost(): void {
    // The target may have closed a reused connection just as this move began. The move has not
    // begun there, so it can be retried on a new connection.
    if (this.#isReused && this.#core.phase === 'prepare') void this.#retryOnNewLink()
    else this.#handle({ type: 'link-lost' })
  }

  async #retryOnNewLink(): Promise<void> {
    this.#isReused = false
    // The old connection may report its end later.
    this.#link.handlers = NO_HANDLERS
    try {
      const link = await this.#deps.links.connect(this.#init.to)
      if (this.#core.phase !== 'prepare') {
        link.end()
        return
      }
      this.#link = link
      this.#bytesBefore = 0
      this.#begin()
    } catch (error) {
      const why = toAriesError(error).message
      this.#handle({ type: 'message', message: { type: 'refused', why } })
    }
  }

  #handle(event: SourceEvent): void {
    const effects = this.#core.handle(event, this.#deps.clock.nowMs())
    // First, because `resume` runs turns.
    if (this.#core.isCopyOver) this.#copy.stop()
    for (const effect of effects) this.#apply(effect)
  }

  #apply(effect: SourceEffect): void {
    this.#effects[effect.do](effect as never)
  }

  readonly #effects: {
    readonly [D in SourceEffect['do']]: (effect: Extract<SourceEffect, { do: D }>) => void
  } = {
    send: ({ message }) => this.#link.send(message),
    copy: ({ readsFiles }) => void this.#startCopy(readsFiles),
    pause: ({ whole }) => this.#pauseUnlessBusy(whole),
    resume: ({ epoch }) => {
      const { worker, onReclaimed } = this.#deps
      if (epoch !== worker.epoch) onReclaimed(worker.id, epoch)
      worker.resume(epoch)
    },
    claim: async ({ fromEpoch }) => {
      const { worker, store } = this.#deps
      const outcome = await claimHandover(store, worker.id, fromEpoch, this.#init)
      this.#handle({ type: 'claimed', outcome })
    },
    'hand-over': ({ epoch }) => this.#handOver(epoch),
    drop: () => this.#deps.worker.drop('fenced'),
    timer: ({ name, delayMs }) => {
      this.#timers.get(name)?.cancel()
      if (delayMs === undefined) return
      const ring = (): void => {
        // The target is not to blame for a worker that does not come to rest.
        if (this.#init.patience?.isOptional && this.#core.phase === 'fence') {
          this.#giveWay()
          return
        }
        if (name === 'phase')
          limitReached(this.#core.phaseLimit, 'a move took too long, and was aborted')
        this.#handle({ type: 'timer', name })
      }
      this.#timers.set(name, this.#deps.clock.after(delayMs, ring))
    },
    end: ({ result }) => this.#end(result),
  }

  /** A long event or a response may have begun since the node asked whether the worker is busy. */
  #pauseUnlessBusy(whole: boolean): void {
    const { worker, clock } = this.#deps
    const { patience } = this.#init
    const pausedMs = clock.nowMs()
    if (!patience) {
      this.#pause(whole, pausedMs)
      return
    }
    const { commandMs, isOptional, isForOverload } = patience
    // No wait would bring a quiet moment, so the clients wait for the polls that run now.
    const pausesPolls = (): boolean => (!isOptional || isForOverload) && worker.isPolled
    if (isOptional && hasLongWork(worker, pausedMs) && !pausesPolls()) {
      this.#giveWay()
      return
    }
    const timer = clock.after(PAUSE_MS_MAX, () => {
      if (pausesPolls()) return
      // A turn that runs alone blocks the clients anyway, so a move that has to happen waits for it.
      // Timers of an interleaving worker may write without a gap.
      const { exclusive, interleaves } = worker.running
      if (exclusive ? isOptional : interleaves || worker.bindingEvents.length > 0) this.#giveWay()
    })
    // The requests of an application hold no move, so there would be no quiet moment to wait for.
    if (worker.isApplication) {
      this.#pause(whole, pausedMs)
      return
    }
    worker.instance.endWaits()
    const mayFinish = !(isOptional && isForOverload)
    const hasResponse = (): boolean => mayFinish && worker.streams.hasResponse(commandMs)
    const decide = (): void => {
      if (this.#core.phase !== 'fence') return
      if (hasResponse()) this.#giveWay()
      else this.#pause(whole, pausedMs)
    }
    worker.pause(() => {
      timer.cancel()
      // The bodies of the last turns are still being sent, even if they are complete.
      if (hasResponse()) clock.after(0, decide)
      else decide()
    })
  }

  #giveWay(): void {
    if (this.#core.phase !== 'fence') return
    this.#hasGivenWay = true
    this.#handle({ type: 'message', message: { type: 'failed', why: 'the worker is busy' } })
  }

  #pause(whole: boolean, pausedMs: number): void {
    const { worker, clock } = this.#deps
    worker.pauseToLeave('moved', this.#init.turnBudgetMs / 2, () => {
      // Its loss has ended the move, and its database is closed.
      if (worker.dropped) return
      this.#closedMs = Math.max(pausedMs, worker.turnEndedMs)
      this.#quietMs = clock.nowMs()
      this.#handle({ type: 'quiet', fence: this.#fence(whole) })
    })
  }

  #fence(isWhole: boolean): Fence {
    const { seq, version, state, sessions, meter } = this.#deps.worker
    const { sent } = this.#copy
    const whole = isWhole
      ? Array.from(state.sections, ([name, value]) => ({ name, value }))
      : undefined
    if (whole) sent.apply({ set: whole })
    // The worker's own count also shows a section that the copy has missed. But the target does not count those of a file.
    const count = this.#isShared ? sent.count : state.sections.size
    const packed = packSessions(sessions.carry())
    // Trouble that began on this node still counts against it in another of its hosts.
    const isOfNode = this.#init.to.node === this.#init.node && !meter.hasBroughtTrouble
    const past = { heapBytes: this.#init.heapBytes, badShare: isOfNode ? 0 : meter.badShare }
    return { type: 'fence', seq, version, whole, count, digest: sent.value, sessions: packed, past }
  }

  async #startCopy(readsFiles: boolean): Promise<void> {
    this.#copy.start(this.#link)
    this.#isShared = readsFiles && (await this.#share())
    if (await this.#copy.sendSections(this.#isShared)) this.#handle({ type: 'copied' })
  }

  /** Shares the file with the database. Returns false if it was in use all the time. */
  async #share(): Promise<boolean> {
    for (let tries = 0; tries < SHARE_TRIES && this.#core.phase === 'copy'; tries++) {
      const shared = (this.#deps.worker.state.source as DatabaseSource | undefined)?.share()
      if (shared) {
        const { file, logs } = shared
        this.#link.send({ type: 'database', file, set: [{ name: 'logs', value: logs }] })
        return true
      }
      await sleep(this.#deps.clock, SHARE_PAUSE_MS)
    }
    return false
  }

  #handOver(epoch: number): void {
    const { worker, handOver, clock } = this.#deps
    this.#committedMs = clock.nowMs()
    const owner: OwnerAddress = { ...this.#init.to, epoch }
    for (const mail of handOver(worker, owner)) {
      if (!mail.abandoned) this.#carried++
      mail.moved(owner)
    }
    this.#switchedMs = clock.nowMs()
    void this.#stopped().then(() => {
      // The target has confirmed that it has everything, so this connection has no unsent data.
      if (!this.#ownsMemory || !this.#isConfirmed) return undefined
      // A response that found the state empty would end as if it were complete.
      return worker.streams.hasResponse() ? undefined : releaseState(worker.state)
    })
  }

  /** The instance of a frozen worker was not stopped before it left, but its timers have to end. */
  async #stopped(): Promise<void> {
    const { worker } = this.#deps
    if (!worker.stopped) await worker.instance.stop('moved')
  }

  #end(result: SourceResult): void {
    const { worker, log, links } = this.#deps
    worker.onLost = undefined
    // The connection is reused only if both sides know that the move is over. Then no messages of
    // this move are under way.
    if (result.kind === 'moved' && worker.stopsFirst) this.#link.keepUntilExit()
    else if (result.kind === 'moved' && this.#isConfirmed) links.keep(this.#link)
    else this.#link.end()
    if (result.kind === 'moved') this.#report.resolve(this.#reportOf(result))
    else if (this.#hasGivenWay) this.#report.resolve(undefined)
    else {
      log.warn({ worker: worker.name, to: this.#init.to.node, ...result }, 'move failed')
      const code = (result.kind === 'lost' ? undefined : result.code) ?? CODE[result.kind]
      this.#report.reject(new AriesError(code, result.why))
    }
  }

  #reportOf({ epoch, commitMs }: Extract<SourceResult, { kind: 'moved' }>): MoveReport {
    const { beganMs, init } = this.#core
    const fencedMs = beganMs.fence!
    const copiedMs = beganMs.copy ?? fencedMs
    return {
      ...this.#deps.worker.id,
      from: init.node,
      to: init.target,
      fromEpoch: init.epoch,
      toEpoch: epoch,
      bytes: this.#link.bytes - this.#bytesBefore,
      sessions: this.#sessions,
      carried: this.#carried,
      phases: [
        { name: 'prepare', ms: rounded(copiedMs - beganMs.prepare!) },
        { name: 'copy', ms: rounded(fencedMs - copiedMs) },
        { name: 'fence', ms: rounded(beganMs.commit! - fencedMs) },
        { name: 'commit', ms: rounded(this.#committedMs - beganMs.commit!) },
        { name: 'switch', ms: rounded(this.#switchedMs - this.#committedMs) },
      ],
      stallMs: rounded(this.#committedMs - this.#closedMs),
      commitMs: rounded(this.#quietMs - this.#closedMs + commitMs),
    }
  }
}

const CODE = {
  refused: 'ARIES_E_MOVE_REFUSED',
  aborted: 'ARIES_E_MOVE_ABORTED',
  lost: 'ARIES_E_FENCED',
} as const
