/** The runs of new code on a node: the one in which it takes part, and the lead of it. */
import { randomUUID } from 'node:crypto'
import { AriesError } from '../../base/errors.ts'
import { sleep } from '../../base/world.ts'
import {
  type DeployReport,
  EMPTY_REPORT,
  type NodeReport,
  type Plan,
  type Tally,
  type TrialInfo,
  type TrialOrder,
} from '../../wire/trial.ts'
import { RESPONSES } from './course.ts'
import { Leader, type LeaderDeps } from './leader.ts'
import { Participant, type ParticipantDeps, type ParticipantInit } from './participant.ts'
import { isTrial } from './plan.ts'

/** The next node takes the lead after this time without an order, the one after it after twice the time. */
const TAKEOVER_MS = 5_000
const WATCH_MS = 500
const TURN_MS = 100

export class Runs {
  readonly #deps: ParticipantDeps & LeaderDeps
  readonly #init: ParticipantInit
  /** Of the present run, or of the last one. */
  #participant: Participant | undefined
  /** The run before, for a command that has not seen its end yet. */
  #earlier: TrialInfo | undefined
  #leader: Leader | undefined
  /** Counted in rounds, because orders wait while the node itself is suspended. */
  #silentMs = 0
  #isStopped = false

  constructor(deps: ParticipantDeps & LeaderDeps, init: ParticipantInit) {
    this.#deps = deps
    this.#init = init
    deps.hosts.chooseHost = (id) => this.#participant?.codes?.hostFor(id)
  }

  get infos(): TrialInfo[] {
    return [this.#earlier, this.#participant?.info].filter((info) => info !== undefined)
  }

  /** Whether the node has yet to accept or undo new code. */
  get isBusy(): boolean {
    return this.#participant?.isDone === false
  }

  /** See `TwoCodes`. */
  get drawingTrial(): string | undefined {
    return this.#participant?.codes?.drawingTrial
  }

  /** See `Participant.isSteady`. */
  get isSteady(): boolean {
    return this.#participant?.isSteady === true
  }

  /** Begins a run that this node leads. Throws `ARIES_E_TRIAL_RUNS`. */
  start(plan: Plan): TrialInfo {
    const { node } = this.#init
    if (this.#isStopped) throw new AriesError('ARIES_E_NO_TARGET', `${node} is stopping`)
    if (this.#mustWait()) throw this.#refusal
    const info: TrialInfo = {
      id: randomUUID(),
      leader: node,
      term: 1,
      ...plan,
      nodes: [...new Set([node, ...plan.nodes])],
      lostNodes: [],
      stage: 'starting',
      isOver: false,
      leftMs: plan.durationMs,
      comparisons: [],
      unseen: [],
      staying: { count: 0, names: [] },
      migrated: [],
    }
    this.#join({ info, isChecked: false, onOld: [], onNew: [], compared: [] })
    this.#lead(info)
    return info
  }

  /** Gives this node alone the code on its disk, when the present run has ended. */
  async deploy(plan: Pick<Plan, 'generation' | 'pace' | 'isForced'>): Promise<DeployReport> {
    while (this.#mustWait() && !this.#isStopped) await sleep(this.#deps.world.clock, TURN_MS)
    this.start({ ...plan, nodes: [], durationMs: 0 })
    return this.#participant!.ended
  }

  /** Undefined: the node takes no part, because it has started since the run began, or stops. */
  follow(order: TrialOrder): NodeReport | undefined {
    // The end of its processes would look like a failure of the new code.
    if (this.#isStopped) return undefined
    const { node } = this.#init
    const { id, stage, leader, term, pace } = order.info
    if (this.#participant?.info.id !== id) {
      if (stage !== 'starting' || id === this.#earlier?.id) return undefined
      if (this.#mustWait()) {
        const other = this.#participant!.info
        // Two runs that both gather their nodes could wait for each other.
        if (other.stage === 'starting' && other.nodes.length > 1) throw this.#refusal
        return { ...EMPTY_REPORT, node, follows: { leader, term, stage } }
      }
      this.#join(order)
      // A running node of 0.9.0 leads, and would not understand this node's reports of commands.
      if (!pace) this.#lead({ ...order.info, pace: 'patient', leader: node, term: term + 1 })
    }
    if (this.#participant!.follow(order)) this.#silentMs = 0
    return this.#participant!.report()
  }

  /** Returns the run that is cancelled. */
  cancel(): TrialInfo[] {
    if (!this.isBusy) return []
    this.#participant!.cancel()
    this.#leader?.wake()
    return [this.#participant!.info]
  }

  /** Ends the present run soon, in one way or the other, because an urgent run will follow. */
  giveWay(): void {
    this.cancel()
    this.#participant?.codes?.rollout.giveWay()
  }

  /** See `Rollout.isForced`. */
  force(): void {
    const rollout = this.#participant?.codes?.rollout
    if (rollout) rollout.isForced = true
  }

  addTurns(generation: number, tallies: readonly Tally[]): void {
    this.#participant?.addTurns(generation, tallies)
  }

  /** The node stops. Its processes end with it, and the other nodes go on. */
  stop(): void {
    this.#isStopped = true
    this.#leader?.stop()
  }

  /** Whether a further run has to wait for the present one. A deploy that only waits for responses makes way. */
  #mustWait(): boolean {
    if (!this.isBusy && !this.#leader) return false
    const { info } = this.#participant!
    if (!isTrial(info) && info.waitsFor === RESPONSES) {
      this.#participant!.isReplaced = true
      this.cancel()
    }
    return true
  }

  get #refusal(): AriesError {
    return new AriesError(
      'ARIES_E_TRIAL_RUNS',
      `${this.#init.node} takes part in another deploy or trial; wait for its end, or undo it with \`aries deploy --cancel\``,
    )
  }

  #join(order: TrialOrder): void {
    this.#earlier = this.#participant?.info
    const participant = new Participant(this.#deps, this.#init, order)
    this.#participant = participant
    this.#silentMs = 0
    participant.start()
    void this.#watchLeader(participant)
  }

  #lead(info: TrialInfo): void {
    const leader = new Leader(this.#deps, info)
    this.#leader = leader
    void leader.run().finally(() => {
      this.#leader = undefined
      this.#silentMs = 0
    })
  }

  async #watchLeader(participant: Participant): Promise<void> {
    const { node } = this.#init
    while (participant === this.#participant && !participant.info.isOver && !this.#isStopped) {
      const { info } = participant
      const { nodes, leader, term } = info
      const place = (nodes.indexOf(node) - nodes.indexOf(leader) + nodes.length) % nodes.length
      if (!this.#leader && this.#silentMs >= Math.max(1, place) * TAKEOVER_MS) {
        this.#deps.log.warn(
          { leader },
          'the node that leads the deploy of new code does not respond, so this node leads it now',
        )
        this.#lead({ ...info, leader: node, term: term + 1 })
      }
      await sleep(this.#deps.world.clock, WATCH_MS)
      this.#silentMs += WATCH_MS
    }
  }
}
