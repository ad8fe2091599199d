/**
 * Ejects servers that fail more often than the others, like Envoy's outlier detection (consecutive failures, success
 * rate, failure rate, growing ejection times). It runs once for all shards of a front. Pure: callers pass the time.
 */
import type { ConfigFile } from '../../config/schema.ts'
import type { TargetHealth } from '../../placement/request-chooser.ts'

// The results of the requests of one shard, by slot. Outliers are detected from them.

/** The results of one upstream, from `Outcomes.take`. */
export interface UpstreamOutcome {
  /** Id of the server, see `serverId`. */
  readonly url: string
  /** Requests since the last report, and those that failed (5xx or no response). */
  readonly requests: number
  readonly failed: number
  readonly inFlight: number
}

/** The rule for consecutive failures that an upstream violated. */
export type FailureRule = '5xx' | 'gateway'

/** Consecutive failures that eject a server; 0: never. */
export interface InRowLimits {
  readonly consecutive5xx: number
  readonly consecutiveGateway: number
}

/** Successes in a row with which an ailing server has recovered. */
const RECOVERY_SUCCESSES = 3

interface OutcomesListener {
  /** A server has reached one of its limits. */
  tooMany(slot: number, rule: FailureRule, count: number): void
  recovered(slot: number): void
}

export class Outcomes {
  readonly #requests: Int32Array
  readonly #failed: Int32Array
  readonly #inRow: Int32Array
  readonly #gatewayInRow: Int32Array
  readonly #limits: (InRowLimits | undefined)[] = []
  /** Successes that a server still needs for its recovery; 0: none is awaited. */
  readonly #successesLeft: Uint8Array
  readonly #listener: OutcomesListener

  constructor(capacity: number, listener: OutcomesListener) {
    this.#requests = new Int32Array(capacity)
    this.#failed = new Int32Array(capacity)
    this.#inRow = new Int32Array(capacity)
    this.#gatewayInRow = new Int32Array(capacity)
    this.#successesLeft = new Uint8Array(capacity)
    this.#listener = listener
  }

  setLimits(slot: number, limits: InRowLimits): void {
    this.#limits[slot] = limits
  }

  /** Resets the slot for a new server. */
  renew(slot: number): void {
    this.take(slot)
    this.forgive(slot)
    this.awaitRecovery(slot, false)
  }

  awaitRecovery(slot: number, awaits: boolean): void {
    this.#successesLeft[slot] = awaits ? RECOVERY_SUCCESSES : 0
  }

  /** Resets the consecutive failures when the upstream is back in use. */
  forgive(slot: number): void {
    this.#inRow[slot] = 0
    this.#gatewayInRow[slot] = 0
  }

  answered(slot: number, status: number): void {
    this.#requests[slot]! += 1
    if (status >= 500) this.#bad(slot, status >= 502 && status <= 504)
    else this.forgive(slot)
    if (this.#successesLeft[slot] === 0 || status >= 500 || status === 429) return
    if (--this.#successesLeft[slot]! > 0) return
    // Again if it stays ailing: the report may have come too early.
    this.awaitRecovery(slot, true)
    this.#listener.recovered(slot)
  }

  /** The server did not respond: no connection, a lost connection or a timeout. */
  unanswered(slot: number): void {
    this.#requests[slot]! += 1
    this.#bad(slot, true)
  }

  /** Returns and resets the counts since the last call. */
  take(slot: number): { requests: number; failed: number } {
    const taken = { requests: this.#requests[slot]!, failed: this.#failed[slot]! }
    this.#requests[slot] = 0
    this.#failed[slot] = 0
    return taken
  }

  #bad(slot: number, gateway: boolean): void {
    this.#failed[slot]! += 1
    if (this.#successesLeft[slot] !== 0) this.awaitRecovery(slot, true)
    this.#inRow[slot]! += 1
    this.#gatewayInRow[slot] = gateway ? this.#gatewayInRow[slot]! + 1 : 0
    const limits = this.#limits[slot]
    if (limits === undefined) return
    if (limits.consecutive5xx > 0 && this.#inRow[slot]! >= limits.consecutive5xx) {
      const count = this.#inRow[slot]!
      this.#inRow[slot] = 0
      this.#listener.tooMany(slot, '5xx', count)
    } else if (
      limits.consecutiveGateway > 0 &&
      this.#gatewayInRow[slot]! >= limits.consecutiveGateway
    ) {
      const count = this.#gatewayInRow[slot]!
      this.#gatewayInRow[slot] = 0
      this.#listener.tooMany(slot, 'gateway', count)
    }
  }
}

export type OutlierRules = ConfigFile['outliers']

/** Default for `ejectedMax`. Without a configured value, one server may always be ejected. */
const EJECTED_MAX = 0.1
/** Without `ejectionMs`, the longest time of a first ejection. */
const EJECTION_MS = 30_000
/** Without it, each earlier ejection also makes the next last this much longer at least. */
const AILING_MS_MIN = 1_000

interface WatchedUpstream {
  rules: OutlierRules
  /** Names of its groups. Only a part of each group may be ejected at a time. */
  groups: readonly string[]
  /** Set for the copy of a command. */
  node: string | undefined
  /** Number of the current interval; undefined: the first one has not begun. */
  interval: number | undefined
  requests: number
  failed: number
  /** Number of ejections. Each interval without one subtracts 1. */
  times: number
  /** Begin of the last ejection. */
  ejectedMs: number
  /** End of the ejection; undefined when it is not ejected. */
  untilMs: number | undefined
}

export interface Ejection {
  readonly url: string
  /** The reason, as text for people. */
  readonly why: string
  readonly ms: number
}

export class Outliers {
  readonly #watched = new Map<string, WatchedUpstream>()

  /** Gives a renamed server its past. Call it before `set`. */
  copy(from: string, to: string): void {
    const one = this.#watched.get(from)
    if (one !== undefined) this.#watched.set(to, { ...one })
  }

  /** Replaces the set of watched servers. */
  set(
    upstreams: ReadonlyMap<
      string,
      { rules: OutlierRules; groups: readonly string[]; node?: string | undefined }
    >,
  ): void {
    for (const url of this.#watched.keys()) if (!upstreams.has(url)) this.#watched.delete(url)
    for (const [url, { rules, groups, node }] of upstreams) {
      const known = this.#watched.get(url)
      if (known !== undefined) Object.assign(known, { rules, groups })
      else {
        const state = {
          interval: undefined,
          requests: 0,
          failed: 0,
          times: 0,
          ejectedMs: 0,
          untilMs: undefined,
        }
        this.#watched.set(url, { rules, groups, node, ...state })
      }
    }
  }

  /** An ejected server is `ailing`, unless the configuration says how long it stays out. */
  health(url: string): TargetHealth {
    const one = this.#watched.get(url)
    if (one?.untilMs === undefined) return 'healthy'
    return one.rules.ejectionMs === undefined ? 'ailing' : 'unhealthy'
  }

  /** Milliseconds until the ejection ends; 0 when it is not ejected. */
  leftMs(url: string, nowMs: number): number {
    return Math.max(0, (this.#watched.get(url)?.untilMs ?? nowMs) - nowMs)
  }

  /** Adds the requests that a shard sent to the server, and how many of them failed. */
  count(url: string, requests: number, failed: number): void {
    const one = this.#watched.get(url)
    if (one === undefined) return
    one.requests += requests
    one.failed += failed
  }

  /** Ejects a server after consecutive failures, unless too many others are ejected already. */
  failedInRow(url: string, why: string, nowMs: number): Ejection | undefined {
    const one = this.#watched.get(url)
    return one === undefined ? undefined : this.#eject(url, one, why, nowMs)
  }

  /** A health check passed. Returns true when that ends the ejection. */
  checked(url: string): boolean {
    const one = this.#watched.get(url)
    if (one?.untilMs === undefined || !one.rules.endedByCheck) return false
    one.untilMs = undefined
    return true
  }

  /** The server serves requests again. That ends the ejection of an ailing one, later if it is ejected often. */
  recovered(url: string, nowMs: number): void {
    if (this.health(url) !== 'ailing') return
    const one = this.#watched.get(url)!
    if (nowMs - one.ejectedMs >= (one.times - 1) * AILING_MS_MIN) one.untilMs = undefined
  }

  /** Ends the ejections whose time is up and returns their servers. Call regularly. */
  restored(nowMs: number): string[] {
    const restored: string[] = []
    for (const [url, one] of this.#watched) {
      if (one.untilMs === undefined || nowMs < one.untilMs) continue
      one.untilMs = undefined
      restored.push(url)
    }
    return restored
  }

  /** Compares the rates of each interval that has ended. Call at least once a second. */
  compare(nowMs: number): Ejection[] {
    const intervalOf = ({ rules }: WatchedUpstream): number => Math.floor(nowMs / rules.intervalMs)
    const ended = [...this.#watched].filter(([, one]) => one.interval !== intervalOf(one))
    // The first interval of a server is incomplete.
    const completed = ended.filter(([, one]) => one.interval !== undefined)
    const groups = new Set(completed.flatMap(([, one]) => one.groups))
    const ejections = [...groups].flatMap((group) =>
      this.#compareGroup(
        completed.filter(([, one]) => one.groups.includes(group)),
        nowMs,
      ),
    )
    for (const [, one] of ended) {
      if (one.untilMs === undefined && one.times > 0) one.times -= 1
      one.interval = intervalOf(one)
      one.requests = 0
      one.failed = 0
    }
    return ejections
  }

  #compareGroup(members: readonly [string, WatchedUpstream][], nowMs: number): Ejection[] {
    const rules = members[0]![1].rules
    const busy = members.filter(
      ([, one]) => one.untilMs === undefined && one.requests >= rules.requestsMin,
    )
    if (busy.length < rules.upstreamsMin) return []
    const rates = busy.map(([, one]) => 1 - one.failed / one.requests)
    const mean = rates.reduce((sum, rate) => sum + rate, 0) / rates.length
    const variance = rates.reduce((sum, rate) => sum + (rate - mean) ** 2, 0) / rates.length
    const least = mean - rules.deviations * Math.sqrt(variance)
    const ejections: Ejection[] = []
    for (const [i, [url, one]] of busy.entries()) {
      const rate = rates[i]!
      const why =
        rules.deviations > 0 && rate < least
          ? `${percent(rate)} of its requests succeeded, against ${percent(mean)} for all upstreams`
          : rules.failureRate > 0 && 1 - rate >= rules.failureRate
            ? `${percent(1 - rate)} of its requests failed`
            : undefined
      const ejection = why === undefined ? undefined : this.#eject(url, one, why, nowMs)
      if (ejection !== undefined) ejections.push(ejection)
    }
    return ejections
  }

  #eject(url: string, one: WatchedUpstream, why: string, nowMs: number): Ejection | undefined {
    if (one.untilMs !== undefined || one.groups.some((group) => this.#isFull(group, one))) {
      return undefined
    }
    one.times += 1
    const ms = Math.min((one.rules.ejectionMs ?? EJECTION_MS) * one.times, one.rules.ejectionMsMax)
    one.ejectedMs = nowMs
    one.untilMs = nowMs + ms
    return { url, why, ms }
  }

  /** Whether `next` may not be ejected from the group. Where several nodes have copies, those of one may count as one server. */
  #isFull(group: string, next: WatchedUpstream): boolean {
    const { ejectedMax } = next.rules
    const all = [...this.#watched.values()].filter(({ groups }) => groups.includes(group))
    const ejected = all.filter((one) => one === next || one.untilMs !== undefined)
    const areTooMany = (count: number, of: number): boolean =>
      (ejectedMax !== undefined || count > 1) && count / of > (ejectedMax ?? EJECTED_MAX)
    const machinesOf = (servers: readonly WatchedUpstream[]): number =>
      new Set(servers.map((one) => one.node ?? one)).size
    if (!areTooMany(ejected.length, all.length)) return false
    return machinesOf(all) === 1 || areTooMany(machinesOf(ejected), machinesOf(all))
  }
}

function percent(part: number): string {
  return `${(100 * part).toFixed(1)}%`
}
