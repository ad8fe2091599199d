import { AriesError, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Membership } from '../../gossip/types.ts'
import type { MoveOrder } from '../../host/moves/moves.ts'
import { loopsOf, withLoops } from '../../placement/cost.ts'
import type { Decision } from '../../placement/types.ts'
import type { Peers } from '../../wire/peers.ts'
import type { MoveReport } from '../../wire/rpc.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import type { MoveWait } from '../running-work/move-waits.ts'
import type { Affinities } from './affinities.ts'
import type { Placer } from './placer.ts'

type Target = { readonly node: string; readonly host: string; readonly port: number }

/** Why a worker moves within its node. */
type LocalReason = 'deploy' | 'rebalance' | 'retire'

/** An optional move has not happened, which is no failure. */
export class GaveWay extends AriesError {}

interface MoveTerms {
  /** The move gives way to running work. */
  readonly wait?: MoveWait | undefined
  /** See `MoveOrder`. */
  readonly isForOverload?: boolean
}

interface MoverDeps {
  readonly membership: Membership
  readonly open: OpenWorkers
  readonly peers: Peers
  readonly placer: Placer
  readonly affinities: Affinities
  readonly log: Logger
}

interface MoverInit {
  readonly node: string
  /** The address at which the hosts of this node are reached. */
  readonly address: string
  /** Whether the worker has its own host process on every node. */
  readonly isIsolated: (id: WorkerId) => boolean
  /** Whether the process runs code that the node has not accepted. */
  readonly isAhead: (host: HostProcess) => boolean
  /** Whether the configuration declares the class. */
  readonly isDeclared: (className: string) => boolean
  /** Whether the host processes of other nodes start with their first worker. */
  readonly hostsStartOnDemand: boolean
}

/** Moves workers away from this node. Each worker has at most one move at a time. */
export class Mover {
  readonly #deps: MoverDeps
  readonly #init: MoverInit
  readonly #moving = new Map<string, string>()
  #done = 0
  #failed = 0

  constructor(deps: MoverDeps, init: MoverInit) {
    this.#deps = deps
    this.#init = init
  }

  get counts(): { readonly done: number; readonly failed: number } {
    return { done: this.#done, failed: this.#failed }
  }

  isMoving(id: WorkerId): boolean {
    return this.#moving.has(formatWorkerId(id))
  }

  isDeclared(id: WorkerId): boolean {
    return this.#init.isDeclared(id.class)
  }

  /** Closes a worker whose class is no longer declared: no other process could open it. False when it is declared. */
  async closeUndeclared(id: WorkerId): Promise<boolean> {
    if (this.isDeclared(id)) return false
    const host = this.#deps.open.get(id)?.host
    // Without a host, its process has ended, and the worker with it.
    await host?.call('close', { id }).catch(() => undefined)
    return true
  }

  /** Names of the workers that are moving away. */
  movingWorkers(): Iterable<string> {
    return this.#moving.keys()
  }

  /**
   * Throws `ARIES_E_MOVE_REFUSED` when the move could not begin, and `ARIES_E_MOVE_ABORTED` when the worker
   * continues here after all. Throws `GaveWay` when a move for balance meets running work.
   * Does nothing when it is already on `to`.
   */
  async move(
    id: WorkerId,
    to: string,
    decision: Decision,
    terms: MoveTerms = {},
  ): Promise<MoveReport> {
    const open = this.#deps.open.get(id)
    if (open && to === this.#init.node) return unmoved(id, to, open.epoch)
    const target = this.#target(to)
    const why = this.#deps.affinities.of(id)?.whyNot?.(to)
    if (why) throw refused(`node ${to} does not take ${id.class}: ${why}`)
    const shared = !this.#init.isIsolated(id)
    const { load } = this.#deps.membership.member(to)!
    const hasOneHost = !load || loopsOf(withLoops(load)) === 1
    const isAhead = open !== undefined && this.#init.isAhead(open.host)
    if (shared && hasOneHost && !isAhead && !this.#init.hostsStartOnDemand)
      return this.#run(id, target, decision, terms)
    const wish = { ...id, ...(shared && { shared }), ...(isAhead && { isAhead }) }
    const { port } = await this.#deps.peers.call(to, 'berth', wish)
    return this.#run(id, { ...target, port }, decision, terms)
  }

  /** Moves the worker into another process of this node. */
  moveInto(
    host: HostProcess,
    id: WorkerId,
    why: LocalReason = 'deploy',
    wait?: MoveWait,
  ): Promise<MoveReport> {
    const { node, address } = this.#init
    return this.#run(id, { node, host: address, port: host.port }, why, { wait })
  }

  /** Like `moveInto`, for a worker that tries the new code. Resolves when it has started, or with the error. */
  async tryInto(host: HostProcess, id: WorkerId, wait?: MoveWait): Promise<AriesError | undefined> {
    const schema = await this.#deps.open.get(id)?.host.call('schema', { class: id.class })
    const trial = host
      .call('trial', { id, schema: schema ?? [] })
      .then(() => undefined, toAriesError)
    try {
      await this.moveInto(host, id, 'deploy', wait)
    } catch (error) {
      host.tell('release', { id })
      throw error
    }
    return trial
  }

  async #run(
    id: WorkerId,
    target: Target,
    cause: Decision | LocalReason,
    { wait, isForOverload = false }: MoveTerms,
  ): Promise<MoveReport> {
    const [decision, why] = typeof cause === 'string' ? [undefined, cause] : [cause, cause.why]
    const name = formatWorkerId(id)
    const to = target.node
    const source = this.#deps.open.get(id)?.host
    if (!source) throw refused(`the worker is not on ${this.#init.node}`)
    if (this.#moving.has(name)) {
      throw refused(`${name} is already moving to ${this.#moving.get(name)}`)
    }
    this.#moving.set(name, to)
    try {
      // A deploy and a drain would get stuck on a worker that stays.
      const awaitsTurn = why === 'deploy' || why === 'drain' || wait !== undefined || isForOverload
      const order = { id, to: target, awaitsTurn, heapBytes: source.workers.heapNeededBy(name) }
      const report = await (this.#isOptional(id, why, source)
        ? moveUnlessBusy(source, { ...order, isForOverload })
        : moveWhenFree(source, order, wait))
      this.#done++
      if (decision) this.#deps.placer.remember(id, decision)
      const isForBalance = !decision && why !== 'deploy'
      this.#deps.placer.rememberMove(id, { ...report, ...(isForBalance && { isForBalance }) })
      this.#deps.log.info(
        {
          worker: name,
          to,
          why,
          bytes: report.bytes,
          stallMs: report.stallMs,
        },
        'moved',
      )
      return report
    } catch (error) {
      if (error instanceof GaveWay) throw error
      this.#failed++
      const failure = toAriesError(error).message
      if (decision) this.#deps.placer.remember(id, { ...decision, failure })
      const hint =
        'the live migration of this worker did not complete; `aries explain` shows where it runs'
      this.#deps.log.warn({ worker: name, to, err: error, hint }, 'move failed')
      throw error
    } finally {
      this.#moving.delete(name)
    }
  }

  /** A worker has to leave a process that is about to end, and a node that a rule of its class forbids, such as `pin`. */
  #isOptional(id: WorkerId, why: Decision['why'] | LocalReason, source: HostProcess): boolean {
    if (why === 'retire') return !source.retiring
    const isMisplaced = this.#deps.affinities.of(id)?.whyNot?.(this.#init.node) !== undefined
    return why === 'rebalance' && !isMisplaced
  }

  #target(to: string): Target {
    const member = this.#deps.membership.member(to)
    if (member?.role !== 'node') {
      const nodes = this.#deps.membership.members().filter((m) => m.role === 'node')
      throw new AriesError(
        'ARIES_E_NODE_UNKNOWN',
        `there is no node "${to}"; the cluster file has ${nodes.map((m) => m.id).join(', ')}`,
      )
    }
    if (member.state !== 'alive') throw refused(`node ${to} is ${member.state}`)
    if (member.meta.draining) throw refused(`node ${to} is draining`)
    if (member.meta.cordoned) throw refused(`node ${to} is cordoned; see \`aries undrain ${to}\``)
    const port = member.meta.hostPorts[0]
    if (port === undefined) throw refused(`node ${to} has no host process now`)
    return { node: to, host: member.host, port }
  }
}

/** Long work may have begun since the last report of the host. */
async function moveUnlessBusy(source: HostProcess, order: MoveOrder): Promise<MoveReport> {
  const report = await source.call('move', { ...order, isOptional: true })
  if (report) return report
  throw new GaveWay('ARIES_E_MOVE_REFUSED', 'the worker has begun a long event or response')
}

async function moveWhenFree(
  source: HostProcess,
  order: MoveOrder,
  wait: MoveWait | undefined,
): Promise<MoveReport> {
  for (;;) {
    const patience = { commandAgeMs: wait?.ageMs, isPatient: wait?.isPatient(order.id) }
    const report = await source.call('move', { ...order, ...patience })
    if (report) return report
    await wait?.wait(order.id)
  }
}

function refused(why: string): AriesError {
  return new AriesError('ARIES_E_MOVE_REFUSED', why)
}

function unmoved(id: WorkerId, node: string, epoch: number): MoveReport {
  const nothing = { bytes: 0, sessions: 0, carried: 0, phases: [], stallMs: 0, commitMs: 0 }
  return { ...id, from: node, to: node, fromEpoch: epoch, toEpoch: epoch, ...nothing }
}
