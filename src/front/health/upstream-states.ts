import { setTimeout as sleep } from 'node:timers/promises'
import type { ServerInfo, UpstreamInfo } from '../../admin/upstream-info.ts'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Port } from '../../base/port.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import { commandIn } from '../../config/command-line.ts'
import { positionOf } from '../../config/routes.ts'
import type { Config } from '../../config/schema.ts'
import type { TargetHealth } from '../../placement/request-chooser.ts'
import { type KnownCopies, NO_COPIES } from '../copies/known-copies.ts'
import type { Inheritance } from '../handover/handover.ts'
import type { ListenerAddress } from '../listeners/listen.ts'
import { backendsIn, namesOf, upstreamsOf } from '../routes/configured-upstreams.ts'
import type { RouteTable } from '../routes/routes.ts'
import type { ShardMethods } from '../shards/serve-shard.ts'
import type { UpstreamReports } from '../shards/shard-ipc.ts'
import {
  type CompiledBackend,
  isAsked,
  type Names,
  nameOf,
  placeOf,
  serversOf,
  type UpstreamAddress,
} from '../upstreams/addresses.ts'
import { needsFirstCheck } from '../upstreams/check-settings.ts'
import { type FormerNames, formerId, formerNames } from '../upstreams/former-names.ts'
import { type Ejection, Outliers } from '../upstreams/outliers.ts'
import { type Dns, systemDns, UpstreamNames } from '../upstreams/upstream-names.ts'
import type { UpstreamTls } from '../upstreams/upstream-tls.ts'
import { BackendUses } from './backend-uses.ts'
import { HealthChecks } from './health.ts'

/** One server of an upstream. Most upstreams have one. */
interface ServerState {
  address: UpstreamAddress
  checkedWell: boolean
  /** See `Upstream.isDown`. */
  isDown: boolean
  /** See `Upstream.isUnchecked`. */
  isUnchecked: boolean
  readonly addedMs: number
  why: string
  /** The health that was last sent to the shards. */
  health: TargetHealth
  requests: number
  /** Value of `requests` at the last call of `#hadTraffic`. */
  lastRequests: number
  readonly inFlight: Map<number, number>
}

/** An upstream of the configuration with its current servers. It is healthy while one of them is. */
class UpstreamState {
  /** By `serverId`. */
  servers: ReadonlyMap<string, ServerState> = new Map()
  name: string | undefined
  boundUntilMs: number | undefined
  requests = 0
  failed = 0
  #healthy = true
  #why = ''
  #sinceMs: number
  #outs = 0
  /** Sum of the past unhealthy periods. */
  #outMs = 0
  #outSinceMs = 0

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  get canBeActive(): boolean {
    return (
      this.boundUntilMs === undefined &&
      [...this.servers.values()].some(({ isDown, isUnchecked }) => !isDown && !isUnchecked)
    )
  }

  /** Starts a drain. `boundUntilMs`: when bound clients must leave; undefined ends the drain. */
  drain(boundUntilMs: number | undefined, nowMs: number): void {
    this.boundUntilMs = boundUntilMs
    this.#sinceMs = nowMs
  }

  /** Call when its servers or their health have changed. */
  settle(nowMs: number): void {
    const servers = [...this.servers.values()]
    const healthy = servers.some(({ health }) => health === 'healthy')
    if (!healthy) this.#why = servers.find(({ why }) => why !== '')?.why ?? ''
    if (healthy === this.#healthy) return
    this.#healthy = healthy
    this.#sinceMs = nowMs
    if (healthy) this.#outMs += nowMs - this.#outSinceMs
    else {
      this.#outs += 1
      this.#outSinceMs = nowMs
    }
  }

  /** `outMs`: remaining time of its ejection as an outlier; 0: it is not ejected. */
  info(url: string, nowMs: number, outMs: number): Omit<UpstreamInfo, 'backends'> {
    const { boundUntilMs, requests, failed } = this
    const servers = [...this.servers.values()]
    const leftMs = boundUntilMs === undefined ? outMs : Math.max(0, boundUntilMs - nowMs)
    const isFound = servers.some(({ address }) => placeOf(address) !== undefined)
    return {
      url,
      state: boundUntilMs !== undefined ? 'draining' : this.#healthy ? 'in' : 'out',
      ...(this.#healthy ? undefined : { why: this.#why }),
      forMs: Math.round(nowMs - this.#sinceMs),
      ...(boundUntilMs === undefined && outMs === 0 ? undefined : { leftMs: Math.round(leftMs) }),
      inFlight: servers.reduce((sum, server) => sum + inFlightOf(server), 0),
      requests,
      failed,
      outs: this.#outs,
      outMs: Math.round(this.#healthy ? this.#outMs : this.#outMs + nowMs - this.#outSinceMs),
      ...(isFound && { servers: servers.map(serverInfo) }),
    }
  }
}

function serverInfo(server: ServerState): ServerInfo {
  const { address, why } = server
  const healthy = server.health === 'healthy'
  return {
    address: placeOf(address) ?? address.host,
    state: healthy ? 'in' : 'out',
    ...(healthy ? undefined : { why }),
    inFlight: inFlightOf(server),
  }
}

function inFlightOf({ inFlight }: ServerState): number {
  let sum = 0
  for (const ofShard of inFlight.values()) sum += ofShard
  return sum
}

/** The configured share of an upstream in a route. */
interface UpstreamWeight {
  readonly route: string
  readonly url: string
  readonly priority: number
  /** Relative to the others of its priority; 0: no new clients. */
  readonly weight: number
}

interface UpstreamStatesDeps {
  readonly log: Logger
  readonly world: World
  readonly tellShards: Port<ShardMethods>['tell']
  /** Undefined: DNS of the system. */
  readonly dns?: Dns | undefined
}

type InheritedStates = Pick<Inheritance, 'names' | 'checked' | 'unhealthy' | 'draining'>

interface Terms {
  readonly addresses: readonly UpstreamAddress[]
  /** The routes of each upstream, by its URL. */
  readonly groups: ReadonlyMap<string, readonly string[]>
  readonly health: Config['health']
  readonly outliers: Config['outliers']
  readonly tls: ReadonlyMap<string, UpstreamTls>
}

/** Interval for ending ejections and comparing success rates. */
const COMPARE_INTERVAL_MS = 500
/** Most notes about single upstreams. */
const NOTES_MAX = 10
/** How long a start, a reload, and the clients of other servers wait for slow first checks. */
const FIRST_CHECKS_WAIT_MS = 1_000

/**
 * Tracks which upstreams are healthy and which drain, once for all shards of a front. The health of each
 * server follows from health checks, failed connections of shards, and responses to clients.
 */
export class UpstreamStates {
  readonly #deps: UpstreamStatesDeps
  readonly #names: UpstreamNames
  readonly #health: HealthChecks
  readonly #outliers = new Outliers()
  readonly #uses = new BackendUses()
  #terms: Terms | undefined
  #backends: readonly CompiledBackend[] = []
  #states = new Map<string, UpstreamState>()
  #servers = new Map<string, ServerState>()
  /** State of the previous process, used until the first `set`. */
  #inherited: InheritedStates | undefined
  #weights: readonly UpstreamWeight[] = []
  #timer: TimerHandle | undefined
  copies = NO_COPIES

  constructor(deps: UpstreamStatesDeps, inherited?: InheritedStates) {
    const { log, world, dns = systemDns } = deps
    this.#deps = deps
    this.#inherited = inherited
    this.#names = new UpstreamNames(
      { log, world, dns, changed: () => this.#namesChanged() },
      inherited?.names,
    )
    this.#health = new HealthChecks({
      world,
      onChange: (id, healthy, why) => this.#checked(id, healthy, why),
      onDown: (id) => this.#setDown(id, true),
      onFirstCheck: (id) => {
        this.#servers.get(id)!.isUnchecked = false
        deps.tellShards('checked', { ids: [id] })
      },
      onPassed: (id) => {
        if (this.#outliers.checked(id)) this.#settle(id)
      },
      hadTraffic: (id) => this.#hadTraffic(id),
    })
  }

  /** Looks up new names. Call it before `set`. When it resolves, the shards have the result. */
  async lookUp(table: RouteTable, listeners: readonly ListenerAddress[]): Promise<void> {
    await this.#names.add(namesOf(table, listeners))
  }

  /** The servers that the names of upstreams resolve to. */
  get names(): Names {
    return this.#names.found
  }

  setCopies(copies: KnownCopies): void {
    this.copies = copies
    this.#deps.tellShards('copies', { copies })
    if (this.#terms !== undefined) this.#apply(this.#terms)
  }

  /** The ids of the copies that fail their checks. */
  unhealthyCopies(): Set<string> {
    const failing = [...this.#servers.values()].filter(({ checkedWell }) => !checkedWell)
    return new Set(failing.flatMap(({ address }) => address.copy?.id ?? []))
  }

  /** Replaces the set of upstreams. */
  set(
    table: RouteTable,
    listeners: readonly ListenerAddress[],
    { health, outliers }: Pick<Config, 'health' | 'outliers'>,
    tls: ReadonlyMap<string, UpstreamTls>,
  ): void {
    const groups = new Map<string, string[]>()
    for (const [index, route] of table.routes.entries()) {
      if (route.kind !== 'upstreams' || route.activeStandby) continue
      for (const { url } of route.items.flatMap((item) => item.upstreams)) {
        groups.set(url, [...(groups.get(url) ?? []), String(index)])
      }
    }
    const addresses = upstreamsOf(table, listeners)
    this.#terms = { addresses, groups, health, outliers, tls }
    this.#weights = weightsOf(table)
    const backends = backendsIn(table, listeners)
    const formers = formerNames(this.#backends, backends)
    this.#backends = backends
    this.#uses.set(backends)
    this.#names.keep(namesOf(table, listeners))
    this.#apply(this.#terms, formers)
    this.#inherited = undefined
    this.#timer ??= this.#schedule()
  }

  readonly reports: UpstreamReports = {
    'upstream-failed': ({ url, why }) => {
      this.#health.failed(url, why)
      const server = this.#servers.get(url)
      if (server !== undefined) this.#names.lookUpAgain(nameOf(server.address) ?? '')
    },
    'upstream-in-row': ({ url, rule, count }) => {
      const what = rule === '5xx' ? 'requests' : 'requests (502 to 504, or no response)'
      const why = `${count} ${what} failed in a row`
      this.#ejected(this.#outliers.failedInRow(url, why, this.#nowMs))
    },
    'upstream-recovered': ({ url }) => {
      this.#outliers.recovered(url, this.#nowMs)
      this.#settle(url)
    },
    queued: ({ shard, queued }) => this.#uses.setQueued(shard, queued),
    outcomes: ({ shard, outcomes }) => {
      for (const { url: id, requests, failed, inFlight } of outcomes) {
        const server = this.#servers.get(id)
        if (server === undefined) continue
        const state = this.#states.get(server.address.url)!
        state.requests += requests
        state.failed += failed
        server.requests += requests
        server.inFlight.set(shard, inFlight)
        this.#outliers.count(id, requests, failed)
      }
    },
  }

  /** Call when a shard has ended, so that its requests no longer count as in flight. */
  shardEnded(shard: number): void {
    for (const { inFlight } of this.#servers.values()) inFlight.delete(shard)
    this.#uses.setQueued(shard, new Map())
  }

  /**
   * Stops sending new clients to the upstream. Clients that are bound to it stay for `boundMs`. Undefined ends the
   * drain. Throws `ARIES_E_UPSTREAM_UNKNOWN`.
   */
  drain(url: string, boundMs: number | undefined): UpstreamInfo {
    const state = this.#states.get(url)
    if (state === undefined) {
      const words = `no route or listener has an upstream ${url}`
      throw new AriesError('ARIES_E_UPSTREAM_UNKNOWN', words)
    }
    state.drain(boundMs === undefined ? undefined : this.#nowMs + boundMs, this.#nowMs)
    const what = boundMs === undefined ? 'upstream is back in use' : 'upstream drains'
    this.#deps.log.info({ upstream: url, boundMs }, what)
    this.#deps.tellShards('drain', { url, boundMs })
    return this.#info(url, state)
  }

  list(): UpstreamInfo[] {
    return [...this.#states].map(([url, state]) => this.#info(url, state))
  }

  /** Where the servers of all upstreams listen, except for Unix sockets and copies. */
  servers(): { host: string; port: number }[] {
    return [...this.#servers.values()].flatMap(({ address: { host, ips, port, copy } }) =>
      port > 0 && !copy ? [{ host: ips?.[0] ?? host, port }] : [],
    )
  }

  weights(): readonly UpstreamWeight[] {
    return this.#weights
  }

  /** Notes for `aries status`: unhealthy upstreams, draining ones, and names that do not resolve. */
  notes(): string[] {
    const lines = this.list().flatMap(notesOf)
    const more = lines.length - NOTES_MAX
    if (more <= 0) return lines
    return [
      ...lines.slice(0, NOTES_MAX),
      `${more} more upstreams are out or draining; \`aries upstreams\` lists them`,
    ]
  }

  /** Ids of the unhealthy servers, see `serverId`. */
  unhealthy(): readonly string[] {
    if (this.#inherited) return this.#inherited.unhealthy
    return [...this.#servers].filter(([, { health }]) => health !== 'healthy').map(([id]) => id)
  }

  /** Ids of the servers that their checks have found down. */
  down(): readonly string[] {
    return (
      this.#inherited?.unhealthy ??
      [...this.#servers].flatMap(([id, { isDown }]) => (isDown ? id : []))
    )
  }

  /** Ids of the servers that wait for no first check. */
  checked(): readonly string[] {
    if (this.#inherited) return this.#inherited.checked
    return [...this.#servers].flatMap(([id, { isUnchecked }]) => (isUnchecked ? [] : id))
  }

  /** Resolves when the new servers have been checked, but after `FIRST_CHECKS_WAIT_MS` at the latest. */
  async awaitFirstChecks(): Promise<void> {
    const untilMs = performance.now() + FIRST_CHECKS_WAIT_MS
    while (
      performance.now() < untilMs &&
      [...this.#servers.values()].some(({ isUnchecked }) => isUnchecked)
    )
      await sleep(5)
  }

  draining(): InheritedStates['draining'] {
    if (this.#inherited) return this.#inherited.draining
    return [...this.#states].flatMap(([url, { boundUntilMs }]) =>
      boundUntilMs === undefined ? [] : [{ url, boundMs: Math.max(0, boundUntilMs - this.#nowMs) }],
    )
  }

  stop(): void {
    this.#timer?.cancel()
    this.#names.keep(new Set())
    this.#health.stop()
  }

  get #nowMs(): number {
    return this.#deps.world.clock.nowMs()
  }

  #namesChanged(): void {
    this.#deps.tellShards('names', { names: this.#names.found })
    if (this.#terms !== undefined) this.#apply(this.#terms)
  }

  /** Applies the configuration. Servers that stay keep their state. */
  #apply(
    { addresses, groups, health, outliers, tls }: Terms,
    formers: FormerNames = new Map(),
  ): void {
    const servers = serversOf(addresses, this.#names.found, this.copies)
    const before = this.#servers
    this.#servers = new Map(
      Array.from(servers, ([id, address]) => [
        id,
        Object.assign(
          before.get(id) ??
            this.#renamedServer(id, formerId(address, formers)) ??
            this.#firstServer(id, address, health),
          { address },
        ),
      ]),
    )
    const byBareUrl = Map.groupBy(this.#states.keys(), (url) => url.split('#')[0])
    const formerStates = (url: string): UpstreamState[] =>
      [formers.get(url) ?? byBareUrl.get(url.split('#')[0]) ?? []]
        .flat()
        .map((name) => this.#states.get(name)!)
    const ofUrls = Map.groupBy(this.#servers, ([, { address }]) => address.url)
    this.#states = new Map(
      addresses.map((address) => {
        const { url } = address
        const state = this.#states.get(url) ?? this.#first(url, formerStates(url))
        state.name = nameOf(address)
        state.servers = new Map(ofUrls.get(url))
        state.settle(this.#nowMs)
        return [url, state]
      }),
    )
    this.#outliers.set(
      new Map(
        Array.from(servers).flatMap(([id, { url, outliers: own, copy }]) => {
          const ofRoutes = groups.get(url)
          const rules = { ...outliers, ...own } as Config['outliers']
          return ofRoutes === undefined ? [] : [[id, { rules, groups: ofRoutes, node: copy?.node }]]
        }),
      ),
    )
    // After a handover, too, a server that may be a replica has to pass its first check.
    const unproven = [...this.#servers].flatMap(([id, { isUnchecked, address }]) =>
      isUnchecked || (isAsked(address) && !formers.has(address.url)) ? id : [],
    )
    const failed = [...this.#servers].flatMap(([id, { checkedWell }]) => (checkedWell ? [] : id))
    this.#health.set([...servers.values()], health, tls, failed, new Set(unproven))
    // A shard that has undone a reload takes known servers for new ones.
    this.#deps.tellShards('checked', { ids: this.checked() ?? [...servers.keys()] })
  }

  /** A server that is drained for maintenance is also drained for a backend that begins to use it. */
  #first(url: string, former: readonly UpstreamState[]): UpstreamState {
    const state = new UpstreamState(this.#nowMs)
    const drain = this.#inherited?.draining.find((each) => each.url === url)
    if (drain) state.boundUntilMs = this.#nowMs + drain.boundMs
    else if (former.every(({ boundUntilMs }) => boundUntilMs !== undefined))
      state.boundUntilMs = former[0]?.boundUntilMs
    if (state.boundUntilMs !== undefined) {
      this.#deps.tellShards('drain', { url, boundMs: state.boundUntilMs - this.#nowMs })
    }
    return state
  }

  #renamedServer(id: string, oldId: string): ServerState | undefined {
    const old = this.#servers.get(oldId)
    if (old === undefined) return undefined
    this.#outliers.copy(oldId, id)
    // The shards have renamed it already, so they may have missed a change.
    this.#deps.tellShards('health', { url: id, health: old.health })
    this.#deps.tellShards('server-down', { url: id, isDown: old.isDown })
    return { ...old, inFlight: new Map() }
  }

  #firstServer(id: string, address: UpstreamAddress, general: Config['health']): ServerState {
    const healthy = this.#inherited?.unhealthy.includes(id) !== true
    const why = healthy ? '' : 'unhealthy before the front restarted'
    const counts = { requests: 0, lastRequests: 0, inFlight: new Map() }
    const wasChecked = this.#inherited?.checked.includes(id)
    return {
      address,
      addedMs: this.#nowMs,
      checkedWell: healthy,
      isDown: !healthy,
      isUnchecked: !wasChecked && needsFirstCheck(address, general),
      health: healthy ? 'healthy' : 'unhealthy',
      why,
      ...counts,
    }
  }

  #info(url: string, state: UpstreamState): UpstreamInfo {
    const nowMs = this.#nowMs
    const outMs = [...state.servers.keys()].map((id) => this.#outliers.leftMs(id, nowMs))
    const info = {
      ...state.info(url, nowMs, outMs.length === 0 ? 0 : Math.min(...outMs)),
      backends: this.#uses.of(url, (other) => this.#states.get(other)!.canBeActive),
    }
    if (commandIn(url) !== undefined && state.servers.size === 0)
      return { ...info, why: 'no copy is ready' }
    const nameFault = this.#names.faultOf(state.name ?? '')
    if (nameFault === undefined) return info
    const why = state.servers.size === 0 ? notFound(nameFault) : info.why
    return { ...info, ...(why && { why }), nameFault }
  }

  #hadTraffic(id: string): boolean {
    const server = this.#servers.get(id)
    if (server === undefined) return false
    const had = server.requests !== server.lastRequests
    server.lastRequests = server.requests
    // Open connections have to be closed in time.
    return had || (inFlightOf(server) > 0 && this.#uses.closesWhenDown(server.address.url))
  }

  #checked(id: string, healthy: boolean, why: string): void {
    const server = this.#servers.get(id)
    if (server === undefined) return
    server.checkedWell = healthy
    if (!healthy) server.why = why
    this.#settle(id)
    if (healthy) this.#setDown(id, false)
  }

  #setDown(id: string, isDown: boolean): void {
    const server = this.#servers.get(id)
    if (server === undefined || server.isDown === isDown) return
    server.isDown = isDown
    this.#deps.tellShards('server-down', { url: id, isDown })
  }

  #ejected(ejection: Ejection | undefined): void {
    const server = ejection && this.#servers.get(ejection.url)
    if (ejection === undefined || server === undefined) return
    const until =
      this.#outliers.health(ejection.url) === 'ailing' ? ', or until it serves again' : ''
    server.why = `${ejection.why}; out for ${Math.round(ejection.ms / 1_000)} s${until}`
    this.#settle(ejection.url)
  }

  #settle(id: string): void {
    const server = this.#servers.get(id)
    if (server === undefined) return
    const health = server.checkedWell ? this.#outliers.health(id) : 'unhealthy'
    const before = server.health
    if (health === before) return
    server.health = health
    this.#deps.tellShards('health', { url: id, health })
    const healthy = health === 'healthy'
    if (!healthy && before !== 'healthy') return
    const { url } = server.address
    const address = placeOf(server.address)
    this.#states.get(url)?.settle(this.#nowMs)
    const why = healthy ? undefined : server.why
    this.#deps.log[healthy ? 'info' : 'warn'](
      { upstream: url, ...(address && { address }), healthy, why },
      'upstream health changed',
    )
  }

  #schedule(): TimerHandle {
    return this.#deps.world.clock.after(COMPARE_INTERVAL_MS, () => {
      for (const id of this.#outliers.restored(this.#nowMs)) this.#settle(id)
      for (const ejection of this.#outliers.compare(this.#nowMs)) this.#ejected(ejection)
      this.#tellLateChecks()
      this.#timer = this.#schedule()
    })
  }

  /** Told again and again, so that a restarted shard learns it, too. */
  #tellLateChecks(): void {
    const lateMs = this.#nowMs - FIRST_CHECKS_WAIT_MS
    const ids: string[] = []
    for (const [id, { isUnchecked, addedMs }] of this.#servers)
      if (isUnchecked && addedMs <= lateMs) ids.push(id)
    if (ids.length > 0) this.#deps.tellShards('check-late', { ids })
  }
}

function notesOf({ url, state, why, servers = [], nameFault }: UpstreamInfo): string[] {
  const unavailable = servers.filter((server) => server.state === 'out')
  const notes: string[] = []
  if (state !== 'in') notes.push(`upstream ${url} is ${state}${why ? `: ${why}` : ''}`)
  else if (unavailable.length > 0) {
    const [{ address, why: first } = { address: '', why: '' }] = unavailable
    notes.push(
      `upstream ${url}: ${unavailable.length} of ${servers.length} servers are out; ${address}: ${first}`,
    )
  }
  if (nameFault !== undefined && servers.length > 0) {
    notes.push(`upstream ${url}: ${notFound(nameFault)}; its last known address is used`)
  }
  return notes
}

function notFound(fault: string): string {
  return `its name is not found (${fault})`
}

function weightsOf({ routes }: RouteTable): UpstreamWeight[] {
  const written = Array.from(Map.groupBy(routes, positionOf).values(), ([first]) => first!)
  return written.flatMap((route) =>
    route.kind !== 'upstreams'
      ? []
      : route.items.flatMap(({ upstreams, weight, priority, drain }) =>
          upstreams.map(({ url }) => ({
            route: route.name,
            url,
            priority,
            weight: drain ? 0 : weight === undefined ? 1 : weight / upstreams.length,
          })),
        ),
  )
}
