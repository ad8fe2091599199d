import { workConcurrently } from '../../base/concurrency.ts'
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { World } from '../../base/world.ts'
import type { LoadVector } from '../../gossip/types.ts'
import { speedOf } from '../../placement/cost.ts'
import { type HostLoad, neededHosts } from '../../placement/host-balance.ts'
import { LOOP_FULL } from '../../placement/limits.ts'
import type { HostProcess } from '../processes/host-process.ts'
import { type Resources, type Room, roomForHosts } from '../processes/host-room.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import { demandOfHost } from './host-demands.ts'
import type { Mover } from './mover.ts'

/** In rounds of the balancer: how long a need must last before hosts are added or retired, or the status suggests more. */
const LASTING_ROUNDS = { more: 2, fewer: 60, saturated: 10 }
/** The pause after hosts were started, and after they could not be. */
const PAUSE_MS = { started: 500, refused: 5_000 }
/** A worker that is left in a retired host gets no requests until that ends, so it does not wait for every download. */
const STRANDED_MS_MAX = 30_000
/** With this many idle cores, a second host would help. */
const IDLE_CORES_MIN = 0.5

interface HostScalerDeps {
  readonly hosts: Hosts
  readonly open: OpenWorkers
  readonly mover: Mover
  readonly releases: { finish(): Promise<void> }
  /** Its own `CpuWait`, which measures from one call to the next. */
  readonly cpuWait: { waitShareOf(host: HostProcess): number }
  readonly log: Logger
  readonly world: World
}

interface HostScalerInit {
  /** False: the node runs `Hosts.max` hosts, whatever its load. */
  readonly isAuto: boolean
  readonly resources: () => Promise<Resources>
  readonly load: () => LoadVector | undefined
  readonly concurrency: () => number
  readonly classStays: (className: string) => boolean
  readonly isPaused: () => boolean
}

/** Adds and retires the shared hosts of a node, as `host.processes` says. */
export class HostScaler {
  readonly #deps: HostScalerDeps
  readonly #init: HostScalerInit
  #wanted: number
  readonly #rounds = { more: 0, fewer: 0, saturated: 0 }
  #nextStartMs = 0
  #isRetiring = false
  /** Why the node has fewer hosts than it wants. */
  #obstacle: string | undefined

  constructor(deps: HostScalerDeps, init: HostScalerInit) {
    this.#deps = deps
    this.#init = init
    this.#wanted = init.isAuto ? 1 : deps.hosts.max
  }

  /** The event loops that the workers of this node can have. */
  get loops(): number {
    const { hosts } = this.#deps
    return this.#obstacle === undefined ? hosts.max : Math.max(1, hosts.siblings().length)
  }

  /** The warning for `aries status`. */
  get note(): string | undefined {
    if (this.#obstacle)
      return `this node needs more capacity for workers; it runs ${this.loops} of ${this.#wanted} host processes: ${this.#obstacle}`
    if (this.#rounds.saturated < LASTING_ROUNDS.saturated) return undefined
    return 'the host processes of this node are fully busy while other cores are idle: set `host.processes: auto`, unless your workers share module variables'
  }

  /** Starts the hosts that are missing. Cheap to call often. */
  async fill(): Promise<void> {
    const { hosts, world, log } = this.#deps
    if (this.#missing <= 0) this.#obstacle = undefined
    const isReady = hosts.current?.generation === hosts.generation && !this.#init.isPaused()
    if (this.#missing <= 0 || !isReady || world.clock.nowMs() < this.#nextStartMs) return
    this.#nextStartMs = Number.POSITIVE_INFINITY
    const obstacle = await this.#add().catch((error: unknown) => toAriesError(error).message)
    const isNew = obstacle !== undefined && obstacle !== this.#obstacle && !this.#init.isPaused()
    if (isNew) log.warn(`this node needs another host process, but cannot start it: ${obstacle}`)
    this.#obstacle = obstacle
    this.#nextStartMs = world.clock.nowMs() + (obstacle ? PAUSE_MS.refused : PAUSE_MS.started)
  }

  /** The room for the hosts of the next generation. */
  async roomForDeploy(): Promise<Room> {
    return roomForHosts(await this.#init.resources(), 0)
  }

  /** Follows the load, once in each round of the balancer. */
  round(): void {
    const { hosts } = this.#deps
    const siblings = hosts.siblings()
    const lasts = (need: keyof typeof LASTING_ROUNDS, isThere: boolean): boolean => {
      this.#rounds[need] = isThere ? this.#rounds[need] + 1 : 0
      return this.#rounds[need] >= LASTING_ROUNDS[need]
    }
    if (!this.#init.isAuto) {
      const isFull = ({ loop, awake }: HostProcess): boolean => loop > LOOP_FULL && awake > 1
      lasts('saturated', siblings.length > 0 && siblings.every(isFull) && this.#hasIdleCores)
      return
    }
    if (siblings.length === 0) return
    const loads = siblings.map((host) => (host.loop > LOOP_FULL ? demandOfHost(host) : host))
    const needed = Math.min(hosts.max, neededHosts(loads))
    const useful = needed > this.#wanted ? Math.min(needed, this.#usefulHosts(siblings, loads)) : 0
    if (lasts('more', useful > this.#wanted)) this.#wanted = useful
    if (!lasts('fewer', needed < Math.max(this.#wanted, siblings.length))) return
    this.#wanted = needed
    // An endless download keeps a retired host alive, so without this limit each burst could leave one more behind.
    const mayRetire = !this.#isRetiring && hosts.finishing < hosts.max
    if (needed < siblings.length && mayRetire) void this.#retireOne(siblings)
  }

  /** An event loop that waits for a core looks busy, too. Another host would only take more of the cores. */
  #usefulHosts(siblings: readonly HostProcess[], loads: readonly HostLoad[]): number {
    const withoutWaits = siblings.map((host, i) => {
      const { id, loop, heap, awake } = loads[i]!
      const waitShare = this.#deps.cpuWait.waitShareOf(host)
      return { id, heap, awake, loop: loop * Math.max(0, 1 - waitShare / (host.loop || 1)) }
    })
    return neededHosts(withoutWaits)
  }

  get #missing(): number {
    return this.#wanted - this.#deps.hosts.siblings().length - this.#deps.hosts.comingSiblings
  }

  get #hasIdleCores(): boolean {
    const load = this.#init.load()
    return load !== undefined && load.cpuCapacity - load.cpu >= IDLE_CORES_MIN * speedOf(load)
  }

  /** Resolves with the obstacle, if not all hosts fit. */
  async #add(): Promise<string | undefined> {
    const { hosts, log } = this.#deps
    while (this.#missing > 0 && hosts.current && !this.#init.isPaused()) {
      const running = hosts.siblings().length
      const room = roomForHosts(await this.#init.resources(), running)
      if (room.hosts === 0) return room.remedy
      // Other nodes see the same free connections, so this one looks again before it has taken them all.
      const length = Math.min(this.#missing, Math.ceil(room.hosts / 4))
      await Promise.all(Array.from({ length }, () => hosts.addSibling()))
      if (hosts.siblings().length <= running) break
      log.info({ hosts: hosts.siblings().length }, 'added host processes')
    }
    return undefined
  }

  async #retireOne(siblings: readonly HostProcess[]): Promise<void> {
    const { hosts, open, releases, log } = this.#deps
    const mayEmpty = ({ workers }: HostProcess): boolean =>
      Array.from(workers.all()).every(
        (one) =>
          !one.cannotMove && !one.staysFor && (one.asleep || !this.#init.classStays(one.class)),
      )
    const host = siblings
      .toSorted((a, b) => a.loop - b.loop)
      .find((one) => one !== hosts.current && mayEmpty(one))
    if (!host) {
      this.#rounds.fewer = 0
      return
    }
    this.#isRetiring = true
    host.isEmptying = true
    await host.claimNone()
    await releases.finish()
    await this.#moveAll(host, () => host.isEmptying && !this.#init.isPaused())
    if (host.isEmptying && host.isUsable && open.openIn(host).length === 0) {
      log.info({ hosts: hosts.siblings().length }, 'retired a host process')
      void hosts.retire(host, { empty: () => this.#moveLateWorkers(host) })
    } else this.#rounds.fewer = 0
    host.isEmptying = false
    this.#isRetiring = false
  }

  async #moveLateWorkers(host: HostProcess): Promise<void> {
    await this.#moveAll(host, () => true)
    if (this.#deps.open.openIn(host).length > 0) host.killAfter(STRANDED_MS_MAX)
  }

  async #moveAll(host: HostProcess, isWanted: () => boolean): Promise<void> {
    const { hosts, open, mover } = this.#deps
    const queue = open.openIn(host)
    await workConcurrently(
      this.#init.concurrency(),
      () => (isWanted() ? queue.pop() : undefined),
      async ({ id }) => {
        const target = open.get(id)?.host === host && hosts.cheapest()
        // The mover logs a failure.
        if (target) await mover.moveInto(target, id, 'retire').catch(() => undefined)
      },
    )
  }
}
