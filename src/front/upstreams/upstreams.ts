/** The upstreams of one shard, with their health and its own requests in flight. */

import { isDeepStrictEqual } from 'node:util'
import { formatAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { UPSTREAMS_MAX } from '../../config/backends.ts'
import { Machine } from '../../placement/machine.ts'
import type { RequestChooser, TargetHealth } from '../../placement/request-chooser.ts'
import type { CopyWork } from '../../wire/copies.ts'
import { CopyUse } from '../copies/copy-use.ts'
import { Dismissals } from '../copies/dismissals.ts'
import { type KnownCopies, NO_COPIES } from '../copies/known-copies.ts'
import { ResponseSizes } from '../copies/response-sizes.ts'
import type { Meters, TargetMeter } from '../metrics/meters.ts'
import type { Target } from '../plan/target.ts'
import {
  lookupOf,
  type Names,
  nameOf,
  serverId,
  serversOf,
  type UpstreamAddress,
} from './addresses.ts'
import { type HealthSettings, hasDeepCheck, needsFirstCheck } from './check-settings.ts'
import { type FormerNames, formerId } from './former-names.ts'
import { HttpProxyForwarder } from './http-proxy.ts'
import { type FailureRule, type InRowLimits, Outcomes, type UpstreamOutcome } from './outliers.ts'
import { connectClear, TlsConnector, type UpstreamTls } from './upstream-tls.ts'

/** Slots for the servers of all upstreams, including removed ones that still have requests. */
export const UPSTREAM_SLOTS = 8_192
/** Least time between two reports that a server has recovered. */
const RECOVERY_REPORT_MS = 250

/** A request, tunnel or TCP connection that `closeWhenDown` can end. */
export interface ServerClient {
  readonly backendName: string | undefined
  cut(): void
}

/** One server of an upstream. Most upstreams have one. */
export class Upstream {
  address: UpstreamAddress
  readonly slot: number
  meter: TargetMeter
  health: TargetHealth = 'healthy'
  /** Its checks have confirmed that it is unhealthy. Unlike `health`, this is the same on all shards. */
  isDown = false
  /** It gets no client until its first check has ended. */
  isUnchecked = false
  /** Its first check takes so long that other clients no longer wait for the result. */
  isCheckLate = false
  /** `Upstreams.epoch` when it was added. */
  addedEpoch = 0
  /** It is ailing, its last request got no response or 502 to 504, and no check says that it serves others. */
  isUnresponsive = false
  /** Shared by all names of the server, because a reload may give it another. */
  clients = new Set<ServerClient>()
  /** Set for the copy of a command. */
  use: CopyUse | undefined
  /** When its recovery was last reported. */
  recoveredMs = Number.NEGATIVE_INFINITY
  /** `inFlight` at the last report. */
  reportedInFlight = 0
  /** Requests and connections of this shard to the server. */
  inFlight = 0
  /** When bound clients must leave, on the clock of `performance`. Undefined: it does not drain. */
  boundUntilMs: number | undefined
  readonly #log: Logger
  #target: Target
  #tls: UpstreamTls | undefined
  #isRetired = false
  #viaHttpProxy: { target: Target; forwarder: HttpProxyForwarder } | undefined

  constructor(deps: { log: Logger; meter: TargetMeter }, address: UpstreamAddress, slot: number) {
    this.#log = deps.log
    this.meter = deps.meter
    this.address = address
    this.slot = slot
    this.#target = targetOf(address, undefined, this.meter)
  }

  get id(): string {
    return serverId(this.address)
  }

  /** The same for all names of the server. */
  get endpoint(): string {
    const { socketPath, ips, host, port, copy } = this.address
    return copy?.id ?? socketPath ?? `${ips?.[0] ?? host} ${port}`
  }

  get healthy(): boolean {
    return this.health === 'healthy'
  }

  /** True while it takes no new clients. */
  get draining(): boolean {
    return this.boundUntilMs !== undefined
  }

  /** Whether it drains and bound clients must leave, too. */
  isDrained(nowMs: number): boolean {
    return this.boundUntilMs !== undefined && nowMs >= this.boundUntilMs
  }

  /** Applies limits and certificates, which a reload may have changed. */
  setAddress(address: UpstreamAddress, tls: UpstreamTls | undefined): void {
    const isSame = isDeepStrictEqual([address, tls], [this.address, this.#tls])
    this.address = address
    this.#tls = tls
    if (!isSame) this.#target = targetOf(address, tls, this.meter)
  }

  target(forwarder: 'aries' | 'http-proxy'): Target {
    return forwarder === 'aries' ? this.#target : this.#openHttpProxy().target
  }

  begin(): void {
    this.inFlight += 1
  }

  end(): void {
    this.inFlight -= 1
    if (this.#isRetired) this.retire()
  }

  /** Call when no route has the server any more. It closes when nothing is in flight. */
  retire(): void {
    this.#isRetired = true
    if (this.inFlight > 0) return
    this.#viaHttpProxy?.forwarder.close()
    this.#viaHttpProxy = undefined
  }

  #openHttpProxy(): { target: Target; forwarder: HttpProxyForwarder } {
    if (this.#viaHttpProxy === undefined) {
      const { scheme, host, port } = this.address
      const forwarder = new HttpProxyForwarder(
        { log: this.#log },
        { upstream: `${scheme}://${formatAddress(host, port)}`, lookup: this.#target.lookup },
      )
      const target: Target = {
        ...this.#target,
        poolKey: `http-proxy ${this.#target.poolKey}`,
        relay: undefined,
        connect: () => forwarder.connect(),
      }
      this.#viaHttpProxy = { target, forwarder }
    }
    return this.#viaHttpProxy
  }
}

/** With HTTP/1, each request needs a connection. With a PROXY header, `connectionsMax` is for each client. */
function hasConnectionPerRequest({ scheme, sendProxy }: UpstreamAddress): boolean {
  return scheme !== 'h2' && scheme !== 'h2c' && sendProxy === undefined
}

let connectors = 0

/** Returns the target for an upstream. `tls`: undefined for default verification. */
export function targetOf(address: UpstreamAddress, tls?: UpstreamTls, meter?: TargetMeter): Target {
  const { url, scheme, host, port, socketPath, ips, inFlightMax, connectionsMax, sendProxy, copy } =
    address
  const ip = ips?.[0]
  const poolKey =
    copy?.id ?? socketPath ?? (ip === undefined ? `${host}:${port}` : `${host}:${port} ${ip}`)
  const found = ips && { ip, lookup: lookupOf(ips) }
  const base = {
    id: url,
    poolKey,
    host,
    port,
    ...found,
    inFlightMax,
    connectionsMax,
    sendProxy,
    meter,
    needsLength: false,
    ...(copy && { node: copy.node }),
  }
  if (scheme === 'h2c') return { ...base, http2: (first) => connectClear(address, first) }
  if (copy?.relay) {
    const relay = {
      node: copy.node,
      host: copy.relay.host,
      port: copy.relay.port,
      sizes: new ResponseSizes(),
    }
    return { ...base, relay, connect: (first) => connectClear(address, first) }
  }
  if (scheme !== 'https' && scheme !== 'h2') return { ...base, ...(socketPath && { socketPath }) }
  const connector = new TlsConnector(address, tls)
  return {
    ...base,
    // Each target gets its own pool, because new certificates need new connections.
    poolKey: `${url} ${++connectors}`,
    secure: true,
    connect: (first) => connector.connect('http/1.1', first),
    ...(scheme === 'h2' && { http2: (first) => connector.connect('h2', first) }),
  }
}

interface UpstreamsDeps {
  readonly log: Logger
  readonly chooser: RequestChooser
  readonly meters: Meters
  /** Where all shards count their requests. Undefined: the front has only this shard. */
  readonly counts?: { cellOf(id: string): number } | undefined
  readonly capacities?: { set(slot: number, cell: number, capacity?: number): void }
  /** Called when too many consecutive requests to the upstream failed. */
  readonly onInRow: (url: string, rule: FailureRule, count: number) => void
  /** Called when an ailing upstream serves requests again. */
  readonly onRecovered: (url: string) => void
}

/** Each server of the routes and listeners once. A reload keeps the state of known servers. */
export class Upstreams {
  readonly #log: Logger
  readonly #chooser: RequestChooser
  readonly #meters: Meters
  readonly #counts: UpstreamsDeps['counts']
  readonly #capacities: UpstreamsDeps['capacities']
  readonly counted: Outcomes
  readonly dismissals = new Dismissals()
  #rules: InRowLimits = { consecutive5xx: 0, consecutiveGateway: 0 }
  #addresses: readonly UpstreamAddress[] = []
  #removed: readonly UpstreamAddress[] = []
  #health: HealthSettings | undefined
  /** Old name → new name, for the groups of the last configuration. */
  #renamed = new Map<string, string>()
  #tls: ReadonlyMap<string, UpstreamTls> = new Map()
  names: Names = new Map()
  #copies = NO_COPIES
  /** By the id of the copy. They outlive a route that is removed while it has responses. */
  #uses = new Map<string, CopyUse>()
  #machines = new Map<string, Machine>()
  /** By `serverId`. */
  #servers = new Map<string, Upstream>()
  #byUrl = new Map<string, readonly Upstream[]>()
  /** URL of a draining upstream → when its bound clients must leave. */
  readonly #drains = new Map<string, number>()
  /** Incremented when the set of servers changes. */
  epoch = 0
  readonly #bySlot: (Upstream | undefined)[] = []

  constructor(deps: UpstreamsDeps) {
    this.#log = deps.log
    this.#chooser = deps.chooser
    this.#meters = deps.meters
    this.#counts = deps.counts
    this.#capacities = deps.capacities
    this.counted = new Outcomes(UPSTREAM_SLOTS, {
      tooMany: (slot, rule, count) => {
        const upstream = this.#bySlot[slot]
        if (upstream !== undefined) deps.onInRow(upstream.id, rule, count)
      },
      recovered: (slot) => {
        const upstream = this.#bySlot[slot]
        const nowMs = performance.now()
        if (upstream === undefined || nowMs - upstream.recoveredMs < RECOVERY_REPORT_MS) return
        upstream.recoveredMs = nowMs
        deps.onRecovered(upstream.id)
      },
    })
  }

  /** Sets the defaults for routes without rules of their own. Applies from the next `set`. */
  setRules(rules: InRowLimits, health?: HealthSettings): void {
    this.#health = health
    this.#rules = rules
  }

  /** Returns the results of all servers whose counts changed since the last call. */
  outcomes(): UpstreamOutcome[] {
    const outcomes: UpstreamOutcome[] = []
    for (const [id, upstream] of this.#servers) {
      const { slot, inFlight, reportedInFlight } = upstream
      const taken = this.counted.take(slot)
      if (taken.requests === 0 && inFlight === reportedInFlight) continue
      upstream.reportedInFlight = inFlight
      outcomes.push({ url: id, ...taken, inFlight })
    }
    return outcomes
  }

  /** Replaces the upstreams; known ones keep their state, and those of `before` stay until `dropRemoved`. Throws `ARIES_E_CONFIG` if there are too many. */
  set(
    addresses: readonly UpstreamAddress[],
    tls: ReadonlyMap<string, UpstreamTls> = new Map(),
    before: readonly UpstreamAddress[] = [],
    formers: FormerNames = new Map(),
  ): void {
    if (addresses.length > UPSTREAMS_MAX) {
      throw new AriesError(
        'ARIES_E_CONFIG',
        `the front cannot have more than ${UPSTREAMS_MAX} upstreams; divide them among several fronts`,
      )
    }
    const urls = new Set(addresses.map(({ url }) => url))
    this.#renamed = new Map()
    for (const [url, former] of formers) {
      if (!urls.has(former) && !this.#renamed.has(former)) this.#renamed.set(former, url)
      const untilMs = this.#drains.get(former)
      if (untilMs !== undefined) this.#drains.set(url, untilMs)
    }
    this.#addresses = addresses
    this.#removed = before.filter(({ url }) => !urls.has(url) && !this.#renamed.has(url))
    this.#tls = tls
    this.#renew(formers)
  }

  dropRemoved(): void {
    if (this.#removed.length === 0) return
    for (const { url } of this.#removed) {
      for (const upstream of this.of(url)) {
        this.#retire(upstream)
        this.#servers.delete(upstream.id)
      }
      this.#forget(url)
    }
    this.#removed = []
    this.epoch += 1
    this.#chooser.healthEpoch += 1
  }

  #retire(upstream: Upstream): void {
    upstream.retire()
    this.#bySlot[upstream.slot] = undefined
  }

  #forget(url: string): void {
    this.#meters.forgetTarget(url)
    this.#drains.delete(url)
    this.#byUrl.delete(url)
  }

  /** Applies new DNS results. Requests to a server that is gone may finish. */
  setNames(names: Names): void {
    this.names = names
    this.#renew()
  }

  /** The WebSockets of a copy that is gone are closed, because its machine may never end them. */
  setCopies(copies: KnownCopies): void {
    const before = this.#uses
    const ids = [...copies.servers.values()].flat().map(({ copy }) => copy.id)
    this.#uses = new Map(ids.map((id) => [id, before.get(id) ?? new CopyUse()]))
    this.#copies = copies
    this.#renew()
    for (const [id, use] of before) if (!this.#uses.has(id)) use.dismissAll()
  }

  /** Counts the work at these copies. `onClosing`: gets each of them that takes no more requests. */
  takeWork(ids: readonly string[], onClosing: (id: string) => void): Record<string, CopyWork> {
    this.#dismissClosing()
    const work: Record<string, CopyWork> = {}
    for (const { copy } of [...this.#copies.servers.values()].flat()) {
      // A renamed command has its copy under both names.
      if (!ids.includes(copy.id) || copy.id in work) continue
      const use = this.#uses.get(copy.id)!
      if (copy.isClosing) onClosing(copy.id)
      work[copy.id] = use.take()
    }
    return work
  }

  #dismissClosing(): void {
    const spread: CopyUse[] = []
    for (const servers of this.#copies.servers.values()) {
      const closing = servers.flatMap(({ copy }) =>
        copy.isClosing ? this.#uses.get(copy.id)! : [],
      )
      // Without another copy, all requests wait until these have ended.
      if (closing.length === servers.length) for (const use of closing) use.dismissAll()
      else spread.push(...closing)
    }
    this.dismissals.step(spread, this.#uses.values(), performance.now())
  }

  /** Whether the command has no copy now, but will soon have one. */
  awaitsCopy(url: string): boolean {
    return this.#copies.awaited.includes(url)
  }

  /** Recomputes the servers. Known ones keep their state. */
  #renew(formers: FormerNames = new Map()): void {
    const addresses = [...this.#addresses, ...this.#removed]
    const wanted = serversOf(addresses, this.names, this.#copies)
    const before = this.#servers
    const ancestors = this.#rename(wanted, formers)
    for (const [id, upstream] of before) if (!wanted.has(id)) this.#retire(upstream)
    this.#servers = new Map(
      Array.from(wanted, ([id, address]) => [id, before.get(id) ?? this.#open(address)]),
    )
    for (const [id, { health, isDown, isUnchecked, addedEpoch }] of ancestors) {
      Object.assign(this.#servers.get(id)!, { isDown, isUnchecked, addedEpoch })
      this.setHealth(id, health)
    }
    for (const id of before.keys()) if (wanted.has(id)) this.#counts?.cellOf(id)
    for (const [id, address] of wanted) {
      const upstream = this.#servers.get(id)!
      if (this.#counts) this.#chooser.loads.setCell(upstream.slot, this.#counts.cellOf(id))
      const cell = this.#chooser.loads.cells[upstream.slot]!
      this.#capacities?.set(upstream.slot, cell, address.capacity)
      upstream.setAddress(address, this.#tls.get(address.url))
      upstream.use = address.copy && this.#uses.get(address.copy.id)
      const connectionsMax = hasConnectionPerRequest(address) ? address.connectionsMax : undefined
      this.#chooser.setMax(upstream.slot, { ...address, connectionsMax })
      const { consecutive5xx, consecutiveGateway } = this.#rules
      this.counted.setLimits(upstream.slot, {
        consecutive5xx: address.outliers?.consecutive5xx ?? consecutive5xx,
        consecutiveGateway: address.outliers?.consecutiveGateway ?? consecutiveGateway,
      })
    }
    for (const same of Map.groupBy(
      [...before.values(), ...this.#servers.values()],
      ({ endpoint }) => endpoint,
    ).values()) {
      for (const upstream of same) upstream.clients = same[0]!.clients
    }
    this.#renewMachines()
    const found = Map.groupBy(this.#servers.values(), ({ address }) => address.url)
    const urls = new Map(addresses.map(({ url }) => [url, found.get(url) ?? []]))
    for (const url of this.#byUrl.keys()) if (!urls.has(url)) this.#forget(url)
    this.#byUrl = urls
    this.epoch += 1
    this.#chooser.healthEpoch += 1
    // At startup all servers are new, so none needs a slow start.
    if (before.size === 0) return
    for (const [id, { slot }] of this.#servers) if (!before.has(id)) this.#chooser.renew(slot)
  }

  /** Code on trial may fail where the old code works, so its copies are judged apart. */
  #renewMachines(): void {
    const before = this.#machines
    this.#machines = new Map()
    const byMachine = Map.groupBy(this.#servers.values(), ({ address: { url, copy } }) =>
      copy ? `${url} ${copy.node} ${copy.isNew}` : undefined,
    )
    for (const [name, servers] of byMachine) {
      const slots = servers.map(({ slot }) => slot)
      const machine = name === undefined ? undefined : (before.get(name) ?? new Machine())
      for (const slot of slots) this.#chooser.setMachine(slot, machine)
      if (machine) this.#machines.set(name!, Object.assign(machine, { slots }))
    }
    for (const [name, [first]] of byMachine) {
      const { url, copy } = first!.address
      if (name !== undefined)
        this.#machines.get(name)!.home = copy!.relay ? this.#homeOf(url) : undefined
    }
  }

  /** The copies of a command on this machine. Undefined during a trial, which needs requests at every machine. */
  #homeOf(url: string): Machine | undefined {
    const copies = this.#copies.servers.get(url)?.map(({ copy }) => copy) ?? []
    if (copies.some(({ isNew }) => isNew)) return undefined
    const own = copies.find(({ relay, weight, isClosing }) => !relay && weight > 0 && !isClosing)
    return own && this.#machines.get(`${url} ${own.node} false`)
  }

  /** A renamed server keeps its slot, so that its requests still count for its limits. Returns the former server of each new id. */
  #rename(
    wanted: ReadonlyMap<string, UpstreamAddress>,
    formers: FormerNames,
  ): Map<string, Upstream> {
    const ancestors = new Map<string, Upstream>()
    for (const [id, address] of wanted) {
      const old = !this.#servers.has(id) && this.#servers.get(formerId(address, formers))
      if (old) ancestors.set(id, old)
    }
    for (const [id, upstream] of ancestors) {
      const { url } = wanted.get(id)!
      if (this.#renamed.get(upstream.address.url) !== url) continue
      this.#servers.delete(upstream.id)
      this.#servers.set(id, upstream)
      upstream.meter = this.#meters.target(url)
      upstream.reportedInFlight = 0
    }
    return ancestors
  }

  /** The servers of an upstream. None while its name does not resolve, and after it was removed. */
  of(url: string): readonly Upstream[] {
    return this.#byUrl.get(this.#renamed.get(url) ?? url) ?? []
  }

  /** Whether the name of an upstream is still looked up for the first time. */
  isLookedUp(address: UpstreamAddress): boolean {
    const name = nameOf(address)
    return name !== undefined && !this.names.has(name)
  }

  bySlot(slot: number): Upstream | undefined {
    return this.#bySlot[slot]
  }

  /** `boundMs`: how long bound clients may stay; undefined to end the drain. */
  setDrain(url: string, boundMs: number | undefined): void {
    const upstreams = this.#byUrl.get(url)
    if (upstreams === undefined) return
    const untilMs = boundMs === undefined ? undefined : performance.now() + boundMs
    if (untilMs === undefined) this.#drains.delete(url)
    else this.#drains.set(url, untilMs)
    for (const upstream of upstreams) upstream.boundUntilMs = untilMs
    this.#chooser.healthEpoch += 1
  }

  /** `id`: see `serverId`. */
  setHealth(id: string, health: TargetHealth): void {
    const upstream = this.#servers.get(id)
    if (upstream === undefined || upstream.health === health) return
    upstream.health = health
    upstream.isUnresponsive = false
    this.#chooser.setHealth(upstream.slot, health)
    this.counted.awaitRecovery(upstream.slot, health === 'ailing')
    if (health !== 'healthy') return
    this.#chooser.renew(upstream.slot)
    this.counted.forgive(upstream.slot)
  }

  /** `status`: of its last request; 0: it got no response. */
  onAilingResponse(upstream: Upstream, status: number): void {
    const hasFailed = status === 0 || (status >= 502 && status <= 504)
    const isUnresponsive = hasFailed && !this.hasDeepCheck(upstream)
    if (upstream.isUnresponsive !== isUnresponsive) this.#chooser.healthEpoch += 1
    upstream.isUnresponsive = isUnresponsive
  }

  hasDeepCheck({ address }: Upstream): boolean {
    return this.#health !== undefined && hasDeepCheck(address, this.#health)
  }

  /** Returns whether one of them was unchecked. */
  setChecked(ids: Iterable<string>): boolean {
    const before = this.#chooser.healthEpoch
    for (const id of ids) {
      const upstream = this.#servers.get(id)
      if (upstream?.isUnchecked !== true) continue
      upstream.isUnchecked = false
      this.#chooser.healthEpoch += 1
    }
    return this.#chooser.healthEpoch !== before
  }

  /** Returns whether that is news for one of them. */
  setCheckLate(ids: readonly string[]): boolean {
    const news = ids
      .flatMap((id) => this.#servers.get(id) ?? [])
      .filter((each) => !each.isCheckLate)
    for (const upstream of news) upstream.isCheckLate = true
    if (news.length > 0) this.#chooser.healthEpoch += 1
    return news.length > 0
  }

  setDown(id: string, isDown: boolean): void {
    const upstream = this.#servers.get(id)
    if (upstream === undefined || upstream.isDown === isDown) return
    upstream.isDown = isDown
    this.#chooser.healthEpoch += 1
  }

  close(): void {
    this.set([])
  }

  #open(address: UpstreamAddress): Upstream {
    const slot = this.#freeSlot()
    this.#chooser.setHealth(slot, 'healthy')
    this.counted.renew(slot)
    const meter = this.#meters.target(address.url)
    const upstream = new Upstream({ log: this.#log, meter }, address, slot)
    upstream.boundUntilMs = this.#drains.get(address.url)
    upstream.isUnchecked = this.#health !== undefined && needsFirstCheck(address, this.#health)
    upstream.addedEpoch = this.epoch
    this.#bySlot[slot] = upstream
    return upstream
  }

  /** Returns a slot with nothing in flight, or else one of a removed upstream that still has requests. */
  #freeSlot(): number {
    let left: number | undefined
    for (let slot = 0; slot < UPSTREAM_SLOTS; slot++) {
      if (this.#bySlot[slot] !== undefined) continue
      if (!this.#chooser.isUsed(slot)) return slot
      left ??= slot
    }
    // Defined, because there are more slots than upstreams.
    return left!
  }
}
