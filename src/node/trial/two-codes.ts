/** Divides the workers and tasks of a node between the old code and the code on trial. */
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Config } from '../../config/schema.ts'
import type { TrialPool } from '../../gossip/types.ts'
import {
  isAtLeast,
  isUndoing,
  type Placements,
  type ReleaseFacts,
  type Side,
  type Stage,
} from '../../wire/trial.ts'
import { isDrawn, SHARE_DIVISOR } from '../../wire/trial-lot.ts'
import { Stop } from '../deploy/deploy-moves.ts'
import { STUCK_MS } from '../deploy/hanging.ts'
import type { Rollout, RolloutDeps } from '../deploy/rollout.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { OpenEntry } from '../processes/open-workers.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { MoveWait } from '../running-work/move-waits.ts'
import { firstShare } from './first-share.ts'
import type { Observer } from './observer.ts'

/** Most workers of a class that return to the old code for a comparison, besides the suspects. */
const COMPARED_MAX = 50

export type TwoCodesDeps = Pick<
  RolloutDeps,
  'hosts' | 'pools' | 'open' | 'mover' | 'releases' | 'slowTurns'
>

interface TwoCodesInit {
  readonly id: string
  readonly rollout: Rollout
  readonly observer: Observer
  readonly config: () => Config
}

export class TwoCodes {
  readonly #deps: TwoCodesDeps
  readonly #init: TwoCodesInit
  /** Ends the moves to the new code. */
  readonly stop = new Stop()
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

  constructor(deps: TwoCodesDeps, init: TwoCodesInit) {
    this.#deps = deps
    this.#init = init
  }

  /** See `Rollout`. */
  get isFinal(): boolean {
    return this.#init.rollout.isFinal
  }

  /** See `Rollout`. */
  get awaitsFronts(): boolean {
    return this.#init.rollout.awaitsFronts
  }

  /** See `Rollout`. */
  get isHeld(): boolean {
    return this.#init.rollout.isHeld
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
    const stage = this.#stage
    if (!this.#pool?.isUsable || !isAtLeast(stage, 'task-share') || isUndoing(stage))
      return undefined
    const { tasks } = this.#init.config()
    return { port: this.#pool.port, percent: this.#percentOf((name) => tasks.has(name)) }
  }

  /** The share of the new code in the requests to some tasks or commands. */
  #percentOf(isMeant: (name: string) => boolean): number {
    if (!isAtLeast(this.#stage, 'task-share')) return 0
    if (this.#stage === 'task-share') return 100 / SHARE_DIVISOR
    return this.#placements.compared.some(isMeant) ? 50 : 100
  }

  /** The id of the trial while the new workers that it draws may belong in another process than the current one. */
  get drawingTrial(): string | undefined {
    const divides = this.#stage === 'share' || this.#placements.compared.length > 0
    return divides ? this.#init.id : undefined
  }

  /** Some worker is on its way to the other code. */
  get isMoving(): boolean {
    return this.#moving.size > 0
  }

  /** The process for a worker that opens now. Undefined: the current one. */
  hostFor(id: WorkerId): HostProcess | undefined {
    if (this.#stage === 'starting' || isUndoing(this.#stage)) return undefined
    const name = formatWorkerId(id)
    const isLot = isDrawn(name, this.#init.id)
    const host = this.#host?.isUsable ? this.#host : undefined
    if (this.#stage === 'share') return isLot || this.#share.has(name) ? host : undefined
    const isCompared = this.#placements.compared.includes(id.class) && this.#mayCompare(id.class)
    if (!isLot || !isCompared) return host
    this.#sentBack.add(name)
    return this.#runningOldHost
  }

  async start(ownStatesOnly: boolean): Promise<ReleaseFacts> {
    const { rollout, config } = this.#init
    await this.#deps.hosts.started()
    const { host, pool, migrated } = await rollout.start(ownStatesOnly)
    this.#host = host
    this.#pool = pool
    this.#applications = await host.call('applications')
    const classes = [...config().classes.keys()]
    const { commands } = rollout
    const { all, added, stoppingFirst } = commands.names
    commands.share((command) => this.#percentOf((name) => name === command) / 100)
    this.#init.observer.add(this.#deps.hosts.generation, commands.pasts)
    return {
      fingerprint: rollout.fingerprint,
      classes,
      tasks: [...config().tasks.keys(), ...all],
      oneWay: this.#oneWay,
      migrated,
      added: [...rollout.added, ...added],
      stoppingFirst,
      applications: this.#applications,
    }
  }

  /** Makes the changes of a stage in which new code serves. Throws why that has failed. `first`: see `TrialInfo.migrated`. */
  async enter(stage: Stage, first: readonly string[]): Promise<void> {
    const { hosts, pools, releases } = this.#deps
    const { rollout } = this.#init
    // Something else than their code may have ended them.
    if (!this.#host?.isUsable) this.#host = await rollout.startHost()
    if (!this.#pool?.isUsable) this.#pool = await pools.begin(rollout.generation)
    if (this.stop.why !== undefined || stage === 'starting') return
    await (stage === 'share' ? rollout.beforeFirstShare() : rollout.beforeAllWorkers())
    if (this.stop.why !== undefined) return
    this.#stage = stage
    const wait = rollout.moves.beginStage(this.stop)
    if (stage === 'share') return this.#moveFirstShare(first, wait)
    if (hosts.current?.generation !== rollout.generation) hosts.promote(this.#host)
    await releases.finish()
    await this.#moveAll(this.#left, wait)
    if (isAtLeast(stage, 'task-share')) await rollout.commands.switchOver(() => rollout.isUrgent)
  }

  /** The workers with the old code that no probe has sent there. */
  get #left(): OpenEntry[] {
    const { moves, generation } = this.#init.rollout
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
        isDrawn(name, this.#init.id) && compared.has(parseWorkerId(name).class)
      if (!onOld.has(name) && !isOpenedForComparison) this.#move(name, 'new')
    }
  }

  /** No more tasks and workers get the new code. */
  recall(): void {
    for (const stop of [this.stop, this.#probes, this.#canaries])
      stop?.because('the trial is undone')
    this.#init.rollout.turnBack()
    this.#stage = 'undoing'
    this.#placements = { onOld: [], onNew: [], compared: [] }
  }

  /** Ends new hosts that are blocked. Their workers open with the old code. */
  endBlockedHosts(): void {
    for (const host of this.#deps.hosts.serving) {
      const isNew = host.generation === this.#init.rollout.generation && !host.retiring
      if (!isNew || host.silentMs < STUCK_MS) continue
      this.#deps.slowTurns.onHostEnded()
      host.cutOffAtOnce('the code on trial has blocked their host process')
    }
  }

  /** Moves all workers to the old code. Returns why some have stayed, by their names. */
  async moveBack(): Promise<Map<string, string>> {
    const { hosts, open } = this.#deps
    const { generation, moves } = this.#init.rollout
    await this.#init.rollout.commands.settle()
    if (!this.#host) return new Map()
    await moves.afterTests()
    const old = await this.#old()
    if (hosts.current?.generation === generation) hosts.promote(old)
    await Promise.all(
      hosts.serving
        .filter((host) => host.generation === generation)
        .map((host) => host.claimNone()),
    )
    const workers = Array.from(open.all()).filter(({ host }) => host.generation === generation)
    return moves.these(workers, old, { isUrgent: true })
  }

  giveUp(): void {
    this.#init.rollout.giveUp(this.#runningOldHost, { hasServed: true })
  }

  async accept(): Promise<void> {
    const { rollout } = this.#init
    this.#placements = { onOld: [], onNew: [], compared: [] }
    this.#sentBack.clear()
    this.#probes.because('the trial is accepted')
    // The other nodes have accepted the code, so there is no way back. A worker that has not moved is tried again.
    await this.enter('accepted', []).catch(() => undefined)
    if (!this.isComplete)
      throw new Error(
        'the host or pool processes with the new code have ended before the deploy was complete; see the log of the node',
      )
    this.#deps.hosts.postponeSpare()
    rollout.acceptWorkers(this.#host!)
    rollout.acceptTasks(this.#pool!)
    await rollout.commands.settle()
  }

  async #moveFirstShare(first: readonly string[], wait: MoveWait | undefined): Promise<void> {
    const { hosts, open } = this.#deps
    const { rollout } = this.#init
    const isRepeated = this.#share.size > 0
    const chosen = isRepeated ? [...this.#share] : this.#chooseShare()
    for (const name of [...first, ...chosen]) this.#share.add(name)
    const entries = (names: Iterable<string>): OpenEntry[] =>
      Array.from(names).flatMap((name) => open.get(parseWorkerId(name)) ?? [])
    // The other workers may need the migrations when they start.
    await this.#moveAll(entries(first), wait)
    if (!isRepeated) {
      const canaries = await rollout.findCanaries(({ id }) => this.#share.has(formatWorkerId(id)))
      const stop = new Stop()
      this.#canaries = stop
      const untried = canaries.filter(
        ([one]) => !first.some((name) => parseWorkerId(name).class === one?.id.class),
      )
      await rollout.moves.canaries(untried, this.#host!, { stop, wait, othersWait: true })
      if (stop.why !== undefined) throw new Error(stop.why)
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

  #chooseShare(): string[] {
    const { rollout, observer, id: trialId } = this.#init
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
      return firstShare(candidates, trialId)
    })
  }

  async #moveAll(workers: readonly OpenEntry[], wait: MoveWait | undefined): Promise<void> {
    const { moves, generation } = this.#init.rollout
    const old = workers.filter(({ host }) => host.generation !== generation)
    const [stayed] = await moves.these(old, this.#host!, {
      stop: this.stop,
      endsAtFailure: true,
      wait,
    })
    if (stayed) throw new Error(`${stayed[0]} did not move: ${stayed[1]}`)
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
        firstShare(candidates, `${this.#init.id} again`).slice(0, COMPARED_MAX),
      )
    }
    return [...this.#compared.values()].flat()
  }

  /** A move that fails is tried again with the next order. */
  #move(name: string, side: Side): void {
    if (this.#moving.has(name)) return
    const worker = this.#deps.open.get(parseWorkerId(name))
    const isThere = !worker || this.#init.observer.sideOf(worker.host) === side
    if (isThere && side === 'new') this.#sentBack.delete(name)
    if (isThere || !this.#host?.isUsable) return
    if (side === 'old') this.#sentBack.add(name)
    this.#moving.add(name)
    const { moves } = this.#init.rollout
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
    return this.#init.rollout.oneWay.map((each) => each.class)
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
