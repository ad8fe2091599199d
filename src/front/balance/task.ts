import { cachedNowMs } from '../../net/time.ts'
import { NO_TARGET } from '../../placement/request-chooser.ts'
import { kindOf } from '../../placement/route-failures.ts'
import type { Work } from '../../sickness/sampler.ts'
import { HEADER, LACKS_TASK } from '../../wire/headers.ts'
import { fieldLines } from '../plan/field-lines.ts'
import type { AttemptFailure, AttemptOutcome, Refusal } from '../plan/plan.ts'
import type { Target } from '../plan/target.ts'
import { type Balance, BalancedPicker, type Candidate, type Place } from './balanced.ts'
import type { Board, NodeView } from './board.ts'
import type { Nodes } from './nodes.ts'

const POLL_MS = 25
/** For this time, a task avoids a node that has said that it lacks the task. */
const LACKS_MS = 5_000

/**
 * Lets tasks wait for a pool while the only node restarts, and for the address of a pool: the board has a new one a
 * moment before this shard knows its port. One timer polls for all of them.
 */
export class PoolWait {
  readonly #board: Board
  readonly #nodes: Pick<Nodes, 'bySlot'>
  #waiting: Promise<void> | undefined

  constructor(board: Board, nodes: Pick<Nodes, 'bySlot'>) {
    this.#board = board
    this.#nodes = nodes
  }

  isKnown(slot: number): boolean {
    return (this.#nodes.bySlot[slot]?.poolPort ?? 0) > 0
  }

  get #isOver(): boolean {
    const { open, openCount } = this.#board.prices
    return (
      !this.#board.awaitsPool && open.subarray(0, openCount[0]).every((slot) => this.isKnown(slot))
    )
  }

  /** Resolves when all expected pools and their ports are known. Undefined: there is nothing to wait for. */
  untilPool(): Promise<void> | undefined {
    if (this.#isOver) return undefined
    this.#waiting ??= new Promise((resolve) => {
      const timer = setInterval(() => {
        if (!this.#isOver) return
        clearInterval(timer)
        this.#waiting = undefined
        resolve()
      }, POLL_MS)
      timer.unref()
    })
    return this.#waiting
  }
}

export interface TaskBalance extends Balance {
  readonly board: Board
  readonly nodes: Nodes
  readonly poolWait: PoolWait
  readonly onFailed: (node: string) => void
}

/** The task pools of the nodes, as targets. */
export class TaskTargets {
  readonly #balance: TaskBalance
  readonly task: string
  readonly #lines: string
  readonly #token: string
  readonly #bySlot: ({ readonly node: NodeView; readonly target: Target } | undefined)[] = []
  /** Until when each node that lacks the task is avoided, by slot. */
  readonly #lacksUntilMs = new Map<number, number>()

  /** `isProject`: the responses say which worker was called. */
  constructor(
    balance: TaskBalance,
    init: { readonly task: string; readonly isProject: boolean; readonly token: string },
  ) {
    this.#balance = balance
    this.task = init.task
    const called = init.isProject ? [[HEADER.called, ''] as const] : []
    this.#lines = fieldLines([[HEADER.task, init.task], ...called])
    this.#token = init.token
  }

  at(slot: number): Target | undefined {
    const node = this.#balance.nodes.bySlot[slot]
    if (node === undefined) return undefined
    const { trialPool } = node
    if (trialPool && Math.random() * 100 < trialPool.percent)
      return this.#targetAt(node, trialPool.port)
    const known = this.#bySlot[slot]
    if (known?.node === node) return known.target
    const target = this.#targetAt(node, node.poolPort)
    this.#bySlot[slot] = { node, target }
    return target
  }

  /** Remembers the node if its answer says that it lacks the task, and returns whether it does. */
  noteLack({ target, fault, load }: AttemptOutcome): boolean {
    if (fault === undefined || load !== LACKS_TASK) return false
    const slot = this.#balance.nodes.slotOf(target.id)
    if (slot !== undefined) this.#lacksUntilMs.set(slot, cachedNowMs() + LACKS_MS)
    return true
  }

  /** The slots of the nodes that lack the task. Undefined: none is known. */
  lacking(nowMs: number): Iterable<number> | undefined {
    const slots = this.#lacksUntilMs
    if (slots.size === 0) return undefined
    for (const [slot, untilMs] of slots) if (untilMs <= nowMs) slots.delete(slot)
    return slots.keys()
  }

  #targetAt({ id, host }: NodeView, port: number): Target {
    return {
      id,
      process: 'pool',
      poolKey: `${host}:${port}`,
      host,
      port,
      lines: this.#lines,
      token: this.#token,
      meter: this.#balance.meters.target(id),
    }
  }
}

/**
 * Sends a task to the pool with the lowest cost for one more request, among a random few.
 *
 * Why not the fewest requests in flight: several fronts send to the same nodes, and each
 * sees only its own requests. The load that pools report in their responses and the price on the shared
 * board cover the whole machine. Why a random few: if every sender took the cheapest node, all would
 * flood the same one until its next load report.
 */
export class TaskPicker extends BalancedPicker {
  readonly path: string
  readonly #balance: TaskBalance
  readonly #targets: TaskTargets
  #isDone = false
  /** During a choice: the nodes that were tried or lack the task. */
  #avoided: ReadonlySet<number> | undefined
  /** The node of the last response lacks the task. */
  #hasMetLack = false

  constructor(balance: TaskBalance, place: Place, targets: TaskTargets, path: string) {
    super(balance, place, 'task')
    this.path = path
    this.#balance = balance
    this.#targets = targets
  }

  /** By the kind of path, because a node that pauses for its failures gets the paths that fail anywhere. */
  work(): Work {
    return { kind: `requests for ${this.#targets.task}\t${kindOf(this.path)}` }
  }

  override get tried(): ReadonlySet<number> | undefined {
    return this.#avoided ?? super.tried
  }

  /** If all nodes lack the task, one of them gives the client its error, and no second one is asked. */
  protected choose(nowMs: number): number {
    const lacking = this.#targets.lacking(nowMs)
    if (lacking === undefined) return this.#chooseUntried(nowMs)
    this.#avoided = new Set([...lacking, ...(super.tried ?? [])])
    const slot = this.#chooseUntried(nowMs)
    this.#avoided = undefined
    return slot === NO_TARGET && !this.#hasMetLack ? this.#chooseUntried(nowMs) : slot
  }

  #chooseUntried(nowMs: number): number {
    const { open, openCount } = this.#balance.board.prices
    const slot = this.#balance.chooser.choose(open, openCount[0]!, this, nowMs)
    return slot < 0 || this.#balance.poolWait.isKnown(slot) ? slot : NO_TARGET
  }

  protected override noTarget(slot: number, failure: AttemptFailure | undefined): Promise<Target> {
    const { poolWait } = this.#balance
    // Other failures may be the fault of the request. It must not reach the next pool as well.
    const mayWait = failure === undefined || failure.blameless || failure.phase === 'connect'
    const waiting = mayWait ? poolWait.untilPool() : undefined
    if (waiting === undefined) return super.noTarget(slot, failure)
    this.forgetTried()
    // After the client has left, nothing would end the attempt, and it would count as in flight for ever.
    return waiting.then(() => (this.#isDone ? super.noTarget(slot, failure) : this.pick()))
  }

  override answered(outcome: AttemptOutcome): void {
    // A request whose body is too large to repeat does not come to `refusal`.
    this.#targets.noteLack(outcome)
    super.answered(outcome)
  }

  /** All routes share the budget. A retry after a lack needs none, because later requests avoid that node. */
  protected override payForRetry(): boolean {
    return this.#hasMetLack || super.payForRetry()
  }

  override done(failure: AttemptFailure | undefined, ms: number, status: number): void {
    this.#isDone = true
    super.done(failure, ms, status)
  }

  protected candidates(): readonly Candidate[] {
    const { board, nodes } = this.#balance
    const { open, openCount } = board.prices
    return Array.from(open.subarray(0, openCount[0]), (slot) => ({
      slot,
      id: nodes.bySlot[slot]?.id ?? String(slot),
      drains: false,
    }))
  }

  protected target(slot: number): Target | undefined {
    return this.#targets.at(slot)
  }

  protected unreachable(slot: number): void {
    const node = this.#balance.nodes.bySlot[slot]
    if (node !== undefined) this.#balance.onFailed(node.id)
  }

  protected get noneMessage(): string {
    return 'no node can run tasks at the moment; `aries status` shows the state of the nodes'
  }

  /** A pool with a full queue, or that lacks the task, has not begun the task, so any method is safe to repeat. */
  protected refusal(answer: AttemptOutcome): Refusal | undefined {
    this.#hasMetLack = this.#targets.noteLack(answer)
    return answer.fault === 'ARIES_E_OVERLOADED' || this.#hasMetLack ? 'not-begun' : undefined
  }
}
