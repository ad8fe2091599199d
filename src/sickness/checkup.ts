/**
 * One member's part in finding sick members. A pure core: each round takes what the member has measured and heard, and
 * returns what to send. A member judges only itself; fronts are witnesses for nodes.
 */
import type { Sickness } from '../gossip/types.ts'
import { type Finding, wordsFor, worstOf } from './compare.ts'
import { CutOffs } from './cut-offs.ts'
import { WINDOW_MS } from './figures.ts'
import { followsGroups, type Partners } from './gathered.ts'
import { Handover } from './handover.ts'
import { FRESH_MS, isProbeable, Others, type Self } from './others.ts'
import { OwnDoubt } from './own-doubt.ts'
import { Paths } from './paths.ts'
import { PARTNERS_MAX, Probes } from './probes.ts'
import { addressed } from './receivers.ts'
import type { Report, Room } from './report.ts'
import { isAway, isNeeded, type Other, obstacleOf } from './room.ts'
import type { Outcome } from './sampler.ts'
import { SlowStore } from './slow-store.ts'
import { isComputing, Lateness, LateOthers, STARVED_WORDS } from './starvation.ts'
import { type Evidence, ROUND_MS, Verdict } from './verdict.ts'
import { evidenceOfNode, NodeWork, OwnWork, slownessOfNode, vote } from './witnesses.ts'

/** From this score on, the member probes others. */
const SUSPICIOUS_SCORE = 0.8
/** The weight of a round in the mean of the cores that the member's work uses. */
const WORK_WEIGHT = 0.2
/** The first work of a node is slow on any machine: its code is not compiled yet, and it has no connections. */
const COLD_MS = 5_000
const LOSS_WORDS =
  'it stays out, because its probes to other machines are lost; check its network, and that no firewall drops TCP at the gossip ports'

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
  /** A reason of its own to ask for no further workers. */
  readonly doubt?: string | undefined
  /** See `Report.lacksStore`. */
  readonly lacksStore?: boolean
  /** The workers or addresses here that another member could take. */
  readonly movable: number
  /** All workers here. */
  readonly workers?: number
  /** Of a node. It is called only if there is clear evidence. */
  readonly partners?: () => Partners
  readonly work: Room
  /** The cores that all its processes use, if that is more than its work does. */
  readonly usedCores?: number
  /** The cores that its quota or its machine allows. Undefined: at least one. */
  readonly coresMax?: number | undefined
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

export class Checkup {
  readonly #self: Self
  readonly #verdict = new Verdict()
  readonly #own: OwnWork
  readonly #nodes = new NodeWork()
  readonly #probes = new Probes()
  #paths: Paths
  readonly #cutOffs = new CutOffs()
  readonly #lateness = new Lateness()
  readonly #lateOthers = new LateOthers()
  readonly #others: Others
  readonly #handover: Handover
  readonly #doubt = new OwnDoubt()
  readonly #slowStore = new SlowStore()
  #round = 0
  #cores = 0
  #obstacle: string | undefined
  /** Of a node: the last finding against it since its probes to several machines became slow. */
  #accusation: Finding | undefined
  #firstWorkMs: number | undefined
  /** When another member last found this one starved. */
  #accusedMs = Number.NEGATIVE_INFINITY

  constructor(self: Self) {
    this.#self = self
    this.#own = new OwnWork(self.role)
    this.#paths = new Paths(self.role)
    this.#others = new Others(self)
    this.#handover = new Handover(self.role, this.#probes)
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
    if (this.#others.isRemote(from)) this.#cutOffs.onHeard(nowMs)
    if (report.findsStarved) this.#accusedMs = nowMs
    this.#others.hear(from, report, nowMs)
    this.#slowStore.hear(from, report, this.#others.get(from)?.sickness === 'out', nowMs)
  }

  /**
   * `ms`: Infinity if the probe has not come back. `storeMs`: the time of a test of the store that ran beside the probe.
   * It counts for the return of a node, but says nothing about the path.
   */
  probed(id: string, ms: number, nowMs: number, storeMs = 0): void {
    const other = this.#others.get(id)
    if (this.#lateOthers.has(id)) this.#lateOthers.probed(id, ms)
    else if (other) {
      const probe = { id, place: this.#others.placeOf(other), ms, atMs: nowMs }
      this.#probes.add({ ...probe, ms: Math.max(ms, storeMs) })
      this.#paths.probed(probe)
    }
  }

  /** An operator says that the member is well. */
  reset(): void {
    this.#verdict.reset()
    // Slow probes from before the repair would make it sick again, without any new bad work.
    this.#paths = new Paths(this.#self.role)
  }

  /** Call it every `ROUND_MS`. `others`: all other members of the cluster. */
  round(others: readonly Other[], given: Condition, nowMs: number): Effects {
    this.#round++
    this.#lateness.round(
      isComputing(given.usedCores ?? given.work.cores, given.coresMax),
      given.movable > 0 || !this.#own.isEmpty,
      nowMs,
    )
    // A late round takes all that has arrived since the one before.
    this.#others.set(others, Math.min(nowMs - FRESH_MS, this.#lateness.beforeMs - ROUND_MS))
    const probeable = this.#others.probeableByPlace()
    const partners = [...probeable.values()].slice(0, PARTNERS_MAX)
    const places = new Set(probeable.keys())
    // Probes are also slow if their partners lack CPU time.
    const isImplicated = this.#probes.implicate(places) && !this.#lateOthers.isCommon
    this.#own.endRound(nowMs, isImplicated || this.sickness !== undefined)
    const mayBeOwnLink = this.#paths.hasSlowProbes || this.#paths.areSeveralSlow
    const isStoreSlow = this.#slowStore.explains(this.#own.commits, nowMs) && !mayBeOwnLink
    const isOutage = this.#others.isOutage(nowMs)
    const condition = isOutage || isStoreSlow ? { ...given, isExcused: true, movable: 0 } : given
    if (condition.isExcused || this.sickness === 'out') this.#own.endStreaks()
    this.#nodes.endRound(nowMs, (node) => this.#others.get(node)?.sickness === 'out')
    this.#probes.endRound(nowMs)
    const weighed = (finding: Finding): Finding =>
      finding.examples && given.partners && followsGroups(finding.examples, given.partners())
        ? { ...finding, level: 'worse' }
        : finding
    const own = this.#own.findings(this.#others.yardsticks(condition.release))
    for (const [name, finding] of own) own.set(name, weighed(finding))
    const ofFronts =
      this.#self.role === 'node' ? this.#others.takeFindingsOfFronts().map(weighed) : []
    const evidence =
      this.#evidenceOfStarvation(nowMs) ??
      (this.#self.role === 'node'
        ? this.#evidenceOfNode(own, ofFronts, nowMs)
        : this.#evidenceOfFront(own, isImplicated, places.size))
    this.#judge(evidence, condition, partners, nowMs)
    // The slow first work of a node that joins stays in its figures for a while, but not in its score.
    const counts =
      this.#verdict.score > 0 && !condition.isExcused && condition.mustStay === undefined
    const slowness = this.#isCold(nowMs) || isStoreSlow ? undefined : slownessOfNode(own, ofFronts)
    const { doubt: reason, workers = 0 } = condition
    const hasNewWork = this.#own.isWorking
    this.#doubt.round({ evidence, own, slowness, reason, workers, hasNewWork, counts }, nowMs)
    const isSick = this.sickness !== undefined
    const paths = { nodes: this.#others.nodesOnPaths, findings: own, places, isSick }
    const hasWork = !this.#own.isEmpty || evidence.excess !== undefined
    const probed = this.#toProbe(partners, this.#paths.round(paths, nowMs), hasWork, nowMs)
    const lateProbes = this.#watchLateOthers(condition, nowMs)
    const [isOut, hasBadWork] = [this.sickness === 'out', (evidence.excess ?? 0) > 0]
    const isStuck = this.#handover.round({ isOut, hasBadWork, movable: condition.movable }, nowMs)
    return {
      reports: this.#reports(condition),
      probe: probed[this.#round % probed.length]?.id,
      lateProbes,
      givesUp: isStuck && condition.mustStay === undefined,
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
    if (id !== this.#self.id) return this.#others.reasons.get(id)
    const { sickness, words } = this.#verdict
    if (sickness === undefined) return undefined
    if (sickness === 'out' && this.#verdict.awaitsRepair) return `${words}; ${LOSS_WORDS}`
    const stays = sickness === 'sick' && this.#obstacle !== undefined
    return stays ? `${words}; it stays in service, because ${this.#obstacle}` : words
  }

  /**
   * Why the clients of a node, which may be this one, would fare worse there than at its peers: those of that class, or of any.
   * Undefined: nothing says so, or the node has that many `workers` and asks for one more.
   */
  doubtOf(id: string, nowMs: number, className?: string, workers?: number): string | undefined {
    if (id === this.#self.id) return wordsFor(this.#doubt.doubt, className, workers)
    return this.#lateOthers.has(id)
      ? 'its timers are late'
      : this.#others.doubtOf(id, nowMs, className, workers)
  }

  /** Whether a move to that node would take a path whose probes are slow, whichever end is at fault. */
  isPathSlow(id: string): boolean {
    return this.#paths.isSlow(id)
  }

  /** Whether a peer has just said that it is probably sick. A node then tests the store, which may be away for all. */
  hasSuspectPeer(nowMs: number): boolean {
    return this.#others.hasSuspectPeer(nowMs)
  }

  /** The end of the pause or of the probation. */
  get untilMs(): number {
    return this.#verdict.untilMs
  }

  /** The median of the node's commits in the last seconds. Undefined: there were none. */
  get commitMs(): number | undefined {
    return this.#own.commits?.typicalMs
  }

  // Steps of a round.

  /**
   * A starved member has no samples. Its verdict keeps it out when it has CPU time again. It needs a punctual witness,
   * because it is too slow to read in time that the others are late, too.
   */
  #evidenceOfStarvation(nowMs: number): Evidence | undefined {
    const hasWitness = nowMs - this.#accusedMs < WINDOW_MS
    if (!this.#lateness.isStarved || !hasWitness || this.#lateOthers.isCommon) return undefined
    const peers = this.#others.peers.filter(({ isInService }) => isInService)
    if (peers.every(({ id, isLate }) => isLate || this.#others.reportOf(id)?.lags)) return undefined
    return { level: 'clear', excess: 0, words: STARVED_WORDS, isLasting: true }
  }

  /** A quiet node has too little work to rule out bad keys or a bad witness, but neither slows all its probes down. */
  #evidenceOfNode(
    own: ReadonlyMap<string, Finding>,
    ofFronts: readonly Finding[],
    nowMs: number,
  ): Evidence {
    const evidence = evidenceOfNode(own, vote(ofFronts))
    const { isOwnNetworkSlow, isOwnNetworkLossy, areSeveralSlow } = this.#paths
    const found = [...ofFronts, ...own.values()].find(({ level }) => level !== 'well')
    // Rare bad work may have left the figures before the probes show that packets are lost.
    const accusation = found ?? (isOwnNetworkLossy ? this.#accusation : undefined)
    this.#accusation = areSeveralSlow ? (found ?? this.#accusation) : undefined
    const wasCutOff = areSeveralSlow && this.#cutOffs.isBack(nowMs)
    if (!isOwnNetworkSlow && !isOwnNetworkLossy && !wasCutOff) return evidence
    if (this.#others.hasPeerWithSlowProbes(nowMs) || this.#lateOthers.isCommon) return evidence
    if (accusation === undefined) return evidence
    // Bad work may be too rare to raise the score, all the more as a node in doubt gets no new workers.
    const excess = isOwnNetworkLossy ? 1 : evidence.excess
    const { words } = evidence.level === 'clear' ? evidence : accusation
    return { level: 'clear', excess, words }
  }

  #watchLateOthers({ isDrained, onlyWarns }: Condition, nowMs: number): string[] {
    const { sickness } = this
    const self = { ...this.#self, isInService: !isDrained, sickness, isLate: this.#lateness.lags }
    const others = this.#others.all.filter((m) => m.role !== self.role)
    // Members that cannot be probed are never treated as dead.
    const all = [...others, ...this.#others.peers].map((m) =>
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
    const node = this.#others.sickNodeBeside
    if (node !== undefined && places > 1 && !this.#probes.comeBack) {
      const words = `its probes to other machines are lost, and ${node.id} on the same machine is sick`
      // A single stall must not raise the score after its end.
      findings.push({ level: 'clear', excess: this.#probes.hasLastComeBack ? 0 : 1, words })
    }
    const evidence = vote(findings)
    if (!isImplicated) return { ...evidence, level: 'well' }
    return places > 1 ? { ...evidence, level: worstOf(findings)?.level ?? 'well' } : evidence
  }

  #judge(evidence: Evidence, own: Condition, partners: readonly Other[], nowMs: number): void {
    const peers = this.#others.peers
    // What hangs or fails uses less than it needs, and what retries uses more.
    if (evidence.level === 'well' && this.sickness === undefined) {
      this.#cores += WORK_WEIGHT * (own.work.cores - this.#cores)
    }
    const work = { cores: this.#cores, bytes: own.work.bytes }
    const { spares } = this.#others
    // A starved member serves nobody, so its peers have its work anyway.
    const obstacle =
      own.mustStay ?? obstacleOf(peers, evidence.isLasting ? undefined : work, spares)
    // Peers without work report their room only when they have heard of the sickness.
    this.#obstacle = this.sickness === undefined ? undefined : obstacle
    if (evidence.excess !== undefined) this.#firstWorkMs ??= nowMs
    const situation = {
      isExcused: own.isExcused || this.#isCold(nowMs),
      obstacle,
      isNeeded: own.mustStay !== undefined || isNeeded(this.#self.id, peers),
      hasSickPeer: peers.some(({ sickness }) => sickness === 'sick'),
      passesProbes: partners.length === 0 || this.#probes.havePassed,
      losesPackets: this.#paths.losesPackets,
    }
    if (this.#lateness.lags) this.#cutOffs.onOwnPause()
    const isHarmed = evidence.level === 'clear' && !situation.isExcused
    const isRepeated = this.#cutOffs.endRound(isHarmed, this.#paths.areSeveralSlow, nowMs)
    const events = this.#self.role === 'node' ? this.#own.events : undefined
    this.#verdict.round({ ...evidence, isRepeated, events }, situation, nowMs)
  }

  #isCold(nowMs: number): boolean {
    return this.#self.role === 'node' && nowMs - (this.#firstWorkMs ?? nowMs) < COLD_MS
  }

  /** Calls and moves between nodes are not sampled, so a node with work probes its peers in turn. */
  #toProbe(partners: Other[], suspects: Other[], hasWork: boolean, nowMs: number): Other[] {
    const isNode = this.#self.role === 'node'
    if (this.#needsProbes(nowMs) || (isNode && suspects.length > 0)) {
      return [...new Set([...partners, ...suspects])]
    }
    return isNode && hasWork ? this.#others.nodesOnPaths.filter(isProbeable) : []
  }

  #needsProbes(nowMs: number): boolean {
    const { sickness, score, untilMs } = this.#verdict
    if (sickness === 'out') return this.#handover.movable > 0 || untilMs - nowMs <= WINDOW_MS
    return (
      score >= SUSPICIOUS_SCORE || sickness === 'sick' || this.#others.sickNodeBeside !== undefined
    )
  }

  #reports({ spare, isDrained, lacksStore }: Condition): Effects['reports'] {
    const { lags } = this.#lateness
    const { hasSlowProbes } = this.#paths
    const { isSuspect, doubt } = this.#doubt
    const isPeer = (node: string, id: string): boolean => {
      const [subject, other] = [this.#others.get(node), this.#others.get(id)]
      if (subject?.release === undefined || other?.release !== subject.release) return false
      return other.isInService && !isAway(other.sickness)
    }
    const news = {
      ofItself: () => ({
        figures: this.#own.report,
        spare,
        ...(this.#own.isWorking && { isWorking: true }),
        ...(isDrained && { isDrained }),
        ...(isSuspect && { isSuspect }),
        ...(doubt !== undefined && { doubt }),
        ...(lacksStore && { lacksStore }),
        ...(hasSlowProbes && { hasSlowProbes }),
        ...(lags && { lags }),
      }),
      isIdle: this.#own.isEmpty && doubt === undefined && !lacksStore && !hasSlowProbes,
      findings: this.#nodes.findings(isPeer),
      starved: this.#lateOthers.accused,
      why: this.reasonOf(this.#self.id),
    }
    return addressed(news, { self: this.#self, others: this.#others, round: this.#round })
  }
}
