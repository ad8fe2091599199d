/**
 * Chooses the target of a request, a stream or a connection: the cheapest of a random few, and among equal ones the
 * one that has waited longest. `#cost` is the formula, which docs/internals/placement.md explains.
 *
 * A shard does this many thousand times a second, so a choice allocates nothing, and costs are cached. A cost is
 * recomputed when its target is compared after a change. Because costs also change with time, each choice recomputes
 * a few more in turn.
 */
import type { Random } from '../base/world.ts'
import { HopLatencies, type Machine } from './machine.ts'
import type { RequestPrices } from './request-prices.ts'
import { KINDS, kindOf, PAUSE_MS, RouteFailures } from './route-failures.ts'
import { type FrontCounts, queueFactor, TargetLoads } from './target-loads.ts'
import { TargetSpeeds, UsualLatency } from './target-speeds.ts'

/** A failure costs as much as a request that takes this long, or this many latencies without a queue. */
const FAILURE_MS = 1_000
const FAILURE_LATENCIES = 5
/** For work that lasts, a failure costs as much as this many open connections. */
const FAILURE_CONNECTIONS = 1_000_000
/** Waiting for a full target is better than going to one with this blame. */
const WAIT_BLAME = 0.25
/** A target that is this many times as fast as the median may be skipping the work. */
const SUSPECT_SPEED = 4
/** The median latency is that of at most so many targets, and is computed again after as many choices. */
const MEDIAN_TARGETS = 15
/** Least fraction of its share that a new target gets. */
const SLOW_START_MIN = 0.1
/** Requests in the moving means of `RouteHistory`. */
const HISTORY_SAMPLES = 10

/** The price of the way to a copy on another machine. It takes CPU of the own machine, so each request there pays it, too. */
const HOP_MS = 1
/** With more, a request would wait behind another one while a copy is idle. */
const HOP_FACTOR_MAX = 2
/** One of so many requests pays no price for the hop, so that the speed of the other machines stays known. */
const FREE_HOP_CHOICES = 32

/** A target is full at this many requests for each one that it serves at a time. */
const QUEUED_PER_THREAD = 64

/** Number of targets whose cost each choice recomputes in turn. */
const RECOMPUTED_PER_CHOICE = 2
/** No limit. */
const UNLIMITED = 0x7fffffff
/** Cost of a full target, which excludes it. */
const FULL_COST = Number.POSITIVE_INFINITY

/** No target is open, or all were tried. */
export const NO_TARGET = -1
/** All targets are full, so the request should wait. */
export const FULL = -2
/** All targets are at their tunnel limit. Tunnels last long, so waiting is useless. */
export const TUNNELS_FULL = -3

/** `ailing`: ejected for its failures. It takes no bound clients and no share by weight, but is tried again. */
export type TargetHealth = 'healthy' | 'ailing' | 'unhealthy'
const HEALTHY = 0
const AILING = 1
const UNHEALTHY = 2
const HEALTHS = { healthy: HEALTHY, ailing: AILING, unhealthy: UNHEALTHY }

/** How to treat unhealthy targets. */
type UnhealthyPolicy = typeof UNHEALTHY_LAST | typeof UNHEALTHY_NEVER | typeof UNHEALTHY_EQUAL
/** Choose them only when there is no healthy one. */
export const UNHEALTHY_LAST = 0
export const UNHEALTHY_NEVER = 1
/** Treat them like healthy ones: when most are unhealthy, the few others could not carry the load. */
export const UNHEALTHY_EQUAL = 2

/** By policy: the worst health of a target that competes by its cost. */
const WORST_HEALTHS = [AILING, HEALTHY, UNHEALTHY] as const

interface ReportedLoad {
  readonly requests: number
  readonly threads: number
}

interface RequestChooserLimits {
  /** Number of random targets to compare. */
  readonly candidates: number
  /** A target is full at this many requests in flight from this shard. */
  readonly inFlightMax: number
  /** Milliseconds until a new target gets its full share. Undefined: it gets it at once. */
  readonly slowStartMs?: number | undefined
}

interface TargetMax {
  readonly capacity?: number | undefined
  readonly inFlightMax?: number | undefined
  /** Set if each request needs a connection of its own. */
  readonly connectionsMax?: number | undefined
  readonly tunnelsMax?: number | undefined
}

interface RequestChooserDeps {
  readonly random: Random
  /** Prices of the nodes by slot; without them, all machines cost the same. */
  readonly prices?: RequestPrices
  /** Undefined: the front has only this shard. */
  readonly counts?: FrontCounts | undefined
  /** Says whether a target that has a capacity is full for the request that is choosing. */
  readonly capacities?: { isFull(slot: number): boolean }
}

/** What a shard has learned about the requests of one route. Routes may share targets, and differ in all of this. */
export class RouteHistory {
  readonly latency = new UsualLatency()
  readonly hop = new HopLatencies()
  /** Undefined until a request of the route fails. */
  failures: RouteFailures | undefined
  /** The same by `Machine.id`. */
  machineFailures: RouteFailures | undefined
  /** Mean cost of the latest choices. A request of this cost takes `latency.meanMs`. */
  cost = 1
  /** By kind of path, the part of the responses that became streams. Undefined until one does. */
  streamShares: Float32Array | undefined
  /** No target counts as faster than this, because a fast response may be a wrong one. */
  slownessMin = 0
  choices = 0
  /** A choice binds the client, so it must spread the clients whatever the load is now. */
  isSticky = false
  /** Time of the last success. A target counts as silent only while others respond. */
  answeredMs = Number.NEGATIVE_INFINITY
  /** The targets of the last choice: the first `openCount` of `open`. */
  open: Int32Array = new Int32Array(0)
  openCount = 0

  /** A successful response has ended, or has become a stream. */
  countResponse(path: string, isStream: boolean): void {
    if (isStream) this.streamShares ??= new Float32Array(KINDS)
    const shares = this.streamShares
    if (shares === undefined) return
    const kind = kindOf(path)
    shares[kind]! += (Number(isStream) - shares[kind]!) / HISTORY_SAMPLES
  }
}

/** A request, as the chooser sees it. */
export interface BalancedRequest {
  readonly history: RouteHistory
  readonly path: string
  /** The slots of earlier attempts. */
  readonly tried: ReadonlySet<number> | undefined
  /** It asks for an upgrade, or is a TCP connection. */
  readonly tunnel: boolean
  /** Of the current attempt; `sent` sets them. */
  sentMs: number
  queueFactor: number
}

/** A first attempt, for callers that have no picker. */
export function balancedRequest(history: RouteHistory, path = '/'): BalancedRequest {
  return { history, path, tried: undefined, tunnel: false, sentMs: 0, queueFactor: 1 }
}

export class RequestChooser {
  readonly loads: TargetLoads
  readonly #speeds: TargetSpeeds
  readonly #random: Random
  readonly #capacities: RequestChooserDeps['capacities']
  readonly #prices: RequestPrices | undefined
  #limits: RequestChooserLimits
  /** The parts of the cost that do not depend on the route. */
  readonly #queueCosts: Float64Array
  readonly #slownesses: Float64Array
  readonly #sortedLogs = new Float64Array(MEDIAN_TARGETS)
  /** `loads.ofFront` when the cost was computed; -1: it is outdated. */
  readonly #costRequests: Int32Array
  #recomputeIndex = 0
  readonly #healths: Uint8Array
  /** Incremented when the set of targets or the health of one changes. */
  healthEpoch = 0
  /** Limit of requests in flight for each target; 0: the general one applies. */
  readonly #inFlightMax: Int32Array
  readonly #connectionsMax: Int32Array
  /** Tunnels of this shard, which do not count as requests in flight. */
  readonly tunnels: Int32Array
  readonly #tunnelsMax: Int32Array
  /** Streaming responses of this shard, which do not count as requests in flight. */
  readonly #streams: Int32Array
  /** The number of the last request to each target. */
  readonly #turns: Float64Array
  #turn = 0
  /** When the first request since the last response was sent, and the first that may last. Infinity: none was. */
  readonly #silentSinceMs: Float64Array
  readonly #handshakeMs: Float64Array
  /** 1: a request has failed since `renew`. Routes may remember earlier failures, of another server. */
  readonly #hasFailed: Uint8Array
  /** Time of the last request of any route, if it failed. */
  readonly #failedMs: Float64Array
  /** The same without requests that fail at every target. */
  readonly #faultedMs: Float64Array
  /** Begin of the slow start. -Infinity: it is over. Infinity: it begins with the first response. */
  readonly #slowStartBeganMs: Float64Array
  /** Number of the last load report seen, and own requests in flight at that time. */
  readonly #seenReport: Int32Array
  readonly #inFlightAtReport: Int32Array
  readonly #machines: (Machine | undefined)[]
  /** When set, the compared slots are added to it, to explain the choice. */
  comparedSlots: number[] | undefined

  /** `capacity`: number of slots. */
  constructor(
    deps: RequestChooserDeps,
    { capacity }: { readonly capacity: number },
    limits: RequestChooserLimits,
  ) {
    this.loads = new TargetLoads(capacity, deps.counts)
    this.#speeds = new TargetSpeeds(capacity)
    this.#random = deps.random
    this.#capacities = deps.capacities
    this.#prices = deps.prices
    this.#limits = limits
    this.#slownesses = new Float64Array(capacity).fill(1)
    this.#queueCosts = new Float64Array(capacity)
    this.#costRequests = new Int32Array(capacity).fill(-1)
    this.#healths = new Uint8Array(capacity)
    this.#inFlightMax = new Int32Array(capacity)
    this.#connectionsMax = new Int32Array(capacity).fill(UNLIMITED)
    this.tunnels = new Int32Array(capacity)
    this.#streams = new Int32Array(capacity)
    this.#tunnelsMax = new Int32Array(capacity).fill(UNLIMITED)
    this.#turns = new Float64Array(capacity)
    this.#silentSinceMs = new Float64Array(capacity).fill(Number.POSITIVE_INFINITY)
    this.#handshakeMs = this.#silentSinceMs.slice()
    this.#hasFailed = new Uint8Array(capacity)
    this.#failedMs = new Float64Array(capacity).fill(Number.NEGATIVE_INFINITY)
    this.#faultedMs = this.#failedMs.slice()
    this.#slowStartBeganMs = new Float64Array(capacity).fill(Number.NEGATIVE_INFINITY)
    this.#machines = Array.from({ length: capacity }, () => undefined)
    this.#seenReport = new Int32Array(capacity)
    this.#inFlightAtReport = new Int32Array(capacity)
  }

  setLimits(limits: RequestChooserLimits): void {
    this.#limits = limits
  }

  setHealth(slot: number, health: TargetHealth): void {
    this.#healths[slot] = HEALTHS[health]
    this.healthEpoch += 1
  }

  /** Sets the limits of one target. Undefined: the general limit for requests, no limit for tunnels. */
  setMax(slot: number, { capacity, inFlightMax, connectionsMax, tunnelsMax }: TargetMax): void {
    this.loads.capacities[slot] = capacity ?? 0
    this.#costRequests[slot] = -1
    this.#inFlightMax[slot] = inFlightMax ?? 0
    this.#connectionsMax[slot] = connectionsMax ?? UNLIMITED
    this.#tunnelsMax[slot] = tunnelsMax ?? UNLIMITED
  }

  /** Undefined: the target is judged alone. */
  setMachine(slot: number, machine: Machine | undefined): void {
    this.#machines[slot] = machine
  }

  /** Resets the slot for a new target, or for one that is back. */
  renew(slot: number): void {
    this.loads.forget(slot)
    this.#speeds.forget(slot)
    this.heard(slot)
    this.#hasFailed[slot] = 0
    this.#slowStartBeganMs[slot] = Number.POSITIVE_INFINITY
    this.#costRequests[slot] = -1
  }

  isHealthy(slot: number): boolean {
    return this.#healths[slot] === HEALTHY
  }

  isAiling(slot: number): boolean {
    return this.#healths[slot] === AILING
  }

  /** Whether the target is ailing, and may have a request now that shows whether it is well again. */
  awaitsTrial(slot: number, history: RouteHistory, nowMs: number): boolean {
    if (!this.isAiling(slot) || this.loads.ofFront(slot) > 0) return false
    return !this.#rests(slot, history, this.#failedMs[slot]!, nowMs)
  }

  /**
   * Returns the slot for the next attempt, from the first `count` of `open`, or `NO_TARGET`, `FULL` or
   * `TUNNELS_FULL`.
   *
   * Healthy targets come first. When there is none, `unhealthyPolicy` may allow unhealthy ones (panic): the
   * checks may be wrong, and without a target the request would fail anyway.
   */
  choose(
    open: Int32Array,
    count: number,
    request: BalancedRequest,
    nowMs: number,
    unhealthyPolicy: UnhealthyPolicy = UNHEALTHY_LAST,
  ): number {
    const { history, tried, tunnel } = request
    const isMedianDue = history.open !== open || ++history.choices % MEDIAN_TARGETS === 0
    history.open = open
    history.openCount = count
    const healths = this.#healths
    const onlySlot = count === 1 && tried === undefined ? open[0]! : NO_TARGET
    if (onlySlot >= 0 && healths[onlySlot] === HEALTHY && this.comparedSlots === undefined) {
      return this.admit(onlySlot, nowMs, tunnel)
    }
    this.#recomputeSome(open, count, nowMs)
    if (isMedianDue) history.slownessMin = this.#slownessMin(history)
    const random = this.#random
    const turns = this.#turns
    const queueCosts = this.#queueCosts
    const slownesses = this.#slownesses
    const costRequests = this.#costRequests
    const { totals, cells } = this.loads
    const reportNumber = this.#prices?.reportNumber
    const worstHealth = WORST_HEALTHS[unhealthyPolicy]
    const kind = history.failures?.isTroubled === true ? kindOf(request.path) : -1
    const sampleSize = Math.min(this.#limits.candidates, count)
    const lasting = lastingOf(request)
    let best = NO_TARGET
    let lowestCost = FULL_COST
    let isBestBlamed = false
    let index = Math.floor(random.next() * count)
    const step = sampleSize === count ? 1 : stepFor(count, random)
    for (let i = 0; i < sampleSize; i++, index += step) {
      if (index >= count) index -= count
      const slot = open[index]!
      const hasNewReport =
        reportNumber !== undefined && reportNumber[slot] !== this.#seenReport[slot]
      if (hasNewReport || costRequests[slot] !== totals[cells[slot]!]) this.#recompute(slot, nowMs)
      this.comparedSlots?.push(slot)
      // Most candidates lose by this lower bound of their cost.
      if (lasting === 0 && queueCosts[slot]! * slownesses[slot]! > lowestCost) continue
      if (tunnel ? this.admit(slot, nowMs, true) < 0 : queueCosts[slot] === FULL_COST) continue
      if (healths[slot]! > worstHealth || tried?.has(slot) === true) continue
      const blame = this.#blame(slot, history, kind, nowMs)
      const cost = this.#cost(slot, request, queueCosts[slot]!, blame, lasting, nowMs)
      if (cost > lowestCost || (cost === lowestCost && turns[slot]! >= turns[best]!)) continue
      if (count > 1 && !this.#passesSlowStart(slot, count, nowMs)) continue
      best = slot
      lowestCost = cost
      isBestBlamed = blame > 0
    }
    if (best < 0 || isBestBlamed)
      return this.#chooseAny(open, count, request, nowMs, unhealthyPolicy)
    if (lasting === 0) history.cost += (lowestCost - history.cost) / HISTORY_SAMPLES
    return best
  }

  /** An attempt begins. One of `answered`, `failed` and `clientDisconnected` follows, and then `done`. */
  sent(slot: number, request: BalancedRequest, nowMs: number): void {
    const { loads } = this
    request.sentMs = nowMs
    request.queueFactor =
      loads.capacities[slot]! > 0 ? 1 : queueFactor(loads.requests(slot, nowMs) + 1)
    loads.add(slot, 1)
    this.#costRequests[slot] = -1
    this.#turns[slot] = ++this.#turn
    this.#silentSinceMs[slot] = Math.min(this.#silentSinceMs[slot]!, nowMs)
    this.#machines[slot]?.sent(nowMs)
    if (nowMs < this.#handshakeMs[slot]! && lastingOf(request) > 0) this.#handshakeMs[slot] = nowMs
  }

  /** The target has begun a response, so it does not hang. */
  heard(slot: number): void {
    this.#machines[slot]?.heard()
    this.#handshakeMs[slot] = Number.POSITIVE_INFINITY
    this.#silentSinceMs[slot] = Number.POSITIVE_INFINITY
  }

  /** The target has sent a response that is no failure. */
  answered(slot: number, request: BalancedRequest, nowMs: number): void {
    const { failures, machineFailures } = request.history
    this.heard(slot)
    request.history.answeredMs = nowMs
    this.#addLatency(slot, request, nowMs)
    const machine = this.#machines[slot]
    if (machine) machineFailures?.succeeded(machine.id, request.path, nowMs)
    if (failures?.isTroubled === true) failures.succeeded(slot, request.path, nowMs)
    if (this.#slowStartBeganMs[slot] === Number.POSITIVE_INFINITY) {
      this.#slowStartBeganMs[slot] = nowMs
    }
    this.#failedMs[slot] = Number.NEGATIVE_INFINITY
    this.#faultedMs[slot] = Number.NEGATIVE_INFINITY
    this.#costRequests[slot] = -1
  }

  /** The request failed or was refused. It gives no latency. */
  failed(slot: number, request: BalancedRequest, nowMs: number, retryAfterMs = 0): void {
    const { history, path } = request
    history.failures ??= new RouteFailures()
    const failure = { slot, path, retryAfterMs, others: this.#usable(history) }
    if (history.failures.failed(failure, nowMs)) this.#faultedMs[slot] = nowMs
    const machine = this.#machines[slot]
    if (machine) {
      const others = new Set(
        Array.from(this.#usable(history), (at) => this.#machines[at]?.id ?? -1),
      )
      history.machineFailures ??= new RouteFailures()
      history.machineFailures.failed({ ...failure, slot: machine.id, others }, nowMs)
    }
    this.#hasFailed[slot] = 1
    this.#failedMs[slot] = nowMs
    this.#costRequests[slot] = -1
  }

  /** The client left before the response. The latency is at least the time so far. */
  clientDisconnected(slot: number, request: BalancedRequest, nowMs: number): void {
    if (nowMs - request.sentMs > request.history.latency.meanMs)
      this.#addLatency(slot, request, nowMs)
  }

  #addLatency(slot: number, request: BalancedRequest, nowMs: number): void {
    const { latency } = request.history
    const ms = nowMs - request.sentMs
    const logarithm = this.#speeds.add(slot, ms, request.queueFactor, nowMs, latency)
    const machine = this.#machines[slot]
    machine?.addLatency(logarithm, nowMs, latency)
    if (machine) request.history.hop.add(machine, ms)
    if (machine?.wasSlow) for (const copy of machine.slots) this.#costRequests[copy] = -1
  }

  /** The target reported its number of requests, and how many it serves at a time. */
  loadReported(slot: number, request: BalancedRequest, load: ReportedLoad, nowMs: number): void {
    this.loads.reported(slot, load.requests, load.threads, request.history.latency.meanMs, nowMs)
    this.#costRequests[slot] = -1
  }

  /** The request is no longer in flight. */
  done(slot: number): void {
    this.loads.add(slot, -1)
    this.#costRequests[slot] = -1
  }

  /** The request has become a tunnel. Call `tunnelEnded` instead of `done`. */
  tunnelBegan(slot: number): void {
    this.tunnels[slot]! += 1
    this.done(slot)
  }

  tunnelEnded(slot: number): void {
    this.tunnels[slot]! -= 1
  }

  /** The response is a stream. Call `streamEnded` instead of `done`. */
  streamBegan(slot: number): void {
    this.#streams[slot]! += 1
    this.done(slot)
  }

  streamEnded(slot: number): void {
    this.#streams[slot]! -= 1
  }

  /** Whether this shard has requests, tunnels or streams there. */
  isUsed(slot: number): boolean {
    return this.loads.inFlight[slot] !== 0 || this.tunnels[slot] !== 0 || this.#streams[slot] !== 0
  }

  /** The cost of the request at `slot`: roughly milliseconds, or for a tunnel the number of connections. */
  cost(slot: number, request: BalancedRequest, nowMs: number): number {
    const { history, path, tunnel } = request
    const blame = this.#blame(slot, history, kindOf(path), nowMs)
    const cost = this.#currentCost(slot, request, blame, nowMs)
    return tunnel ? cost : cost * Math.exp(history.latency.logMean)
  }

  /** What one more request would add to the cost of the machine, by the prices on the board. */
  marginal(slot: number, prices: RequestPrices): number {
    const reportNumber = prices.reportNumber[slot]!
    const inFlight = this.loads.ofFront(slot)
    if (this.#seenReport[slot] !== reportNumber) {
      this.#seenReport[slot] = reportNumber
      this.#inFlightAtReport[slot] = inFlight
    }
    return prices.marginalCost(slot, inFlight - this.#inFlightAtReport[slot]!)
  }

  /** Returns `slot`, or the reason why it takes no further request: `FULL` or `TUNNELS_FULL`. */
  admit(slot: number, nowMs: number, tunnel: boolean): number {
    if (tunnel && this.tunnels[slot]! >= this.#tunnelsMax[slot]!) return TUNNELS_FULL
    return this.#isFull(slot, nowMs) ? FULL : slot
  }

  /** Whether the target is full, so that its next request should wait. */
  #isFull(slot: number, nowMs: number): boolean {
    if (this.loads.capacities[slot]! > 0 && this.#capacities!.isFull(slot)) return true
    const inFlight = this.loads.inFlight[slot]!
    if (inFlight === 0) return false
    const inFlightMax = this.#inFlightMax[slot]! || this.#limits.inFlightMax
    if (inFlight >= inFlightMax || inFlight >= this.#connectionsMax[slot]!) return true
    const threads = this.loads.threads[slot]!
    return threads > 0 && this.loads.requests(slot, nowMs, 1) >= QUEUED_PER_THREAD * threads
  }

  /** `lasting`: the chance that the request stays open. Its latency then says little about the work that it brings. */
  #cost(
    slot: number,
    { history }: BalancedRequest,
    queueCost: number,
    blame: number,
    lasting: number,
    nowMs: number,
  ): number {
    const { latency } = history
    const silentMs = history.answeredMs - FAILURE_LATENCIES * latency.meanMs
    const machine = this.#machines[slot]
    let silence = this.#silentSinceMs[slot]! < silentMs ? this.loads.inFlight[slot]! + 1 : 1
    // When the evidence against a slow machine has faded, one request tests it, and not one for each copy.
    if (
      machine &&
      (machine.silentSinceMs < silentMs || (machine.wasSlow && this.#slownesses[slot]! <= 1))
    )
      silence = machine.slots.reduce((sum, copy) => sum + this.loads.inFlight[copy]!, 1)
    let work = Math.max(this.#slownesses[slot]!, history.slownessMin) * queueCost * silence
    if (machine?.home !== undefined) work *= this.#hopFactor(machine, machine.home, history)
    if (blame === 0 && lasting === 0) return work
    const failureMs = Math.max(FAILURE_MS, FAILURE_LATENCIES * Math.exp(latency.logMean))
    // With the square, rare failures only keep a target from requests that others have room for.
    const risk = blame * blame
    const shortCost = work + (risk * failureMs * history.cost) / latency.meanMs
    const hangs = this.loads.inFlight[slot]! > 0 && nowMs - this.#handshakeMs[slot]! > failureMs
    const connections = this.loads.ofFront(slot) + this.tunnels[slot]! + this.#streams[slot]!
    const size = this.loads.capacities[slot]! || 1
    const lastingCost = (connections + 1) / size + FAILURE_CONNECTIONS * (hangs ? 1 : risk)
    return lasting === 1 ? lastingCost : (1 - lasting) * shortCost + lasting * lastingCost
  }

  #hopFactor(machine: Machine, home: Machine, history: RouteHistory): number {
    if (history.isSticky || history.choices % FREE_HOP_CHOICES === 0) return 1
    if (history.hop.isHomeSlower || home.seemsSlowerThan(machine)) return 1
    if (!home.slots.some((slot) => this.isHealthy(slot))) return 1
    let requests = 1
    for (const slot of home.slots) requests += this.loads.ofFront(slot)
    return Math.min(1 + (HOP_MS * requests) / history.latency.meanMs, HOP_FACTOR_MAX)
  }

  /** The cost without cached parts. */
  #currentCost(slot: number, request: BalancedRequest, blame: number, nowMs: number): number {
    this.#recompute(slot, nowMs)
    return this.#cost(slot, request, this.#queueCost(slot, nowMs), blame, lastingOf(request), nowMs)
  }

  #queueCost(slot: number, nowMs: number): number {
    const cost = this.loads.queueCost(slot, this.loads.requests(slot, nowMs) + 1)
    return this.#prices === undefined ? cost : cost * this.marginal(slot, this.#prices)
  }

  /**
   * While a target is suspiciously fast, all up to twice the median count as equal. Of two in the middle, the median is
   * the faster one, so that a slow half is still avoided.
   */
  #slownessMin({ open, openCount: count, latency }: RouteHistory): number {
    const sorted = this.#sortedLogs.fill(Number.POSITIVE_INFINITY)
    const size = Math.min(count, MEDIAN_TARGETS)
    let known = 0
    for (let i = 0; i < size; i++) {
      const slot = open[Math.floor((i * count) / size)]!
      const logarithm = this.#speeds.recentLogs[slot]!
      if (this.isHealthy(slot) && Number.isFinite(logarithm)) sorted[known++] = logarithm
    }
    if (known < 3) return 0
    const median = sorted.sort()[(known - 1) >> 1]!
    if (median - sorted[0]! < Math.log(SUSPECT_SPEED)) return 0
    return 2 * Math.exp(Math.max(0, median - latency.logMean))
  }

  /** `kind`: -1 if the route has had no failures. */
  #blame(slot: number, history: RouteHistory, kind: number, nowMs: number): number {
    const own = this.#ownBlame(slot, history, kind, nowMs)
    const machine = this.#machines[slot]
    if (machine === undefined || kind < 0) return own
    const shared = history.machineFailures?.blame(machine.id, kind, nowMs) ?? 0
    if (shared <= own) return own
    const fails = (copy: number): boolean =>
      this.#hasFailed[copy] === 1 && history.failures!.hasFailedLately(copy, kind)
    return machine.isAtFault(fails) ? shared : own
  }

  #ownBlame(slot: number, history: RouteHistory, kind: number, nowMs: number): number {
    if (this.#hasFailed[slot] === 0) return 0
    const { failures } = history
    // Where all targets fail often, one is ejected by chance.
    const isEjected = this.isAiling(slot) && failures?.isCommon(kind) !== true
    if (isEjected && this.#rests(slot, history, this.#faultedMs[slot]!, nowMs)) return 1
    return kind < 0 || failures === undefined ? 0 : failures.blame(slot, kind, nowMs)
  }

  /** Whether an ailing target has failed too recently to be tried again, or is being tried. */
  #rests(slot: number, { failures }: RouteHistory, failedMs: number, nowMs: number): boolean {
    if (failedMs === Number.NEGATIVE_INFINITY) return false
    return (
      this.loads.ofFront(slot) > 0 ||
      nowMs - failedMs < PAUSE_MS ||
      failures?.pauses(slot, nowMs) === true
    )
  }

  *#usable({ open, openCount }: RouteHistory): Iterable<number> {
    for (let i = 0; i < openCount; i++) if (this.#healths[open[i]!] !== UNHEALTHY) yield open[i]!
  }

  /** Slow start: a new target is a candidate for a growing part of its share of the requests. */
  #passesSlowStart(slot: number, count: number, nowMs: number): boolean {
    const { slowStartMs } = this.#limits
    const beganMs = this.#slowStartBeganMs[slot]!
    if (slowStartMs === undefined || beganMs === Number.NEGATIVE_INFINITY) return true
    const part = (nowMs - beganMs) / slowStartMs
    // Later on, it is the cheapest only about every second time.
    if (part < 1) return this.#random.next() * count < Math.max(SLOW_START_MIN, part * (1 + part))
    this.#slowStartBeganMs[slot] = Number.NEGATIVE_INFINITY
    // Those were the latencies of a cold server with little load.
    this.#speeds.forget(slot)
    return true
  }

  #recomputeSome(open: Int32Array, count: number, nowMs: number): void {
    for (let i = 0; i < RECOMPUTED_PER_CHOICE && i < count; i++) {
      this.#recomputeIndex = this.#recomputeIndex + 1 < count ? this.#recomputeIndex + 1 : 0
      this.#recompute(open[this.#recomputeIndex]!, nowMs)
    }
  }

  #recompute(slot: number, nowMs: number): void {
    // Whether a capacity leaves room depends on the request.
    this.#costRequests[slot] = this.loads.capacities[slot]! > 0 ? -1 : this.loads.ofFront(slot)
    const slowness = this.#speeds.slowness(slot, nowMs)
    this.#slownesses[slot] = this.#machines[slot]?.slownessOfCopy(slowness, nowMs) ?? slowness
    this.#queueCosts[slot] = this.#isFull(slot, nowMs) ? FULL_COST : this.#queueCost(slot, nowMs)
  }

  /** Chooses among all targets when none of the random ones is good. This is rare, so it may be slow. */
  #chooseAny(
    open: Int32Array,
    count: number,
    request: BalancedRequest,
    nowMs: number,
    unhealthyPolicy: UnhealthyPolicy,
  ): number {
    const { history, tried, tunnel } = request
    const kind = kindOf(request.path)
    let refusal = NO_TARGET
    const last = unhealthyPolicy === UNHEALTHY_NEVER ? HEALTHY : UNHEALTHY
    for (let worst = WORST_HEALTHS[unhealthyPolicy]; worst <= last; worst++) {
      let best = NO_TARGET
      let lowestCost = Number.POSITIVE_INFINITY
      let bestBlame = 0
      const first = Math.floor(this.#random.next() * count)
      for (let i = 0; i < count; i++) {
        const slot = open[(first + i) % count]!
        if (this.#healths[slot]! > worst || tried?.has(slot) === true) continue
        this.comparedSlots?.push(slot)
        const admitted = this.admit(slot, nowMs, tunnel)
        if (admitted < 0) {
          if (refusal !== FULL) refusal = admitted
          continue
        }
        const blame = this.#blame(slot, history, kind, nowMs)
        const cost = this.#currentCost(slot, request, blame, nowMs)
        if (best >= 0 && cost >= lowestCost) continue
        best = slot
        bestBlame = blame
        lowestCost = cost
      }
      if (best >= 0) return refusal === FULL && bestBlame >= WAIT_BLAME ? FULL : best
      // Waiting for a full healthy target is better than using an unhealthy one.
      if (refusal !== NO_TARGET) return refusal
    }
    return refusal
  }
}

/** The chance that the request stays open, in tenths, so that a rare stream is soon forgotten. */
function lastingOf(request: BalancedRequest): number {
  if (request.tunnel) return 1
  const shares = request.history.streamShares
  return shares === undefined ? 0 : Math.round(10 * shares[kindOf(request.path)]!) / 10
}

/** Distances between the compared targets. One that divides their number would reach only a few. */
const STEPS = [7, 11, 13, 17, 19, 23, 29, 31, 37, 41, 43, 47, 53, 59, 61, 67]

function stepFor(count: number, random: Random): number {
  const step = STEPS[Math.floor(random.next() * STEPS.length)]!
  return step < count && count % step !== 0 ? step : 1
}
