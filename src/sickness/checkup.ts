/**
 * One member's part in finding sick members. A pure core: each round takes what the member has measured and heard, and
 * returns what to send. A member judges only itself; fronts are witnesses for nodes.
 */
import type { Sickness } from '../gossip/types.ts'
import { type Finding, worstOf } from './compare.ts'
import { CutOffs, EVIDENCE_MS, SILENCE_MS } from './cut-offs.ts'
import { WINDOW_MS } from './figures.ts'
import { Paths } from './paths.ts'
import { PARTNERS_MAX, Probes } from './probes.ts'
import type { Report, Room } from './report.ts'
import { isAway, isNeeded, type Other, obstacleOf } from './room.ts'
import { COMMITS, type Outcome } from './sampler.ts'
import { Lateness, LateOthers, STARVED_WORDS } from './starvation.ts'
import { type Evidence, ROUND_MS, Verdict } from './verdict.ts'
import { evidenceOfNode, NodeWork, OwnWork, vote } from './witnesses.ts'

/** An older report says nothing. So a member gathers no evidence against itself while it is cut off. */
const FRESH_MS = SILENCE_MS
/** In each round, figures go to so many peers, and the reason for a sickness to so many members. They take turns. */
const RECEIVERS_MAX = 4
/** From this score on, the member probes others. */
const SUSPICIOUS_SCORE = 0.8
/** The weight of a round in the mean of the cores that the member's work uses. */
const WORK_WEIGHT = 0.2
/** A member gives up if nothing has left it for so long, or for the shorter time if no probe gets through either. */
const STUCK_MS = 4_000
const STUCK_WITHOUT_PROBES_MS = 1_000
/** A front whose probes all come back waits longer: its move needs a dozen round trips, but it will get through. */
const STUCK_FRONT_WITH_PROBES_MS = 7_000
/** Clients suffer if there was bad work within this time. */
const SUFFERING_MS = 1_500
/** The first work of a node is slow on any machine: its code is not compiled yet, and it has no connections. */
const COLD_MS = 5_000
/** The requests that an outage of the store has held up are all reported within this time after it. */
const OUTAGE_MS = 3_000

/** What the member knows of itself in this round. */
export interface Condition {
  /** See `Other.release`. */
  readonly release: string | undefined
  /** See `Situation.isExcused`. */
  readonly isExcused: boolean
  /** By a setting, no member is taken out. Then `mustStay` says so, too. */
  readonly onlyWarns?: boolean
  /** Why it never leaves. */
  readonly mustStay: string | undefined
  readonly isDrained: boolean
  /** See `Report.lacksStore`. */
  readonly lacksStore?: boolean
  /** The workers or addresses here that another member could take. */
  readonly movable: number
  readonly work: Room
  readonly spare: Room
}

export interface Effects {
  readonly reports: readonly (readonly [to: string, report: Report])[]
  /** The member to probe. */
  readonly probe: string | undefined
  /** Late members, which are probed, too. */
  readonly lateProbes: readonly string[]
  /** Moves do not get through, and clients suffer: the member has to give up its lease or its addresses. */
  readonly givesUp: boolean
}

interface Self {
  readonly id: string
  readonly role: 'node' | 'front'
  readonly host: string
}

interface Heard {
  readonly report: Report
  readonly atMs: number
  /** A finding raises the score only once. */
  isNew: boolean
  /** When the reports of the sender last came again after an interruption. */
  readonly resumedMs: number
}

export class Checkup {
  readonly #self: Self
  readonly #verdict = new Verdict()
  readonly #own: OwnWork
  readonly #nodes = new NodeWork()
  readonly #probes = new Probes()
  readonly #paths: Paths
  readonly #cutOffs = new CutOffs()
  readonly #lateness = new Lateness()
  readonly #lateOthers = new LateOthers()
  readonly #heard = new Map<string, Heard>()
  /** The last reason that each sick member has given. */
  readonly #reasons = new Map<string, string>()
  #others = new Map<string, Other>()
  #peerCount = 0
  #round = 0
  #cores = 0
  #obstacle: string | undefined
  #movable = 0
  #progressMs = 0
  #firstWorkMs: number | undefined
  #sufferedMs = Number.NEGATIVE_INFINITY
  #outageMs = Number.NEGATIVE_INFINITY
  /** When another member last found this one starved. */
  #accusedMs = Number.NEGATIVE_INFINITY

  constructor(self: Self) {
    this.#self = self
    this.#own = new OwnWork(self.role)
    this.#paths = new Paths(self.role)
  }

  // Events.

  /** Samples of a node's own work, or of a front's requests to a `target`: a node or an upstream. */
  observe(outcomes: readonly Outcome[], target?: string): void {
    for (const outcome of outcomes) {
      if (target === undefined) {
        this.#own.add(outcome.kind, outcome)
        continue
      }
      // A front treats all workers alike, so for its own figures each request counts.
      this.#own.add(target, { ...outcome, unit: outcome.id })
      if (outcome.kind !== '') this.#nodes.add(target, outcome)
    }
  }

  hear(from: string, report: Report, nowMs: number): void {
    if (this.#isRemote(from)) this.#cutOffs.onHeard(nowMs)
    if (report.findsStarved) this.#accusedMs = nowMs
    if (report.why !== undefined) this.#reasons.set(from, report.why)
    const hasMore = report.finding !== undefined || report.spare !== undefined
    if (!hasMore) return
    const before = this.#heard.get(from)
    const resumedMs = before && this.#isInterrupted(before, nowMs) ? nowMs : before?.resumedMs
    this.#heard.set(from, {
      report,
      atMs: nowMs,
      isNew: true,
      resumedMs: resumedMs ?? Number.NEGATIVE_INFINITY,
    })
  }

  /**
   * `ms`: Infinity if the probe has not come back. `storeMs`: the time of a test of the store that ran beside the probe.
   * It counts for the return of a node, but says nothing about the path.
   */
  probed(id: string, ms: number, nowMs: number, storeMs = 0): void {
    const other = this.#others.get(id)
    if (this.#lateOthers.has(id)) this.#lateOthers.probed(id, ms)
    else if (other) {
      const probe = { id, place: this.#placeOf(other), ms, atMs: nowMs }
      this.#probes.add({ ...probe, ms: Math.max(ms, storeMs) })
      this.#paths.probed(probe)
    }
  }

  /** An operator says that the member is well. */
  reset(): void {
    this.#verdict.reset()
  }

  /** Call it every `ROUND_MS`. `others`: all other members of the cluster. */
  round(others: readonly Other[], given: Condition, nowMs: number): Effects {
    this.#round++
    this.#setOthers(others)
    const isOutage = this.#isOutage(nowMs)
    const condition = isOutage ? { ...given, isExcused: true, movable: 0 } : given
    this.#lateness.round(condition.work.cores, condition.movable > 0 || !this.#own.isEmpty, nowMs)
    const probeable = this.#probeableByPlace()
    const partners = [...probeable.values()].slice(0, PARTNERS_MAX)
    const places = new Set(probeable.keys())
    // Probes are also slow if their partners lack CPU time.
    const isImplicated = this.#probes.implicate(places) && !this.#lateOthers.isCommon
    this.#own.endRound(nowMs, isImplicated || this.sickness !== undefined)
    this.#nodes.endRound(nowMs)
    this.#probes.endRound(nowMs)
    const own = this.#own.findings(this.#yardsticks(condition, nowMs))
    const evidence =
      this.#evidenceOfStarvation(nowMs) ??
      (this.#self.role === 'node'
        ? evidenceOfNode(own, vote(this.#findingsOfFronts(nowMs)))
        : this.#evidenceOfFront(own, isImplicated, places.size))
    this.#judge(evidence, condition, partners, nowMs)
    // A single key cannot slow commits down, so they need no test of chance here.
    const isAccused = evidence.level === 'clear' || own.get(COMMITS)?.level === 'worse'
    // The slow first work of a node that joins stays in its figures for a while, but not in its score.
    const isSuspect = isAccused && this.#verdict.score > 0
    const isSick = this.sickness !== undefined
    const paths = { nodes: this.#nodesOnPaths(), findings: own, places, isSick }
    const hasWork = !this.#own.isEmpty || evidence.excess !== undefined
    const probed = this.#toProbe(partners, this.#paths.round(paths, nowMs), hasWork, nowMs)
    const lateProbes = this.#watchLateOthers(condition, nowMs)
    return {
      reports: this.#reports(condition, isSuspect),
      probe: probed[this.#round % probed.length]?.id,
      lateProbes,
      givesUp: this.#givesUp(evidence, condition, nowMs),
    }
  }

  // Questions.

  get sickness(): Sickness | undefined {
    return this.#verdict.sickness
  }

  get badPaths(): Paths['bad'] {
    return this.#paths.bad
  }

  get isLate(): boolean {
    return this.#lateness.isLate
  }

  /** The other members that are to be treated as dead. */
  get starved(): readonly string[] {
    return this.#lateOthers.starved
  }

  /** The evidence against a sick member, and why it stays if it does. Undefined: that has not arrived yet. */
  reasonOf(id: string): string | undefined {
    if (this.starved.includes(id)) return STARVED_WORDS
    if (id !== this.#self.id) return this.#reasons.get(id)
    const { sickness, words } = this.#verdict
    if (sickness === undefined) return undefined
    const stays = sickness === 'sick' && this.#obstacle !== undefined
    return stays ? `${words}; it stays in service, because ${this.#obstacle}` : words
  }

  /** Whether workers should not move to that node for balance, although it may not be sick yet. */
  isSuspect(id: string, nowMs: number): boolean {
    if (this.#lateOthers.has(id)) return true
    const heard = this.#heard.get(id)
    if (heard === undefined) return false
    // A node that was cut off reports little load, and learns only later that its clients have suffered.
    if (this.#isInterrupted(heard, nowMs) || nowMs - heard.resumedMs < EVIDENCE_MS) return true
    return heard.report.isSuspect === true && nowMs - heard.atMs < WINDOW_MS
  }

  /** Whether a peer has just said that it is probably sick. A node then tests the store, which may be away for all. */
  hasSuspectPeer(nowMs: number): boolean {
    return [...this.#heard.values()].some(
      ({ report, atMs }) => report.isSuspect && nowMs - atMs < FRESH_MS,
    )
  }

  /** The end of the pause or of the probation. */
  get untilMs(): number {
    return this.#verdict.untilMs
  }

  /** The median of the node's commits in the last seconds. Undefined: there were none. */
  get commitMs(): number | undefined {
    return this.#own.typicalMsOf(COMMITS)
  }

  // Steps of a round.

  #setOthers(others: readonly Other[]): void {
    this.#others = new Map(others.map((other) => [other.id, other]))
    this.#peerCount = others.filter(({ role }) => role === this.#self.role).length
    for (const id of this.#heard.keys()) if (!this.#others.has(id)) this.#heard.delete(id)
    for (const id of this.#reasons.keys()) if (!this.#others.has(id)) this.#reasons.delete(id)
  }

  /** The other members of this role. Only a front's own report says that it is drained. */
  #peers(): Other[] {
    return [...this.#others.values()]
      .filter(({ role }) => role === this.#self.role)
      .map((peer) =>
        this.#heard.get(peer.id)?.report.isDrained ? { ...peer, isInService: false } : peer,
      )
  }

  /** The fresh reports of the members of a role that are well and in service. */
  #fresh(role: Other['role'], nowMs: number): [Other, Heard][] {
    // A late round takes all that has arrived since the one before.
    const sinceMs = Math.min(nowMs - FRESH_MS, this.#lateness.beforeMs - ROUND_MS)
    return [...this.#heard].flatMap(([id, heard]): [Other, Heard][] => {
      const other = this.#others.get(id)!
      const counts = other.role === role && isWell(other) && !heard.report.isDrained
      return counts && heard.atMs >= sinceMs ? [[other, heard]] : []
    })
  }

  /** Whether the reports of a peer have stopped in the middle of its work. */
  #isInterrupted({ report, atMs }: Heard, nowMs: number): boolean {
    // Many peers get the reports in turn.
    const turns = Math.max(1, Math.ceil(this.#peerCount / RECEIVERS_MAX))
    const ageMs = nowMs - atMs
    return report.isWorking === true && ageMs > turns * FRESH_MS && ageMs < WINDOW_MS
  }

  /** When the store is away for all, only the clients of the nodes that write suffer, and no other node could help them. */
  #isOutage(nowMs: number): boolean {
    const peers = this.#fresh(this.#self.role, nowMs)
    const lacking = peers.filter(([, { report }]) => report.lacksStore).length
    if (lacking > 0 && 2 * lacking >= peers.length) this.#outageMs = nowMs
    return nowMs - this.#outageMs < OUTAGE_MS
  }

  #yardsticks({ release }: Condition, nowMs: number): Report[] {
    return this.#fresh(this.#self.role, nowMs)
      .filter(([peer]) => release !== undefined && peer.release === release)
      .map(([, { report }]) => report)
  }

  #findingsOfFronts(nowMs: number): Finding[] {
    return this.#fresh('front', nowMs).flatMap(([, heard]) => {
      const { report, isNew } = heard
      heard.isNew = false
      if (report.finding === undefined) return []
      return [isNew ? report.finding : { ...report.finding, excess: 0 }]
    })
  }

  /**
   * A starved member has no samples. Its verdict keeps it out when it has CPU time again. It needs a punctual witness,
   * because it is too slow to read in time that the others are late, too.
   */
  #evidenceOfStarvation(nowMs: number): Evidence | undefined {
    const hasWitness = nowMs - this.#accusedMs < WINDOW_MS
    if (!this.#lateness.isStarved || !hasWitness || this.#lateOthers.isCommon) return undefined
    const peers = this.#peers().filter(({ isInService }) => isInService)
    if (peers.every(({ id, isLate }) => isLate || this.#heard.get(id)?.report.lags))
      return undefined
    return { level: 'clear', excess: 0, words: STARVED_WORDS, isLasting: true }
  }

  #watchLateOthers({ isDrained, onlyWarns }: Condition, nowMs: number): string[] {
    const { sickness } = this
    const self = { ...this.#self, isInService: !isDrained, sickness, isLate: this.#lateness.lags }
    const others = [...this.#others.values()].filter((m) => m.role !== self.role)
    // Members that cannot be probed are never treated as dead.
    const all = [...others, ...this.#peers()].map((m) =>
      onlyWarns ? { ...m, answersProbes: false } : m,
    )
    return this.#lateOthers.round(all, { ...self, release: undefined, answersProbes: true }, nowMs)
  }

  /**
   * The slow requests of one client look like a sick front, so its probes must be slow, too. If there is only one other
   * machine, they do not show which of the two is at fault, and most targets must agree.
   */
  #evidenceOfFront(
    own: ReadonlyMap<string, Finding>,
    isImplicated: boolean,
    places: number,
  ): Evidence {
    const findings = [...own]
      .filter(([target]) => this.#others.get(target)?.sickness === undefined)
      .map(([, finding]) => finding)
    // A front never sees the requests that its network drops. It does see those that are only slow.
    const node = this.#sickNodeBeside()
    if (node !== undefined && places > 1 && !this.#probes.comeBack) {
      const words = `its probes to other machines are lost, and ${node.id} on the same machine is sick`
      // A single stall must not raise the score after its end.
      findings.push({ level: 'clear', excess: this.#probes.hasLastComeBack ? 0 : 1, words })
    }
    const evidence = vote(findings)
    if (!isImplicated) return { ...evidence, level: 'well' }
    return places > 1 ? { ...evidence, level: worstOf(findings)?.level ?? 'well' } : evidence
  }

  /** Of a front: a sick node on its machine. */
  #sickNodeBeside(): Other | undefined {
    const others = [...this.#others.values()]
    // Where all members share an address, each counts as a machine.
    if (this.#self.role === 'node' || !others.some(({ id }) => this.#isRemote(id))) return undefined
    return others.find(
      ({ id, role, sickness }) =>
        role === 'node' && !this.#isRemote(id) && (sickness === 'sick' || sickness === 'out'),
    )
  }

  #judge(evidence: Evidence, own: Condition, partners: readonly Other[], nowMs: number): void {
    const peers = this.#peers()
    // What hangs or fails uses less than it needs, and what retries uses more.
    if (evidence.level === 'well' && this.sickness === undefined) {
      this.#cores += WORK_WEIGHT * (own.work.cores - this.#cores)
    }
    const work = { cores: this.#cores, bytes: own.work.bytes }
    const spares = this.#fresh(this.#self.role, nowMs).flatMap(
      ([, { report }]) => report.spare ?? [],
    )
    // A starved member serves nobody, so its peers have its work anyway.
    const obstacle =
      own.mustStay ?? obstacleOf(peers, evidence.isLasting ? undefined : work, spares)
    // Peers without work report their room only when they have heard of the sickness.
    this.#obstacle = this.sickness === undefined ? undefined : obstacle
    if (evidence.excess !== undefined) this.#firstWorkMs ??= nowMs
    const isCold = this.#self.role === 'node' && nowMs - (this.#firstWorkMs ?? nowMs) < COLD_MS
    const situation = {
      isExcused: own.isExcused || isCold,
      obstacle,
      isNeeded: own.mustStay !== undefined || isNeeded(this.#self.id, peers),
      hasSickPeer: peers.some(({ sickness }) => sickness === 'sick'),
      passesProbes: partners.length === 0 || this.#probes.havePassed,
    }
    if (this.#lateness.lags) this.#cutOffs.onOwnPause()
    const isHarmed = evidence.level === 'clear' && !situation.isExcused
    const isRepeated = this.#cutOffs.endRound(isHarmed, nowMs)
    this.#verdict.round({ ...evidence, isRepeated }, situation, nowMs)
  }

  /** The nodes to which a network leads. A front also has its requests to judge the node on its own machine by. */
  #nodesOnPaths(): Other[] {
    return [...this.#others.values()].filter(
      ({ id, role }) => role === 'node' && (this.#self.role === 'front' || this.#isRemote(id)),
    )
  }

  /** Calls and moves between nodes are not sampled, so a node with work probes its peers in turn. */
  #toProbe(partners: Other[], suspects: Other[], hasWork: boolean, nowMs: number): Other[] {
    const isNode = this.#self.role === 'node'
    if (this.#needsProbes(nowMs) || (isNode && suspects.length > 0)) {
      return [...new Set([...partners, ...suspects])]
    }
    return isNode && hasWork ? this.#nodesOnPaths().filter(isProbeable) : []
  }

  /** One member on each other machine, if there are any. */
  #probeableByPlace(): Map<string, Other> {
    const able = [...this.#others.values()].filter(isProbeable)
    const remote = able.filter(({ host }) => host !== this.#self.host)
    return new Map((remote.length > 0 ? remote : able).map((o) => [this.#placeOf(o), o]))
  }

  #isRemote(id: string): boolean {
    return this.#others.get(id)?.host !== this.#self.host
  }

  /** Where all members share an address, each counts as a machine. */
  readonly #placeOf = ({ id, host }: Other): string => (host === this.#self.host ? id : host)

  #needsProbes(nowMs: number): boolean {
    const { sickness, score, untilMs } = this.#verdict
    if (sickness === 'out') return this.#movable > 0 || untilMs - nowMs <= WINDOW_MS
    return score >= SUSPICIOUS_SCORE || sickness === 'sick' || this.#sickNodeBeside() !== undefined
  }

  #givesUp({ excess = 0 }: Evidence, { movable, mustStay }: Condition, nowMs: number): boolean {
    if (excess > 0) this.#sufferedMs = nowMs
    const isMoving = this.sickness !== 'out' || movable === 0 || movable < this.#movable
    if (isMoving) this.#progressMs = this.sickness === 'out' ? nowMs : nowMs + ROUND_MS
    this.#movable = movable
    const isSuffering = nowMs - this.#sufferedMs <= SUFFERING_MS
    return isSuffering && mustStay === undefined && nowMs - this.#progressMs >= this.#patienceMs
  }

  get #patienceMs(): number {
    if (this.#probes.areLost) return STUCK_WITHOUT_PROBES_MS
    const isOnlySlow = this.#self.role === 'front' && this.#probes.comeBack
    return isOnlySlow ? STUCK_FRONT_WITH_PROBES_MS : STUCK_MS
  }

  #reports(own: Condition, isAccused: boolean): Effects['reports'] {
    const { spare, isDrained, lacksStore } = own
    const { lags } = this.#lateness
    const isSuspect = isAccused && !own.isExcused && own.mustStay === undefined
    const reports = new Map<string, Report>()
    const add = (to: string, part: Report): void =>
      void reports.set(to, { ...reports.get(to), ...part })
    const reachable = [...this.#others.values()].filter(({ answersProbes }) => answersProbes)
    const peers = reachable.filter(({ role }) => role === this.#self.role)
    const sickPeers = peers.filter(({ sickness, isLate }) => sickness !== undefined || isLate)
    const receivers = [
      ...(this.#own.isEmpty && !isSuspect && !lacksStore ? [] : this.#inTurn(peers)),
      ...this.#inTurn(sickPeers),
    ]
    if (receivers.length > 0) {
      const part = {
        figures: this.#own.report,
        spare,
        ...(this.#own.isWorking && { isWorking: true }),
        ...(isDrained && { isDrained }),
        ...(isSuspect && { isSuspect }),
        ...(lacksStore && { lacksStore }),
        ...(lags && { lags }),
      }
      for (const { id } of receivers) add(id, part)
    }
    const isPeer = (node: string, id: string): boolean => {
      const [subject, other] = [this.#others.get(node), this.#others.get(id)]
      if (subject?.release === undefined || other?.release !== subject.release) return false
      return other.isInService && !isAway(other.sickness)
    }
    for (const [node, finding] of this.#nodes.findings(isPeer)) {
      if (this.#others.get(node)?.answersProbes) add(node, { finding })
    }
    for (const id of this.#lateOthers.accused) add(id, { findsStarved: true })
    const why = this.reasonOf(this.#self.id)
    if (why !== undefined) for (const { id } of this.#inTurn(reachable, 2)) add(id, { why })
    return [...reports]
  }

  /** Each member begins after its own id, so that all receivers hear about as many reports. */
  #inTurn(members: readonly Other[], factor = 1): Other[] {
    const count = Math.min(members.length, factor * RECEIVERS_MAX)
    const before = members.filter(({ id }) => id < this.#self.id).length
    const first = before + this.#round * count
    return Array.from({ length: count }, (_, i) => members[(first + i) % members.length]!)
  }
}

function isProbeable(other: Other): boolean {
  return other.answersProbes && isWell(other) && !other.isLate
}

function isWell({ isInService, sickness }: Other): boolean {
  return isInService && sickness === undefined
}
