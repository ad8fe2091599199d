import type { ClusterMember } from '../admin/api.ts'
import type { Logger } from '../base/log.ts'
import type { TimerHandle, World } from '../base/world.ts'
import type { Config } from '../config/schema.ts'
import { isSeen } from '../gossip/quorum.ts'
import type { GossipDriver, KnownMember, MemberMeta } from '../gossip/types.ts'
import { Checkup, type Condition } from '../sickness/checkup.ts'
import { decodeReport, encodeReport } from '../sickness/report.ts'
import type { Other } from '../sickness/room.ts'
import type { Outcome } from '../sickness/sampler.ts'
import { ROUND_MS } from '../sickness/verdict.ts'

/** What a front or a node adds. */
export interface Patient {
  condition(): Omit<Condition, 'release'>
  /** Called after each round. `givesUp`: see `Effects`. */
  onRound(givesUp: boolean): void
  /** Before it returns, the member must be quick at this, too. */
  probeOwn?(): Promise<unknown>
}

interface SickWatchDeps {
  readonly gossip: Pick<
    GossipDriver,
    'member' | 'members' | 'setMeta' | 'tell' | 'onNotice' | 'probe' | 'setStarved'
  >
  readonly log: Logger
  readonly world: World
}

interface SickWatchInit {
  readonly id: string
  readonly role: 'node' | 'front'
  readonly host: string
  readonly setting: () => Config['sickMembers']
}

/** Drives the `Checkup` of a member with the clock and gossip, and announces its verdict. */
export class SickWatch {
  readonly checkup: Checkup
  readonly #deps: SickWatchDeps
  readonly #init: SickWatchInit
  #timer: TimerHandle | undefined
  #announced: MemberMeta['sickness']
  #isLate = false
  #starved: readonly string[] = []
  #isProbingOwn = false
  #loggedPaths: readonly string[] = []

  constructor(deps: SickWatchDeps, init: SickWatchInit) {
    this.#deps = deps
    this.#init = init
    this.checkup = new Checkup(init)
  }

  start(patient: Patient): void {
    const { gossip, world } = this.#deps
    gossip.onNotice = ([from, text]) => {
      const report = decodeReport(text)
      if (report) this.checkup.hear(from, report, world.clock.nowMs())
    }
    const schedule = (): void => {
      this.#timer = world.clock.after(ROUND_MS, () => {
        schedule()
        this.#round(patient)
      })
    }
    schedule()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** See `Checkup.observe`. Without rounds, the outcomes would pile up. */
  observe(outcomes: readonly Outcome[], target?: string): void {
    if (this.#timer !== undefined) this.checkup.observe(outcomes, target)
  }

  /** An operator says that the member is well. */
  reset(): void {
    this.checkup.reset()
    this.#announce()
  }

  /** What operators are told of a member. Undefined: it is well, or dead. */
  verdictOf(member: KnownMember): ClusterMember['sickness'] {
    const own = isSeen(member) ? member.meta.sickness : undefined
    const state = this.#starved.includes(member.id) ? 'out' : own
    return state && { state, evidence: this.checkup.reasonOf(member.id) ?? null }
  }

  /** A warning for each node to which only the path from this member is bad. */
  notes(): string[] {
    return [...this.checkup.badPaths.keys()].map((node) => this.#pathNote(node))
  }

  #pathNote(node: string): string {
    const { words } = this.checkup.badPaths.get(node)!
    return `the path between ${this.#init.id} and ${node} is bad: ${words}; check whether a CPU limit throttles one of them, and check the network between their machines`
  }

  #logPaths(): void {
    const nodes = [...this.checkup.badPaths.keys()]
    for (const node of nodes) {
      if (!this.#loggedPaths.includes(node)) this.#deps.log.warn({ node }, this.#pathNote(node))
    }
    this.#loggedPaths = nodes
  }

  #round(patient: Patient): void {
    const { gossip, world } = this.#deps
    const { id, setting } = this.#init
    const members = gossip.members()
    const self = members.find((member) => member.id === id)
    // A node that has joined and left again is not missing.
    const others = members.filter((m) => m !== self && !(m.joined && m.state === 'left'))
    const own = patient.condition()
    const onlyWarns = setting() === 'warn'
    const mustStay = onlyWarns ? '`sickMembers` is `warn`' : own.mustStay
    const { reports, probe, lateProbes, givesUp } = this.checkup.round(
      others.map(otherOf),
      { ...own, onlyWarns, mustStay, release: self && releaseOf(self) },
      world.clock.nowMs(),
    )
    this.#announce()
    this.#announceLateness()
    this.#logPaths()
    if (reports.length > 0) gossip.tell(reports.map(([to, report]) => [to, encodeReport(report)]))
    if (probe !== undefined) void this.#probe(probe, own.movable === 0 ? patient : undefined)
    for (const late of lateProbes) void this.#probe(late, undefined)
    patient.onRound(givesUp)
  }

  async #probe(id: string, patient: Patient | undefined): Promise<void> {
    const { gossip, world } = this.#deps
    const [ms, storeMs] = await Promise.all([
      gossip.probe(id).catch(() => Number.POSITIVE_INFINITY),
      this.checkup.sickness === 'out' && patient?.probeOwn ? this.#probeOwn(patient) : 0,
    ])
    this.checkup.probed(id, ms, world.clock.nowMs(), storeMs)
  }

  async #probeOwn(patient: Patient): Promise<number> {
    if (this.#isProbingOwn) return Number.POSITIVE_INFINITY
    const { clock } = this.#deps.world
    const startMs = clock.nowMs()
    this.#isProbingOwn = true
    try {
      await patient.probeOwn?.()
      return clock.nowMs() - startMs
    } catch {
      return Number.POSITIVE_INFINITY
    } finally {
      this.#isProbingOwn = false
    }
  }

  #announceLateness(): void {
    const { gossip, log } = this.#deps
    const { isLate, starved } = this.checkup
    if (isLate !== this.#isLate) gossip.setMeta({ isLate: isLate || undefined })
    this.#isLate = isLate
    for (const member of starved.filter((id) => !this.#starved.includes(id))) {
      log.warn(
        { member },
        'a member gets too little CPU time, and is treated as unreachable; check the load of its machine',
      )
    }
    this.#starved = starved
    gossip.setStarved?.(starved)
  }

  #announce(): void {
    const { gossip, log, world } = this.#deps
    const { id, role } = this.#init
    const { sickness, untilMs } = this.checkup
    if (sickness === this.#announced) return
    this.#announced = sickness
    gossip.setMeta({ sickness })
    const evidence = this.checkup.reasonOf(id)
    const forMs = Math.round(untilMs - world.clock.nowMs())
    if (sickness === 'sick')
      log.warn(
        { evidence },
        `this ${role} is sick: its work is much slower, or fails much more often, than that of other members; check the CPU, disk and network of its machine`,
      )
    else if (sickness === 'out')
      log.warn(
        { evidence, forMs },
        `this sick ${role} leaves service for a while, and other members take over its work`,
      )
    else if (sickness === 'returning')
      log.info({ forMs }, `this sick ${role} gets a little work to test whether it has recovered`)
    else log.info(`this ${role} has recovered, and is in full service again`)
  }
}

function otherOf(member: KnownMember): Other {
  const { id, role, host, meta } = member
  return {
    id,
    role,
    host,
    isInService: isSeen(member) && !meta.draining && !meta.cordoned,
    sickness: isSeen(member) ? meta.sickness : undefined,
    isLate: meta.isLate && member.state !== 'left' && !member.refused,
    release: releaseOf(member),
    silentMs: member.loadAgeMs,
    answersProbes: isSeen(member),
  }
}

function releaseOf({ role, meta: { release } }: KnownMember): string | undefined {
  const isKnown = release !== undefined && (role === 'front' || release.code !== undefined)
  // The nodes of a trial pass its stages together, so they can be compared with each other.
  return isKnown ? `${release.config} ${release.code} ${release.deploying}` : undefined
}
