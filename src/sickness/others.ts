/** What a member knows of the other members: their states from gossip, and their last reports. */
import { type Finding, wordsFor } from './compare.ts'
import { EVIDENCE_MS, SILENCE_MS } from './cut-offs.ts'
import { WINDOW_MS } from './figures.ts'
import type { Report, Room } from './report.ts'
import type { Other } from './room.ts'

/** An older report says nothing. So a member gathers no evidence against itself while it is cut off. */
export const FRESH_MS = SILENCE_MS
/** In each round, figures go to so many peers, and the reason for a sickness to so many members. They take turns. */
export const RECEIVERS_MAX = 4
/** The requests that an outage of the store has held up are all reported within this time after it. */
const OUTAGE_MS = 3_000

export type Self = Pick<Other, 'id' | 'role' | 'host'>

interface Heard {
  readonly report: Report
  readonly atMs: number
  /** A finding raises the score only once. */
  isNew: boolean
  /** When the reports of the sender last came again after an interruption. */
  readonly resumedMs: number
}

export class Others {
  /** The last reason that each sick member has given. */
  readonly reasons = new Map<string, string>()
  readonly #self: Self
  readonly #heard = new Map<string, Heard>()
  #byId = new Map<string, Other>()
  #peerCount = 0
  #freshSinceMs = 0
  #outageMs = Number.NEGATIVE_INFINITY

  constructor(self: Self) {
    this.#self = self
  }

  hear(from: string, report: Report, nowMs: number): void {
    if (report.why !== undefined) this.reasons.set(from, report.why)
    if (report.finding === undefined && report.spare === undefined) return
    const before = this.#heard.get(from)
    const resumedMs = before && this.#isInterrupted(before, nowMs) ? nowMs : before?.resumedMs
    this.#heard.set(from, {
      report,
      atMs: nowMs,
      isNew: true,
      resumedMs: resumedMs ?? Number.NEGATIVE_INFINITY,
    })
  }

  /** Begins a round, in which the reports since that time count. */
  set(all: readonly Other[], freshSinceMs: number): void {
    this.#byId = new Map(all.map((other) => [other.id, other]))
    this.#peerCount = all.filter(({ role }) => role === this.#self.role).length
    this.#freshSinceMs = freshSinceMs
    for (const id of this.#heard.keys()) if (!this.#byId.has(id)) this.#heard.delete(id)
    for (const id of this.reasons.keys()) if (!this.#byId.has(id)) this.reasons.delete(id)
  }

  // Who they are.

  get all(): Other[] {
    return [...this.#byId.values()]
  }

  get(id: string): Other | undefined {
    return this.#byId.get(id)
  }

  /** The other members of this role. Only a front's own report says that it is drained. */
  get peers(): Other[] {
    return this.all
      .filter(({ role }) => role === this.#self.role)
      .map((peer) => (this.reportOf(peer.id)?.isDrained ? { ...peer, isInService: false } : peer))
  }

  isRemote(id: string): boolean {
    return this.get(id)?.host !== this.#self.host
  }

  /** Where all members share an address, each counts as a machine. */
  placeOf({ id, host }: Other): string {
    return host === this.#self.host ? id : host
  }

  /** One member on each other machine, if there are any. */
  probeableByPlace(): Map<string, Other> {
    const able = this.all.filter(isProbeable)
    const remote = able.filter(({ id }) => this.isRemote(id))
    return new Map((remote.length > 0 ? remote : able).map((each) => [this.placeOf(each), each]))
  }

  /** The nodes to which a network leads. A front also has its requests to judge the node on its own machine by. */
  get nodesOnPaths(): Other[] {
    return this.all.filter(
      ({ id, role }) => role === 'node' && (this.#self.role === 'front' || this.isRemote(id)),
    )
  }

  /** Of a front: a sick node on its machine. */
  get sickNodeBeside(): Other | undefined {
    const { all } = this
    // Where all members share an address, each counts as a machine.
    if (this.#self.role === 'node' || !all.some(({ id }) => this.isRemote(id))) return undefined
    return all.find(
      ({ id, role, sickness }) =>
        role === 'node' && !this.isRemote(id) && (sickness === 'sick' || sickness === 'out'),
    )
  }

  // What they have said.

  reportOf(id: string): Report | undefined {
    return this.#heard.get(id)?.report
  }

  /** The reports of the peers that run this release. */
  yardsticks(release: string | undefined): Report[] {
    return this.#fresh(this.#self.role)
      .filter(([peer]) => release !== undefined && peer.release === release)
      .map(([, { report }]) => report)
  }

  get spares(): Room[] {
    return this.#fresh(this.#self.role).flatMap(([, { report }]) => report.spare ?? [])
  }

  takeFindingsOfFronts(): Finding[] {
    return this.#fresh('front').flatMap(([, heard]) => {
      const { report, isNew } = heard
      heard.isNew = false
      if (report.finding === undefined) return []
      return [isNew ? report.finding : { ...report.finding, excess: 0 }]
    })
  }

  /** When the store is away for all, only the clients of the nodes that write suffer, and no other node could help them. */
  isOutage(nowMs: number): boolean {
    const peers = this.#fresh(this.#self.role)
    const lacking = peers.filter(([, { report }]) => report.lacksStore).length
    if (lacking > 0 && 2 * lacking >= peers.length) this.#outageMs = nowMs
    return nowMs - this.#outageMs < OUTAGE_MS
  }

  /** See `Checkup.doubtOf`. */
  doubtOf(id: string, nowMs: number, className?: string, workers?: number): string | undefined {
    const heard = this.#heard.get(id)
    if (heard === undefined) return undefined
    // A node that was cut off reports little load, and learns only later that its clients have suffered.
    if (this.#isInterrupted(heard, nowMs) || nowMs - heard.resumedMs < EVIDENCE_MS)
      return 'its reports were interrupted'
    if (nowMs - heard.atMs >= WINDOW_MS) return undefined
    return (
      wordsFor(heard.report.doubt, className, workers) ??
      (heard.report.isSuspect ? 'it may be sick' : undefined)
    )
  }

  hasPeerWithSlowProbes(nowMs: number): boolean {
    return [...this.#heard.values()].some(
      ({ report, atMs }) => report.hasSlowProbes && nowMs - atMs < WINDOW_MS,
    )
  }

  hasSuspectPeer(nowMs: number): boolean {
    return [...this.#heard.values()].some(
      ({ report, atMs }) => report.isSuspect && nowMs - atMs < FRESH_MS,
    )
  }

  /** The fresh reports of the members of a role that are well and in service. */
  #fresh(role: Other['role']): [Other, Heard][] {
    return [...this.#heard].flatMap(([id, heard]): [Other, Heard][] => {
      const other = this.get(id)!
      const counts = other.role === role && isWell(other) && !heard.report.isDrained
      return counts && heard.atMs >= this.#freshSinceMs ? [[other, heard]] : []
    })
  }

  /** Whether the reports of a peer have stopped in the middle of its work. */
  #isInterrupted({ report, atMs }: Heard, nowMs: number): boolean {
    // Many peers get the reports in turn.
    const turns = Math.max(1, Math.ceil(this.#peerCount / RECEIVERS_MAX))
    const ageMs = nowMs - atMs
    return report.isWorking === true && ageMs > turns * FRESH_MS && ageMs < WINDOW_MS
  }
}

export function isProbeable(other: Other): boolean {
  return other.answersProbes && isWell(other) && !other.isLate
}

function isWell({ isInService, sickness }: Other): boolean {
  return isInService && sickness === undefined
}
