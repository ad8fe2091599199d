import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { rendezvous } from '../../base/rendezvous.ts'
import type { World } from '../../base/world.ts'
import type { KnownMember, LoadVector, Membership } from '../../gossip/types.ts'
import { choose } from '../../placement/choose.ts'
import { WORKER_DEMAND, withDemand, withLoops } from '../../placement/cost.ts'
import type { SentWork, Work } from '../../placement/sent-work.ts'
import type { Candidate, Decision, Demand } from '../../placement/types.ts'
import type { OwnerRecord } from '../../store/store.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { MoveReport } from '../../wire/rpc.ts'
import type { Affinities, UnreportedWorkers } from './affinities.ts'
import { type Gate, GRADES, type Grade, NO_HOST, NOT_REGISTERED } from './gate.ts'

/** The expected use of a new worker of the class: the mean of the existing ones and a default one. */
function demandOfClass(className: string, loads: Iterable<LoadVector>): Demand {
  let { workers, cpu, memoryBytes } = WORKER_DEMAND
  for (const { classes } of loads) {
    const reported = classes.find(({ name }) => name === className)
    if (!reported) continue
    workers += reported.workers
    cpu += reported.cpu * reported.workers
    memoryBytes += reported.stateBytes * reported.workers
  }
  const mean = { cpu: cpu / workers, memoryBytes: memoryBytes / workers }
  return { ...WORKER_DEMAND, ...mean, loop: mean.cpu }
}

/** Reasons that can pass by themselves, as after a pause of the node. */
const PASSING = new Set<string | undefined>([NO_HOST, NOT_REGISTERED, 'suspect', 'unreachable'])
/** Reasons that an operator set: draining, cordoned, and `perNodeMax` of the class, also in a refusal of the node. */
const BY_OPERATOR = /^(?:draining|cordoned)|has \d+ of at most /
/** A limit of a class reads the same, whether gossip has shown it or the node has refused the worker for it. */
const REFUSED_FOR_CLASS = /^refused: node \S+ does not take \S+: /
/** Nodes that a class is not pinned to do not count. The others may be down, and back soon. */
const PINNED_ELSEWHERE = /^pinned to /

/** Whether settings of an operator exclude the worker everywhere, so that a retry does not help. */
export function isExcludedByOperator({ candidates }: Decision): boolean {
  const reasons = candidates.map(({ excluded }) => excluded ?? '')
  const counted = reasons.filter((reason) => !PINNED_ELSEWHERE.test(reason))
  return counted.length > 0 && counted.every((reason) => BY_OPERATOR.test(reason))
}

export function lacksMemory({ candidates }: Decision): boolean {
  return candidates.some(({ excluded }) => excluded?.includes('no memory'))
}

export function isAtPerNodeMax({ candidates }: Decision): boolean {
  return candidates.some(({ excluded }) => excluded?.includes(' of at most '))
}

/** Whether a node was left out that may be back soon, perhaps with newer code. */
export function awaitsHost({ candidates }: Decision): boolean {
  return candidates.some(({ excluded }) => PASSING.has(excluded))
}

/** Why each candidate refused the worker: `n1: draining; n2: pinned to n3`. */
export function whyNone({ candidates }: Decision): string {
  const reasons = candidates.flatMap(({ id, excluded }) =>
    excluded ? [`${id}: ${excluded.replace(REFUSED_FOR_CLASS, '')}`] : [],
  )
  return reasons.length === 0 ? 'no node has reported its load' : reasons.join('; ')
}

/** Candidates kept per decision. In a large cluster most are excluded for the same few reasons. */
const CANDIDATES_MAX = 16

interface DecisionsInit {
  readonly workersMax: number
  readonly perWorkerMax: number
}

/** The last decisions about each worker, to explain them. The worker with the oldest one is dropped first. */
export class Decisions {
  readonly #init: DecisionsInit
  /** Decisions are newest first; workers are in the order of recording, oldest first. */
  readonly #workers = new Map<string, readonly Decision[]>()

  constructor(init: DecisionsInit) {
    this.#init = init
  }

  record(decision: Decision): void {
    const { subject, candidates } = decision
    const { workersMax, perWorkerMax } = this.#init
    const kept = { ...decision, candidates: candidates.slice(0, CANDIDATES_MAX) }
    const before = this.#workers.get(subject) ?? []
    this.#workers.delete(subject)
    this.#workers.set(subject, [kept, ...before.slice(0, perWorkerMax - 1)])
    if (this.#workers.size > workersMax) {
      const [oldest] = this.#workers.keys()
      this.#workers.delete(oldest!)
    }
  }

  /** The last decisions about a worker (`class/key`), newest first. */
  last(subject: string): readonly Decision[] {
    return this.#workers.get(subject) ?? []
  }
}

const MOVES_REMEMBERED = 1_000
/** The number of workers, and of decisions about each. */
const DECISIONS_REMEMBERED = { workersMax: 10_000, perWorkerMax: 5 }

interface PlacerDeps {
  readonly membership: Membership
  readonly gate: Gate
  readonly affinities: Affinities
  readonly unreportedWorkers: UnreportedWorkers
  readonly world: World
}

/** Nodes that refused a worker, and why. */
type Refusals = ReadonlyMap<string, string>

/** A worker that a drain moves off this node: its measured work, and that of the workers before it. */
interface Leaving {
  readonly work: Work
  readonly sent: SentWork
}

interface PlacerInit {
  readonly node: string
  /** How many random nodes a decision compares. */
  readonly candidates: () => number
  /** Whether a worker of the class may have its standby on that node. */
  readonly mayStandBy: (className: string, node: string) => boolean
}

/** Decides on which node a worker runs, from the reported loads and the workers that this node has sent since. */
export class Placer {
  readonly #deps: PlacerDeps
  readonly #init: PlacerInit
  readonly #decisions = new Decisions(DECISIONS_REMEMBERED)
  readonly #moves = new Map<string, MoveReport>()

  constructor(deps: PlacerDeps, init: PlacerInit) {
    this.#deps = deps
    this.#init = init
  }

  /** Every node that has reported its load. */
  candidates(): Candidate[] {
    const found: Candidate[] = []
    for (const member of this.#deps.membership.members()) {
      if (member.role !== 'node' || !member.load) continue
      found.push({
        id: member.id,
        load: withLoops(member.load),
        loadAgeMs: member.loadAgeMs,
        sentSince: this.#deps.unreportedWorkers.count(member.id),
      })
    }
    return found
  }

  /** See `Gate.exclusion`. */
  exclusion(node: string): string | undefined {
    return this.#deps.gate.exclusion(node)
  }

  /** Whether a node besides that one could take a worker now. A sick one does if no other does. */
  hasNodeBesides(node: string): boolean {
    return this.#deps.membership
      .members()
      .filter(({ id, role }) => role === 'node' && id !== node)
      .some(({ id }) => this.#deps.gate.standingOf(id).grade !== 'closed')
  }

  /** Asks the store for what a decision about the worker needs. Must be awaited before. */
  prepare(id: WorkerId): Promise<void> {
    return this.#deps.affinities.prepare(id)
  }

  /** Chooses a node for the worker and counts the worker as sent there. */
  place(
    id: WorkerId,
    why: Decision['why'],
    refused: Refusals = new Map(),
    leaving?: Leaving,
  ): Decision {
    return this.#countSent(id, this.#decide(id, why, refused, leaving))
  }

  /** Why no node would accept the worker now. Undefined when one would. */
  async untaken(id: WorkerId): Promise<string | undefined> {
    await this.prepare(id)
    const decision = this.#decide(id, 'create', new Map())
    return decision.chosen === undefined ? whyNone(decision) : undefined
  }

  /** Whether another node would accept the worker now. */
  isTakenElsewhere(id: WorkerId): boolean {
    const refused = new Map([[this.#init.node, 'it is this node']])
    return this.#decide(id, 'create', refused).chosen !== undefined
  }

  /** Like `place`, for a worker whose owner is gone. Chooses its standby if its class has one. */
  failover(id: WorkerId, lastOwner: string, refused: Refusals = new Map()): Decision {
    const decision = this.#decide(id, 'failover', refused)
    const standby = this.#standbyOf(id, lastOwner, refused)
    const isGood = (node: string | undefined): boolean =>
      node !== undefined && this.#deps.gate.standingOf(node, id.class).grade === 'good'
    // The copy saves one load of the state, which does not make up for a doubtful node.
    if (standby === undefined || (!isGood(standby) && isGood(decision.chosen)))
      return this.#countSent(id, decision)
    return this.#countSent(id, { ...decision, why: 'standby', chosen: standby })
  }

  /**
   * Like `place`, for a released worker. It returns to its last node where a sleeper would have stayed: if `keepsNode`, on
   * a cordoned node, and on a draining one if no other takes it.
   */
  placeReleased(
    id: WorkerId,
    record: Pick<OwnerRecord, 'incarnation' | 'host'>,
    keepsNode: boolean,
    refused: Refusals,
  ): Decision {
    const { affinities } = this.#deps
    const decision = this.#decide(id, 'create', refused)
    const last = affinities.lastNodeOf(record)
    if (last === undefined || refused.has(last) || affinities.of(id)?.whyNot?.(last)) {
      return this.#countSent(id, decision)
    }
    const exclusion = this.exclusion(last)
    const returns =
      (exclusion === undefined && keepsNode) ||
      exclusion === 'cordoned' ||
      (exclusion === 'draining' && isExcludedByOperator(decision))
    return this.#countSent(id, returns ? { ...decision, why: 'return', chosen: last } : decision)
  }

  /** The hosts of other nodes that may accept any number of workers now; see `rendezvous`. */
  standbyHosts(): HostAddress[] {
    const hosts: HostAddress[] = []
    for (const { id, host, meta } of this.#openNodes()) {
      if (id === this.#init.node) continue
      hosts.push({ node: id, host, port: meta.hostPorts[0]! })
    }
    return hosts
  }

  /**
   * A node that returns from a sickness would get its whole share of standbys, and lose it with its third worker. A doubtful
   * node keeps its standbys, because each change of these nodes copies states anew.
   */
  #openNodes(): KnownMember[] {
    return this.#deps.membership
      .members()
      .filter(({ role, meta }) => role === 'node' && meta.sickness !== 'returning')
      .filter(({ id }) => this.exclusion(id) === undefined)
  }

  /** The node where the last owner had its standby, if any. Both choose it from the same nodes. */
  #standbyOf(id: WorkerId, lastOwner: string, refused: Refusals): string | undefined {
    const affinity = this.#deps.affinities.of(id)
    const nodes = this.#openNodes().filter(
      ({ id: node }) => node !== lastOwner && this.#init.mayStandBy(id.class, node),
    )
    const standby = rendezvous(formatWorkerId(id), nodes, (member) => member.id)?.id
    if (standby === undefined || refused.has(standby)) return undefined
    return affinity?.whyNot?.(standby) === undefined ? standby : undefined
  }

  #decide(id: WorkerId, why: Decision['why'], refused: Refusals, leaving?: Leaving): Decision {
    let candidates = this.candidates()
    let demand = demandOfClass(
      id.class,
      candidates.map(({ load }) => load),
    )
    if (leaving) {
      const idle = { ...demand, cpu: 0, loop: 0 }
      candidates = candidates.map((node) => {
        const load = withDemand(leaving.sent.expected(node.id, node.load), idle, node.sentSince)
        return { ...node, load, sentSince: 0 }
      })
      demand = { ...idle, ...leaving.work }
    }
    const { gate } = this.#deps
    const chooseUpTo = (worst: Grade): ReturnType<typeof choose> =>
      choose(candidates, demand, {
        random: this.#deps.world.random,
        sample: this.#init.candidates(),
        nMachines: Math.max(2, candidates.length),
        local: this.#init.node,
        refused,
        excluded: (node) => {
          if (leaving && node === this.#init.node) return 'moves off'
          const { grade, why } = gate.standingOf(node, id.class)
          return GRADES.indexOf(grade) > GRADES.indexOf(worst) ? why : undefined
        },
        affinity: this.#deps.affinities.of(id),
      })
    const { meta } = this.#deps.membership.member(this.#init.node) ?? {}
    // A sick node is better than none, unless the worker would only change one for another.
    const isFleeing = leaving !== undefined && meta?.sickness === 'out' && !meta.draining
    const lesser: Grade[] = isFleeing ? ['doubtful'] : ['doubtful', 'sick']
    let choice = chooseUpTo('good')
    for (const grade of lesser) {
      if (choice.chosen !== undefined) break
      if (candidates.some((node) => gate.standingOf(node.id, id.class).grade === grade))
        choice = chooseUpTo(grade)
    }
    return {
      atMs: this.#deps.world.clock.wallMs(),
      subject: formatWorkerId(id),
      why,
      by: this.#init.node,
      candidates: choice.costs,
      chosen: choice.chosen,
    }
  }

  #countSent(id: WorkerId, decision: Decision): Decision {
    if (decision.chosen !== undefined) this.sentTo(decision.chosen, id)
    return decision
  }

  /** Records an operator's decision together with the candidates. */
  decided(id: WorkerId, to: string, why: Decision['why']): Decision {
    return this.#countSent(id, { ...this.#decide(id, why, new Map()), chosen: to })
  }

  /** The decision of a front that has sent a new worker here, with the candidates as this node sees them. */
  decidedByFront(id: WorkerId): Decision {
    return { ...this.#decide(id, 'request', new Map()), chosen: this.#init.node }
  }

  /** Counts the worker as one more on its way to the node. */
  sentTo(node: string, id: WorkerId): void {
    this.#deps.unreportedWorkers.add(node, id)
  }

  remember(id: WorkerId, decision: Decision): void {
    this.#decisions.record({ ...decision, subject: formatWorkerId(id) })
  }

  rememberMove(id: WorkerId, report: MoveReport): void {
    const name = formatWorkerId(id)
    this.#moves.delete(name)
    this.#moves.set(name, report)
    if (this.#moves.size > MOVES_REMEMBERED) this.#moves.delete(this.#moves.keys().next().value!)
  }

  recall(id: WorkerId): {
    decision?: Decision
    earlier?: readonly Decision[]
    lastMove?: MoveReport
  } {
    const name = formatWorkerId(id)
    const [decision, ...earlier] = this.#decisions.last(name)
    const lastMove = this.#moves.get(name)
    return { ...(decision && { decision, earlier }), ...(lastMove && { lastMove }) }
  }
}
