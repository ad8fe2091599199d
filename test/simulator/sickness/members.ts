/** Nodes and fronts: the production `Checkup` and samplers, on a model of gossip, of moves and of failovers. */
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Sickness } from '../../../src/gossip/types.ts'
import { Checkup, type Condition } from '../../../src/sickness/checkup.ts'
import { decodeReport, encodeReport } from '../../../src/sickness/report.ts'
import { isAway, type Other } from '../../../src/sickness/room.ts'
import { Sampler } from '../../../src/sickness/sampler.ts'
import { ROUND_MS } from '../../../src/sickness/verdict.ts'
import { Machine, Network } from './network.ts'
import type { Draw, Situation } from './situation.ts'

/** Gossip declares a member dead after this silence. */
const NOTICED_MS = 1_200
const NEWS_MS_MAX = 400
/** As in `SickLeave`. */
const BUSY = { share: 0.8, coresMin: 0.4, excusedMs: 3_000, usableShare: 0.9 }
/** In one round: the part of its workers that a drain moves, and of a node's share that the balancer sends to it. */
const DRAINED_SHARE = 0.5
const BALANCED_SHARE = 0.05
/** A move fails if a probe would take longer. */
const MOVE_MS_MAX = 1_000
/** The workers or addresses that a member gets while it returns. */
const RETURNING_MAX = { node: 3, front: 1 }

/** A worker or a virtual IP. */
export interface Movable {
  owner: Member
  /** When it came to its owner. */
  sinceMs: number
}

export class Member {
  readonly id: string
  readonly role: 'node' | 'front'
  readonly machine: Machine
  checkup: Checkup
  /** Of a node for `turns` and `commits`, and of a front for each node. */
  readonly samplers = new Map<string, Sampler>()
  readonly owned = new Set<Movable>()
  /** Undefined: it runs. */
  deadSinceMs: number | undefined
  /** False: it has yet to join. */
  isKnown = true
  isDrained = false
  /** What the others have heard. */
  announced: Sickness | undefined
  startedMs = Number.NEGATIVE_INFINITY
  /** Its cores have work until then. */
  busyUntilMs = 0
  /** The work that has come in this round, in milliseconds of a usual core. */
  workMs = 0
  excusedUntilMs = 0

  constructor(id: string, role: 'node' | 'front', machine: Machine) {
    this.id = id
    this.role = role
    this.machine = machine
    this.checkup = new Checkup({ id, role, host: machine.name })
  }

  /** In usual cores. */
  get capacity(): number {
    const { plan, quota } = this.machine
    return plan.speed * plan.cores * quota
  }

  sampler(name: string): Sampler {
    if (!this.samplers.has(name)) this.samplers.set(name, new Sampler())
    return this.samplers.get(name)!
  }
}

export class Members {
  readonly network: Network
  readonly machines: readonly Machine[]
  readonly nodes: readonly Member[]
  readonly fronts: readonly Member[]
  readonly all: readonly Member[]
  /** The verdict of a member has changed. */
  onVerdict: (member: Member, before: Sickness | undefined) => void = () => undefined
  givenUp = 0
  readonly #clock: VirtualClock
  readonly #draw: Draw
  readonly #situation: Situation

  constructor({ clock, draw }: { clock: VirtualClock; draw: Draw }, situation: Situation) {
    this.#clock = clock
    this.#draw = draw
    this.#situation = situation
    this.network = new Network(draw)
    this.machines = situation.machines.map((plan, i) => new Machine(`m${i + 1}`, plan))
    const membersOf = (role: 'node' | 'front', has: 'hasNode' | 'hasFront'): Member[] =>
      this.machines
        .filter(({ plan }) => plan[has])
        .map((machine) => new Member(role[0]! + machine.name.slice(1), role, machine))
    this.nodes = membersOf('node', 'hasNode')
    this.fronts = membersOf('front', 'hasFront')
    this.all = [...this.nodes, ...this.fronts]
    for (const member of this.all) this.#schedule(member, draw.between(0, ROUND_MS))
  }

  /** Whether gossip reports it as alive to the members of other machines. */
  isSeen({ deadSinceMs, machine: { cut } }: Member): boolean {
    const nowMs = this.#clock.nowMs()
    const silentSinceMs = deadSinceMs ?? (nowMs < cut.untilMs ? cut.fromMs : nowMs)
    return nowMs - silentSinceMs < NOTICED_MS
  }

  /** The members of a role that get new work. */
  open(role: Member['role']): Member[] {
    const able = this.all.filter((each) => each.role === role && this.isSeen(each))
    const wanted = able.filter((each) => !each.isDrained && !isAway(each.announced))
    return wanted.length > 0 ? wanted : able
  }

  /** Larger members are chosen more often. Undefined: there is none. */
  choose(members: readonly Member[]): Member | undefined {
    let left = this.#draw.between(
      0,
      members.reduce((sum, { capacity }) => sum + capacity, 0),
    )
    for (const member of members) {
      left -= member.capacity
      if (left <= 0) return member
    }
    return members.at(-1)
  }

  give(movable: Movable, to: Member | undefined): void {
    if (to === undefined) return
    movable.owner.owned.delete(movable)
    to.owned.add(movable)
    movable.owner = to
    movable.sinceMs = this.#clock.nowMs()
  }

  /** Its process starts, and knows nothing. */
  start(member: Member): void {
    const { id, role, machine } = member
    const before = member.checkup.sickness
    member.checkup = new Checkup({ id, role, host: machine.name })
    member.samplers.clear()
    member.deadSinceMs = member.announced = undefined
    member.isKnown = true
    member.startedMs = this.#clock.nowMs()
    if (before !== undefined) this.onVerdict(member, before)
  }

  #schedule(member: Member, afterMs: number): void {
    this.#clock.after(afterMs, () => {
      const stoppedMs = member.machine.stoppedUntilMs - this.#clock.nowMs()
      if (stoppedMs > 0) return this.#schedule(member, stoppedMs + 1)
      this.#schedule(member, ROUND_MS + this.#draw.between(0, 5))
      if (!this.isSeen(member)) this.#failOver(member)
      if (member.deadSinceMs === undefined) this.#round(member)
    })
  }

  #round(member: Member): void {
    const { checkup, samplers, role } = member
    const nowMs = this.#clock.nowMs()
    for (const [name, sampler] of samplers) {
      checkup.observe(sampler.take(nowMs), role === 'front' ? name : undefined)
    }
    const before = checkup.sickness
    const others = this.all.filter((other) => other !== member && other.isKnown)
    const views = others.map((other) => this.#view(member, other))
    const { reports, probe, lateProbes, givesUp } = checkup.round(
      views,
      this.#condition(member),
      nowMs,
    )
    const byId = (id: string): Member => others.find((other) => other.id === id)!
    for (const [to, report] of reports) this.#tell(member, byId(to), encodeReport(report))
    if (probe !== undefined) this.#probe(member, byId(probe))
    for (const id of lateProbes) this.#probe(member, byId(id))
    if (role === 'node') for (const id of checkup.starved) this.#failOver(byId(id))
    if (checkup.sickness !== before) {
      this.onVerdict(member, before)
      this.#clock.after(this.#draw.between(0, NEWS_MS_MAX), () => {
        member.announced = member.checkup.sickness
      })
    }
    if (givesUp) {
      this.givenUp++
      this.#failOver(member)
    } else if (checkup.sickness === 'out' || member.isDrained) this.#drain(member)
    else this.#balanceTo(member)
  }

  #view(by: Member, other: Member): Other {
    const { id, role, machine } = other
    const isNear = machine === by.machine && other.deadSinceMs === undefined
    const isSeen = isNear || (this.isSeen(other) && this.isSeen(by))
    return {
      id,
      role,
      host: machine.name,
      // Only the reports of a front say that it is drained.
      isInService: isSeen && !(other.isDrained && role === 'node'),
      sickness: isSeen ? other.announced : undefined,
      isLate: isSeen && other.checkup.isLate,
      release: role,
      answersProbes: isSeen,
    }
  }

  #condition(member: Member): Condition {
    const { capacity, machine, role } = member
    const nowMs = this.#clock.nowMs()
    const cores = Math.min(
      capacity,
      member.busyUntilMs > nowMs + ROUND_MS ? capacity : member.workMs / ROUND_MS,
    )
    member.workMs = 0
    if (cores >= BUSY.share * capacity && cores >= BUSY.coresMin * machine.plan.speed) {
      member.excusedUntilMs = nowMs + BUSY.excusedMs
    }
    const sharesNothing = role === 'front' && this.#situation.addresses === 0
    return {
      release: role,
      isExcused: nowMs < member.excusedUntilMs,
      mustStay: sharesNothing ? 'it shares no virtual IP' : undefined,
      isDrained: member.isDrained,
      movable: this.#targets(member).length > 0 ? member.owned.size : 0,
      coresMax: capacity,
      work: { cores, bytes: 0 },
      spare: { cores: Math.max(0, BUSY.usableShare * capacity - cores), bytes: 2 ** 30 },
    }
  }

  #tell(from: Member, to: Member, text: string): void {
    const nowMs = this.#clock.nowMs()
    const atMs = this.network.datagram(from.machine, to.machine, nowMs)
    if (!Number.isFinite(atMs) || this.#draw.chance(this.#situation.gossipLoss)) return
    this.#clock.after(atMs - nowMs, () => to.checkup.hear(from.id, decodeReport(text)!, atMs))
  }

  #probe({ checkup, machine, role }: Member, to: Member): void {
    const { network } = this
    const nowMs = this.#clock.nowMs()
    let ms = network.probeMs(machine, to.machine, nowMs)
    if (to.deadSinceMs !== undefined) ms = Number.POSITIVE_INFINITY
    const storeMs =
      role === 'node' && checkup.sickness === 'out' ? network.written(machine, nowMs) - nowMs : 0
    this.#clock.after(Math.min(Math.max(ms, storeMs), 1_000), () =>
      checkup.probed(to.id, ms, this.#clock.nowMs(), storeMs),
    )
  }

  #targets(from: Member): Member[] {
    if (from.role === 'front' && this.#situation.addresses === 0) return []
    return this.open(from.role).filter((each) => each !== from && !isAway(each.announced))
  }

  #failOver(member: Member): void {
    const open = this.open(member.role).filter((each) => each !== member)
    for (const movable of member.owned) this.give(movable, this.choose(open))
  }

  #drain(member: Member): void {
    const targets = this.#targets(member)
    const some = [...member.owned].slice(0, 4 + Math.ceil(DRAINED_SHARE * member.owned.size))
    for (const movable of some) this.#move(movable, this.choose(targets))
  }

  /** A member with less than its share gets more. One that returns gets a little. */
  #balanceTo(member: Member): void {
    if (!this.isSeen(member) || member.announced === 'out') return
    const peers = this.open(member.role).filter((each) => each !== member)
    const sizeOf = (each: Member): number => (each.role === 'node' ? each.capacity : 1)
    const fullnessOf = (each: Member, more = 0): number => (each.owned.size + more) / sizeOf(each)
    const [fullest] = peers.toSorted((a, b) => fullnessOf(b) - fullnessOf(a))
    if (fullest === undefined) return
    const isReturning = member.checkup.sickness === 'returning'
    const count = isReturning ? 1 : Math.ceil(BALANCED_SHARE * fullest.owned.size)
    if (isReturning && member.owned.size >= RETURNING_MAX[member.role]) return
    if (fullnessOf(member, count) > fullnessOf(fullest, -count)) return
    for (const movable of [...fullest.owned].slice(0, count)) this.#move(movable, member)
  }

  #move(movable: Movable, to: Member | undefined): void {
    if (to === undefined || to.deadSinceMs !== undefined) return
    const ms = this.network.probeMs(movable.owner.machine, to.machine, this.#clock.nowMs())
    if (ms <= MOVE_MS_MAX) this.give(movable, to)
  }
}
