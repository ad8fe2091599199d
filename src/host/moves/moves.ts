/** The moves of workers out of and into this host. */

import type { Duplex } from 'node:stream'
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Port } from '../../base/port.ts'
import type { Clock } from '../../base/world.ts'
import type { Store } from '../../store/store.ts'
import type { HostAddress, OwnerAddress } from '../../wire/headers.ts'
import type { Links } from '../../wire/links.ts'
import type { MoveReport } from '../../wire/rpc.ts'
import type { Applications } from '../applications/applications.ts'
import type { HostSetup } from '../control/child-ipc.ts'
import type { Reserve, ServedToHost } from '../control/control-loop.ts'
import type { HostSessions } from '../sessions/sessions.ts'
import type { ClassLoader } from '../worker/class-loader.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { endsSoon, hasRequestFrom, isBusy } from '../worker/running-work.ts'
import type { Mail } from '../worker/turns/mailbox.ts'
import type { WorkerTable } from '../worker/worker-table.ts'
import { HostConnection, MoveLinks, NO_HANDLERS } from './host-link.ts'
import { MoveSource } from './move-source.ts'
import { type ArrivalLink, MoveTarget } from './move-target.ts'
import { TO_TARGET, type ToTarget } from './protocol/messages.ts'

/** Maximum number of open connections for moves into the host. More are refused. */
const ARRIVALS_MAX = 256
/** Sources do not keep a connection without a move for so long. */
const IDLE_TIMEOUT_MS = 30_000

interface MovesDeps {
  readonly table: WorkerTable
  readonly sessions: HostSessions
  readonly classes: ClassLoader
  readonly store: Store
  readonly clock: Clock
  readonly log: Logger
  readonly reserve: Reserve
  readonly links: Links
  readonly controlLoop: Port<ServedToHost>
  readonly applications: Applications
}

function seconds(ms: number): string {
  return `${Math.floor(ms / 1_000)} s`
}

export interface MoveOrder {
  readonly id: WorkerId
  readonly to: HostAddress
  /** Waits for the running turn even beyond `move.turnBudgetMs`. Set when the move must succeed. */
  readonly awaitsTurn: boolean
  /** The estimate of the worker's heap, which only the node has. It goes to the target. Default: 0. */
  readonly heapBytes?: number | undefined
  /** How long ago the command began that moves the worker. Default: 0. */
  readonly commandAgeMs?: number | undefined
  /** The worker stays if it is busy: see `isBusy`. */
  readonly isPatient?: boolean | undefined
  /** Nothing depends on the move, so the worker stays if it has long work of any kind: see `staysFor`. */
  readonly isOptional?: boolean | undefined
  /** With `isOptional`: the node is full, so neither responses nor long polls keep the worker. */
  readonly isForOverload?: boolean | undefined
}

export interface BusyQuery {
  readonly commandAgeMs: number
  /** Only requests count whose responses have not begun. */
  readonly onlyRequests: boolean
}

export class Moves {
  readonly #deps: MovesDeps
  readonly #setup: HostSetup
  /** Worker → node that it is moving to. */
  readonly #leaving = new Map<string, string>()
  readonly #links: MoveLinks
  readonly #arriving = new Set<ArrivalLink>()
  /** Connections that wait for their next move, longest wait first. */
  readonly #idle = new Set<ArrivalLink>()
  /** Workers that a move is claiming for this host. They must not be opened from the store meanwhile. */
  readonly #claiming = new Map<string, Promise<void>>()

  constructor(deps: MovesDeps, setup: HostSetup) {
    this.#deps = deps
    this.#setup = setup
    this.#links = new MoveLinks(deps, setup.move)
  }

  /** Why a move of the worker would be refused or delayed now. */
  cannotMove({ name, turnMs, background, sessions }: OpenWorker): string | undefined {
    const { turnBudgetMs } = this.#setup.move
    if (turnMs >= turnBudgetMs) return `a turn has run for ${seconds(turnMs)}`
    const workMs = background.runningMs(this.#deps.clock.nowMs())
    if (workMs < turnBudgetMs) {
      const closes = 'a move would close WebSockets whose listeners are in memory'
      return this.#whyLeaving(name) ?? (sessions.needMemory ? closes : undefined)
    }
    return `work of waitUntil has run for ${seconds(workMs)}; a move waits for it up to ${seconds(background.limitMs)}`
  }

  /** The names of the workers that a patient move would leave here. */
  busyWorkers({ commandAgeMs, onlyRequests }: BusyQuery): string[] {
    const nowMs = this.#deps.clock.nowMs()
    const busy: string[] = []
    const commandMs = nowMs - commandAgeMs
    for (const worker of this.#deps.table.awake.values()) {
      const stays = onlyRequests
        ? hasRequestFrom(worker, commandMs)
        : isBusy(worker, commandMs, nowMs) || this.#deps.applications.hasRequests(worker, commandMs)
      if (stays) busy.push(worker.name)
    }
    return busy
  }

  /** Moves a worker to another host. See `MoveSource.run` for the results. */
  async move(order: MoveOrder): Promise<MoveReport | undefined> {
    const { id, to, awaitsTurn, commandAgeMs = 0, isPatient = false, isOptional = false } = order
    const { isForOverload = false } = order
    const name = formatWorkerId(id)
    const commandMs = this.#deps.clock.nowMs() - commandAgeMs
    const { node, host } = this.#setup
    if (!this.#deps.table.has(name)) {
      throw new AriesError('ARIES_E_NOT_OWNER', `the worker ${name} is not on node ${node}`)
    }
    const busy = this.#whyLeaving(name)
    if (busy) throw new AriesError('ARIES_E_MOVE_REFUSED', `${name}: ${busy}`)
    this.#leaving.set(name, to.node)
    this.#deps.table.active.note(name)
    try {
      const awake = this.#deps.table.awake.get(name)
      if (awake && isOptional) {
        const pausesPolls = isForOverload && awake.isPolled
        if (!pausesPolls && !(await endsSoon(awake, this.#deps.clock))) return undefined
      } else if (awake && awake.background.size > 0) await awake.background.settled()
      const reused = this.#links.take(to)
      const link = reused ?? (await this.#links.connect(to))
      // Only after the wait, because the worker may have fallen asleep or left in the meantime.
      const worker = await this.#deps.table.toMove(name).catch((error: unknown) => {
        link.destroy()
        throw error
      })
      if (!worker) {
        link.destroy()
        throw new AriesError(
          'ARIES_E_NOT_OWNER',
          `the worker ${name} is not on node ${node} any more`,
        )
      }
      const { store, clock, log, controlLoop, classes } = this.#deps
      const { incarnation } = this.#deps.table
      const { requestTimeoutMs = 0 } = classes.configs.get(id.class) ?? {}
      const turnBudgetMs = this.#setup.move.turnBudgetMs + (awaitsTurn ? requestTimeoutMs : 0)
      const limits = { ...this.#setup.move, turnBudgetMs, requestTimeoutMs }
      const patience =
        isPatient || isOptional ? { commandMs, isOptional, isForOverload } : undefined
      const source = new MoveSource(
        {
          worker,
          store,
          clock,
          log,
          links: this.#links,
          fileProof: classes.sql?.fileProof,
          handOver: (left, owner) => this.#handOver(left, owner, commandMs),
          onReclaimed: (of, epoch) => controlLoop.tell('arrived', { id: of, epoch }),
        },
        { node, incarnation, host, to, ...limits, patience, heapBytes: order.heapBytes ?? 0 },
        { link, isReused: reused !== undefined },
      )
      return await source.run()
    } finally {
      this.#leaving.delete(name)
      this.#deps.table.active.note(name)
    }
  }

  /** A source has connected. */
  accept(socket: Duplex): void {
    if (this.#arriving.size >= ARRIVALS_MAX && !this.#closeIdle()) {
      socket.destroy()
      return
    }
    const link: ArrivalLink = new HostConnection(socket, NO_HANDLERS, TO_TARGET, this.#deps.log)
    this.#arriving.add(link)
    socket.once('close', () => this.#arriving.delete(link))
    this.#awaitMove(link)
  }

  /** Closes the connection that has been idle for longest. */
  #closeIdle(): boolean {
    const [idle] = this.#idle
    if (!idle) return false
    this.#arriving.delete(idle)
    this.#idle.delete(idle)
    idle.destroy()
    return true
  }

  /** Waits for the first message of the next move on this connection. */
  #awaitMove(link: ArrivalLink): void {
    if (!link.isOpen) return
    const timer = this.#deps.clock.after(IDLE_TIMEOUT_MS, () => link.destroy())
    const over = (): void => {
      timer.cancel()
      this.#idle.delete(link)
    }
    this.#idle.add(link)
    link.handlers = {
      message: (message) => {
        over()
        this.#arrive(link, message)
      },
      closed: over,
    }
  }

  #arrive(link: ArrivalLink, first: ToTarget): void {
    const { table, controlLoop } = this.#deps
    const target = new MoveTarget(
      {
        ...this.#deps,
        onClaiming: (id, over) => this.#trackClaim(formatWorkerId(id), over),
        onArrived: (id, epoch) => controlLoop.tell('arrived', { id, epoch }),
        onOpenFailed: (id) => {
          table.release(formatWorkerId(id))
          controlLoop.tell('gone', { id, owner: undefined, why: 'closed' })
        },
        onEnded: (id) => controlLoop.tell('move-ended', { id }),
        onOver: () => this.#awaitMove(link),
      },
      { ...this.#setup, ...this.#setup.move, incarnation: table.incarnation },
      link,
    )
    target.begin(first)
  }

  /**
   * Resolves when no move is claiming the worker. The store may apply a claim before its response
   * arrives. If the worker were opened from the store at that moment, it would lack the sessions
   * that the move carries.
   */
  async claimed(id: WorkerId): Promise<void> {
    await this.#claiming.get(formatWorkerId(id))
  }

  #whyLeaving(name: string): string | undefined {
    const to = this.#leaving.get(name)
    return to === undefined ? undefined : `it is moving to ${to}`
  }

  destroy(): void {
    this.#links.close()
    for (const link of this.#arriving) link.destroy()
  }

  #trackClaim(name: string, over: Promise<void>): void {
    this.#claiming.set(name, over)
    void over.then(() => {
      if (this.#claiming.get(name) === over) this.#claiming.delete(name)
    })
  }

  #handOver(worker: OpenWorker, owner: OwnerAddress, commandMs: number): readonly Mail[] {
    const waiting = worker.retire(commandMs)
    this.#deps.applications.onLeft(worker)
    this.#deps.table.remove(worker, owner)
    this.#deps.sessions.onMoved(worker, owner)
    this.#deps.controlLoop.tell('gone', { id: worker.id, owner, why: 'moved' })
    return waiting
  }
}
