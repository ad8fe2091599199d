import { toAriesError } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { sleep } from '../../base/world.ts'
import type { Release, TrialPool } from '../../gossip/types.ts'
import type { Member } from '../../member/member.ts'
import { DEPLOYING, type DeployReport } from '../../wire/rpc.ts'
import type { ClassEvidence } from '../../wire/slow-turns.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import { Stop } from './deploy-moves.ts'
import { type Answer, HeldWorkers } from './held-workers.ts'
import { Rollout, type RolloutDeps, type RolloutInit } from './rollout.ts'
import { RunningCode } from './running-code.ts'

/** How long a new host must survive with all workers before the old ones are ended. */
const PROBATION_MS = 1_000
/** New tasks that wait for other nodes serve when none has deployed for this long: the command has ended. */
const HOLD_MS = 10_000
const HOLD_CHECK_MS = 500
const NAMED_MAX = 5
const CANCELLED = 'the deploy was cancelled'
const REPLACED = 'another deploy has begun'

interface DeployDeps extends Omit<RolloutDeps, 'code'> {
  readonly member: Pick<Member, 'announce' | 'gossip'>
}

interface DeployOptions {
  /** See `StoredStatesCheck`. */
  readonly ownStatesOnly?: boolean
  /** The new tasks wait for `releaseTasks`, because they may call methods that only the new workers have. */
  readonly holdsTasks?: boolean
  /** The reverse order: see `HeldWorkers`. A further `run` with the generation of the report lets the workers move. */
  readonly holdsWorkers?: boolean
  /** See `Hurry`. */
  readonly isUrgent?: boolean
  readonly isForced?: boolean
  /** No move waits for a response. */
  readonly skipsWait?: boolean
}

/**
 * Deploys new code on this node: new processes replace the old ones, and the workers move over while they serve.
 * After a failure, those that have not moved, and those that open later, run in the old processes.
 */
export class Deploy {
  readonly #deps: DeployDeps & RolloutDeps
  readonly #init: RolloutInit
  /** Resolves when all deploys so far have ended. */
  #queue: Promise<unknown> = Promise.resolve()
  #queued = 0
  #rollout: Rollout | undefined
  /** The deploy that has not begun yet. All that ask meanwhile share it. */
  #next: Promise<DeployReport> | undefined
  /** See `Release.deployed`. */
  #deployed: number | undefined
  /** The highest generation that was requested. */
  #requestedGeneration = 0
  /** Set while new tasks wait. */
  #endHold: (() => void) | undefined
  #heldWorkers: HeldWorkers | undefined

  constructor(deps: DeployDeps, init: RolloutInit) {
    this.#deps = { ...deps, code: new RunningCode(deps, init.config) }
    this.#init = init
  }

  /** The note for `aries status` while a deploy runs. */
  get note(): string | undefined {
    if (!this.#rollout) return undefined
    const { note, moves } = this.#rollout
    if (note) return `${DEPLOYING}, ${note}`
    const { current } = this.#deps.hosts
    const left = current ? moves.old(current.generation).length : 0
    return left === 0 ? DEPLOYING : `${DEPLOYING}; ${left} workers still run the old code`
  }

  get warnings(): string[] {
    if (this.running) return []
    const { code, failedTurns } = this.#deps
    const all = [this.#strandedWarning() ?? code.warning, ...failedTurns.warnings]
    return all.filter((warning) => warning !== undefined)
  }

  /** The hosts with code that the node has not accepted. */
  get stranded(): HostProcess[] {
    const { hosts } = this.#deps
    return hosts.serving.filter(
      ({ generation, retiring }) => generation > hosts.generation && !retiring,
    )
  }

  #strandedWarning(): string | undefined {
    const { stranded } = this
    const count = stranded.reduce((sum, { stats }) => sum + stats.awake + stats.asleep, 0)
    if (count === 0) return undefined
    const names: string[] = []
    for (const { workers } of stranded) {
      for (const worker of workers.all()) {
        if (names.length === NAMED_MAX) break
        names.push(formatWorkerId(worker))
      }
    }
    const more = count > names.length ? ` and ${count - names.length} more` : ''
    const command = this.#init.config().release === undefined ? 'deploy' : 'push'
    return `a deploy has stopped, and left ${names.join(', ')}${more} with its code, while the node otherwise runs the old code: fix the new code, keep its \`version\`, and run \`aries ${command}\``
  }

  get running(): boolean {
    return this.#rollout !== undefined
  }

  /** See `NodeStatusInfo.waitingDeploy`. */
  get waiting(): number | undefined {
    return this.#rollout?.moves.onlyWaits ? this.#rollout.generation : undefined
  }

  /** Names of the workers that must not be released during this deploy. */
  get held(): Iterable<string> {
    return this.#rollout?.held ?? []
  }

  /** Keeps the fingerprint that the node announces up to date. Cheap to call often. */
  async round(): Promise<void> {
    if (this.running) return
    await this.#deps.code.round(this.#deps.hosts.generation)
    if (!this.running) this.#announce()
  }

  /** Runs one deploy at a time. A call meanwhile gets the next one, because the code may have changed. */
  run(generation: number, options: DeployOptions = {}): Promise<DeployReport> {
    const held = this.#heldWorkers
    if (held?.generation === generation && !options.holdsWorkers) {
      this.#heldWorkers = undefined
      return held.release()
    }
    this.#requestedGeneration = Math.max(this.#requestedGeneration, generation)
    const own = { ...options, ownStatesOnly: options.ownStatesOnly === true && !this.running }
    this.#next ??= new Promise((answer, fail) => {
      this.enqueue(generation, (rollout) => {
        this.#next = undefined
        return this.#run(rollout, own, answer)
      }).catch(fail)
    })
    return this.#next
  }

  /** Resolves when the new tasks serve at their usual speed, so that the next node may follow. */
  async releaseTasks(): Promise<void> {
    const { pools } = this.#deps
    const oldPool = pools.current
    const rollout = this.#rollout
    if (this.#heldWorkers) {
      pools.promote(this.#heldWorkers.pool)
      rollout?.commands.share(() => 1)
    } else if (this.#endHold) {
      this.#endHold()
      await this.#queue
    }
    const warm = pools.untilWarm()
    await Promise.all([
      pools.untilUnused(oldPool),
      rollout?.briefly(warm) ?? warm,
      this.#deps.copies.untilKnown(),
    ])
  }

  /** Gives up a deploy whose workers wait for the tasks or for responses, now or later. */
  cancel(): void {
    if (this.#rollout) this.#rollout.isCancelled = true
    this.#cancelHeld(CANCELLED)
  }

  /** See `Rollout.isForced`. */
  force(): void {
    if (this.#rollout) this.#rollout.isForced = true
  }

  /** What the last rollback or undo has found, for the other nodes. */
  get evidence(): readonly ClassEvidence[] {
    return this.#deps.slowTurns.told(this.#deps.world.clock.nowMs())
  }

  /** Ends the running deploy soon, in one way or the other, because an urgent deploy will follow. */
  giveWay(): void {
    this.cancel()
    this.#endHold?.()
    this.#rollout?.giveWay()
  }

  #cancelHeld(why: string): void {
    this.#heldWorkers?.cancel(why)
    this.#heldWorkers = undefined
  }

  announceTrial(trialPool: TrialPool | undefined): void {
    this.#announce({ deploying: 'workers', trialPool })
  }

  /** Runs a deploy or a trial when the earlier ones have ended. */
  enqueue(generation: number, work: (rollout: Rollout) => Promise<void>): Promise<void> {
    this.#requestedGeneration = Math.max(this.#requestedGeneration, generation)
    this.#endHold?.()
    this.#cancelHeld(REPLACED)
    this.#queued++
    const done = this.#queue.then(async () => {
      this.#queued--
      this.#rollout = new Rollout(this.#deps, this.#init, this.#requestedGeneration)
      this.#announce({ deploying: 'workers' })
      try {
        await work(this.#rollout)
      } finally {
        this.#rollout.end()
        this.#deployed = this.#rollout.generation % 2 ** 32
        this.#rollout = undefined
        this.#announce()
      }
    })
    this.#queue = done.catch(() => undefined)
    return done
  }

  #announce(state: Pick<Release, 'deploying' | 'trialPool'> = {}): void {
    const { member, code } = this.#deps
    member.announce({ code: code.fingerprint, deployed: this.#deployed, ...state })
  }

  async #run(
    rollout: Rollout,
    {
      ownStatesOnly = false,
      holdsTasks,
      holdsWorkers,
      isUrgent,
      isForced,
      skipsWait,
    }: DeployOptions,
    firstAnswer: Answer,
  ): Promise<void> {
    const { hosts, pools, world, log } = this.#deps
    const { generation, moves } = rollout
    const beganMs = world.clock.nowMs()
    const stop = new Stop()
    const { classes, tasks } = this.#init.config()
    const hasOrder = classes.size > 0 && tasks.size > 0
    let answer = firstAnswer
    let before = hosts.current
    let moved = 0
    let started: { host: HostProcess; pool: PoolProcess } | undefined
    if (isUrgent) rollout.hurry()
    if (isForced) rollout.isForced = true
    try {
      started = await rollout.start(ownStatesOnly)
      const { host, pool } = started
      if (holdsWorkers && (hasOrder || isUrgent || holdsTasks))
        answer = await this.#holdWorkers(rollout, pool, answer)
      await rollout.commands.switchOver(() => rollout.isUrgent || skipsWait === true)
      await rollout.beforeFirstShare()
      const next = hosts.siblings(host)
      const wait = skipsWait ? undefined : moves.beginStage(stop, () => this.#whyNotWait(rollout))
      const tried = rollout.findCanaries().then((all) => moves.canaries(all, host, { stop, wait }))
      await rollout.briefly(tried)
      before = hosts.current
      if (stop.why === undefined) {
        await rollout.afterCanaries()
        await rollout.beforeAllWorkers()
        // Workers open with the old code until each class has started with the new code.
        if (!moves.hasDeferredTests) hosts.promote(host)
        else void moves.afterTests().then(() => stop.why ?? hosts.promote(host))
        await this.#deps.releases.finish()
        moved = await moves.all(host, stop, wait)
      }
      moved += (await tried) + (await moves.afterTests())
      if (stop.why === undefined) await sleep(world.clock, PROBATION_MS)
      // A worker may have been opening with the old code, and the new tasks may need its new methods.
      if (stop.why === undefined) moved += await moves.all(host, stop, wait)
      if (next.some(({ port }) => port === 0)) stop.because('the new host process has ended')
      for (const crash of rollout.commands.crashes.new) stop.because(crash)
    } catch (error) {
      const { message, code } = toAriesError(error)
      stop.because(message, code)
      await moves.afterTests()
    }
    const accepted = stop.why === undefined ? started : undefined
    if (accepted) rollout.acceptWorkers(accepted.host)
    else rollout.giveUp(before)
    const isAwaited = this.#next !== undefined || rollout.givesWay
    const holds = accepted && holdsTasks === true && hasOrder && !isAwaited
    const { fingerprint, oldFingerprint } = rollout
    const copies = accepted && rollout.commands.copyCount
    const report = {
      node: this.#init.node,
      generation,
      moved,
      ...(copies !== undefined && { copies }),
      left: accepted ? 0 : moves.old(generation).length,
      failure: stop.why ?? null,
      ms: Math.round(world.clock.nowMs() - beganMs),
      ...(fingerprint !== undefined && { fingerprint }),
      ...(oldFingerprint !== undefined && { oldFingerprint }),
      ...(holds && { holdsTasks: true }),
      ...(holds && holdsWorkers && pools.isLight && { hasLightTasks: true }),
      ...(stop.isOfStates && { isOfStates: true }),
    }
    if (accepted) log.info(report, 'deployed')
    else
      log.warn(
        report,
        'deploy stopped: workers that have not moved keep the old code; the field `failure` has the reason',
      )
    if (accepted && !holds) {
      const oldPool = pools.current
      rollout.acceptTasks(accepted.pool)
      // A request that follows the report must get the new code.
      if (tasks.size > 0) await pools.untilUnused(oldPool)
    }
    await rollout.commands.settle()
    answer(report)
    if (!holds) return
    await this.#holdTasks(rollout)
    rollout.acceptTasks(accepted.pool)
  }

  #whyNotWait({ isCancelled, isFinal }: Rollout): string | undefined {
    if (isFinal) return undefined
    if (isCancelled) return CANCELLED
    return this.#queued > 0 ? REPLACED : undefined
  }

  /** Gives a first report, and resolves with the function that takes the final report. */
  async #holdWorkers(rollout: Rollout, pool: PoolProcess, answer: Answer): Promise<Answer> {
    if (rollout.isCancelled) throw new Error(CANCELLED)
    const { generation } = rollout
    const held = new HeldWorkers(generation, pool)
    this.#heldWorkers = held
    rollout.note = 'the workers wait until all nodes are ready for the new code'
    const left = rollout.moves.old(generation).length
    const { node } = this.#init
    answer({ node, generation, moved: 0, left, failure: null, ms: 0, holdsWorkers: true })
    try {
      return await held.untilReleased(
        this.#deps.world.clock,
        () => this.#deps.migrations()?.isPushing === true,
      )
    } finally {
      this.#heldWorkers = undefined
      rollout.note = undefined
    }
  }

  /** Waits until the workers of the other nodes have the new code. */
  async #holdTasks(rollout: Rollout): Promise<void> {
    const { member, world } = this.#deps
    rollout.note = 'the new tasks wait until the workers of the other nodes have the new code'
    this.#announce({ deploying: 'tasks' })
    const released = new Promise<true>((resolve) => {
      this.#endHold = () => resolve(true)
    })
    for (let idleMs = 0; idleMs < HOLD_MS;) {
      if (await Promise.race([released, sleep(world.clock, HOLD_CHECK_MS)])) break
      const othersDeploy = member.gossip
        .members()
        .some(({ state, meta }) => state === 'alive' && meta.release?.deploying === 'workers')
      idleMs = othersDeploy ? 0 : idleMs + HOLD_CHECK_MS
    }
    this.#endHold = undefined
  }
}
