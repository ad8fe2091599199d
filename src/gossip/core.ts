import { type Random, sample } from '../base/world.ts'
import { AntiEntropy } from './anti-entropy.ts'
import { Awareness } from './awareness.ts'
import { Board, type BoardRow } from './board.ts'
import { Composer, type SendOptions } from './composer.ts'
import { Detector } from './detector.ts'
import { Dissemination } from './dissemination.ts'
import type { CoreInit, GossipEffects, GossipEvent } from './events.ts'
import { FirstContacts } from './first-contacts.ts'
import { firstClaim } from './joined.ts'
import { Loads } from './loads.ts'
import { changedMeta } from './member-meta.ts'
import {
  type Claim,
  claimOf,
  currentPlace,
  type Entry,
  effectiveState,
  type HeldMap,
  MemberTable,
} from './member-table.ts'
import { Members } from './members.ts'
import { HEAD_BYTES_MIN, type PacketHead } from './packet.ts'
import type { GossipTimes } from './presets.ts'
import { isSeen } from './quorum.ts'
import { Reachability } from './reachability.ts'
import type { KnownMember, LoadVector, MapCensus, MemberMeta, Notice, Place } from './types.ts'

/** Longer than the gaps of a link that merely loses some packets. */
const MUTE_MS = 10_000

/** Describes a member for the rest of Aries. */
function describe(entry: Entry, board: Board, nowMs: number): KnownMember {
  const { boot, version, meta, refused, joined, address } = entry
  return {
    ...currentPlace(entry),
    state: effectiveState(entry),
    boot,
    version,
    meta,
    ...(refused ? { refused } : {}),
    ...(joined ? { joined } : {}),
    ...(address === undefined ? {} : { announced: true }),
    load: board.load(entry.place.id),
    loadAgeMs: board.ageMs(entry.place.id, nowMs),
  }
}

/**
 * Sends this member's load directly to a few members, so that their information is as fresh as
 * possible. One of them is replaced each time, so that nobody knows the same few members best for
 * long.
 */
class Pushes {
  readonly #random: Random
  readonly #members: Members
  readonly #times: GossipTimes
  #receivers: Entry[] = []
  #nextPushMs = Number.POSITIVE_INFINITY

  constructor(random: Random, members: Members, times: GossipTimes) {
    this.#random = random
    this.#members = members
    this.#times = times
  }

  start(nowMs: number): void {
    this.#nextPushMs = nowMs + this.#random.next() * this.#times.pushIntervalMs
  }

  pushBy(atMs: number): void {
    this.#nextPushMs = Math.min(this.#nextPushMs, atMs)
  }

  /** The members to send the load to, if that is due by `soonMs`. */
  tick(nowMs: number, soonMs: number): readonly Entry[] {
    if (this.#nextPushMs > soonMs) return []
    const { pushFanout, pushIntervalMs } = this.#times
    this.#nextPushMs = Math.max(this.#nextPushMs + pushIntervalMs, nowMs + pushIntervalMs / 2)
    const alive = this.#receivers.filter(({ state }) => state === 'alive')
    const isNew = (entry: Entry): boolean => entry.state === 'alive' && !alive.includes(entry)
    const missing = Math.max(1, pushFanout - alive.length)
    // The oldest receiver is dropped. If there are no other members, all of them stay.
    alive.push(...this.#members.draw(this.#random, missing, isNew))
    this.#receivers = alive.slice(-pushFanout)
    return this.#receivers
  }
}

type PacketEvent = Extract<GossipEvent, { type: 'packet' }>

/** Most times that this member's own timeouts are stretched, as in Lifeguard and memberlist. */
const AWARENESS_MAX = 8
/** Members that a starting or leaving member notifies directly. Gossip informs the others. */
const ANNOUNCEMENTS_MAX = 64
/** Least time between two introductions to one member, as a fraction of the probe timeout. */
const INTRODUCTION_INTERVAL = 1 / 10
/**
 * An event loop is overloaded if a timer is late by more than this fraction of the probe timeout.
 */
const LAG_PART = 1 / 2

/**
 * SWIM with Lifeguard, and the load board of MOSIX: which members are alive, what they announce and
 * how loaded they are. `handle` takes an event and returns the effects to carry out.
 */
export class GossipCore {
  readonly #random: Random
  readonly #times: GossipTimes
  readonly #table = new MemberTable()
  readonly #board = new Board()
  readonly #news = new Dissemination()
  readonly #awareness: Awareness
  readonly #reachability = new Reachability({ others: () => this.#members.present().length })
  readonly #members: Members
  readonly #detector: Detector
  readonly #composer: Composer
  readonly #loads: Loads
  readonly #antiEntropy: AntiEntropy
  readonly #pushes: Pushes
  readonly #firstContacts = new FirstContacts()
  readonly #self: Entry
  #mapEpoch: number
  #effects: GossipEffects = { sends: [], changes: [] }
  #running = false
  #lastFlushMs = Number.NEGATIVE_INFINITY
  #flushAtMs = Number.POSITIVE_INFINITY
  /** When the next window is due, and when it is sent: see `#gossip`. */
  #gossipDueMs = 0
  #gossipAtMs = 0
  #reprobeAtMs = 0
  #nextMs = Number.POSITIVE_INFINITY
  /** Event loop lag up to this time has been accounted for. */
  #lateUntilMs = Number.NEGATIVE_INFINITY

  constructor(deps: { random: Random }, init: CoreInit) {
    const { random } = deps
    const { times } = init
    const [table, board, news, reach] = [this.#table, this.#board, this.#news, this.#reachability]
    const awareness = new Awareness(times.lifeguard ? AWARENESS_MAX : 1)
    this.#awareness = awareness
    this.#random = random
    this.#times = times
    this.#mapEpoch = init.map.epoch
    const members = new Members({ table, news, awareness, reach }, init)
    const send = this.#send.bind(this)
    this.#members = members
    this.#self = members.self
    for (const claim of init.initialClaims ?? []) members.seed(claim, init.nowMs)
    const sendClaims = this.#sendClaims.bind(this)
    this.#antiEntropy = new AntiEntropy({ random, table, members, send, sendClaims }, { times })
    this.#pushes = new Pushes(random, members, times)
    this.#loads = new Loads({ self: members.self, table, board })
    this.#detector = new Detector({ random, table, members, awareness, reach, send }, { times })
    this.#composer = new Composer({ self: members.self, table, board, news }, init)
  }

  /** Handles one event. `nowMs` must never decrease. */
  handle(event: GossipEvent, nowMs: number): GossipEffects {
    const { boot } = this.#self
    if (this.#running && this.#times.lifeguard) this.#noticePause(nowMs)
    this.#dispatch(event, nowMs)
    this.#reportChanges(nowMs)
    this.#nextMs = this.#findDeadlineMs()
    const effects = this.#effects
    this.#effects = { sends: [], changes: [] }
    if (this.#self.boot !== boot) effects.boot = this.#self.boot
    if (this.#members.joined.takePlacesChanged()) effects.placesChanged = true
    return effects
  }

  /** Time of the next `tick`. */
  nextDeadlineMs(): number {
    return this.#nextMs
  }

  #findDeadlineMs(): number {
    if (!this.#running) return Number.POSITIVE_INFINITY
    return Math.min(
      this.#flushAtMs,
      this.#gossipAtMs,
      this.#antiEntropy.nextDeadlineMs,
      this.#detector.nextDeadlineMs(),
      this.#members.nextDeadlineMs(),
    )
  }

  /** All entries of the table and rows of the board, for checks in tests. */
  get entries(): Iterable<Readonly<Entry>> {
    return this.#table.values()
  }

  get rows(): readonly Readonly<BoardRow>[] {
    return this.#board.rows()
  }

  members(nowMs: number): KnownMember[] {
    return [...this.#table.values()].map((entry) => describe(entry, this.#board, nowMs))
  }

  member(id: string, nowMs: number): KnownMember | undefined {
    const entry = this.#table.get(id)
    return entry && describe(entry, this.#board, nowMs)
  }

  /** The claim that this member sends about `id`. It excludes private doubts. */
  claimOf(id: string): Claim | undefined {
    const entry = this.#table.get(id)
    return entry && claimOf(entry)
  }

  /**
   * Where the members are now. Of several at one address, the last one has it: the map may give the
   * address of a member to another one, which cannot start there before the first has left.
   */
  places(): Place[] {
    const rank = ({ joined, boot }: Entry): number => (joined ? 0 : 1 + Math.sign(boot))
    const entries = [...this.#table.values()].sort((a, b) => rank(a) - rank(b))
    return entries.map(currentPlace)
  }

  latestBoot(nowMs: number): number {
    return this.#members.clock.latestBoot(nowMs)
  }

  mapCensus(): MapCensus {
    const same = this.#members.present().filter(({ mapEpoch }) => mapEpoch === this.#mapEpoch)
    const others = same.filter(({ mapHash }) => mapHash !== this.#composer.mapHash)
    return { holders: 1 + same.length - others.length, others: others.map(({ place }) => place.id) }
  }

  /** See `GossipReport`. */
  mute(nowMs: number): string[] {
    const isMute = ({ doubt, muteSinceMs = nowMs }: Entry): boolean =>
      doubt === undefined && nowMs - muteSinceMs >= MUTE_MS
    return this.#members
      .present()
      .filter(isMute)
      .map(({ place }) => place.id)
  }

  /** Lifeguard's health score of this member; 0 is healthy. */
  get awareness(): number {
    return this.#awareness.score
  }

  /**
   * Sizes of the structures that grow: members, queued news, rows of the board and of the last
   * window.
   */
  get sizes(): { members: number; news: number; rows: number; window: number } {
    const window = this.#composer.rowsSent
    return { members: this.#table.size, news: this.#news.size, rows: this.#board.size, window }
  }

  #dispatch(event: GossipEvent, nowMs: number): void {
    if (event.type === 'packet') this.#receive(event, nowMs)
    else if (event.type === 'tick') this.#tick(nowMs)
    else if (event.type === 'clock') this.#members.clock.set(event.wallMs, nowMs)
    else if (event.type === 'load') this.#setLoad(event.load, nowMs)
    else if (event.type === 'meta') this.#setMeta(event.meta)
    else if (event.type === 'map') this.#setMap(event, nowMs)
    else if (event.type === 'refused') this.#members.refuse(event, nowMs)
    else if (event.type === 'connected') this.#detector.handleConnected(event.id)
    else if (event.type === 'join')
      this.#members.handleClaim(firstClaim(event.node), event.node.id, nowMs)
    else if (event.type === 'tell') this.#tell(event.notices)
    else if (event.type === 'start') this.#start(nowMs)
    else this.#leave(nowMs)
  }

  #start(nowMs: number): void {
    const { gossipIntervalMs, reprobeIntervalMs } = this.#times
    this.#running = true
    this.#detector.start(nowMs)
    this.#gossipDueMs = nowMs + this.#random.next() * gossipIntervalMs
    this.#gossipAtMs = this.#gossipDueMs
    this.#reprobeAtMs = nowMs + this.#random.next() * reprobeIntervalMs
    this.#antiEntropy.schedule(nowMs)
    this.#pushes.start(nowMs)
    this.#contact(this.#members.others(), nowMs)
  }

  /** Announces this member to `entries`, which it has had no contact with yet, and probes them. */
  #contact(entries: readonly Entry[], nowMs: number): void {
    this.#announceTo(entries, nowMs)
    this.#firstContacts.add(sample(this.#random, entries, entries.length))
    this.#probeFirstContacts(nowMs)
  }

  #probeFirstContacts(nowMs: number): void {
    for (const entry of this.#firstContacts.due(nowMs)) this.#detector.probeOverTcp(entry, nowMs)
  }

  #tell(notices: readonly Notice[]): void {
    for (const [id, text] of this.#running ? notices : []) {
      const to = this.#table.get(id)
      const payload = to && to.boot > 0 ? this.#composer.composeNotice(to, text) : undefined
      if (!to || !payload) continue
      this.#effects.sends.push({ to: to.place, toBoot: to.boot, payload, stream: false })
    }
  }

  #leave(nowMs: number): void {
    this.#members.leave()
    this.#announceTo(this.#members.present(), nowMs)
  }

  #announceTo(entries: readonly Entry[], nowMs: number): void {
    for (const entry of sample(this.#random, entries, ANNOUNCEMENTS_MAX)) this.#send(entry, nowMs)
  }

  /**
   * Trusts a clock that was set, when the boots of the earlier one keep this member from others:
   * it hears nobody, or a member that agrees with the clock does not know its boot.
   */
  #trustClock(nowMs: number): void {
    const { boot } = this.#self
    for (const { place } of this.#members.trustClock(nowMs)) this.#board.forget(place.id)
    if (this.#self.boot !== boot) this.#contact(this.#members.others(), nowMs)
  }

  #tick(nowMs: number): void {
    if (this.#members.clock.wasSet && this.#members.present().length === 0) this.#trustClock(nowMs)
    this.#detector.tick(nowMs)
    this.#members.expire(nowMs)
    for (const { place } of this.#members.forget(nowMs)) this.#board.forget(place.id)
    if (this.#gossipAtMs <= nowMs) this.#gossip(nowMs)
    this.#antiEntropy.tick(nowMs)
  }

  /**
   * Detects lag of this event loop: the delay of this event after the timer that was due before it.
   * Some lag lowers our health score. After more, a silent member looks the same as our own unread
   * socket, so running probes and suspicions get that time again.
   */
  #noticePause(nowMs: number): void {
    const dueMs = Math.max(this.#nextMs, this.#lateUntilMs)
    const lateMs = nowMs - dueMs
    if (lateMs < this.#times.probeTimeoutMs * LAG_PART) return
    this.#lateUntilMs = nowMs
    this.#awareness.add(1)
    this.#self.lateness.paused(lateMs, nowMs)
    if (lateMs < this.#times.probeTimeoutMs) return
    // Timers run before sockets are read, so nothing may end in this turn of the event loop.
    const earliestMs = nowMs + this.#times.probeTimeoutMs * LAG_PART
    this.#detector.postpone(lateMs, earliestMs)
    this.#members.postpone(lateMs, earliestMs)
  }

  /**
   * Sends a window of news and loads to a random member. Many spread-out windows keep loads fresher
   * than a few sent together. What else is due soon is sent with it, because a wake-up costs the
   * machine several times as much.
   */
  #gossip(nowMs: number): void {
    const { gossipIntervalMs, gossipFanout } = this.#times
    const stepMs = gossipIntervalMs / gossipFanout
    // Counted from the time when this one was due, to keep the intended rate.
    this.#gossipDueMs = Math.max(this.#gossipDueMs + stepMs, nowMs + stepMs / 2)
    const { nextRoundMs } = this.#detector
    const isNear = Math.abs(nextRoundMs - this.#gossipDueMs) <= stepMs / 2
    this.#gossipAtMs = isNear ? nextRoundMs : this.#gossipDueMs
    this.#sendToSome(nowMs, 1, { window: true })
    const soonMs = nowMs + stepMs / 2
    for (const entry of this.#pushes.tick(nowMs, soonMs)) this.#send(entry, nowMs)
    this.#probeFirstContacts(nowMs)
    if (this.#reprobeAtMs <= soonMs) this.#reprobe(nowMs)
  }

  /** Returns whether there is a member to send it to. */
  #sendToSome(nowMs: number, count: number, options: SendOptions = {}): boolean {
    const receivesNews = (entry: Entry): boolean => this.#receivesNews(entry, nowMs)
    const receivers = this.#members.draw(this.#random, count, receivesNews)
    for (const entry of receivers) this.#send(entry, nowMs, {}, options)
    return receivers.length > 0
  }

  /** Includes members that became unreachable recently, so that they can refute it. */
  #receivesNews(entry: Entry, nowMs: number): boolean {
    if (isSeen(entry)) return true
    const goneMs = nowMs - entry.sinceMs
    return entry.state === 'unreachable' && entry.boot > 0 && goneMs < this.#times.goneGossipMs
  }

  #sendClaims(to: Entry, entries: readonly Entry[]): void {
    for (const payload of this.#composer.composeClaims(to, entries)) {
      this.#effects.sends.push({ to: to.place, toBoot: to.boot, payload, stream: false })
    }
  }

  /** Unreachable members of the map are probed forever. */
  #reprobe(nowMs: number): void {
    this.#reprobeAtMs = nowMs + this.#times.reprobeIntervalMs
    const [entry] = this.#members.draw(this.#random, 1, ({ state }) => state === 'unreachable')
    if (entry) this.#detector.probeNow(entry, nowMs)
  }

  #receive(event: PacketEvent, nowMs: number): void {
    const entry = this.#table.get(event.from)
    if (!entry || entry === this.#self) return
    if (!event.current || event.boot < entry.boot) {
      const { clock } = this.#members
      if (clock.wasSet && clock.agreesWith(event.boot, nowMs)) this.#trustClock(nowMs)
      this.#introduce(entry, event, nowMs)
      return
    }
    const { packet } = event
    this.#members.onMessage(entry, nowMs)
    entry.mapEpoch = event.map.mapEpoch
    entry.mapHash = event.map.mapHash
    for (const claim of packet.claims) this.#members.handleClaim(claim, event.from, nowMs)
    for (const news of packet.loads)
      if (this.#loads.record(news, nowMs)) this.#sendWindowSoon(nowMs)
    if (event.map.mapHash === this.#composer.mapHash)
      this.#loads.recordRows(packet.rows ?? [], nowMs)
    if (packet.notice !== undefined) this.#effects.notice = [event.from, packet.notice]
    if (packet.answer) this.#detector.handleAnswer(packet.answer, entry, event.boot, nowMs)
    if (packet.probe) this.#detector.handleProbe(packet.probe, entry, event.stream, nowMs)
    if (packet.sync) this.#antiEntropy.handleSync(entry, packet.sync, nowMs)
    if (packet.probe?.type !== 'ping') this.#accuse(entry, nowMs)
    this.#antiEntropy.onMessage(entry, nowMs)
  }

  /**
   * Handles a packet from or for another boot, or a replay. The sender only needs our boot and our
   * claim about it. The reply is rate-limited, so that two members cannot keep each other busy, and
   * no larger than the packet, because the sender address may be spoofed.
   */
  #introduce(entry: Entry, { boot, answerBytesMax }: PacketEvent, nowMs: number): void {
    if (nowMs - entry.introducedMs < this.#times.probeTimeoutMs * INTRODUCTION_INTERVAL) return
    if (answerBytesMax < HEAD_BYTES_MIN) return
    entry.introducedMs = nowMs
    this.#send(entry, nowMs, {}, { accuse: true, toBoot: boot, bytesMax: answerBytesMax })
  }

  /**
   * Tells a member that still sends packets that we consider it suspect or unreachable, so that it
   * can refute that.
   */
  #accuse(entry: Entry, nowMs: number): void {
    if (entry.state === 'alive' || entry.state === 'left') return
    if (nowMs - entry.accusedMs < this.#times.probeTimeoutMs) return
    entry.accusedMs = nowMs
    this.#send(entry, nowMs)
  }

  #setLoad(load: LoadVector, nowMs: number): void {
    const capacity = this.#loads.newCapacity(load)
    if (capacity) this.#setMeta({ capacity })
    if (!this.#loads.setOwnLoad(load, nowMs)) return
    this.#sendWindowSoon(nowMs)
    this.#pushes.pushBy(nowMs + this.#times.newsIntervalMs)
  }

  #sendWindowSoon(nowMs: number): void {
    const soonMs = nowMs + this.#times.newsIntervalMs
    this.#gossipDueMs = Math.min(this.#gossipDueMs, soonMs)
    this.#gossipAtMs = Math.min(this.#gossipAtMs, soonMs)
  }

  #setMeta(change: Partial<MemberMeta>): void {
    const meta = changedMeta(this.#self.meta, change)
    if (meta) this.#members.setMeta(meta)
  }

  #setMap(event: HeldMap & { mapHash: string }, nowMs: number): void {
    this.#mapEpoch = event.map.epoch
    this.#composer.mapHash = event.mapHash
    const { added, removed } = this.#members.setMap(event, nowMs)
    for (const { place } of removed) this.#board.forget(place.id)
    if (this.#running) this.#contact(added, nowMs)
  }

  #reportChanges(nowMs: number): void {
    this.#members.refuteDelayed(nowMs)
    const { transitions, direct } = this.#members.drain()
    for (const { entry, before } of transitions) {
      const isBack = before === 'unreachable' || before === 'left'
      if (isBack && entry.state === 'alive') this.#detector.insert(entry.place.id)
      this.#effects.changes.push({ member: describe(entry, this.#board, nowMs), before })
    }
    if (!this.#running) return
    for (const entry of direct) this.#send(entry, nowMs)
    this.#sendNews(nowMs)
  }

  #sendNews(nowMs: number): void {
    if (this.#news.size === 0) {
      this.#flushAtMs = Number.POSITIVE_INFINITY
      return
    }
    this.#flushAtMs = this.#lastFlushMs + this.#times.newsIntervalMs
    if (this.#flushAtMs > nowMs) return
    const { gossipFanout, gossipIntervalMs, newsIntervalMs } = this.#times
    const hasReceivers = this.#sendToSome(nowMs, gossipFanout)
    this.#lastFlushMs = nowMs
    // Without receivers the news stays queued. It must not wake a lone member fifty times a second.
    this.#flushAtMs = nowMs + (hasReceivers ? newsIntervalMs : gossipIntervalMs)
  }

  #send(to: Entry, nowMs: number, head: PacketHead = {}, options: SendOptions = {}): void {
    const payload = this.#composer.compose(to, head, nowMs, options)
    const { toBoot = to.boot, stream = false } = options
    this.#effects.sends.push({ to: to.place, toBoot, payload, stream })
  }
}
