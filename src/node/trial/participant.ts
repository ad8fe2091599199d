/** The part of one node in a trial: follows the orders of the leader, and reports to it. */
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import {
  CANCELLED,
  EMPTY_REPORT,
  isAtLeast,
  isUndoing,
  type NodeReport,
  type ReleaseFacts,
  type Stage,
  type StayingWorkers,
  stageText,
  type Tally,
  type TrialInfo,
  type TrialOrder,
} from '../../wire/trial.ts'
import type { Deploy } from '../deploy/deploy.ts'
import type { Rollout } from '../deploy/rollout.ts'
import { STAYING_NAMES_MAX } from './course.ts'
import { Observer } from './observer.ts'
import { TwoCodes, type TwoCodesDeps } from './two-codes.ts'

const ROUND_MS = 250
/** How often a change is tried while the store is up. The node may not have noticed an outage at the first failure. */
const TRIES_MAX = 3
const RETRY_MS = 1_000
/** By this time, the other nodes have had a stage for long enough to show how its code fares. */
const STEADY_MS = 7_000

export interface ParticipantDeps extends TwoCodesDeps {
  readonly deploy: Pick<Deploy, 'enqueue' | 'announceTrial'>
  readonly log: Logger
  readonly world: World
}

export interface ParticipantInit {
  readonly node: string
  readonly config: () => Config
  /** See `Node.readFiles`. */
  readonly readFiles: () => Promise<void>
  readonly hasStoreTrouble: () => boolean
  /** Whether moves wait for running responses. */
  readonly isWaiting: () => boolean
  readonly copyDelay?: () => string | undefined
}

export class Participant {
  /** The moves of the node at the last report. */
  #moves = 0
  #isWaiting = false
  /** Set while the trial has its turn among the deploys of the node. */
  codes: TwoCodes | undefined
  readonly #deps: ParticipantDeps
  readonly #init: ParticipantInit
  #order: TrialOrder
  #observer: Observer | undefined
  #release: ReleaseFacts | undefined
  #reached: Stage | undefined
  #failure: string | undefined
  #isCancelled = false
  #stageBeganMs = 0
  #staying: StayingWorkers = { count: 0, names: [] }

  constructor(deps: ParticipantDeps, init: ParticipantInit, order: TrialOrder) {
    this.#deps = deps
    this.#init = init
    this.#order = order
  }

  get info(): TrialInfo {
    return this.#order.info
  }

  /** The node has accepted or undone the new code. */
  get isDone(): boolean {
    return this.#reached !== undefined && isAtLeast(this.#reached, 'undone')
  }

  /** Whether the nodes of the trial have run the same mixture of old and new code for a while. */
  get isSteady(): boolean {
    const isOld = this.#deps.world.clock.nowMs() - this.#stageBeganMs >= STEADY_MS
    return this.codes !== undefined && isOld && this.info.stage !== 'starting'
  }

  async run(): Promise<void> {
    const { deploy, log } = this.#deps
    await this.#init.readFiles().catch((error: unknown) => this.#fail(error))
    await deploy
      .enqueue(this.info.generation, (rollout) => this.#run(rollout))
      .catch((error: unknown) => {
        log.error({ err: error }, 'the trial of the new code has failed on this node')
        this.#fail(error)
      })
    this.#reached = this.info.stage === 'accepted' ? 'accepted' : 'undone'
    const { id, finding } = this.info
    if (this.#deps.hosts.generation >= this.info.generation && this.#reached === 'accepted')
      log.info({ trial: id }, 'deployed')
    else
      log.warn(
        { trial: id, ...finding, staying: this.#staying.count },
        'deploy undone: the old code serves again, except in workers that cannot return to it',
      )
  }

  /** Returns whether the order comes from the leader that the node follows. Stages never go back. */
  follow(order: TrialOrder): boolean {
    const [own, { term, leader, stage }] = [this.info, order.info]
    if (term < own.term || (term === own.term && leader > own.leader)) return false
    const isDecided =
      isAtLeast(own.stage, 'undoing-tasks') && isUndoing(own.stage) !== isUndoing(stage)
    const isBehind = isDecided || !isAtLeast(stage, own.stage)
    // Beyond a partition, the others have accepted the code. No leader would order the rest of this node's undo.
    const ownStage = isDecided && stage === 'accepted' ? 'undone' : own.stage
    this.#order = isBehind
      ? {
          ...this.#order,
          info: { ...own, stage: ownStage, term, leader, isOver: order.info.isOver },
        }
      : order
    if (this.info.stage !== own.stage) this.#stageBeganMs = this.#deps.world.clock.nowMs()
    return true
  }

  cancel(): void {
    this.#isCancelled = true
  }

  addTurns(generation: number, tallies: readonly Tally[]): void {
    this.#observer?.add(generation, tallies)
  }

  report(): NodeReport {
    const { leader, term, stage, finding } = this.info
    // A node that has ended its part has nothing to do in the stages that the others still pass.
    const reached = this.isDone ? stage : this.#reached
    const failure = this.#failure ?? (this.#isCancelled ? CANCELLED : undefined)
    const { done } = this.#deps.mover.counts
    // The moves of probes go on during a wait, and must not restart the warm-up.
    this.#isWaiting = this.#init.isWaiting() && (this.#isWaiting || done === this.#moves)
    this.#moves = done
    const copyDelay = this.#init.copyDelay?.()
    return {
      ...EMPTY_REPORT,
      node: this.#init.node,
      follows: { leader, term, stage, ...(finding && { finding }) },
      ...(reached && { reached }),
      ...(failure !== undefined && { failure }),
      ...(copyDelay !== undefined && { copyDelay }),
      ...(this.#isWaiting && { isWaiting: true }),
      ...(this.codes?.isFinal && { isFinal: true }),
      ...(this.codes?.awaitsFronts && { awaitsFronts: true }),
      ...(this.codes?.isHeld && { isHeld: true }),
      hasStoreTrouble: this.#init.hasStoreTrouble(),
      ...(this.#release && { release: this.#release }),
      ...this.#observer?.take(),
      staying: this.#staying,
    }
  }

  async #run(rollout: Rollout): Promise<void> {
    const { deploy, world } = this.#deps
    const { commands, generation } = rollout
    const observer = new Observer({ ...this.#deps, commands, clock: world.clock }, generation)
    const codes = new TwoCodes(this.#deps, {
      id: this.info.id,
      rollout,
      observer,
      config: this.#init.config,
    })
    this.#observer = observer
    this.codes = codes
    let forward: Promise<void> | undefined
    let back: Promise<void> | undefined
    const isBack = (): boolean => back !== undefined && this.#reached === this.info.stage
    try {
      while (this.info.stage !== 'accepted' && !(this.info.stage === 'undone' && isBack())) {
        const { stage } = this.info
        if (isUndoing(stage)) {
          codes.recall()
          codes.endBlockedHosts()
          if (stage !== 'undoing-tasks') back ??= this.#moveBack(codes, forward)
          if (stage === 'undoing-tasks' || this.#isAtLeast('undoing')) this.#reached = stage
        } else {
          forward ??= this.#moveForward(codes).finally(() => {
            forward = undefined
          })
          codes.place(this.#order)
        }
        observer.round([...this.#order.onOld, ...this.#order.onNew], isUndoing(stage))
        rollout.note = `new code is on trial: ${stageText(this.info)}${isUndoing(stage) ? '' : '; `aries deploy --cancel` undoes it'}`
        deploy.announceTrial(codes.trialPool)
        await sleep(world.clock, ROUND_MS)
      }
      await forward
      if (this.info.stage !== 'accepted') codes.giveUp()
      else if (this.#release) await codes.accept()
      else
        throw new Error(
          'the other nodes accepted the new code before this node had started that code; run `aries deploy` again',
        )
    } catch (error) {
      codes.giveUp()
      throw error
    } finally {
      this.codes = undefined
      this.#observer = undefined
    }
  }

  #isAtLeast(stage: Stage): boolean {
    return this.#reached !== undefined && isAtLeast(this.#reached, stage)
  }

  /** Does what the present stage needs, unless that is done. */
  async #moveForward(codes: TwoCodes): Promise<void> {
    const { info, isChecked } = this.#order
    const { stage } = info
    const isFirst = info.nodes.find((node) => !info.lostNodes.includes(node)) === this.#init.node
    const isDone = this.#reached === stage && codes.isComplete && !codes.hasLatecomer
    const hasStopped = this.#failure !== undefined || (this.#isCancelled && !info.isFinal)
    if (isDone || hasStopped || !(isFirst || isChecked)) return
    this.#reached = undefined
    try {
      this.#release ??= await codes.start(!isFirst)
      await this.#despiteOutages(() => codes.enter(stage, info.migrated), codes)
      if (!isUndoing(this.info.stage)) this.#reached = stage
    } catch (error) {
      this.#fail(error)
    }
  }

  /** Repeats a change that has failed because the store is away, or because a new process was killed. */
  async #despiteOutages(change: () => Promise<void>, codes: TwoCodes): Promise<void> {
    for (let tries = 1; ; tries++) {
      try {
        return await change()
      } catch (error) {
        const hasStoreTrouble = this.#init.hasStoreTrouble()
        if (hasStoreTrouble) tries = 0
        const isOfCode = codes.isComplete && !hasStoreTrouble
        if (isOfCode || tries >= TRIES_MAX || codes.stop.why !== undefined) throw error
      }
      await sleep(this.#deps.world.clock, RETRY_MS)
    }
  }

  /** `forward`: a change that is under way, and may still bring workers to the new code. */
  async #moveBack(codes: TwoCodes, forward: Promise<void> | undefined): Promise<void> {
    const { clock } = this.#deps.world
    const pass = (): Promise<Map<string, string> | undefined> =>
      codes.moveBack().catch(() => undefined)
    await Promise.all([pass(), forward])
    while (codes.isMoving) await sleep(clock, ROUND_MS)
    let stayed = await pass()
    const mayPass = (): boolean =>
      !stayed ||
      [...stayed.keys()].some((name) => !this.#release?.oneWay.includes(name.split('/')[0]!))
    for (let tries = 1; mayPass() && tries < TRIES_MAX; tries++) {
      await sleep(clock, RETRY_MS)
      if (this.#init.hasStoreTrouble()) tries = 0
      stayed = await pass()
    }
    const names = [...(stayed?.keys() ?? [])]
    this.#staying = { count: names.length, names: names.slice(0, STAYING_NAMES_MAX) }
    this.#reached = 'undoing'
  }

  #fail(error: unknown): void {
    // A cancellation may be the cause.
    if (this.#isCancelled && !this.info.isFinal) return
    this.#failure ??= `${this.#init.node} cannot run the new code: ${toAriesError(error).message}`
  }
}
