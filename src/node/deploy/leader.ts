/** Leads a run: exchanges orders and reports with all its nodes, this one included. `Course` decides. */
import { toAriesError } from '../../base/errors.ts'
import { sleep, type World } from '../../base/world.ts'
import type { Member } from '../../member/member.ts'
import type { Peers } from '../../wire/peers.ts'
import { EMPTY_REPORT, type NodeReport, type TrialInfo, type TrialOrder } from '../../wire/trial.ts'
import { Course } from './course.ts'
import { forOldNodes, fromOldNode } from './old-nodes.ts'
import { isTrial } from './plan.ts'

const ROUND_MS = 500
/** For stages without a time of their own. While the tasks return, all workers still serve clients with code that has failed. */
const HURRIED_ROUND_MS = 50
const CALL_TIMEOUT_MS = 3_000
/** The run goes on without a node that has not responded for this long. */
const LOST_MS = 10_000

export interface LeaderDeps {
  readonly peers: Pick<Peers, 'call'>
  readonly member: Pick<Member, 'gossip'>
  readonly world: World
}

export class Leader {
  readonly #deps: LeaderDeps
  readonly #info: TrialInfo
  readonly #reports: NodeReport[] = []
  readonly #asked = new Set<string>()
  /** When each node has last reported. */
  readonly #heardMs = new Map<string, number>()
  #isStopped = false
  #hasHeardFailure = false
  #pause = Promise.withResolvers<void>()

  constructor(deps: LeaderDeps, info: TrialInfo) {
    this.#deps = deps
    this.#info = info
    for (const node of info.nodes) this.#heardMs.set(node, deps.world.clock.nowMs())
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Begins the next round at once. */
  wake(): void {
    this.#pause.resolve()
  }

  /** Resolves when the run is over, or another node leads it. */
  async run(): Promise<void> {
    const { clock } = this.#deps.world
    const { nodes, leader } = this.#info
    const course = new Course(this.#info)
    while (!this.#isStopped) {
      const nowMs = clock.nowMs()
      for (const { id, state } of this.#deps.member.gossip.members())
        if (state === 'left') this.#lose(id)
      const lost = nodes.filter(
        (node) => node !== leader && nowMs - this.#heardMs.get(node)! > LOST_MS,
      )
      const order = course.round(this.#reports.splice(0), lost, nowMs)
      const asking = nodes
        .filter((node) => order.info.isOver || !this.#asked.has(node))
        .map((node) => this.#ask(node, order))
      if (order.info.isOver) {
        await Promise.all(asking)
        return
      }
      this.#pause = Promise.withResolvers()
      const { stage, waitsFor } = order.info
      const isHurried = stage === 'undoing-tasks' || (!isTrial(order.info) && !waitsFor)
      await Promise.race([
        sleep(clock, isHurried ? HURRIED_ROUND_MS : ROUND_MS),
        this.#pause.promise,
      ])
    }
  }

  async #ask(node: string, order: TrialOrder): Promise<void> {
    const { peers, world } = this.#deps
    this.#asked.add(node)
    try {
      const { report } = await peers.call(node, 'trialround', forOldNodes(order), {
        timeoutMs: CALL_TIMEOUT_MS,
      })
      if (!report) return this.#lose(node)
      const { term, leader } = report.follows
      if (term !== this.#info.term || leader !== this.#info.leader) this.stop()
      this.#heardMs.set(node, world.clock.nowMs())
      this.#reports.push(fromOldNode(report, order.info.stage))
      if (report.failure === undefined || this.#hasHeardFailure) return
      this.#hasHeardFailure = true
      this.wake()
    } catch (thrown) {
      const { code, message } = toAriesError(thrown)
      if (code === 'ARIES_E_TRIAL_RUNS') this.#refuse(node, message)
    } finally {
      this.#asked.delete(node)
    }
  }

  #lose(node: string): void {
    this.#heardMs.set(node, Number.NEGATIVE_INFINITY)
  }

  /** The node takes no part, so the run ends before anything has moved. */
  #refuse(node: string, failure: string): void {
    const { leader, term } = this.#info
    this.#lose(node)
    this.#reports.push({
      ...EMPTY_REPORT,
      node,
      follows: { leader, term, stage: 'starting' },
      failure,
    })
  }
}
