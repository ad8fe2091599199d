import { keepsNode } from '../../config/classes.ts'
import type { Config } from '../../config/schema.ts'
import { fullness } from '../../placement/memory-limits.ts'
import type { Releases } from '../ownership/releases.ts'
import type { HostScaler } from '../placement/host-scaler.ts'
import type { CodeImages } from '../processes/code-images.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { OpenEntry } from '../processes/open-workers.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import { type CanariesDeps, type Canary, findCanaries } from './canaries.ts'
import { DeployMoves, type DeployMovesDeps, Stop } from './deploy-moves.ts'
import type { FailedTurns } from './failed-turns.ts'
import type { RunningCode } from './running-code.ts'
import { checkStoredStates, type StoredStatesDeps } from './stored-states.ts'

/** How long an old process may take to finish its running requests. */
const GRACE_MS = 30_000

export interface RolloutDeps
  extends DeployMovesDeps,
    StoredStatesDeps,
    Pick<CanariesDeps, 'ownership'> {
  readonly pools: Pools
  readonly scaler: Pick<HostScaler, 'roomForDeploy'>
  readonly releases: Pick<Releases, 'finish'>
  readonly images: CodeImages
  readonly code: RunningCode
  readonly failedTurns: FailedTurns
}

export interface RolloutInit {
  readonly node: string
  readonly config: () => Config
}

/** One generation of new code on this node, from the start of its processes until it is accepted or given up. */
export class Rollout {
  readonly generation: number
  readonly moves: DeployMoves
  /** Names of the workers that must not be released meanwhile. */
  readonly held = new Set<string>()
  /** What is going on, for `aries status`. */
  note: string | undefined
  /** See `Deploy.cancel`. */
  isCancelled = false
  /** Known after `start`. */
  fingerprint: number | undefined
  oldFingerprint: number | undefined
  readonly #deps: RolloutDeps
  readonly #init: RolloutInit
  #changedFiles: ReadonlyMap<string, string> = new Map()

  /** It gets at least the generation `least`. */
  constructor(deps: RolloutDeps, init: RolloutInit, least: number) {
    const { hosts, pools } = deps
    this.#deps = deps
    this.#init = init
    this.moves = new DeployMoves(deps, () => init.config().move.concurrency)
    // Where processes start on demand, there may be none.
    const known = [hosts, ...hosts.all, ...pools.all].map((each) => each.generation)
    this.generation = Math.max(least, ...known.map((each) => each + 1))
  }

  get #loadTimeoutMs(): number {
    return this.#init.config().host.requestTimeoutMs
  }

  /** Starts the processes with everything loaded. After an error, call `giveUp`. `migrated`: see `TrialInfo`. */
  async start(
    ownStatesOnly: boolean,
  ): Promise<{ host: HostProcess; pool: PoolProcess; migrated: readonly string[] }> {
    const { hosts, pools, images, code, failedTurns } = this.#deps
    const { generation } = this
    failedTurns.begins(generation)
    images.releases.pin(generation, this.#init.config())
    await images.bundle(generation, this.#init.config().project, { isDeploy: true })
    try {
      const host = await this.startHost()
      await this.#checkStoredStates(host, ownStatesOnly)
      const migrated = await host.call('check-deploy')
      const pool = await pools.begin(generation)
      await this.#startSiblings()
      this.fingerprint = await code.fingerprintOf(generation)
      this.oldFingerprint = await code.fingerprintOf(hosts.generation)
      return { host, pool, migrated }
    } catch (error) {
      for (const each of hosts.all) if (each.generation === generation) hosts.discard(each)
      throw error
    } finally {
      this.#changedFiles = await code.changedFiles(generation, hosts.generation)
    }
  }

  startHost(): Promise<HostProcess> {
    return this.#deps.hosts.begin(this.generation, this.#loadTimeoutMs)
  }

  /** Starts a new host for each further old one, as far as they fit. The rest follow when the old ones have ended. */
  async #startSiblings(): Promise<void> {
    const { generation } = this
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
    await Promise.all(Array.from({ length }, () => hosts.begin(generation, this.#loadTimeoutMs)))
  }

  async #checkStoredStates(next: HostProcess, ownStatesOnly: boolean): Promise<void> {
    const { node } = this.#init
    const { classes, move } = this.#init.config()
    const check = { node, next, ownStatesOnly, held: this.held, concurrency: move.concurrency }
    for (const [name, { requestTimeoutMs }] of classes) {
      const onProgress = (tried: number): void => {
        this.note = `stored states of ${name} tried: ${tried}; the deploy first tests whether \`migrate\` can convert them`
      }
      const timeoutMs = move.copyTimeoutMs + requestTimeoutMs
      await checkStoredStates(this.#deps, { ...check, timeoutMs, onProgress }, name)
    }
    this.note = undefined
  }

  /** `isPreferred`: the workers that are taken first. */
  findCanaries(isPreferred: (worker: OpenEntry) => boolean = () => true): Promise<Canary[][]> {
    const { classes } = this.#init.config()
    const all = this.moves.old(this.generation)
    const inOrder = [...all.filter(isPreferred), ...all.filter((worker) => !isPreferred(worker))]
    const old = Map.groupBy(inOrder, ({ id }) => id.class)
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

  /** All workers are in the new hosts. The old ones end. */
  acceptWorkers(host: HostProcess): void {
    const { hosts, code, failedTurns } = this.#deps
    failedTurns.deployed(this.generation, hosts.generation)
    hosts.settle(this.generation)
    code.accepted(this.fingerprint)
    for (const old of hosts.serving) {
      if (old.generation >= this.generation) continue
      // A process that was retired without a time limit would run the old code for as long as a client likes.
      if (old.retiring) old.killAfter(GRACE_MS)
      else void this.#retire(old, host)
    }
  }

  /** Follows `acceptWorkers`. */
  acceptTasks(pool: PoolProcess): void {
    this.#deps.pools.replace(pool, GRACE_MS)
    this.#deps.images.settle(this.generation)
  }

  /** Moves workers that arrived in the old process at the last moment on to the new one. */
  async #retire(old: HostProcess, host: HostProcess): Promise<void> {
    const empty = async (): Promise<void> => {
      await this.moves.all(host, new Stop())
    }
    await this.#deps.hosts.retire(old, { graceMs: GRACE_MS, empty })
  }

  /** New workers open in `before` again. New hosts end unless workers are left in them. */
  giveUp(before: HostProcess | undefined, { hasServed = false } = {}): void {
    const { hosts, pools, open, images, code } = this.#deps
    for (const pool of pools.all) {
      if (pool.generation !== this.generation || pool.retiring) continue
      if (hasServed || pool === pools.current) pools.withdraw(pool, GRACE_MS)
      else pools.discard(pool)
    }
    hosts.giveUp(this.generation, before)
    // Includes processes that an earlier deploy left behind and that this one has emptied.
    for (const each of hosts.serving) {
      if (hosts.siblings().includes(each) || each.onlyWorker || each.retiring) continue
      if (open.openIn(each).length === 0) void hosts.retire(each, { graceMs: GRACE_MS })
    }
    images.settle(hosts.generation)
    code.refused(this.#changedFiles)
  }
}
