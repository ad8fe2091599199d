import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { sleep } from '../../base/world.ts'
import { keepsNode } from '../../config/classes.ts'
import type { Project } from '../../config/project.ts'
import type { Config } from '../../config/schema.ts'
import { fullness } from '../../placement/memory-limits.ts'
import { DEPLOYING, type DeployReport } from '../../wire/rpc.ts'
import type { Releases } from '../ownership/releases.ts'
import type { HostScaler } from '../placement/host-scaler.ts'
import type { CodeImages } from '../processes/code-images.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import { type CanariesDeps, type Canary, findCanaries } from './canaries.ts'
import { DeployMoves, type DeployMovesDeps, Stop } from './deploy-moves.ts'
import { checkStoredStates, type StoredStatesDeps } from './stored-states.ts'

/** How long a new host must survive with all workers before the old ones are ended. */
const PROBATION_MS = 1_000
/** How long an old process may take to finish its running requests. */
const GRACE_MS = 30_000

interface DeployDeps extends DeployMovesDeps, StoredStatesDeps, Pick<CanariesDeps, 'ownership'> {
  readonly pools: Pools
  readonly scaler: Pick<HostScaler, 'roomForDeploy'>
  readonly releases: Pick<Releases, 'finish'>
  readonly images: CodeImages
  readonly log: Logger
}

interface DeployInit {
  readonly node: string
  readonly project: () => Project | undefined
  readonly classes: () => Config['classes']
  readonly copyTimeoutMs: () => number
  readonly concurrency: () => number
  /** How long the modules of all classes may take to load, in milliseconds. */
  readonly loadTimeoutMs: () => number
}

/**
 * Deploys new code on this node: new processes replace the old ones, and the workers move over while they serve.
 * After a failure, those that have not moved, and those that open later, run in the old processes.
 */
export class Deploy {
  readonly #deps: DeployDeps
  readonly #init: DeployInit
  readonly #moves: DeployMoves
  #running: Promise<DeployReport> | undefined
  /** The next deploy, which begins when the running one has ended. */
  #next: Promise<DeployReport> | undefined
  /** The highest generation that was requested. */
  #requestedGeneration = 0
  /** What the trial of stored states has done, while it runs. */
  #trialProgress: string | undefined
  /** Names of the workers that must not be released during this deploy. */
  readonly held = new Set<string>()

  constructor(deps: DeployDeps, init: DeployInit) {
    this.#deps = deps
    this.#init = init
    this.#moves = new DeployMoves(deps, init.concurrency)
  }

  /** The note for `aries status` while a deploy runs. */
  get note(): string | undefined {
    if (this.#running === undefined) return undefined
    if (this.#trialProgress) return `${DEPLOYING}, ${this.#trialProgress}`
    const { current } = this.#deps.hosts
    const left = current ? this.#moves.old(current.generation).length : 0
    return left === 0 ? DEPLOYING : `${DEPLOYING}, workers left with the old: ${left}`
  }

  get running(): boolean {
    return this.#running !== undefined
  }

  /** Runs one deploy at a time. A call meanwhile gets the next one, because the code may have changed. */
  run(generation: number, ownStatesOnly = false): Promise<DeployReport> {
    this.#requestedGeneration = Math.max(this.#requestedGeneration, generation)
    if (this.#running === undefined) return this.#begin(ownStatesOnly)
    const begin = (): Promise<DeployReport> => this.#begin(false)
    this.#next ??= this.#running.then(begin, begin)
    return this.#next
  }

  #begin(ownStatesOnly: boolean): Promise<DeployReport> {
    this.#next = undefined
    this.#trialProgress = undefined
    this.#running = this.#run(ownStatesOnly).finally(() => {
      this.held.clear()
      if (this.#next === undefined) this.#running = undefined
    })
    return this.#running
  }

  async #run(ownStatesOnly: boolean): Promise<DeployReport> {
    const { hosts, pools, images, world, log } = this.#deps
    const beganMs = world.clock.nowMs()
    // Where processes start on demand, there may be none.
    const known = [hosts, ...hosts.all, ...pools.all].map((each) => each.generation)
    const generation = Math.max(this.#requestedGeneration, ...known.map((each) => each + 1))
    const stop = new Stop()
    let moved = 0
    const started = await this.#start(generation, ownStatesOnly, stop)
    if (started) {
      const before = hosts.current
      const next = hosts.siblings(started.host)
      moved = await this.#moves.canaries(started.canaries, started.host, stop)
      if (stop.why === undefined) {
        hosts.promote(started.host)
        await this.#deps.releases.finish()
        moved += await this.#moves.all(started.host, stop)
      }
      if (stop.why === undefined) await sleep(world.clock, PROBATION_MS)
      if (next.some(({ port }) => port === 0)) stop.because('the new host process has ended')
      if (stop.why === undefined) this.#settle(started)
      else this.#giveUp(started, before)
    }
    images.settle(hosts.generation)
    const ms = Math.round(world.clock.nowMs() - beganMs)
    const left = stop.why === undefined ? 0 : this.#moves.old(generation).length
    const { node } = this.#init
    const report = { node, generation, moved, left, failure: stop.why ?? null, ms }
    if (stop.why === undefined) log.info(report, 'deployed')
    else log.warn(report, 'deploy stopped')
    return report
  }

  /** Starts both processes with everything loaded. Undefined when that fails. */
  async #start(
    generation: number,
    ownStatesOnly: boolean,
    stop: Stop,
  ): Promise<{ host: HostProcess; pool: PoolProcess; canaries: Canary[][] } | undefined> {
    const { hosts, pools, images } = this.#deps
    let pool: PoolProcess | undefined
    try {
      await images.bundle(generation, this.#init.project(), { isDeploy: true })
      const host = await hosts.begin(generation, this.#init.loadTimeoutMs())
      await this.#checkStoredStates(host, ownStatesOnly)
      await host.call('check-deploy')
      pool = await pools.begin(generation)
      await this.#startSiblings(generation)
      return { host, pool, canaries: await this.#findCanaries(generation) }
    } catch (error) {
      for (const each of hosts.all) if (each.generation === generation) hosts.discard(each)
      if (pool) pools.discard(pool)
      stop.because(toAriesError(error).message)
      return undefined
    }
  }

  /** Starts a new host for each further old one, as far as they fit. The rest follow when the old ones have ended. */
  async #startSiblings(generation: number): Promise<void> {
    const { hosts, scaler } = this.#deps
    const old = hosts.siblings()
    if (old.length < 2) return
    const room = await scaler.roomForDeploy()
    const length = Math.min(old.length - 1, room.hosts)
    const heaps = old.reduce((sum, { heap }) => sum + fullness(heap), 0)
    if (length < old.length - 1 && heaps > length + 1) {
      throw new Error(
        `the workers do not fit into ${length + 1} new host processes: ${room.remedy}`,
      )
    }
    await Promise.all(
      Array.from({ length }, () => hosts.begin(generation, this.#init.loadTimeoutMs())),
    )
  }

  async #checkStoredStates(next: HostProcess, ownStatesOnly: boolean): Promise<void> {
    const { node, classes, concurrency, copyTimeoutMs } = this.#init
    const check = { node, next, ownStatesOnly, held: this.held, concurrency: concurrency() }
    for (const [name, { requestTimeoutMs }] of classes()) {
      const onProgress = (tried: number): void => {
        this.#trialProgress = `stored states of ${name} tried: ${tried}`
      }
      const timeoutMs = copyTimeoutMs() + requestTimeoutMs
      await checkStoredStates(this.#deps, { ...check, timeoutMs, onProgress }, name)
    }
    this.#trialProgress = undefined
  }

  #findCanaries(generation: number): Promise<Canary[][]> {
    const classes = this.#init.classes()
    const old = Map.groupBy(this.#moves.old(generation), ({ id }) => id.class)
    return Promise.all(
      Array.from(classes.keys(), (name) => {
        const search = {
          node: this.#init.node,
          held: this.held,
          keepsNode: keepsNode(classes, name),
          isLimited: classes.get(name)!.perNodeMax !== undefined,
        }
        return findCanaries(this.#deps, search, name, old.get(name) ?? [])
      }),
    )
  }

  #settle({ host, pool }: { host: HostProcess; pool: PoolProcess }): void {
    const { hosts, pools } = this.#deps
    pools.replace(pool, GRACE_MS)
    hosts.settle(host.generation)
    for (const old of hosts.serving) {
      if (old.generation >= host.generation) continue
      // A process that was retired without a time limit would run the old code for as long as a client likes.
      if (old.retiring) old.killAfter(GRACE_MS)
      else void this.#retire(old, host)
    }
  }

  /** Moves workers that arrived in the old process at the last moment on to the new one. */
  async #retire(old: HostProcess, host: HostProcess): Promise<void> {
    const empty = async (): Promise<void> => {
      await this.#moves.all(host, new Stop())
    }
    await this.#deps.hosts.retire(old, { graceMs: GRACE_MS, empty })
  }

  #giveUp(
    { host, pool }: { host: HostProcess; pool: PoolProcess },
    before: HostProcess | undefined,
  ): void {
    const { hosts, pools, open } = this.#deps
    pools.discard(pool)
    hosts.giveUp(host, before)
    // Includes processes that an earlier deploy left behind and that this one has emptied.
    for (const each of hosts.serving) {
      if (hosts.siblings().includes(each) || each.onlyWorker || each.retiring) continue
      if (open.openIn(each).length === 0) void hosts.retire(each, { graceMs: GRACE_MS })
    }
  }
}
