import type { Random } from '../../base/world.ts'
import {
  type BalancedRequest,
  FULL,
  NO_TARGET,
  type RequestChooser,
  RouteHistory,
  TUNNELS_FULL,
  UNHEALTHY_EQUAL,
  UNHEALTHY_LAST,
  UNHEALTHY_NEVER,
} from '../../placement/request-chooser.ts'
import type { UpstreamItem } from '../upstreams/addresses.ts'
import { BACKUP_PRIORITY, type CompiledBackend, isAsked } from '../upstreams/addresses.ts'
import type { ServiceRank } from '../upstreams/services.ts'
import type { Upstream, Upstreams } from '../upstreams/upstreams.ts'
import type { Candidate } from './balanced.ts'
import type { WaitQueue } from './wait-queues.ts'

/**
 * The first priority gets all requests while at least 1/1.4 (72%) of its upstreams are healthy. Below
 * that, the rest overflows to the next priority (Envoy's overprovisioning factor).
 */
const OVERPROVISIONING = 1.4

const PLAIN_RANK: ServiceRank = { priority: 0, weight: 1 }

/** The servers of one entry of the list. Without weights, those of all entries of a priority. */
interface EntryUpstreams {
  readonly slots: Int32Array
  /** 0 when it has no healthy server but another entry has one. */
  readonly weight: number
}

/** The upstreams of one priority that take new clients. */
interface Level {
  readonly priority: number
  readonly entries: readonly EntryUpstreams[]
  readonly totalWeight: number
  /** The share of the requests that go to this priority and those before it. */
  readonly shareEnd: number
  /** Too few upstreams are healthy, so requests go to all of them. */
  readonly panics: boolean
}

interface GroupMember {
  readonly stickyNames: readonly string[]
  readonly upstream: Upstream
  readonly slot: number
  readonly priority: number
  /** Share of the requests, relative to the other members. */
  readonly weight: number
  /** The configuration says that it takes no new clients. */
  readonly drain: boolean
}

interface UpstreamGroupDeps {
  readonly chooser: RequestChooser
  readonly random: Random
  readonly upstreams: Pick<Upstreams, 'of' | 'epoch' | 'isLookedUp' | 'awaitsCopy' | 'hasDeepCheck'>
  readonly queue: WaitQueue
}

export interface UpstreamGroupInit
  extends Partial<
    Pick<CompiledBackend, 'backendName' | 'closeWhenDown' | 'activeStandby' | 'sticky'>
  > {
  readonly items: readonly UpstreamItem[]
  readonly forwarder: 'aries' | 'http-proxy'
  /** When the healthy fraction falls below this, requests go to all upstreams. */
  readonly panicBelow: number
}

/**
 * The backend of a route or listener, shared by all its clients. A request draws a priority by health, then an
 * entry of it by weight, then takes the cheapest upstream of the entry.
 */
export class UpstreamGroup {
  readonly name: string | undefined
  readonly closesWhenDown: boolean
  /** The upstream of its command. Undefined: it has none. */
  readonly #commandUrl: string | undefined
  readonly #hasStandbys: boolean
  /** With `activeStandby`: the server that gets all clients. */
  #active: GroupMember | undefined
  readonly queue: WaitQueue
  readonly forwarder: 'aries' | 'http-proxy'
  readonly chooser: RequestChooser
  readonly history = new RouteHistory()
  readonly #random: Random
  readonly #upstreams: UpstreamGroupDeps['upstreams']
  readonly #items: readonly UpstreamItem[]
  #members: readonly GroupMember[] = []
  /** URLs whose SRV records have several priorities. */
  #ranked: ReadonlySet<string> = new Set()
  /** `Upstreams.epoch` that `#members` belongs to. */
  #membersEpoch = -1
  /** Members by entry; one list with all of them when no entry has a weight. */
  #entries: readonly (readonly GroupMember[])[] = []
  readonly #panicBelow: number
  #levels: readonly Level[] = []
  /** Set when there is one level with one entry, so that nothing has to be drawn. */
  #onlyLevel: Level | undefined
  #all = new Int32Array(0)
  /** The ailing upstreams of the first priority. A draw does not reach them. */
  #ailing: readonly number[] = []
  /** Ejected servers that still respond, while only backups are healthy. One broken page must not send everybody there. */
  #beforeBackups = new Int32Array(0)
  /** The unchecked servers whose clients wait for the check, because no other server had them before. */
  #awaited: ReadonlySet<GroupMember> = new Set()
  /** Clients that are bound to no server wait, too. */
  #awaitsCheck = false
  #healthEpoch = -1
  #hasCapacity = false

  constructor(deps: UpstreamGroupDeps, init: UpstreamGroupInit) {
    this.chooser = deps.chooser
    this.#random = deps.random
    this.#upstreams = deps.upstreams
    this.queue = deps.queue
    this.forwarder = init.forwarder
    this.#panicBelow = init.panicBelow
    this.#items = init.items
    this.#commandUrl = init.items[0]?.upstreams.find(({ isCommand }) => isCommand)?.url
    this.name = init.backendName
    this.history.isSticky = init.sticky !== undefined
    this.closesWhenDown = init.closeWhenDown === true
    this.#hasStandbys = init.activeStandby === true
  }

  /** A new array whenever the names of the upstreams resolve to other servers. */
  get members(): readonly GroupMember[] {
    if (this.#membersEpoch !== this.#upstreams.epoch) this.#refreshMembers()
    return this.#members
  }

  /** Why a request cannot be sent to a copy of its command. `awaited`: the nodes expect one. Undefined: it can, or there is no command. */
  get copyLack(): 'awaited' | 'unexplained' | undefined {
    const url = this.#commandUrl
    if (url === undefined || this.members.some(({ upstream }) => upstream.health !== 'unhealthy'))
      return undefined
    return this.#upstreams.awaitsCopy(url) ? 'awaited' : 'unexplained'
  }

  get isOfCommand(): boolean {
    return this.#commandUrl !== undefined
  }

  /**
   * A `draw` for all choices of a request, if servers have a capacity. The request then waits for the entry that it has
   * drawn, so the weights hold, and no free slot is missed by chance.
   */
  lastingDraw(): number | undefined {
    if (this.#membersEpoch !== this.#upstreams.epoch) this.#refreshMembers()
    return this.#hasCapacity ? this.#random.next() : undefined
  }

  /** Returns the slot for the next attempt, `NO_TARGET`, `FULL` or `TUNNELS_FULL`. */
  choose(request: BalancedRequest, nowMs: number, draw?: number): number {
    this.#refreshLevels()
    if (this.#awaitsCheck) return FULL
    if (this.#active !== undefined) return this.#admitToActive(this.#active, request, nowMs)
    const only = this.#onlyLevel
    if (only !== undefined) {
      const { slots } = only.entries[0]!
      const unhealthyPolicy = only.panics ? UNHEALTHY_EQUAL : UNHEALTHY_LAST
      return this.chooser.choose(slots, slots.length, request, nowMs, unhealthyPolicy)
    }
    const levels = this.#levels
    if (levels.length === 0) return this.#isLookedUp ? FULL : NO_TARGET
    if (this.#beforeBackups.length > 0) {
      const slot = this.chooser.choose(
        this.#beforeBackups,
        this.#beforeBackups.length,
        request,
        nowMs,
      )
      if (slot !== NO_TARGET) return slot
    }
    for (const slot of this.#ailing) {
      if (request.tried === undefined && this.#awaitsTrial(slot, nowMs)) {
        if (this.chooser.admit(slot, nowMs, request.tunnel) >= 0) return slot
      }
    }
    const first = this.#drawLevel()
    for (let i = -1; i < levels.length; i++) {
      if (i === first) continue
      const slot = this.#chooseIn(levels[i < 0 ? first : i]!, request, nowMs, draw)
      if (slot !== NO_TARGET) return slot
    }
    return this.chooser.choose(this.#all, this.#all.length, request, nowMs)
  }

  /**
   * The untried members that take new clients: the healthy ones of the first priority that has one, else all. One
   * that awaits a trial counts as healthy.
   */
  eligible(tried: ReadonlySet<number> | undefined, nowMs: number): readonly GroupMember[] {
    this.#refreshLevels()
    const open = this.#withoutBackups(
      this.members.filter(
        (member) =>
          (this.#isUsable(member) || this.#awaited.has(member)) && tried?.has(member.slot) !== true,
      ),
    )
    const healthy = open.filter(({ slot }) => this.#countsAsHealthy(slot, nowMs))
    const priority = Math.min(...healthy.map((member) => member.priority))
    return healthy.length === 0 ? open : healthy.filter((member) => member.priority === priority)
  }

  #countsAsHealthy(slot: number, nowMs: number): boolean {
    return (
      this.chooser.isHealthy(slot) ||
      this.#awaitsTrial(slot, nowMs) ||
      this.#beforeBackups.includes(slot)
    )
  }

  /** Whether `slot` is a backup, by its entry, its priority or its SRV record, and a server that it stands in for takes clients. */
  isNeedlessBackup(slot: number, tried: ReadonlySet<number> | undefined, nowMs: number): boolean {
    this.#refreshLevels()
    if (this.#onlyLevel !== undefined && this.#ranked.size === 0) return false
    const member = this.members.find((each) => each.slot === slot)
    if (member === undefined) return false
    const level = this.#levels.findIndex(({ priority }) => priority === member.priority)
    if (level > 0 && tried === undefined && this.#levels[level - 1]!.shareEnd >= 1) return true
    const { url } = member.upstream.address
    if (!isBackup(member) && !this.#ranked.has(url)) return false
    const standsInFor = (other: GroupMember): boolean =>
      (isBackup(member) && !isBackup(other)) ||
      (other.upstream.address.url === url && byPriority(other, member) < 0)
    return this.eligible(tried, nowMs).some(
      (other) => standsInFor(other) && this.#countsAsHealthy(other.slot, nowMs),
    )
  }

  /**
   * Whether `slot` fails a check that asks for more than a connection, while another server passes. It may be a
   * replica, so it does not even get a request that has failed at all the others.
   */
  isOut(slot: number): boolean {
    if (this.#panicBelow > 0 || this.chooser.isHealthy(slot)) return false
    const upstream = this.members.find((member) => member.slot === slot)?.upstream
    if (upstream?.isDown !== true || !this.#upstreams.hasDeepCheck(upstream)) return false
    return this.members.some(
      (other) => this.#isUsable(other) && other.upstream.health !== 'unhealthy',
    )
  }

  /** Whether an untried member is as likely to accept a connection as the one in `slot`. */
  hasOther(slot: number, tried: ReadonlySet<number> | undefined): boolean {
    const { chooser } = this
    if (this.#hasStandbys) return false
    return this.members.some((other) => {
      if (other.slot === slot || !this.#isUsable(other) || tried?.has(other.slot) === true)
        return false
      return chooser.isHealthy(other.slot) || !chooser.isHealthy(slot)
    })
  }

  /** All members, to explain a choice. */
  candidates(): Candidate[] {
    return this.members.map((member) => ({
      slot: member.slot,
      id: member.upstream.id,
      drains: !isOpen(member),
    }))
  }

  /** Ends the clients of the servers that are down, and of the standbys behind the active one. */
  cutClients(): void {
    this.#refreshLevels()
    const active = this.#active?.upstream
    let isStandby = false
    for (const { upstream } of this.members.toSorted(byPriority)) {
      if (upstream === active) isStandby = true
      else if ((upstream.isDown || isStandby) && upstream.clients !== active?.clients) {
        for (const client of Array.from(upstream.clients))
          if (client.backendName === this.name) client.cut()
      }
    }
  }

  /** A client that could not reach the active server waits until a check says whether it is down. */
  #admitToActive(
    { slot, upstream }: GroupMember,
    { tried, tunnel }: BalancedRequest,
    nowMs: number,
  ): number {
    if (tried?.has(slot) !== true) return this.chooser.admit(slot, nowMs, tunnel)
    return upstream.health === 'unhealthy' ? FULL : NO_TARGET
  }

  /** Whether it may get new clients, at least as the last resort. One that may be a replica must not. */
  #isUsable(member: GroupMember): boolean {
    const { isDown, isUnchecked, healthy, address } = member.upstream
    if (isUnchecked || !isOpen(member) || (isDown && (this.closesWhenDown || this.#hasStandbys)))
      return false
    return healthy || this.#hasStandbys || !isAsked(address)
  }

  /** No server is known yet, but one may be soon. */
  get #isLookedUp(): boolean {
    return this.#items.some((item) =>
      item.upstreams.some((address) => this.#upstreams.isLookedUp(address)),
    )
  }

  #refreshMembers(): void {
    this.#membersEpoch = this.#upstreams.epoch
    const entries = this.#items.flatMap((item) => {
      const members = this.#membersOf(item)
      if (this.isOfCommand) return copyEntries(members)
      // Where SRV records weigh the servers, latency must not choose among them: each is an entry.
      return members.some(isWeighed) ? members.map((member) => [member]) : [members]
    })
    const all = entries.flat()
    this.#hasCapacity = all.some(({ upstream }) => upstream.address.capacity !== undefined)
    const hasWeights =
      this.isOfCommand ||
      this.#items.some(({ weight }) => weight !== undefined) ||
      all.some(isWeighed)
    this.#members = hasWeights ? all : all.map((member) => ({ ...member, weight: 1 }))
    this.#entries = hasWeights ? entries : [this.#members]
    const urls = this.#items.flatMap((item) => item.upstreams.map(({ url }) => url))
    this.#ranked = new Set(urls.filter((url) => ranksOf(this.#upstreams.of(url)) > 1))
  }

  #membersOf({ upstreams, weight = 1, priority, drain, stickyNames }: UpstreamItem): GroupMember[] {
    return upstreams.flatMap(({ url }, i) => {
      const servers = this.#upstreams.of(url)
      const levels = Map.groupBy(servers, ({ address }) => address.rank?.priority ?? 0)
      return servers.map((upstream): GroupMember => {
        const { slot, address } = upstream
        const rank = address.rank ?? PLAIN_RANK
        const share = (weight * rank.weight) / upstreams.length / levels.get(rank.priority)!.length
        return {
          upstream,
          slot,
          priority,
          weight: share,
          drain,
          stickyNames: stickyNames?.[i] ?? [url],
        }
      })
    })
  }

  #drawLevel(): number {
    const levels = this.#levels
    if (levels.length < 2) return 0
    const drawn = this.#random.next()
    let level = 0
    while (level < levels.length - 1 && drawn >= levels[level]!.shareEnd) level++
    return level
  }

  #awaitsTrial(slot: number, nowMs: number): boolean {
    return this.chooser.awaitsTrial(slot, this.history, nowMs)
  }

  #chooseIn(level: Level, request: BalancedRequest, nowMs: number, draw?: number): number {
    const { entries, panics } = level
    const unhealthyPolicy = panics ? UNHEALTHY_EQUAL : UNHEALTHY_NEVER
    const first = entries.length === 1 ? 0 : this.#drawEntry(level, draw)
    let found = NO_TARGET
    for (let i = 0; i < entries.length; i++) {
      const { slots } = entries[(first + i) % entries.length]!
      const slot = this.chooser.choose(slots, slots.length, request, nowMs, unhealthyPolicy)
      if (slot >= 0 || slot === FULL) return slot
      if (slot === TUNNELS_FULL) found = TUNNELS_FULL
    }
    return found
  }

  #drawEntry({ entries, totalWeight }: Level, draw = this.#random.next()): number {
    let at = draw * totalWeight
    for (let i = 0; i < entries.length; i++) {
      at -= entries[i]!.weight
      if (at < 0) return i
    }
    return 0
  }

  /** Recomputes all shares when the health of an upstream has changed. */
  #refreshLevels(): void {
    if (this.#healthEpoch === this.chooser.healthEpoch) return
    this.#healthEpoch = this.chooser.healthEpoch
    const all = this.members.filter((member) => this.#isUsable(member))
    if (this.#hasStandbys) this.#active = all.toSorted(byPriority)[0]
    this.#all = slotsOf(all)
    const needsBackups = all.every(
      (member) => isBackup(member) || !this.chooser.isHealthy(member.slot),
    )
    const responds = (member: GroupMember): boolean =>
      !isBackup(member) && this.chooser.isAiling(member.slot) && !member.upstream.isUnresponsive
    this.#beforeBackups = slotsOf(needsBackups && all.some(isBackup) ? all.filter(responds) : [])
    this.#refreshAwaited(all)
    const open = this.#withoutBackups(all.filter((member) => needsBackups || !isBackup(member)))
    const priorities = [...Map.groupBy(open, ({ priority }) => priority)]
      .sort(([a], [b]) => a - b)
      .map(([, members]) => members)
    const first = Math.min(...all.map(({ priority }) => priority))
    this.#ailing = all
      .filter(({ slot, priority }) => priority === first && this.chooser.isAiling(slot))
      .map(({ slot }) => slot)
    const healthy = priorities.map((members) => this.#healthyFraction(members))
    const capacities = healthy.map((fraction) => Math.min(1, OVERPROVISIONING * fraction))
    const sum = capacities.reduce((a, b) => a + b, 0)
    let shareEnd = 0
    this.#levels = priorities.map((members, i): Level => {
      const capacity = capacities[i]!
      // When the priorities together cannot carry all requests, each gets a proportional share.
      shareEnd += sum === 0 ? 1 : sum < 1 ? capacity / sum : Math.min(capacity, 1 - shareEnd)
      const entries = this.#entriesOf(members)
      const totalWeight = entries.reduce((total, { weight }) => total + weight, 0)
      const panics = sum < 1 && healthy[i]! < this.#panicBelow
      return { priority: members[0]!.priority, entries, totalWeight, shareEnd, panics }
    })
    const [only, ...others] = this.#levels
    const isOnly = others.length === 0 && only?.entries.length === 1 && open.length === all.length
    this.#onlyLevel = isOnly ? only : undefined
  }

  /** Of servers that were added together, a standby or a canary must not get all clients because its check was faster. */
  #refreshAwaited(usable: readonly GroupMember[]): void {
    const unchecked = this.members.filter((member) => member.upstream.isUnchecked && isOpen(member))
    const healthy = usable.filter(({ upstream }) => upstream.health !== 'unhealthy')
    const oldestOf = (members: readonly GroupMember[]): number =>
      Math.min(...members.map(({ upstream }) => upstream.addedEpoch))
    // When all others are replaced, a backup has had no clients.
    const servedSince = Math.max(
      oldestOf(healthy),
      oldestOf(this.members.filter((member) => !isBackup(member))),
    )
    const best = healthy.toSorted(byPriority)[0]
    // A check that hangs must not stop the healthy servers. But only a verdict may send writes to a standby.
    const mayBePassedOver = (member: GroupMember): boolean =>
      member.upstream.isCheckLate &&
      best !== undefined &&
      !this.#hasStandbys &&
      !(this.closesWhenDown && byPriority(member, best) < 0)
    const awaited = new Set(
      unchecked.filter(
        (member) => member.upstream.addedEpoch <= servedSince && !mayBePassedOver(member),
      ),
    )
    this.#awaited = awaited
    this.#awaitsCheck = false
    if (awaited.size === 0) return
    this.#awaitsCheck = [...awaited].some((member) => {
      if (best === undefined) return true
      const order = byPriority(member, best)
      if (order !== 0) return order < 0
      return this.#hasStandbys
        ? this.members.indexOf(member) < this.members.indexOf(best)
        : this.#entries.length > 1
    })
  }

  /**
   * Where SRV records have several priorities, leaves only the servers of the lowest one that can be
   * reached (RFC 2782). All stay while none can be reached.
   */
  #withoutBackups(members: readonly GroupMember[]): readonly GroupMember[] {
    if (this.#ranked.size === 0) return members
    const lowest = new Map<string, number>()
    for (const { upstream, slot } of members) {
      const { url, rank = PLAIN_RANK } = upstream.address
      if (!this.chooser.isHealthy(slot)) continue
      lowest.set(url, Math.min(rank.priority, lowest.get(url) ?? rank.priority))
    }
    return members.filter(({ upstream, slot }) => {
      const { url, rank } = upstream.address
      const priority = this.#ranked.has(url) ? lowest.get(url) : undefined
      return priority === undefined || (rank?.priority === priority && this.chooser.isHealthy(slot))
    })
  }

  /** `members`: of one priority. */
  #entriesOf(members: readonly GroupMember[]): EntryUpstreams[] {
    const taken = new Set(members)
    const entries = this.#entries
      .map((entry) => entry.filter((one) => taken.has(one)))
      .filter((entry) => entry.length > 0)
    const anyHealthy = entries.some((entry) => this.#healthyFraction(entry) > 0)
    return entries.map((entry) => ({
      slots: slotsOf(entry),
      weight:
        anyHealthy && this.#healthyFraction(entry) === 0
          ? 0
          : entry.reduce((total, one) => total + one.weight, 0),
    }))
  }

  #healthyFraction(members: readonly GroupMember[]): number {
    return members.filter(({ slot }) => this.chooser.isHealthy(slot)).length / members.length
  }
}

/** The copies with the old code and those with the code on trial. A copy without a share is a backup. */
function copyEntries(members: readonly GroupMember[]): GroupMember[][] {
  const open = members.flatMap((member) => {
    const { weight, isClosing } = member.upstream.address.copy!
    if (isClosing) return []
    return weight > 0 ? { ...member, weight } : { ...member, weight: 1, priority: BACKUP_PRIORITY }
  })
  return [...Map.groupBy(open, ({ upstream }) => upstream.address.copy!.isNew).values()]
}

/** Number of priorities that SRV records give the servers. */
function ranksOf(servers: readonly Upstream[]): number {
  return new Set(servers.map(({ address }) => address.rank?.priority)).size
}

function slotsOf(members: readonly GroupMember[]): Int32Array<ArrayBuffer> {
  return Int32Array.from(members, ({ slot }) => slot)
}

/** Whether `member` takes new clients. */
function isOpen({ weight, drain, upstream }: GroupMember): boolean {
  return weight > 0 && !drain && !upstream.draining
}

/** Whether an SRV record gives the server a weight of its own. */
function isWeighed({ upstream }: GroupMember): boolean {
  return (upstream.address.rank?.weight ?? 1) !== 1
}

function isBackup({ priority }: GroupMember): boolean {
  return priority >= BACKUP_PRIORITY
}

function byPriority(a: GroupMember, b: GroupMember): number {
  const rankOf = ({ upstream }: GroupMember): number => upstream.address.rank?.priority ?? 0
  return a.priority - b.priority || rankOf(a) - rankOf(b)
}
