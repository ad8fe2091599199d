import { type Random, sampleInPlace } from '../base/world.ts'
import { type OwnAddress, withOwnAddress } from '../config/text/places.ts'
import type { Awareness } from './awareness.ts'
import { DelayedRefutation } from './delayed-refutation.ts'
import type { Dissemination } from './dissemination.ts'
import type { CoreInit, Refusal } from './events.ts'
import { JoinedMembers } from './joined.ts'
import { Lateness } from './lateness.ts'
import { sameMeta } from './member-meta.ts'
import {
  applyClaim,
  type Claim,
  claimOf,
  compareClaims,
  type Entry,
  effectiveState,
  type HeldMap,
  type MemberTable,
  VERSION_MAX,
} from './member-table.ts'
import type { GossipTimes } from './presets.ts'
import { isSeen } from './quorum.ts'
import type { Reachability } from './reachability.ts'
import { remainingMs, Suspicion, type SuspicionTimes, suspicionTimes } from './suspicion.ts'
import type { MemberMeta, MemberState } from './types.ts'
import { WallClock } from './wall-clock.ts'

/**
 * The suspected members. Suspicions that expire within `cutMs` of each other take effect together
 * (Rapid's cut). So when a whole rack fails, its work does not move from one dead member to the
 * next.
 */
class Suspects {
  readonly #cutMs: number
  readonly #entries = new Set<Entry>()

  constructor(init: { cutMs: number }) {
    this.#cutMs = init.cutMs
  }

  update(entry: Entry): void {
    if (entry.suspicion) this.#entries.add(entry)
    else this.#entries.delete(entry)
  }

  values(): Iterable<Entry> {
    return this.#entries
  }

  /** When the next suspicions take effect; Infinity if there are none. */
  cutAtMs(): number {
    let firstMs = Number.POSITIVE_INFINITY
    for (const { suspicion } of this.#entries) firstMs = Math.min(firstMs, suspicion!.deadlineMs)
    let cutMs = firstMs
    for (const { suspicion } of this.#entries) {
      const { deadlineMs } = suspicion!
      if (deadlineMs <= firstMs + this.#cutMs) cutMs = Math.max(cutMs, deadlineMs)
    }
    return cutMs
  }

  due(nowMs: number): Entry[] {
    if (this.cutAtMs() > nowMs) return []
    return [...this.#entries].filter(({ suspicion }) => suspicion!.deadlineMs <= nowMs)
  }
}

/** Below every real boot. 0 would mean that there was no contact. */
const EARLIEST_BOOT = 1

interface Transition {
  readonly entry: Entry
  readonly before: MemberState | undefined
}

/**
 * The state of every member and its transitions: SWIM's states with Lifeguard's suspicion, based on
 * the total order of claims (`compareClaims`). Changes are collected until `drain`.
 */
export class Members {
  readonly self: Entry
  readonly joined: JoinedMembers
  readonly clock: WallClock
  readonly #table: MemberTable
  readonly #news: Dissemination
  readonly #awareness: Awareness
  readonly #reach: Reachability
  readonly #suspects: Suspects
  readonly #doubted = new Set<Entry>()
  readonly #refutation: DelayedRefutation
  readonly #times: GossipTimes
  readonly #startMs: number
  /**
   * How far this member raises its boot above that of an earlier life. It varies, so that two
   * processes do not choose the same boot.
   */
  readonly #bootStep: number
  readonly #own: OwnAddress | undefined
  #leaving = false
  /** Cache of `present`; undefined after a member came or went. */
  #present: Entry[] | undefined
  #transitions: Transition[] = []
  #notifyNow = new Set<Entry>()

  constructor(
    deps: {
      table: MemberTable
      news: Dissemination
      awareness: Awareness
      reach: Reachability
    },
    init: CoreInit,
  ) {
    this.#table = deps.table
    this.#news = deps.news
    this.#awareness = deps.awareness
    this.#reach = deps.reach
    this.#suspects = new Suspects(init.times)
    this.#refutation = new DelayedRefutation({ intervalMs: init.times.probeIntervalMs })
    this.#times = init.times
    this.#startMs = init.nowMs
    this.#bootStep = 1 + (init.boot % 1_000)
    this.clock = new WallClock(init.boot, init.nowMs)
    this.#table.setMap({ map: init.map }, init.selfId, init.nowMs)
    this.joined = new JoinedMembers(deps, init)
    if (init.joining) this.#table.join(init.joining, init.nowMs, true)
    const self = this.#table.get(init.selfId)
    if (!self) throw new RangeError(`the cluster file has no member "${init.selfId}"`)
    this.#own = init.own
    if (!self.joined) self.address = init.own?.advertise
    this.self = self
    this.#bindSelf()
    self.state = 'alive'
    self.boot = init.boot
    self.version = 1
  }

  /** The changes since the last call, and the members to notify at once. */
  drain(): { transitions: Transition[]; direct: Iterable<Entry> } {
    const drained = { transitions: this.#transitions, direct: this.#notifyNow }
    if (this.#transitions.length > 0) this.#transitions = []
    if (this.#notifyNow.size > 0) this.#notifyNow = new Set()
    return drained
  }

  setMap(map: HeldMap, nowMs: number): { added: Entry[]; removed: Entry[] } {
    const { added, removed } = this.#table.setMap(map, this.self.place.id, nowMs)
    this.#bindSelf()
    this.#present = undefined
    for (const entry of removed) this.#remove(entry)
    for (const entry of added) this.#transitions.push({ entry, before: undefined })
    return { added, removed }
  }

  #bindSelf(): void {
    this.self.place = withOwnAddress(this.self.place, { bind: this.#own?.bind })
  }

  /** Records a claim that all members already know, without spreading it as news. */
  seed(claim: Claim, nowMs: number): void {
    const entry = this.#table.get(claim.id)
    if (entry && entry !== this.self) applyClaim(entry, claim, nowMs)
  }

  /**
   * Takes the wall clock for right, and replaces the boots that stem from a wrong one. Returns the
   * members whose boot has fallen.
   */
  trustClock(nowMs: number): Entry[] {
    const { clock, self } = this
    clock.trust()
    const ahead = [...this.#table.values()].filter(({ boot }) => boot > clock.latestBoot(nowMs))
    // They keep their state until they send a plausible claim, or fail their probes.
    for (const entry of ahead) entry.boot = EARLIEST_BOOT
    // The others may know an earlier life with a later boot, at an address where we hear nothing.
    const isUnheard = this.present().length === 0 && self.boot < clock.wallMs(nowMs)
    if (isUnheard || ahead.includes(self)) {
      self.boot = clock.wallMs(nowMs)
      this.#announceSelf(1)
    }
    return ahead
  }

  /** Handles a claim about any member, received from `from`. */
  handleClaim(claim: Claim, from: string, nowMs: number): void {
    if (claim.boot > this.clock.latestBoot(nowMs)) return
    const entry = this.#table.get(claim.id) ?? this.joined.admit(claim, nowMs)
    if (!entry) return
    if (entry === this.self) {
      this.#handleClaimAboutSelf(claim, from, nowMs)
      return
    }
    const hasMoved = this.joined.updateAddress(entry, claim)
    const { length } = this.#transitions
    if (compareClaims(claim, entry) === 0) this.#confirm(entry, claim.accusers, nowMs)
    else this.#admit(entry, claim, claim.accusers.length > 0 ? claim.accusers : [from], nowMs)
    const isReported = this.#transitions.length > length
    if (hasMoved && !isReported) this.#transitions.push({ entry, before: effectiveState(entry) })
  }

  forget(nowMs: number): Entry[] {
    const gone = this.joined.forget(nowMs)
    if (gone.length > 0) this.#present = undefined
    for (const entry of gone) this.#remove(entry)
    return gone
  }

  /** A packet from the current boot of `entry` has arrived. */
  onMessage(entry: Entry, nowMs: number): void {
    entry.lastPacketMs = nowMs
    entry.muteSinceMs = undefined
    if (entry.doubt) this.#endDoubt(entry)
  }

  /**
   * Our own probe of `entry` failed. If most of the others do not respond either, the problem is
   * our own link. We then accuse no member, and only act on the failure ourselves after the longest
   * suspicion time.
   */
  accuse(entry: Entry, nowMs: number): void {
    const selfId = this.self.place.id
    if (this.#isolated) {
      this.#suspectPrivately(entry, nowMs)
      return
    }
    if (entry.state === 'suspect') this.#confirm(entry, [selfId], nowMs)
    if (entry.state !== 'alive') return
    this.#admit(entry, { ...claimOf(entry), state: 'suspect' }, [selfId], nowMs)
    this.#notifyNow.add(entry)
  }

  /** The machine of a suspect has been silent since `sinceMs`. Only recent delays still earn it time. */
  shortenSuspicion(entry: Entry, sinceMs: number, nowMs: number): void {
    const atMs = Math.max(nowMs, sinceMs + this.#patienceMs(entry, nowMs))
    entry.suspicion?.endBy(atMs)
    // The member on one of two machines is isolated by the death of the other, but still hears its neighbour.
    const isHearing = this.present().some(({ lastPacketMs }) => lastPacketMs > sinceMs)
    if (entry.doubt && isHearing) entry.doubt.untilMs = Math.min(entry.doubt.untilMs, atMs)
  }

  /**
   * One of the member's ports refused a connection. Its process is gone, so there is no suspicion.
   */
  refuse({ id, boot, hasEnded }: Refusal & { readonly hasEnded?: boolean }, nowMs: number): void {
    const entry = this.#table.get(id)
    if (!entry || entry === this.self || entry.state === 'left' || entry.refused) return
    // It has started since. A busy process reads the refusal later than the first packets.
    if (boot !== undefined && boot !== entry.boot) return
    // It has just refuted the previous report: its data port opens later than its gossip port.
    const isNew = entry.state === 'alive' && nowMs - entry.sinceMs < this.#times.probeIntervalMs
    // Only others have heard it. It may still listen at the address that an earlier cluster file gave it.
    const isHearsay = isSeen(entry) && entry.lastPacketMs === Number.NEGATIVE_INFINITY
    if ((isNew || isHearsay) && !hasEnded) return
    entry.refused = true
    if (entry.state === 'unreachable') {
      this.#transitions.push({ entry, before: entry.state })
      return
    }
    this.#admit(entry, { ...claimOf(entry), state: 'unreachable' }, [], nowMs)
    this.#notifyNow.add(entry)
  }

  /** Ends the suspicions that have expired. */
  expire(nowMs: number): void {
    for (const entry of this.#doubted) {
      // No longer isolated: from now on failures are announced, and other members can refute them.
      if (!this.#isolated) this.#endDoubt(entry)
      else if (entry.doubt!.state === 'suspect' && entry.doubt!.untilMs <= nowMs) {
        this.#declareUnreachablePrivately(entry)
      }
    }
    for (const entry of this.#suspects.due(nowMs)) {
      if (!this.#isolated) {
        this.#admit(entry, { ...claimOf(entry), state: 'unreachable' }, [], nowMs)
        continue
      }
      entry.suspicion = undefined
      this.#suspects.update(entry)
      this.#declareUnreachablePrivately(entry)
    }
  }

  /** Extends all suspicions by a pause of this process, in which no refutation could arrive. */
  postpone(pausedMs: number, earliestMs: number): void {
    for (const { suspicion } of this.#suspects.values()) {
      suspicion?.postpone(Math.max(pausedMs, earliestMs - suspicion.deadlineMs))
    }
    for (const { doubt } of this.#doubted)
      if (doubt) doubt.untilMs = Math.max(doubt.untilMs + pausedMs, earliestMs)
  }

  /** Refutes accusations that were made while we were isolated, once the waiting time is over. */
  refuteDelayed(nowMs: number): void {
    if (!this.#refutation.isPending) return
    const { isAnswered } = this.#reach
    const accusation = this.#refutation.due({ isolated: this.#isolated, isAnswered }, nowMs)
    if (!accusation || accusation.claim.boot > this.clock.latestBoot(nowMs)) return
    this.#refute(accusation.claim, accusation.from, nowMs)
  }

  setMeta(meta: MemberMeta): void {
    this.self.meta = meta
    this.#announceSelf(this.self.version + 1)
  }

  leave(): void {
    this.#leaving = true
    this.self.state = 'left'
    this.#announceSelf(this.self.version + 1, 'alive')
  }

  /** The other members that are alive or suspect, ignoring our private doubts. */
  present(): readonly Entry[] {
    this.#present ??= this.#table.others.filter(isSeen)
    return this.#present
  }

  others(): readonly Entry[] {
    return this.#table.others
  }

  /** Up to `count` random other members that `accept` allows. */
  draw(random: Random, count: number, accept: (entry: Entry) => boolean): Entry[] {
    return sampleInPlace(random, this.#table.others, count, accept)
  }

  nextDeadlineMs(): number {
    let nextMs = Math.min(
      this.#suspects.cutAtMs(),
      this.#refutation.nextDeadlineMs,
      this.joined.nextDeadlineMs,
    )
    for (const { doubt } of this.#doubted) {
      if (doubt?.state === 'suspect') nextMs = Math.min(nextMs, doubt.untilMs)
    }
    return nextMs
  }

  get #isolated(): boolean {
    return this.#times.lifeguard && this.#reach.isolated
  }

  #admit(entry: Entry, claim: Claim, accusers: readonly string[], nowMs: number): void {
    const before = effectiveState(entry)
    const wasPresent = isSeen(entry)
    const { boot, state, sinceMs } = entry
    if (!applyClaim(entry, claim, nowMs)) return
    if (entry.boot !== boot) entry.lateness = new Lateness()
    else if (state === 'suspect' && entry.state === 'alive') {
      entry.lateness.refuted(nowMs - sinceMs, nowMs)
    }
    if (isSeen(entry) !== wasPresent) this.#present = undefined
    if (entry.state === 'suspect') this.#suspect(entry, accusers, nowMs)
    else if (entry.state !== 'alive') this.#clear(entry)
    this.#suspects.update(entry)
    this.#news.add(entry.place.id)
    this.#transitions.push({ entry, before })
    if (entry.joined) this.joined.schedule()
  }

  #remove(entry: Entry): void {
    this.#news.forget(entry.place.id)
    const before = effectiveState(entry)
    entry.state = 'left'
    this.#clear(entry)
    this.#transitions.push({ entry, before })
  }

  #suspect(entry: Entry, accusers: readonly string[], nowMs: number): void {
    entry.suspicion = new Suspicion(this.#suspicionTimes(entry, nowMs), nowMs, accusers[0]!)
    for (const accuser of accusers.slice(1)) {
      if (this.#mayAccuse(entry, accuser)) entry.suspicion.confirm(accuser)
    }
  }

  /** Our own delays count too: the suspect may share our machine, and its refutation may wait in our socket. */
  #patienceMs(entry: Entry, nowMs: number): number {
    return Math.max(entry.lateness.patienceMs(nowMs), this.self.lateness.patienceMs(nowMs))
  }

  #suspicionTimes(entry: Entry, nowMs: number): SuspicionTimes {
    const times = suspicionTimes(this.#times, this.present().length + 1)
    if (!this.#times.lifeguard) return times
    const leastMs = this.#patienceMs(entry, nowMs)
    return {
      ...times,
      minMs: Math.max(leastMs, times.minMs),
      maxMs: Math.max(leastMs, times.maxMs),
    }
  }

  #suspectPrivately(entry: Entry, nowMs: number): void {
    if (entry.doubt || !isSeen(entry)) return
    const before = effectiveState(entry)
    const untilMs = nowMs + remainingMs(this.#suspicionTimes(entry, nowMs), 0, 0)
    entry.doubt = { state: 'suspect', untilMs }
    this.#doubted.add(entry)
    if (before === 'alive') this.#transitions.push({ entry, before })
  }

  #endDoubt(entry: Entry): void {
    const before = effectiveState(entry)
    this.#clearDoubt(entry)
    if (effectiveState(entry) !== before) this.#transitions.push({ entry, before })
  }

  #declareUnreachablePrivately(entry: Entry): void {
    const before = effectiveState(entry)
    entry.doubt = { state: 'unreachable', untilMs: Number.POSITIVE_INFINITY }
    this.#doubted.add(entry)
    if (before !== effectiveState(entry)) this.#transitions.push({ entry, before })
  }

  #clear(entry: Entry): void {
    this.#clearDoubt(entry)
    entry.muteSinceMs = undefined
    this.#reach.forget(entry.place.id)
    entry.suspicion = undefined
    this.#suspects.update(entry)
  }

  #clearDoubt(entry: Entry): void {
    entry.doubt = undefined
    this.#doubted.delete(entry)
  }

  #confirm(entry: Entry, accusers: readonly string[], nowMs: number): void {
    for (const accuser of accusers) {
      if (!this.#mayAccuse(entry, accuser)) continue
      if (entry.state === 'suspect' && !entry.suspicion) {
        this.#suspect(entry, [accuser], nowMs)
        this.#suspects.update(entry)
      } else if (entry.suspicion?.confirm(accuser)) this.#news.add(entry.place.id)
    }
  }

  #mayAccuse(entry: Entry, accuser: string): boolean {
    return accuser !== entry.place.id && this.#table.get(accuser) !== undefined
  }

  #handleClaimAboutSelf(claim: Claim, from: string, nowMs: number): void {
    const { self } = this
    const order = compareClaims(claim, self)
    if (order < 0 || this.#leaving) return
    if (order === 0 && sameMeta(claim.meta, self.meta)) return
    if (this.#mustDelayRefutation(claim)) {
      this.#refutation.add({ claim, from }, nowMs)
      return
    }
    this.#refute(claim, from, nowMs)
  }

  #refute(claim: Claim, from: string, nowMs: number): void {
    const { self } = this
    const order = compareClaims(claim, self)
    if (order < 0 || this.#leaving) return
    // The claim is greater than any we made: it stems from an earlier life of ours, or declares us
    // gone.
    const anotherLife =
      order === 0 ||
      claim.boot > self.boot ||
      claim.version >= VERSION_MAX ||
      this.#isOfEarlierLife(claim, nowMs)
    if (anotherLife) self.boot = claim.boot + this.#bootStep
    if (claim.state !== 'alive') this.#awareness.add(1)
    self.sinceMs = nowMs
    this.#announceSelf(anotherLife ? 1 : claim.version + 1)
    const accuser = this.#table.get(from)
    if (accuser) this.#notifyNow.add(accuser)
  }

  /**
   * A member that has just started cannot have been declared unreachable yet. The claim must be
   * about an earlier life with the same boot, which happens when the clock was set back. Other
   * members would treat our packets as replays of that life.
   */
  #isOfEarlierLife({ state }: Claim, nowMs: number): boolean {
    const { suspicionMult, probeIntervalMs } = this.#times
    return state === 'unreachable' && nowMs - this.#startMs < suspicionMult * probeIntervalMs
  }

  /**
   * Another member cannot reach us, and we cannot reach most, so the problem is our own link.
   * Immediate refutations would sometimes get through, and our state would flap.
   */
  #mustDelayRefutation(claim: Claim): boolean {
    const isAccusation = claim.state === 'suspect' || claim.state === 'unreachable'
    const mayNotRefute = this.#isolated || this.#refutation.isPending
    return mayNotRefute && isAccusation && claim.boot === this.self.boot
  }

  #announceSelf(version: number, before: MemberState = this.self.state): void {
    this.self.version = version
    this.#news.add(this.self.place.id)
    this.#transitions.push({ entry: this.self, before })
  }
}
