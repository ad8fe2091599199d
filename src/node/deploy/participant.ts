/** The part of one node in a run: follows the orders of the leader, and reports to it. */
import { type AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { sleep } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import {
  CANCELLED,
  type DeployReport,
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
import { STAYING_NAMES_MAX } from './course.ts'
import type { Deploy } from './deploy.ts'
import { isOfStates } from './deploy-moves.ts'
import { isTrial, isUrgent, presentNodes } from './plan.ts'
import type { Rollout } from './rollout.ts'
import { TwoCodes, type TwoCodesDeps } from './two-codes.ts'

const ROUND_MS = 250
/** How often a change is tried while the store is up. The node may not have noticed an outage at the first failure. */
const TRIES_MAX = 3
const RETRY_MS = 1_000
/** By this time, the other nodes have had a stage for long enough to show how its code fares. */
const STEADY_MS = 7_000

export interface ParticipantDeps extends TwoCodesDeps {
  readonly deploy: Pick<Deploy, 'withRollout' | 'announceRun'>
  readonly log: Logger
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
  /** Set while the node has processes for both codes. */
  codes: TwoCodes | undefined
  readonly #deps: ParticipantDeps
  readonly #init: ParticipantInit
  #order: TrialOrder
  #release: ReleaseFacts | undefined
  #reached: Stage | undefined
  #failure: AriesError | undefined
  #isCancelled = false
  /** A further deploy has cancelled this one. */
  isReplaced = false
  /** All workers that can return to the old code have done so. */
  #isBack = false
  #result: DeployReport | undefined
  readonly #ended = Promise.withResolvers<DeployReport>()
  #pause = Promise.withResolvers<void>()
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
    return this.#result !== undefined
  }

  get ended(): Promise<DeployReport> {
    return this.#ended.promise
  }

  /** Whether the nodes of the trial have run the same mixture of old and new code for a while. */
  get isSteady(): boolean {
    const isOld = this.#deps.world.clock.nowMs() - this.#stageBeganMs >= STEADY_MS
    return this.codes !== undefined && isOld && isTrial(this.info) && this.info.stage !== 'starting'
  }

  start(): void {
    void this.#init
      .readFiles()
      .catch((error: unknown) => this.#fail(error))
      .then(() => this.#deps.deploy.withRollout(this.info.generation, (each) => this.#run(each)))
      .then((result) => {
        this.#result = result
        this.#ended.resolve(result)
      })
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
    this.#pause.resolve()
    return true
  }

  cancel(): void {
    this.#isCancelled = true
    if (this.codes) this.codes.rollout.isCancelled = true
  }

  addTurns(generation: number, tallies: readonly Tally[]): void {
    this.codes?.observer?.add(generation, tallies)
  }

  report(): NodeReport {
    const { leader, term, stage, finding } = this.info
    // A node that has ended its part has nothing to do in the stages that the others still pass.
    const reached = this.isDone ? stage : this.#reached
    const own =
      this.#failure && `${this.#init.node} cannot run the new code: ${this.#failure.message}`
    const failure = own ?? (this.#isCancelled ? CANCELLED : undefined)
    const { rollout, observer } = this.codes ?? {}
    const { done } = this.#deps.mover.counts
    // The moves of probes go on during a wait, and must not restart the warm-up.
    this.#isWaiting = this.#init.isWaiting() && (this.#isWaiting || done === this.#moves)
    this.#moves = done
    const copyDelay = this.#init.copyDelay?.()
    const { pacing } = this.#deps
    return {
      ...EMPTY_REPORT,
      node: this.#init.node,
      follows: { leader, term, stage, ...(finding && { finding }) },
      ...(reached && { reached }),
      ...(failure !== undefined && { failure }),
      ...(isOfStates(this.#failure?.code) && { isOfStates: true }),
      ...(this.#result && { result: this.#result }),
      ...(copyDelay !== undefined && { copyDelay }),
      ...(pacing?.isOn() && pacing.isBusy() && { isBusy: true }),
      ...(this.#isWaiting && { isWaiting: true }),
      ...(rollout?.isFinal && { isFinal: true }),
      ...(rollout?.awaitsFronts && { awaitsFronts: true }),
      ...(rollout?.isHeld && { isHeld: true }),
      hasStoreTrouble: this.#init.hasStoreTrouble(),
      ...(this.#release && { release: this.#release }),
      ...observer?.take(),
      staying: this.#staying,
    }
  }

  /** A node that is left behind because it has failed takes the code back by itself. One that only lags goes on. */
  get #stage(): Stage {
    const { stage, leftBehind } = this.info
    return this.#failure && leftBehind?.some(({ id }) => id === this.#init.node) ? 'undone' : stage
  }

  async #run(rollout: Rollout): Promise<DeployReport> {
    const { deploy, world, log } = this.#deps
    const beganMs = world.clock.nowMs()
    const announce = (): void => deploy.announceRun(codes.trialPool)
    const { config } = this.#init
    const codes = new TwoCodes(this.#deps, { plan: this.info, rollout, config, announce })
    this.codes = codes
    rollout.isCancelled = this.#isCancelled
    rollout.isForced = isUrgent(this.info) && this.info.isForced === true
    rollout.isPrompt = this.info.pace === 'prompt'
    if (isUrgent(this.info)) rollout.hurry()
    let isAccepted = false
    try {
      await this.#passStages(codes, announce)
      if (this.#stage === 'accepted') {
        if (!this.#release)
          throw new Error(
            'the other nodes accepted the new code before this node had started that code; run `aries deploy` again',
          )
        await codes.accept()
        isAccepted = true
      }
    } catch (error) {
      log.error({ err: error }, 'the deploy of the new code has failed on this node')
      this.#failure ??= toAriesError(error)
    }
    if (!isAccepted) codes.giveUp()
    this.codes = undefined
    const result = this.#resultOf(rollout, isAccepted, world.clock.nowMs() - beganMs)
    if (isAccepted) log.info(result, 'deployed')
    else
      log.warn(
        { ...result, ...this.info.finding },
        'deploy undone: the old code serves again, except in workers that cannot return to it',
      )
    return result
  }

  /** Follows the orders until the code is to be accepted, or the workers are back. */
  async #passStages(codes: TwoCodes, announce: () => void): Promise<void> {
    let forward: Promise<void> | undefined
    let isReturning = false
    while (this.#stage !== 'accepted' && !(this.#stage === 'undone' && this.#isBack)) {
      const stage = this.#stage
      if (isUndoing(stage)) {
        codes.recall()
        codes.endBlockedHosts()
        if (stage !== 'undoing-tasks' && !isReturning) void this.#moveBack(codes, forward)
        isReturning ||= stage !== 'undoing-tasks'
        if (stage === 'undoing-tasks' || this.#isBack) this.#reached = stage
      } else {
        forward ??= this.#moveForward(codes).finally(() => {
          forward = undefined
        })
        codes.place(this.#order)
      }
      codes.observer?.round([...this.#order.onOld, ...this.#order.onNew], isUndoing(stage))
      if (isTrial(this.info))
        codes.rollout.note = `new code is on trial: ${stageText(this.info)}${isUndoing(stage) ? '' : '; `aries deploy --cancel` undoes it'}`
      announce()
      this.#pause = Promise.withResolvers()
      await Promise.race([sleep(this.#deps.world.clock, ROUND_MS), this.#pause.promise])
    }
    await forward
  }

  #resultOf(rollout: Rollout, isAccepted: boolean, ms: number): DeployReport {
    const { generation, moves, fingerprint, oldFingerprint } = rollout
    const copies = isAccepted ? rollout.commands.copyCount : undefined
    const { reason = 'the other nodes have gone on without this node' } = this.info.finding ?? {}
    const cancelled = this.isReplaced ? 'another deploy has begun' : 'the deploy was cancelled'
    const why = this.#failure?.message ?? (reason === CANCELLED ? cancelled : reason)
    return {
      node: this.#init.node,
      generation,
      moved: isAccepted ? moves.count : this.#staying.count,
      ...(copies !== undefined && { copies }),
      left: isAccepted ? 0 : moves.old(generation).length,
      failure: isAccepted ? null : why,
      ms: Math.round(ms),
      ...(fingerprint !== undefined && { fingerprint }),
      ...(oldFingerprint !== undefined && { oldFingerprint }),
      ...(isOfStates(this.#failure?.code) && { isOfStates: true }),
    }
  }

  /** Does what the present stage needs, unless that is done. */
  async #moveForward(codes: TwoCodes): Promise<void> {
    const { info, isChecked, heldNodes } = this.#order
    const { stage } = info
    const { node } = this.#init
    const isFirst = presentNodes(info)[0] === node
    // The node that was to try all stored states is lost.
    const mustCheck = stage === 'starting' && isFirst && !isChecked && this.#release?.ownStatesOnly
    const isDone = this.#reached === stage && codes.isComplete && !codes.hasLatecomer && !mustCheck
    const hasStopped = this.#failure !== undefined || (this.#isCancelled && !info.isFinal)
    const mustWait = (isTrial(info) && !isFirst && !isChecked) || heldNodes?.includes(node)
    if (isDone || hasStopped || mustWait) return
    this.#reached = undefined
    try {
      if (mustCheck) this.#release = await codes.tryAllStates(this.#release!)
      this.#release ??= await codes.start(!isFirst)
      await this.#despiteOutages(() => codes.enter(stage, info.migrated), codes)
      if (!isUndoing(this.#stage)) this.#reached = stage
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
        const isOfCode =
          codes.hasFailed || ((codes.isComplete || !isTrial(this.info)) && !hasStoreTrouble)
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
    this.#isBack = true
  }

  #fail(error: unknown): void {
    const failure = toAriesError(error)
    // A cancellation or the undo may be the cause, but not of a state that does not fit.
    const hasEnded = (this.#isCancelled && !this.info.isFinal) || isUndoing(this.#stage)
    if (!hasEnded || isOfStates(failure.code)) this.#failure ??= failure
  }
}
