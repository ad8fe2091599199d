/** Carries out the stages of a run on one node: divides its workers, tasks and requests between the old and the new code. */
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import { sleep } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import type { TrialPool } from '../../gossip/types.ts'
import { SHARE_STEP } from '../../placement/pacing.ts'
import {
  isAtLeast,
  isUndoing,
  type Placements,
  type ReleaseFacts,
  type Side,
  type Stage,
  type TrialInfo,
} from '../../wire/trial.ts'
import { isDrawn, SHARE_DIVISOR } from '../../wire/trial-lot.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { OpenEntry } from '../processes/open-workers.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { MoveWait } from '../running-work/move-waits.ts'
import { firstShare } from '../trial/first-share.ts'
import { Observer } from '../trial/observer.ts'
import { Stop } from './deploy-moves.ts'
import { STUCK_MS } from './hanging.ts'
import { hasNewTasks, isTrial } from './plan.ts'
import type { Rollout, RolloutDeps } from './rollout.ts'

/** Most workers of a class that return to the old code for a comparison, besides the suspects. */
const COMPARED_MAX = 50
/** Without a trial, new processes must survive their first work for this long. */
const PROBATION_MS = 1_000

export type TwoCodesDeps = Pick<
  RolloutDeps,
  'hosts' | 'pools' | 'open' | 'mover' | 'releases' | 'slowTurns' | 'pacing' | 'world'
>

interface TwoCodesInit {
  readonly plan: Pick<TrialInfo, 'id' | 'durationMs' | 'release' | 'goesBack'>
  readonly rollout: Rollout
  readonly config: () => Config
  /** Tells the fronts of `trialPool`. */
  readonly announce: () => void
}

export class TwoCodes {
  readonly rollout: Rollout
  /** Undefined: the run has no trial. */
  readonly observer: Observer | undefined
  readonly #deps: TwoCodesDeps
  readonly #init: TwoCodesInit
  /** Ends the moves to the new code. */
  readonly stop = new Stop()
  /** A new process has failed, so a further try would not help, even while the store is away. */
  hasFailed = false
  #stage: Stage = 'starting'
  #placements: Placements = { onOld: [], onNew: [], compared: [] }
  #host: HostProcess | undefined
  #pool: PoolProcess | undefined
  #oldHost: Promise<HostProcess> | undefined
  /** The workers that have had the new code during the first share. */
  readonly #share = new Set<string>()
  /** Workers that run the old code for a probe, and have to return after it. */
  readonly #sentBack = new Set<string>()
  /** By class: the workers that a comparison has drawn. */
  readonly #compared = new Map<string, readonly string[]>()
  readonly #moving = new Set<string>()
  /** Ends the moves of probes. */
  readonly #probes = new Stop()
  /** Ends the moves of the canaries, which may have waited for responses. */
  #canaries: Stop | undefined
  /** Classes whose workers a move restarts. Each worker gets the new code once, and the old code once if that is undone. */
  #applications: readonly string[] = []
  /** The test of the canaries. An urgent run goes on beside it. */
  #canaryTest: Promise<void> | undefined
  /** Without a trial: the new hosts, until they have passed their probation. */
  #unproven: readonly HostProcess[] = []
  #hasHeavyTasks = false
  #tasksSwitch: Promise<void> | undefined
  /** See `#raiseShare`. */
  #percentMax = 100
  #raisingShare: Promise<void> | undefined

  constructor(deps: TwoCodesDeps, init: TwoCodesInit) {
    this.#deps = deps
    this.#init = init
    this.rollout = init.rollout
    const { commands, copies, generation } = init.rollout
    if (isTrial(init.plan))
      this.observer = new Observer(
        { ...deps, commands, copies, clock: deps.world.clock },
        generation,
      )
  }

  /** Whether the new processes run. */
  get isComplete(): boolean {
    return this.#host?.isUsable === true && this.#pool?.isUsable === true
  }

  /** A worker was opening with the old code when the others left that code. New tasks may need its new methods. */
  get hasLatecomer(): boolean {
    return isAtLeast(this.#stage, 'workers') && this.#left.length > 0
  }

  get trialPool(): TrialPool | undefined {
    const { tasks } = this.#init.config()
    const percent = this.#percentOf(this.#placements.compared.some((name) => tasks.has(name)))
    return this.#pool?.isUsable && percent > 0 ? { port: this.#pool.port, percent } : undefined
  }

  /** The share of the new code in the requests to tasks, or to a command. */
  #percentOf(isCompared: boolean): number {
    if (!hasNewTasks(this.#init.plan, this.#stage) || isUndoing(this.#stage)) return 0
    if (this.#stage === 'task-share') return 100 / SHARE_DIVISOR
    return Math.min(isCompared ? 50 : 100, Math.round(this.#percentMax))
  }

  /** The id of the trial while the new workers that it draws may belong in another process than the current one. */
  get drawingTrial(): string | undefined {
    const divides = this.#stage === 'share' || this.#placements.compared.length > 0
    return divides && this.observer ? this.#init.plan.id : undefined
  }

  /** Some worker is on its way to the other code. */
  get isMoving(): boolean {
    return this.#moving.size > 0
  }

  /** The process for a worker that opens now. Undefined: the current one. */
  hostFor(id: WorkerId): HostProcess | undefined {
    if (!this.observer || this.#stage === 'starting' || isUndoing(this.#stage)) return undefined
    const name = formatWorkerId(id)
    const isLot = isDrawn(name, this.#init.plan.id)
    const host = this.#host?.isUsable ? this.#host : undefined
    if (this.#stage === 'share') return isLot || this.#share.has(name) ? host : undefined
    const isCompared = this.#placements.compared.includes(id.class) && this.#mayCompare(id.class)
    if (!isLot || !isCompared) return host
    this.#sentBack.add(name)
    return this.#runningOldHost
  }

  async start(ownStatesOnly: boolean): Promise<ReleaseFacts> {
    const { hosts, pools } = this.#deps
    const { rollout, observer } = this
    const { commands } = rollout
    // A trial compares the new code with the running old code.
    if (observer) await hosts.started()
    const { release } = this.#init.plan
    if (release !== undefined && release !== this.#init.config().release)
      this.#fail(`it has given up the release ${release}, because it did not hear from the command`)
    const { host, pool, migrated } = await rollout.start(ownStatesOnly)
    this.#host = host
    this.#pool = pool
    if (!observer) this.#unproven = hosts.siblings(host)
    this.#applications = await host.call('applications')
    this.#hasHeavyTasks = !pools.isLight
    const isCompared = (name: string) => this.#placements.comparedCommands?.includes(name) === true
    commands.share((name) => this.#percentOf(isCompared(name)) / 100)
    observer?.add(hosts.generation, commands.pasts)
    const { classes, tasks } = this.#init.config()
    return {
      fingerprint: rollout.fingerprint,
      ownStatesOnly,
      classes: [...classes.keys()],
      tasks: [...tasks.keys()],
      commands: commands.facts,
      oneWay: this.#oneWay,
      migrated,
      added: rollout.added,
      applications: this.#applications,
      hasHeavyTasks: this.#hasHeavyTasks,
    }
  }

  async tryAllStates(facts: ReleaseFacts): Promise<ReleaseFacts> {
    await this.rollout.checkStoredStates(this.#host!, false)
    return { ...facts, ownStatesOnly: false, oneWay: this.#oneWay }
  }

  /** Makes the changes of a stage in which new code serves. Throws why that has failed. `first`: see `TrialInfo.migrated`. */
  async enter(stage: Stage, first: readonly string[]): Promise<void> {
    const { rollout } = this
    const { plan } = this.#init
    if (stage !== 'accepted') this.#mustHaveHosts()
    // Something else than their code may have ended them.
    if (!this.#host?.isUsable) this.#host = await rollout.startHost()
    if (!this.#pool?.isUsable) this.#pool = await this.#deps.pools.begin(rollout.generation)
    this.stop.throwIfStopped()
    if (stage === 'starting') return
    if (stage === 'copies-first') return this.#switchCopies().then(() => this.#passProbation())
    if (stage === 'share') await rollout.beforeFirstShare()
    else if (stage !== 'tasks-first') await rollout.beforeAllWorkers()
    this.stop.throwIfStopped()
    this.#stage = stage
    if (stage === 'tasks') this.#raisingShare ??= this.#raiseShare()
    const wait = rollout.isPrompt ? undefined : rollout.moves.beginStage(this.stop)
    if (stage === 'share') return this.#moveFirstShare(first, wait)
    if (stage !== 'tasks-first') await this.#moveAllWorkers(wait)
    if (!hasNewTasks(plan, stage)) return
    await Promise.all([this.#switchCopies(), this.#raisingShare])
    if (this.observer) return
    this.#tasksSwitch ??= this.#untilTasksServe()
    await this.#tasksSwitch
  }

  /** Cold code needs several times the CPU for a request. So a busy node gives it the requests step by step. */
  async #raiseShare(): Promise<void> {
    const { pacing, world } = this.#deps
    const { tasks, commands } = this.#init.config()
    if (!pacing?.isBusy() || tasks.size + (commands?.size ?? 0) === 0) return
    const isPaced = (): boolean => this.#stage === 'tasks' && this.rollout.isPaced
    if (!isPaced()) return
    this.#percentMax = 100 / SHARE_DIVISOR
    while (this.#percentMax < 100 && isPaced()) {
      await sleep(world.clock, SHARE_STEP.ms)
      this.#percentMax *= pacing.isBusy() ? SHARE_STEP.busy : SHARE_STEP.calm
    }
    this.#percentMax = 100
    this.#init.announce()
  }

  async #switchCopies(): Promise<void> {
    const isPrompt = (): boolean => this.rollout.isUrgent || this.rollout.isPrompt
    await this.rollout.commands
      .switchOver(isPrompt)
      .catch(({ message }: Error) => this.#fail(message))
  }

  async #moveAllWorkers(wait: MoveWait | undefined): Promise<void> {
    const { hosts, releases } = this.#deps
    const { moves, generation } = this.rollout
    const promote = (): void => {
      if (hosts.current?.generation !== generation) hosts.promote(this.#host!)
    }
    // Without a trial, workers open with the old code until each class has started with the new code.
    const isUntested = !this.observer && this.#stage === 'workers' && moves.hasDeferredTests
    if (isUntested) void moves.afterTests().then(() => this.#canaries?.why ?? promote())
    else promote()
    await releases.finish()
    await this.#moveAll(this.#left, wait)
    if (this.#unproven.length === 0 || this.#stage !== 'workers') return
    await Promise.all([this.#canaryTest, moves.afterTests()])
    this.#canaries?.throwIfStopped()
    if (this.#init.config().classes.size > 0 || this.rollout.commands.facts.length > 0)
      await this.#passProbation()
    this.#unproven = []
    // A worker may have been opening with the old code, and the new tasks may need its new methods.
    await this.#moveAll(this.#left, wait)
  }

  /** Resolves when the fronts use only the new tasks and copies, and these serve at their usual speed. */
  async #untilTasksServe(): Promise<void> {
    const { pools } = this.#deps
    const { commands } = this.rollout
    this.#init.announce()
    await Promise.all([
      this.#init.config().tasks.size > 0 && pools.untilUnused(pools.current),
      this.#hasHeavyTasks && this.rollout.briefly(pools.untilWarm(this.#pool!)),
      commands.settle(),
      commands.facts.some(({ stopsFirst }) => stopsFirst) && this.#passProbation(),
    ])
  }

  async #passProbation(): Promise<void> {
    await sleep(this.#deps.world.clock, PROBATION_MS)
    this.#mustHaveHosts()
    const [crash] = this.rollout.commands.crashes.new
    // A trial also weighs the crashes of the old code.
    if (crash !== undefined && !this.observer) this.#fail(crash)
  }

  #mustHaveHosts(): void {
    if (this.#unproven.some(({ port }) => port === 0)) this.#fail('the new host process has ended')
  }

  #fail(why: string): never {
    this.hasFailed = true
    throw new AriesError('ARIES_E_NO_TARGET', why)
  }

  /** The workers with the old code that no probe has sent there. */
  get #left(): OpenEntry[] {
    const { moves, generation } = this.rollout
    return moves.old(generation).filter(({ id }) => !this.#sentBack.has(formatWorkerId(id)))
  }

  /** Begins the moves that the probes ask for. */
  place(placements: Placements): void {
    if (this.#stage === 'starting' || isUndoing(this.#stage)) return
    this.#placements = placements
    const onOld = new Set([...placements.onOld, ...this.#comparedWorkers(placements)])
    for (const name of placements.onNew) onOld.delete(name)
    for (const name of onOld) this.#move(name, 'old')
    for (const name of placements.onNew) this.#move(name, 'new')
    const compared = new Set(placements.compared)
    for (const name of this.#sentBack) {
      const isOpenedForComparison =
        isDrawn(name, this.#init.plan.id) && compared.has(parseWorkerId(name).class)
      if (!onOld.has(name) && !isOpenedForComparison) this.#move(name, 'new')
    }
  }

  /** No more tasks and workers get the new code. */
  recall(): void {
    for (const stop of [this.stop, this.#probes, this.#canaries])
      stop?.because('the deploy is undone')
    this.rollout.turnBack()
    this.#stage = 'undoing'
    this.#placements = { onOld: [], onNew: [], compared: [] }
  }

  /** Ends new hosts that are blocked. Their workers open with the old code. */
  endBlockedHosts(): void {
    for (const host of this.#deps.hosts.serving) {
      const isNew = host.generation === this.rollout.generation && !host.retiring
      if (!isNew || host.silentMs < STUCK_MS) continue
      this.#deps.slowTurns.onHostEnded()
      host.cutOffAtOnce('the code on trial has blocked their host process')
    }
  }

  /** Moves all workers to the old code. Returns why some have stayed, by their names. */
  async moveBack(): Promise<Map<string, string>> {
    const { hosts, open } = this.#deps
    const { generation, moves } = this.rollout
    // The old copies may hang while they start.
    await this.rollout.briefly(this.rollout.commands.settle())
    if (!this.#host) return new Map()
    await moves.afterTests()
    if (hosts.current?.generation === generation) hosts.promote(await this.#old())
    await Promise.all(
      hosts.serving
        .filter((host) => host.generation === generation)
        .map((host) => host.claimNone()),
    )
    const workers = Array.from(open.all()).filter(({ host }) => host.generation === generation)
    if (workers.length === 0) return new Map()
    return moves.these(workers, await this.#old(), { isUrgent: true })
  }

  giveUp(): void {
    this.rollout.giveUp(this.#runningOldHost)
  }

  async accept(): Promise<void> {
    const { rollout } = this
    this.#placements = { onOld: [], onNew: [], compared: [] }
    this.#sentBack.clear()
    this.#probes.because('the trial is accepted')
    // The other nodes have accepted the code, so there is no way back. A worker that has not moved is tried again.
    await this.enter('accepted', []).catch(() => undefined)
    if (!this.isComplete)
      throw new Error(
        'the host or pool processes with the new code have ended before the deploy was complete; see the log of the node',
      )
    if (this.observer) this.#deps.hosts.postponeSpare()
    rollout.acceptWorkers(this.#host!)
    rollout.acceptTasks(this.#pool!)
    await rollout.commands.settle()
  }

  async #moveFirstShare(first: readonly string[], wait: MoveWait | undefined): Promise<void> {
    const { hosts, open } = this.#deps
    const { rollout } = this
    const isRepeated = this.#share.size > 0
    if (!isRepeated && this.observer)
      for (const name of this.#chooseShare(this.observer)) this.#share.add(name)
    for (const name of first) this.#share.add(name)
    const entries = (names: Iterable<string>): OpenEntry[] =>
      Array.from(names).flatMap((name) => open.get(parseWorkerId(name)) ?? [])
    // The other workers may need the migrations when they start.
    await this.#moveAll(entries(first), wait)
    if (!isRepeated) {
      const stop = new Stop()
      this.#canaries = stop
      this.#canaryTest = this.#tryCanaries(first, stop, wait)
      await rollout.briefly(this.#canaryTest)
      stop.throwIfStopped()
    }
    await rollout.afterCanaries()
    // An earlier deploy has left them behind, and they may be failing.
    const stranded = rollout.moves
      .old(rollout.generation)
      .filter(({ host }) => host.generation > hosts.generation)
    // The workers that send responses follow with all others.
    const share = [...new Set([...entries(this.#share), ...stranded])]
    await this.#moveAll(
      share.filter((worker) => !rollout.moves.holdsOthersUp(worker)),
      wait,
    )
  }

  async #tryCanaries(
    first: readonly string[],
    stop: Stop,
    wait: MoveWait | undefined,
  ): Promise<void> {
    const { rollout } = this
    const canaries = await rollout.findCanaries(({ id }) => this.#share.has(formatWorkerId(id)))
    const untried = canaries.filter(
      ([one]) => !first.some((name) => parseWorkerId(name).class === one?.id.class),
    )
    await rollout.moves.canaries(untried, this.#host!, { stop, wait })
  }

  #chooseShare(observer: Observer): string[] {
    const { rollout } = this
    const byClass = Map.groupBy(rollout.moves.old(rollout.generation), ({ id }) => id.class)
    return [...byClass.values()].flatMap((workers) => {
      const candidates = workers.map(({ id, host }) => {
        const name = formatWorkerId(id)
        const [seen, figures] = [observer.seen.get(name), host.workers.get(name)]
        const kinds = new Set(seen?.kinds)
        if (figures?.sessions) kinds.add('message')
        return {
          name,
          kinds,
          isUnfit: Boolean(
            seen?.hasFailed ||
              figures?.frozen ||
              figures?.vacant ||
              figures?.cannotMove ||
              figures?.staysFor === 'response',
          ),
        }
      })
      return firstShare(candidates, this.#init.plan.id)
    })
  }

  async #moveAll(workers: readonly OpenEntry[], wait: MoveWait | undefined): Promise<void> {
    const { moves, generation } = this.rollout
    const old = workers.filter(({ host }) => host.generation !== generation)
    const [stayed] = await moves.these(old, this.#host!, {
      stop: this.stop,
      endsAtFailure: true,
      wait,
    })
    if (stayed) throw new Error(`${stayed[0]} did not move: ${stayed[1]}`)
    // A class whose test was deferred has failed it.
    this.stop.throwIfStopped()
  }

  /** A twentieth of the busy workers of each class that is compared. During the first share, the old code has enough. */
  #comparedWorkers({ compared, onNew }: Placements): string[] {
    const classes = this.#stage === 'share' ? [] : compared.filter((name) => this.#mayCompare(name))
    for (const name of this.#compared.keys())
      if (!classes.includes(name)) this.#compared.delete(name)
    for (const name of classes) {
      if (this.#compared.has(name)) continue
      const candidates = this.#deps.hosts.workers
        .sample(0)
        .filter(
          (worker) =>
            worker.class === name &&
            !worker.cannotMove &&
            (!worker.staysFor || worker.staysFor === 'event') &&
            !onNew.includes(formatWorkerId(worker)),
        )
        .map((worker) => ({
          name: formatWorkerId(worker),
          kinds: new Set<never>(),
          isUnfit: false,
        }))
      this.#compared.set(
        name,
        firstShare(candidates, `${this.#init.plan.id} again`).slice(0, COMPARED_MAX),
      )
    }
    return [...this.#compared.values()].flat()
  }

  /** A move that fails is tried again with the next order. */
  #move(name: string, side: Side): void {
    if (this.#moving.has(name)) return
    const worker = this.#deps.open.get(parseWorkerId(name))
    const isThere = !worker || this.observer!.sideOf(worker.host) === side
    if (isThere && side === 'new') this.#sentBack.delete(name)
    if (isThere || !this.#host?.isUsable) return
    if (side === 'old') this.#sentBack.add(name)
    this.#moving.add(name)
    const { moves } = this.rollout
    const stop = this.#probes
    void (side === 'old' ? this.#old() : Promise.resolve(this.#host))
      .then((host) => moves.these([worker], host, { stop, wait: moves.beginWait(stop) }))
      .catch(() => undefined)
      .finally(() => this.#moving.delete(name))
  }

  #mayCompare(className: string): boolean {
    return !this.#oneWay.includes(className) && !this.#applications.includes(className)
  }

  get #oneWay(): string[] {
    return this.rollout.oneWay.map((each) => each.class)
  }

  get #runningOldHost(): HostProcess | undefined {
    const { hosts } = this.#deps
    return hosts.serving.find(
      (host) =>
        host.generation === hosts.generation &&
        host.isUsable &&
        !host.onlyWorker &&
        !host.isLoading,
    )
  }

  /** A host with the old code. One is started if the last has ended. */
  #old(): Promise<HostProcess> {
    const running = this.#runningOldHost
    if (running) return Promise.resolve(running)
    this.#oldHost ??= this.#deps.hosts.addSibling().finally(() => {
      this.#oldHost = undefined
    })
    return this.#oldHost
  }
}
