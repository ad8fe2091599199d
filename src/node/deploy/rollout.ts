import { sleep } from '../../base/world.ts'
import { keepsNode } from '../../config/classes.ts'
import type { Config } from '../../config/schema.ts'
import { fullness } from '../../placement/memory-limits.ts'
import type { ClassAtVersion } from '../../store/class-version.ts'
import { CommandRollout } from '../commands/command-rollout.ts'
import type { Copies } from '../commands/copies.ts'
import type { Releases } from '../ownership/releases.ts'
import type { HostScaler } from '../placement/host-scaler.ts'
import type { CodeImages } from '../processes/code-images.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { OpenEntry } from '../processes/open-workers.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import { type CanariesDeps, type Canary, findCanaries } from './canaries.ts'
import { DeployMoves, type DeployMovesDeps, hasLongWork, hasResponse } from './deploy-moves.ts'
import type { FailedTurns } from './failed-turns.ts'
import { Hurry, type HurryDeps } from './hurry.ts'
import type { NewerCode, NewerCodeDeps } from './newer-code.ts'
import type { RunningCode } from './running-code.ts'
import { checkStoredStates, type StoredStatesDeps } from './stored-states.ts'

/** How long the old code may take to tell the version of a class. Without an answer, the stored states are searched. */
const VERSION_MS = { usual: 5_000, urgent: 1_000 }
/** Enough for healthy canaries. An urgent deploy waits up to four times, and has 15 s in all. */
const URGENT_WAIT_MS = 1_500

export interface RolloutDeps
  extends DeployMovesDeps,
    StoredStatesDeps,
    HurryDeps,
    Pick<NewerCodeDeps, 'migrations'>,
    Pick<CanariesDeps, 'ownership'> {
  readonly newerCode: NewerCode
  readonly pools: Pools
  readonly copies: Copies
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
  readonly commands: CommandRollout
  /** Names of the workers that must not be released meanwhile. */
  readonly held = new Set<string>()
  /** What is going on, for `aries status`. */
  note: string | undefined
  /** The run no longer waits for its copies, unless it is final. */
  isCancelled = false
  /** Known after `start`. */
  fingerprint: number | undefined
  oldFingerprint: number | undefined
  /** The classes whose workers cannot return to the old code. */
  readonly oneWay: ClassAtVersion[] = []
  /** Where workers move now: to the new code, or back. */
  #direction: 'forward' | 'back' | undefined
  /** The deploy waits only briefly for the code that its workers leave. */
  isUrgent = false
  /** The run has the pace `prompt`, as the way back from a failed push has. */
  isPrompt = false
  /** An urgent deploy or an undo also aborts the turns of classes that do not hang. */
  isForced = false
  readonly #hurry: Hurry
  readonly #hurried = Promise.withResolvers<void>()
  /** The configuration whose code is deployed. Known from `start` on. */
  #config: Config | undefined
  #hasStarted = false
  readonly #acceptedVersions = new Map<string, Promise<number | undefined>>()
  readonly #deps: RolloutDeps
  readonly #init: RolloutInit
  #changedFiles: ReadonlyMap<string, string> = new Map()

  /** It gets at least the generation `least`. */
  constructor(deps: RolloutDeps, init: RolloutInit, least: number) {
    this.#deps = deps
    this.#init = init
    this.moves = new DeployMoves(deps, {
      concurrency: () => init.config().move.concurrency,
      mayWait: () => !this.isUrgent && this.#direction !== 'back',
      isPaced: () => this.isPaced,
      isForced: () => this.isForced,
      mayDeferTests: () => this.oneWay.length === 0,
      isHurried: (host) => this.isUrgent && this.#isLeft(host) && !deps.hasStoreTrouble(),
    })
    this.generation = deps.newerCode.beginDeploy(least)
    const isWanted = (): boolean => !this.isCancelled || this.isFinal
    this.commands = new CommandRollout(deps.copies, this.generation, isWanted)
    deps.slowTurns.begins(this.generation)
    this.#hurry = new Hurry(deps, {
      isLeft: (host) => this.#isLeft(host),
      isUrgent: () => this.isUrgent,
      isForced: () => this.isForced,
      node: init.node,
      classes: () => init.config().classes.keys(),
    })
  }

  get copies(): Pick<Copies, 'infos'> {
    return this.#deps.copies
  }

  /** Whether its starts, moves and requests take only the room that there is. */
  get isPaced(): boolean {
    const isHurried = this.isUrgent || this.isPrompt || this.#direction === 'back'
    return !isHurried && this.#deps.pacing?.isOn() === true
  }

  /** The ledger of pushes has accepted the code, which migrates states. */
  get isFinal(): boolean {
    return this.oneWay.length > 0 && this.#deps.migrations()?.isFinal === true
  }

  /** See `Migrations`. */
  get awaitsFronts(): boolean {
    return this.#deps.migrations()?.awaitsFronts === true
  }

  /** See `Migrations`. */
  get isHeld(): boolean {
    return this.#deps.migrations()?.isHeld === true
  }

  /** The classes and tasks that a pushed release adds. Old processes run them, too, but with the new modules. */
  get added(): string[] {
    const { hosts, images } = this.#deps
    const old = images.releases.codeOf(hosts.generation)
    return (['classes', 'tasks'] as const).flatMap((kind) =>
      [...this.#config![kind].keys()].filter((name) => old?.[kind].has(name) === false),
    )
  }

  /** Waits for `work`, but only briefly if the deploy is or becomes urgent. Then it resolves with undefined. */
  briefly<T>(work: Promise<T>): Promise<T | undefined> {
    const late = this.#hurried.promise.then(() => sleep(this.#deps.world.clock, URGENT_WAIT_MS))
    return Promise.race([work, late.then(() => undefined)])
  }

  hurry(): void {
    this.isUrgent = true
    this.#hurried.resolve()
  }

  /** Another deploy is waiting, and is urgent. A test of all stored states could keep that deploy waiting for hours. */
  giveWay(): void {
    const { hosts, pools } = this.#deps
    this.hurry()
    if (this.#hasStarted) return
    for (const host of hosts.all) if (host.generation === this.generation) hosts.discard(host)
    for (const pool of pools.all) if (pool.generation === this.generation) pools.discard(pool)
  }

  end(): void {
    this.#hurry.stop()
    this.#deps.newerCode.endDeploy()
  }

  #isLeft({ generation, isSilent }: Pick<HostProcess, 'generation' | 'isSilent'>): boolean {
    if (this.#direction === 'forward') return generation < this.generation
    // The way back waits for the moves that have begun, also for those out of a blocked host.
    return this.#direction === 'back' && (generation === this.generation || isSilent)
  }

  /** Call it before the first worker gets the new code. */
  async beforeFirstShare(): Promise<void> {
    await this.#keepCode(false)
    this.#direction ??= 'forward'
  }

  /** Call it when the canaries have started with the new code. */
  async afterCanaries(): Promise<void> {
    await this.#keepCode(true)
  }

  async #keepCode(hasStarted: boolean): Promise<void> {
    const { oneWay, generation } = this
    const { release } = this.#config!
    if (oneWay.length === 0) return
    if (release !== undefined) await this.#deps.migrations()?.add(release, oneWay, hasStarted)
    this.#deps.newerCode.keep(oneWay, { generation, release }, hasStarted)
  }

  /** Call it before the other workers get the new code. A push that migrates them is accepted now, unless it `awaitsFronts`. */
  async beforeAllWorkers(): Promise<void> {
    const { release } = this.#config!
    if (this.oneWay.length > 0 && release !== undefined && !this.isFinal && !this.awaitsFronts)
      await this.#deps.migrations()?.complete(release)
    this.#hurry.renew()
    // Each worker in quarantine would wait for the start of a process.
    if (this.isUrgent) this.#deps.hosts.quarantine.clear()
  }

  /** The workers return to the old code. */
  turnBack(): void {
    this.commands.giveUp()
    if (this.#direction !== 'back') this.#hurry.undo(this.generation)
    this.#direction = 'back'
  }

  #acceptedVersion(name: string): Promise<number | undefined> {
    const { hosts } = this.#deps
    const waitMs = VERSION_MS[this.isUrgent ? 'urgent' : 'usual']
    const version =
      this.#acceptedVersions.get(name) ??
      hosts.started().then(() => hosts.acceptedVersion(name, waitMs))
    this.#acceptedVersions.set(name, version)
    return version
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
    const config = this.#init.config()
    this.#config = config
    images.releases.pin(generation, config)
    // The old code has its time to answer while the new code starts.
    if (!hosts.isDormant) for (const name of config.classes.keys()) void this.#acceptedVersion(name)
    await images.bundle(generation, config.project, { isDeploy: true })
    const copiesReady = this.commands.start(config, this.isPaced)
    copiesReady.catch(() => undefined)
    try {
      const host = await this.startHost()
      await this.checkStoredStates(host, ownStatesOnly)
      // The check calls workers that run the old code.
      const migrated = (await this.briefly(host.call('check-deploy'))) ?? []
      const pool = await pools.begin(generation, this.isPaced)
      await this.#startSiblings()
      await copiesReady
      this.fingerprint = await code.fingerprintOf(generation)
      this.oldFingerprint = await code.fingerprintOf(hosts.generation)
      this.#hasStarted = true
      return { host, pool, migrated }
    } catch (error) {
      for (const each of hosts.all) if (each.generation === generation) hosts.discard(each)
      throw error
    } finally {
      this.#changedFiles = await code.changedFiles(generation, hosts.generation)
    }
  }

  startHost(): Promise<HostProcess> {
    return this.#deps.hosts.begin(this.generation, this.#loadTimeoutMs, this.isPaced)
  }

  /** Starts a new host for each further old one, as far as they fit. The rest follow when the old ones have ended. */
  async #startSiblings(): Promise<void> {
    const { hosts, scaler } = this.#deps
    const old = hosts.siblings()
    if (old.length < 2) return
    const room = await scaler.roomForDeploy()
    const length = Math.min(old.length - 1, room.hosts)
    const heaps = old.reduce((sum, { heap }) => sum + fullness(heap), 0)
    // The heaps may be full because the old code leaks.
    if (length < old.length - 1 && heaps > length + 1 && !this.isUrgent) {
      throw new Error(
        `the workers do not fit into ${length + 1} new host processes: ${room.remedy}`,
      )
    }
    await Promise.all(Array.from({ length }, () => this.startHost()))
  }

  async checkStoredStates(next: HostProcess, ownStatesOnly: boolean): Promise<void> {
    this.oneWay.length = 0
    const { node } = this.#init
    const { classes, move } = this.#init.config()
    const check = { node, next, ownStatesOnly, held: this.held, concurrency: move.concurrency }
    for (const [name, { requestTimeoutMs }] of classes) {
      const onProgress = (tried: number): void => {
        this.note = `stored states of ${name} tried: ${tried}; the deploy first tests whether \`migrate\` can convert them`
      }
      const timeoutMs = move.copyTimeoutMs + requestTimeoutMs
      const own = {
        ...check,
        timeoutMs,
        onProgress,
        acceptedVersion: () => this.#acceptedVersion(name),
        // A push is accepted before most workers move, so their moves would find a bad state too late.
        triesAll: this.#config!.release !== undefined && !ownStatesOnly,
        hasNewerStates: this.#deps.newerCode.has(name),
      }
      if (await checkStoredStates(this.#deps, own, name))
        this.oneWay.push({ class: name, version: await next.classVersion(name) })
    }
    this.note = undefined
  }

  /** `isPreferred`: the workers that are taken first. */
  findCanaries(isPreferred: (worker: OpenEntry) => boolean = () => true): Promise<Canary[][]> {
    const { classes } = this.#init.config()
    const all = this.moves.old(this.generation)
    // The other workers of its class would wait for a canary that waits for its running work.
    const rankOf = (worker: OpenEntry): number =>
      2 * Number(hasResponse(worker) || hasLongWork(worker)) + Number(!isPreferred(worker))
    const inOrder = [0, 1, 2, 3].flatMap((rank) => all.filter((worker) => rankOf(worker) === rank))
    const old = Map.groupBy(inOrder, ({ id }) => id.class)
    return Promise.all(
      Array.from(classes.keys(), async (name) => {
        const search = {
          node: this.#init.node,
          held: this.held,
          keepsNode: keepsNode(classes, name),
          isLimited: classes.get(name)!.perNodeMax !== undefined,
          isLoaded: this.#deps.hosts.isDormant || (await this.#acceptedVersion(name)) !== undefined,
        }
        return findCanaries(this.#deps, search, name, old.get(name) ?? [])
      }),
    )
  }

  /** All workers are in the new hosts. The old ones end. */
  acceptWorkers(host: HostProcess): void {
    const { hosts, code, failedTurns, newerCode } = this.#deps
    this.#direction = undefined
    newerCode.clear()
    failedTurns.deployed(this.generation, hosts.generation)
    hosts.settle(this.generation)
    code.accepted(this.fingerprint)
    // Workers may arrive in an old process at the last moment.
    const empty = async (): Promise<void> => {
      await this.moves.these(this.moves.old(this.generation), host)
    }
    for (const old of hosts.serving)
      if (old.generation < this.generation) hosts.outdate(old, { empty })
  }

  /** Follows `acceptWorkers`. */
  acceptTasks(pool: PoolProcess): void {
    this.#deps.pools.replace(pool)
    this.commands.accept()
    this.#deps.images.settle(this.generation)
  }

  /** New workers open in `before` again. New hosts end unless workers are left in them. */
  giveUp(before: HostProcess | undefined): void {
    const { hosts, pools, open, images, code, newerCode } = this.#deps
    this.#direction = undefined
    this.commands.giveUp()
    for (const pool of pools.all) {
      if (pool.generation === this.generation && !pool.retiring) pools.outdate(pool)
    }
    hosts.giveUp(this.generation, before)
    // Includes processes that an earlier deploy left behind and that this one has emptied.
    for (const each of hosts.serving) {
      if (hosts.siblings().includes(each) || each.onlyWorker || each.retiring) continue
      if (open.openIn(each).length === 0) hosts.outdate(each)
    }
    images.settle(hosts.generation, ...newerCode.generations)
    code.refused(this.#changedFiles)
  }
}
