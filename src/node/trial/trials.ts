/** The trials of a node: the one in which it takes part, and the lead of it. */
import { randomUUID } from 'node:crypto'
import { AriesError } from '../../base/errors.ts'
import { sleep } from '../../base/world.ts'
import type { NodeReport, Tally, TrialInfo, TrialOrder } from '../../wire/trial.ts'
import { Leader, type LeaderDeps } from './leader.ts'
import { Participant, type ParticipantDeps, type ParticipantInit } from './participant.ts'

/** The next node takes the lead after this time without an order, the one after it after twice the time. */
const TAKEOVER_MS = 5_000
const WATCH_MS = 500

export class Trials {
  readonly #deps: ParticipantDeps & LeaderDeps
  readonly #init: ParticipantInit
  /** Of the running trial, or of the last one. */
  #participant: Participant | undefined
  /** The trial before, for a command that has not seen its end yet. */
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

  /** See `TwoCodes`. */
  get drawingTrial(): string | undefined {
    return this.#participant?.codes?.drawingTrial
  }

  /** See `Participant.isSteady`. */
  get isSteady(): boolean {
    return this.#participant?.isSteady === true
  }

  /** Begins a trial that this node leads. Throws `ARIES_E_TRIAL_RUNS`. */
  start(plan: Pick<TrialInfo, 'nodes' | 'generation' | 'durationMs'>): TrialInfo {
    const { node } = this.#init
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

  /** Undefined: the node takes no part, because it has started since the trial began, or stops. */
  follow(order: TrialOrder): NodeReport | undefined {
    // The end of its processes would look like a failure of the new code.
    if (this.#isStopped) return undefined
    const { id, stage } = order.info
    if (this.#participant?.info.id !== id) {
      if (stage !== 'starting' || id === this.#earlier?.id) return undefined
      this.#join(order)
    }
    if (this.#participant!.follow(order)) this.#silentMs = 0
    return this.#participant!.report()
  }

  /** Returns the trial that is cancelled. */
  cancel(): TrialInfo[] {
    const participant = this.#participant
    if (!participant || participant.isDone) return []
    participant.cancel()
    this.#leader?.wake()
    return [participant.info]
  }

  addTurns(generation: number, tallies: readonly Tally[]): void {
    this.#participant?.addTurns(generation, tallies)
  }

  /** The node stops. Its processes end with it, and the other nodes go on. */
  stop(): void {
    this.#isStopped = true
    this.#leader?.stop()
  }

  #join(order: TrialOrder): void {
    const last = this.#participant
    if (last && (!last.isDone || this.#leader)) {
      throw new AriesError(
        'ARIES_E_TRIAL_RUNS',
        `${this.#init.node} has other code on trial; wait for that trial, or undo it with \`aries deploy --cancel\``,
      )
    }
    this.#earlier = last?.info
    const participant = new Participant(this.#deps, this.#init, order)
    this.#participant = participant
    this.#silentMs = 0
    void participant.run()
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
          'the node that leads the trial of new code does not respond, so this node leads the trial now',
        )
        this.#lead({ ...info, leader: node, term: term + 1 })
      }
      await sleep(this.#deps.world.clock, WATCH_MS)
      this.#silentMs += WATCH_MS
    }
  }
}
