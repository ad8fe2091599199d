/** Requests on their way through fronts, queues, turns and commits, sampled where production samples them. */
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { COMMITS, type Sampler, type Work } from '../../../src/sickness/sampler.ts'
import type { Member, Members, Movable } from './members.ts'
import { CLIENTS } from './network.ts'
import type { ClassPlan, Draw, Situation } from './situation.ts'

/** A request that takes longer is late for its client. */
const LATE_MS = 1_000
/** A request that would wait longer in a queue is refused. */
const QUEUE_MS_MAX = 5_000
/** A commit that takes longer fails. */
const COMMIT_MS_MAX = 10_000
/** The first turns of a worker are not sampled. */
const COLD_MS = 1_000
/** A front avoids a node for so long after a task has failed there. */
const AVOIDED_MS = 2_000
const LARGE_SHARE = 0.1
const FRONT_CPU_MS = 0.1
/** The part of its tasks that a node gets while it returns. */
const RETURNING_SHARE = 0.05

export interface Request {
  readonly plan: ClassPlan
  readonly key: number
  /** The number of the address that its client uses. */
  readonly address: number
  readonly node: Member
  /** What troubles add. */
  waitMs: number
  commitMs: number
  fails: boolean
  /** It waits beside the worker's other turns, as a long poll does. */
  isConcurrent: boolean
}

interface Worker extends Movable {
  freeMs: number
}

interface Span {
  readonly fromMs: number
  readonly untilMs: number
  readonly hasFailed: boolean
}

export class Traffic {
  /** The rate is multiplied by this. */
  surge = 1
  /** May choose another key. */
  chooseKey: (plan: ClassPlan, key: number) => number = (_, key) => key
  /** Each may make a request slow or fail. */
  readonly troubles = new Set<(request: Request) => void>()
  /** For each second, the requests that began in it, and those of them that failed or were late. */
  readonly seconds: { all: number; bad: number }[] = []
  readonly #clock: VirtualClock
  readonly #draw: Draw
  readonly #members: Members
  readonly #situation: Situation
  readonly #addresses: readonly Movable[]
  readonly #workers = new Map<ClassPlan, Worker[]>()
  /** Of each node: the end of the transaction that is under way, and of the one after it. */
  readonly #commits = new Map<Member, [number, number]>()
  readonly #avoidedUntilMs = new Map<string, number>()
  #created = 0

  constructor(deps: { clock: VirtualClock; draw: Draw; members: Members }, situation: Situation) {
    const { members } = deps
    const { fronts } = members
    this.#clock = deps.clock
    this.#draw = deps.draw
    this.#members = members
    this.#situation = situation
    const placed = <T extends Movable>(movable: T): T => {
      movable.owner.owned.add(movable)
      return movable
    }
    this.#addresses = Array.from({ length: situation.addresses || fronts.length }, (_, i) =>
      placed({ owner: fronts[i]!, sinceMs: 0 }),
    )
    for (const plan of situation.classes) {
      const workers = Array.from({ length: plan.keys }, () =>
        placed({ owner: members.choose(members.nodes)!, sinceMs: 0, freeMs: 0 }),
      )
      this.#workers.set(plan, workers)
    }
    this.#next()
  }

  /** The keys of the class that are on this node now. */
  keysOn(plan: ClassPlan, node: Member): number[] {
    return this.#workers.get(plan)!.flatMap(({ owner }, key) => (owner === node ? [key] : []))
  }

  #next(): void {
    const meanMs = 1_000 / (this.#situation.perSecond * this.surge)
    this.#clock.after(-meanMs * Math.log(1 - this.#draw.random.next()), () => {
      const nowMs = this.#clock.nowMs()
      const second = Math.floor(nowMs / 1_000)
      while (this.seconds.length <= second) this.seconds.push({ all: 0, bad: 0 })
      this.seconds[second]!.all++
      if (this.#send(nowMs) - nowMs > LATE_MS) this.seconds[second]!.bad++
      this.#next()
    })
  }

  /** Returns when the client has its response. Infinity: the request has failed. */
  #send(nowMs: number): number {
    const draw = this.#draw
    const { network } = this.#members
    const plan = this.#anyClass()
    const address = draw.whole(0, this.#addresses.length - 1)
    const front = this.#addresses[address]!.owner
    const key = plan.isCreated
      ? ++this.#created
      : this.chooseKey(plan, Math.floor(plan.keys * draw.random.next() ** plan.skew))
    const worker = plan.isCreated ? this.#create(nowMs) : this.#workers.get(plan)![key]
    const node = worker?.owner ?? this.#nodeForTask(front, nowMs)
    const isLarge = draw.chance(LARGE_SHARE)
    const sentMs = network.arrival(CLIENTS, front.machine, nowMs, isLarge)
    const givenUpMs = nowMs + this.#situation.patienceMs
    if (!node || front.deadSinceMs !== undefined || sentMs > givenUpMs) return Infinity
    front.workMs += FRONT_CPU_MS
    const request = {
      plan,
      key,
      address,
      node,
      waitMs: 0,
      commitMs: 0,
      fails: false,
      isConcurrent: false,
    }
    for (const trouble of this.troubles) trouble(request)
    const arrivedMs = network.arrival(front.machine, node.machine, sentMs, isLarge)
    const served = this.#serve(request, worker, arrivedMs, isLarge)
    const answeredMs = network.arrival(node.machine, front.machine, served.untilMs, isLarge)
    const hasFailed = served.hasFailed && answeredMs <= givenUpMs
    const work = { kind: `requests for ${plan.name}`, unit: worker && key }
    const untilMs = Math.min(answeredMs, givenUpMs)
    this.#sample(front.sampler(node.id), work, { fromMs: sentMs, untilMs, hasFailed })
    if (!worker && hasFailed) this.#avoidedUntilMs.set(front.id + node.id, nowMs + AVOIDED_MS)
    return served.hasFailed
      ? Infinity
      : network.arrival(front.machine, CLIENTS, answeredMs, isLarge)
  }

  /** A node that is in doubt of itself takes no new worker. */
  #create(nowMs: number): Worker | undefined {
    const open = this.#members.open('node')
    const good = open.filter(({ id, checkup }) => checkup.doubtOf(id, nowMs) === undefined)
    const owner = this.#members.choose(good.length > 0 ? good : open)
    return owner && { owner, sinceMs: nowMs, freeMs: 0 }
  }

  #anyClass(): ClassPlan {
    const { classes } = this.#situation
    let left = this.#draw.between(
      0,
      classes.reduce((sum, { weight }) => sum + weight, 0),
    )
    for (const plan of classes) {
      left -= plan.weight
      if (left <= 0) return plan
    }
    return classes[0]!
  }

  #nodeForTask(front: Member, nowMs: number): Member | undefined {
    const members = this.#members
    const open = members.open('node')
    if (this.#draw.chance(RETURNING_SHARE)) {
      open.push(...members.nodes.filter(({ announced }) => announced === 'returning'))
    }
    const wanted = open.filter(({ id }) => (this.#avoidedUntilMs.get(front.id + id) ?? 0) <= nowMs)
    return members.choose(wanted.length > 0 ? wanted : open)
  }

  #serve(request: Request, worker: Worker | undefined, atMs: number, isLarge: boolean): Span {
    const draw = this.#draw
    const { plan, node, key } = request
    const { failsAfterMs, plan: machine } = node.machine
    const waitsForWorker = worker !== undefined && !request.isConcurrent
    const queuedMs = Math.max(node.busyUntilMs, waitsForWorker ? worker.freeMs : 0)
    const nowMs = this.#clock.nowMs()
    if (node.deadSinceMs !== undefined || atMs === Infinity || queuedMs - nowMs > QUEUE_MS_MAX) {
      return { fromMs: atMs, untilMs: atMs, hasFailed: true }
    }
    const cpuMs = draw.around(plan.cpuMs)
    node.workMs += cpuMs
    node.busyUntilMs = Math.max(node.busyUntilMs, nowMs) + cpuMs / node.capacity
    const openMs = plan.isCreated ? this.#members.network.written(node.machine, atMs) : atMs
    const fromMs = Math.max(Math.min(openMs, atMs + COMMIT_MS_MAX), queuedMs)
    const waitMs = failsAfterMs ?? request.waitMs + draw.around(plan.waitMs)
    const untilMs = fromMs + cpuMs / Math.min(machine.speed, node.capacity) + waitMs
    const turn = { fromMs, untilMs, hasFailed: request.fails || failsAfterMs !== undefined }
    if (!worker) return turn
    const writes = draw.chance(plan.writeShare)
    if (waitsForWorker && writes) worker.freeMs = Math.max(queuedMs, nowMs) + untilMs - fromMs
    if (!plan.isCreated && fromMs - worker.sinceMs >= COLD_MS) {
      this.#sample(node.sampler('turns'), { kind: `turns of ${plan.name}`, unit: key }, turn)
    }
    if (!writes || turn.hasFailed) return turn
    const commit = this.#commit(request, untilMs, isLarge)
    this.#sample(node.sampler(COMMITS), { kind: COMMITS }, commit)
    return commit
  }

  /** A node has one transaction under way. The next one takes all that has come meanwhile. */
  #commit({ node, commitMs }: Request, fromMs: number, isLarge: boolean): Span {
    const { network } = this.#members
    const nowMs = this.#clock.nowMs()
    const [firstMs, nextMs] = this.#commits.get(node) ?? [0, 0]
    const beginMs = firstMs > nowMs ? firstMs : Math.max(nowMs, nextMs)
    const storeMs = this.#draw.around(this.#situation.commitMs) + commitMs
    const writtenMs = network.written(node.machine, beginMs, storeMs, isLarge)
    const ownMs = Math.min(writtenMs, beginMs + COMMIT_MS_MAX)
    const endMs = firstMs > nowMs && nextMs > firstMs && !isLarge ? nextMs : Math.max(ownMs, nextMs)
    this.#commits.set(node, [beginMs > nowMs ? beginMs : endMs, endMs])
    return { fromMs, untilMs: fromMs + endMs - nowMs, hasFailed: endMs - beginMs >= COMMIT_MS_MAX }
  }

  #sample(sampler: Sampler, work: Work, { fromMs, untilMs, hasFailed }: Span): void {
    const clock = this.#clock
    clock.after(fromMs - clock.nowMs(), () => {
      if (!sampler.isDue()) return
      const sample = sampler.begin(work, fromMs)
      clock.after(untilMs - fromMs, () => sample.end(untilMs, hasFailed))
    })
  }
}
