import { workConcurrently } from '../../base/concurrency.ts'
import { formatWorkerId, parseWorkerId } from '../../base/identity.ts'
import type { World } from '../../base/world.ts'
import { type HostedWorker, type HostMove, proposeHostMoves } from '../../placement/host-balance.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import type { KnownWorker } from '../processes/worker-view.ts'
import { demandOfHost, type HostDemand } from './host-demands.ts'
import type { Mover } from './mover.ts'

/** Moves that have not begun after this time are decided again, on newer reports. */
const BATCH_MS_MAX = 5_000
/** A move out of a full host mostly waits for its event loop, so `move.concurrency` applies to each of some targets. */
const TARGETS_AT_ONCE = 4
/** Below this many loops of work, a host waits for a settled mean, or each burst would move workers. */
const OVERLOADED = 1.5

interface HostBalancerDeps {
  readonly hosts: Hosts
  readonly open: OpenWorkers
  readonly mover: Mover
  readonly world: World
}

interface HostBalancerInit {
  readonly hysteresis: () => number
  readonly concurrency: () => number
  readonly classStays: (className: string) => boolean
  readonly isPaused: () => boolean
  /** See `StoreHealth.takesOptionalMove`. */
  readonly isStoreFit: () => Promise<boolean>
}

/** Evens out the hosts of this node. `placement/host-balance.ts` decides, and this class carries the moves out. */
export class HostBalancer {
  readonly #deps: HostBalancerDeps
  readonly #init: HostBalancerInit
  /** The batches of moves that have not ended. */
  readonly #batches = new Set<readonly HostMove[]>()

  constructor(deps: HostBalancerDeps, init: HostBalancerInit) {
    this.#deps = deps
    this.#init = init
  }

  round(): void {
    const { hosts, world } = this.#deps
    const changing = new Set([...this.#batches].flat().flatMap(({ from, to }) => [from, to]))
    const known = hosts
      .siblings()
      .filter(({ id, isSilent, loopMean }) => !changing.has(id) && !isSilent && loopMean.isKnown)
    if (known.length < 2) return
    const moves = proposeHostMoves(known.map(demandOfHost), (host) => this.#movables(host), {
      random: world.random,
      hysteresis: this.#init.hysteresis(),
    })
    for (const batch of Map.groupBy(moves, ({ from }) => from).values()) void this.#run(batch)
  }

  #movables({ id, loop: needed, workers }: HostDemand): HostedWorker[] {
    if (needed < OVERLOADED && !this.#deps.hosts.byId(id)!.loopMean.isSettled) return []
    return workers
      .filter(({ known }) => !this.#init.classStays(known.class) && known.cannotMove === undefined)
      .filter(({ known }) => known.staysFor === undefined)
      .map(({ known, loop }) => ({
        id: formatWorkerId(known),
        loop,
        memoryBytes: known.memoryBytes,
        stateBytes: known.stateBytes,
        ageMs: known.ageMs,
        partners: this.#partnersOf(known),
      }))
  }

  #partnersOf({ traffic = [] }: KnownWorker): HostedWorker['partners'] {
    return traffic.flatMap(({ with: id, messagesPerSecond }) => {
      const host = id === undefined ? undefined : this.#deps.open.hostOf(id)
      return host ? [{ id: id!, host: host.id, messagesPerSecond }] : []
    })
  }

  async #run(batch: readonly HostMove[]): Promise<void> {
    const { clock } = this.#deps.world
    const untilMs = clock.nowMs() + BATCH_MS_MAX
    const queue = [...batch]
    const next = (): HostMove | undefined =>
      this.#init.isPaused() || clock.nowMs() > untilMs ? undefined : queue.shift()
    this.#batches.add(batch)
    const targets = Math.min(TARGETS_AT_ONCE, new Set(batch.map(({ to }) => to)).size)
    await workConcurrently(targets * this.#init.concurrency(), next, (move) => this.#move(move))
    this.#batches.delete(batch)
  }

  async #move({ worker, from, to }: HostMove): Promise<void> {
    const { hosts, open, mover } = this.#deps
    if (!(await this.#init.isStoreFit())) return
    const [source, target] = [open.hostOf(worker), hosts.siblings().find(({ id }) => id === to)]
    if (source?.id !== from || !target) return
    // The mover logs a failure.
    await mover.moveInto(target, parseWorkerId(worker), 'rebalance').catch(() => undefined)
    source.loopMean.restart()
    target.loopMean.restart()
  }
}
