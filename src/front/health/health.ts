/**
 * Active health checks of the upstreams. They run in the main thread of the front, once for all shards,
 * and send changes to the shards. A shard that cannot connect reports it at once (`failed`). The upstream
 * is then unhealthy until a check that began later passes.
 */
import type { Socket } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import type { buildConnector } from 'undici'
import { formatAddress } from '../../base/address.ts'
import { LateAgent } from '../../base/late-agent.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import { checkTlsKey } from '../../config/backends.ts'
import { ownProxyHeader } from '../../net/proxy-protocol.ts'
import { isAsked, serverId, type UpstreamAddress } from '../upstreams/addresses.ts'
import { type HealthSettings, isHttp2, settingsOf } from '../upstreams/check-settings.ts'
import {
  connectClear,
  type First,
  TlsConnector,
  type UpstreamTls,
} from '../upstreams/upstream-tls.ts'
import { HEALTH_HEADERS, HEALTH_PATH, healthFault, healthQuestion } from './grpc-health.ts'
import { http1Fault, responseFault } from './http-check.ts'
import { relayFault, tcpFault } from './tcp-check.ts'

type Connector = buildConnector.connector

/** Closes connections that outlive the timeout of their check. */
const CONNECT_TIMEOUT_MS = 10_000

const INTERVAL_MS = 1_000
/** Checks that start together. A thousand at once would make each other time out. */
const BATCH_SIZE = 16
/** Longest time between two batches of first checks, for which clients may be waiting. */
const BATCH_PAUSE_MS = 8
/**
 * A server that refuses connections is most likely restarting, and checks cannot disturb it. So the first of them come
 * more often, unless the operator has chosen an interval.
 */
export const REFUSED_INTERVAL_MS = 200
const REFUSED_CHECKS_MAX = 150

/** `id`: that of a server, see `serverId`. */
interface HealthDeps {
  readonly world: World
  /** Called when the health changed. `why`: the reason in words if the server is unhealthy. */
  readonly onChange: (id: string, healthy: boolean, why: string) => void
  /** Called when a check confirms that the server is unhealthy, or at once if it has no checks. */
  readonly onDown?: (id: string) => void
  /** Called after the first check of a server, when its result has been reported. */
  readonly onFirstCheck?: (id: string) => void
  readonly onPassed: (id: string) => void
  /** Whether the server had requests since the last call. */
  readonly hadTraffic: (id: string) => boolean
}

interface CheckedServer {
  readonly id: string
  /** Where the check goes. */
  address: UpstreamAddress
  readonly tls: UpstreamTls | undefined
  /** Only for HTTP/2. */
  readonly dispatcher: LateAgent | undefined
  /** For other checks with TLS. */
  connector?: TlsConnector
  settings: HealthSettings
  healthy: boolean
  /** Consecutive checks that contradict `healthy`. */
  contradictions: number
  /** Failures that shards have reported. Checks that began before the last one do not count. */
  failures: number
  /** Refused connections in a row. */
  refusals: number
  /** Intervals in a row in which the server was healthy and had no client. */
  idleIntervals: number
  timer: TimerHandle | undefined
  /** Added to the next pause, to spread the checks over their interval. */
  offsetMs: number
  isFirst: boolean
}

export class HealthChecks {
  readonly #deps: HealthDeps
  readonly #checked = new Map<string, CheckedServer>()
  readonly #sockets = new Set<Socket>()

  constructor(deps: HealthDeps) {
    this.#deps = deps
  }

  /** Replaces the checked servers. A new one counts as healthy unless it is in `unhealthy`. One failure is enough for those in `unproven`. */
  set(
    addresses: readonly UpstreamAddress[],
    settings: HealthSettings,
    tls: ReadonlyMap<string, UpstreamTls> = new Map(),
    unhealthy: readonly string[] = [],
    unproven: ReadonlySet<string> = new Set(),
  ): void {
    const wanted = new Map(addresses.map((address) => [serverId(address), address]))
    const failedServers = new Set<string>()
    for (const [id, checked] of this.#checked) {
      const now = wanted.get(id)
      const isAlike =
        now !== undefined &&
        connectsAlike(checkAddress(now, settingsOf(now, settings)), checked.address)
      if (isAlike && isDeepStrictEqual(checked.tls, tlsOf(now, tls))) continue
      // The connection settings have changed: restart the checks, but keep the health until they have a result.
      if (!checked.healthy) failedServers.add(id)
      this.#forget(id, checked)
    }
    const added: CheckedServer[] = []
    for (const [id, server] of wanted) {
      const own = settingsOf(server, settings)
      const address = checkAddress(server, own)
      const known = this.#checked.get(id)
      if (known !== undefined) {
        known.address = address
        known.settings = own
        continue
      }
      const terms = tlsOf(server, tls)
      const healthy = !failedServers.has(id) && !unhealthy.includes(id)
      const checked: CheckedServer = {
        id,
        address,
        tls: terms,
        dispatcher: dispatcherOf(address, terms),
        settings: own,
        healthy,
        contradictions: unproven.has(id) && healthy ? own.fall - 1 : 0,
        failures: 0,
        refusals: 0,
        idleIntervals: 0,
        timer: undefined,
        offsetMs: 0,
        isFirst: true,
      }
      this.#checked.set(id, checked)
      added.push(checked)
    }
    for (const [i, checked] of added.entries()) {
      const batch = Math.floor(i / BATCH_SIZE)
      const phaseMs =
        ((checked.settings.intervalMs ?? INTERVAL_MS) * batch * BATCH_SIZE) / added.length
      const delayMs = Math.min(phaseMs, batch * BATCH_PAUSE_MS)
      checked.offsetMs = phaseMs - delayMs
      if (batch === 0) void this.#check(checked)
      else checked.timer = this.#deps.world.clock.after(delayMs, () => void this.#check(checked))
    }
  }

  /** A shard could not connect to the server for a request. */
  failed(id: string, why = 'no connection could be made'): void {
    const checked = this.#checked.get(id)
    if (checked === undefined) return
    checked.failures += 1
    checked.contradictions = 0
    const isChecked = checked.settings.kind !== 'none'
    const isRestarting = checked.healthy && isChecked && isRefusal(why)
    if (isRestarting) checked.refusals = 1
    const needsVerdict = checked.healthy && isChecked && checked.address.failsOver
    if (checked.healthy) this.#decide(checked, false, why)
    if (!isChecked) this.#deps.onDown?.(id)
    // Without checks, the server is out for one whole interval.
    if (!isChecked || isRestarting) this.#pause(checked)
    // Clients may be waiting for the standby.
    if (needsVerdict) void this.#check(checked)
  }

  stop(): void {
    for (const [id, checked] of this.#checked) this.#forget(id, checked)
    for (const socket of this.#sockets) socket.destroy(new Error('the front is stopping'))
  }

  #forget(id: string, { timer, dispatcher }: CheckedServer): void {
    timer?.cancel()
    this.#checked.delete(id)
    void dispatcher?.destroy()
  }

  async #check(checked: CheckedServer): Promise<void> {
    const { id, failures } = checked
    const fault = await this.#faultOf(checked)
    if (this.#checked.get(id) !== checked) return
    checked.refusals = isRefusal(fault) ? checked.refusals + 1 : 0
    if (checked.failures === failures) this.#count(checked, fault)
    if (fault !== undefined && !checked.healthy) this.#deps.onDown?.(id)
    if (checked.isFirst) this.#deps.onFirstCheck?.(id)
    checked.isFirst = false
    this.#pause(checked)
  }

  #pause(checked: CheckedServer): void {
    const { id, settings, healthy, contradictions, refusals } = checked
    const isRefusing = !healthy && refusals > 0 && refusals <= REFUSED_CHECKS_MAX
    const { intervalMs = isRefusing ? REFUSED_INTERVAL_MS : INTERVAL_MS, jitter } = settings
    const { idleIntervalMs = intervalMs } = settings
    const { clock, random } = this.#deps.world
    const isBusy = this.#deps.hadTraffic(id) || !healthy || contradictions > 0
    checked.idleIntervals = isBusy ? 0 : checked.idleIntervals + 1
    const ms = (isBusy ? intervalMs : idleIntervalMs) * (1 + jitter * (2 * random.next() - 1))
    checked.timer?.cancel()
    checked.timer = clock.after(ms + checked.offsetMs, () => {
      if (isSpared(checked)) this.#pause(checked)
      else void this.#check(checked)
    })
    checked.offsetMs = 0
  }

  async #faultOf(checked: CheckedServer): Promise<string | undefined> {
    const { address, settings } = checked
    if (settings.kind === 'none') return undefined
    if (isLeftToNode(checked)) return relayFault(address.copy?.relay, settings.timeoutMs)
    if (settings.kind === 'tcp') return tcpFault(this.#connect(checked), settings)
    if (isHttp2(address)) return this.#http2Fault(checked)
    const url = URL.parse(settings.path ?? '/', originOf(address))
    if (url === null) return 'health check failed (ERR_INVALID_URL)'
    return http1Fault(this.#connect(checked, 'http/1.1'), url, settings)
  }

  #connect(checked: CheckedServer, protocol?: 'http/1.1'): Socket {
    const { address, tls } = checked
    const first = proxyHeaderOf(address)
    if (isSecure(address)) checked.connector ??= new TlsConnector(address, tls)
    const socket: Socket =
      checked.connector?.connect(protocol, first) ?? connectClear(address, first)
    this.#sockets.add(socket)
    return socket.on('error', () => {}).once('close', () => this.#sockets.delete(socket))
  }

  async #http2Fault({ address, settings, dispatcher }: CheckedServer): Promise<string | undefined> {
    const { kind, service = '', host, timeoutMs } = settings
    const isGrpc = kind === 'grpc'
    const { path = '/' } = isGrpc ? { path: HEALTH_PATH } : settings
    try {
      const { origin, pathname, search } = new URL(path, originOf(address))
      const headers = { 'user-agent': 'aries-health', ...(host && { host }) }
      const response = await dispatcher!.request({
        origin,
        path: `${pathname}${search}`,
        ...(isGrpc ? { method: 'POST', body: healthQuestion(service) } : { method: 'GET' }),
        headers: { ...headers, ...(isGrpc && HEALTH_HEADERS) },
        signal: AbortSignal.timeout(timeoutMs),
      })
      const { statusCode, body } = response
      if (isGrpc && statusCode === 200) {
        const message = Buffer.from(await body.arrayBuffer())
        return healthFault(response, response.trailers, message)
      }
      return await responseFault(
        statusCode,
        body,
        isGrpc ? { ...settings, expect: ['200'] } : settings,
      )
    } catch (thrown) {
      const { name, code } = thrown as NodeJS.ErrnoException
      return name === 'TimeoutError'
        ? `health check timed out after ${timeoutMs} ms`
        : `health check failed (${code ?? name})`
    }
  }

  #count(checked: CheckedServer, fault: string | undefined): void {
    const passed = fault === undefined
    if (passed && checked.settings.kind !== 'none') this.#deps.onPassed(checked.id)
    if (passed === checked.healthy) {
      checked.contradictions = 0
      return
    }
    checked.contradictions += 1
    const { rise, fall } = checked.settings
    if (checked.contradictions >= (passed ? rise : fall)) this.#decide(checked, passed, fault ?? '')
  }

  #decide(checked: CheckedServer, healthy: boolean, why: string): void {
    checked.healthy = healthy
    checked.contradictions = 0
    this.#deps.onChange(checked.id, healthy, why)
  }
}

function isRefusal(fault: string | undefined): boolean {
  return fault?.includes('ECONNREFUSED') === true
}

/**
 * MySQL blocks an address after 100 connections in a row without a login. So while the server of a TCP listener gets
 * no client, a check that only connects is made after 1, 4, 16, 64… intervals.
 */
function isSpared({ address, settings, healthy, idleIntervals }: CheckedServer): boolean {
  const onlyConnects = address.scheme === 'tcp' && settings.send === undefined && !isAsked(address)
  if (!onlyConnects || !healthy || settings.idleIntervalMs !== undefined) return false
  return idleIntervals > 0 && Math.log2(idleIntervals) % 2 !== 0
}

/**
 * The node finds out whether a healthy copy still listens, so only the way to it is checked. A serial server may let only
 * a few connections wait, and checks would take those places during a long request.
 */
function isLeftToNode({ address, settings, healthy, isFirst, contradictions }: CheckedServer) {
  const onlyConnects = settings.kind === 'tcp' && settings.send === undefined && !isAsked(address)
  return address.copy !== undefined && onlyConnects && healthy && !isFirst && contradictions === 0
}

/** Another port belongs to another program, which expects no PROXY header, and need not speak HTTP/2. */
function checkAddress(
  server: UpstreamAddress,
  { kind, send, expectText }: HealthSettings,
): UpstreamAddress {
  const { port, tls } = server.health ?? {}
  const onlyConnects = kind === 'tcp' && (send ?? expectText) === undefined
  const usesTls = tls === undefined ? isSecure(server) && !onlyConnects : tls !== false
  const usesHttp2 = kind === 'grpc' || (port === undefined && isHttp2(server))
  const plain = usesHttp2 ? 'h2c' : server.scheme === 'tcp' ? 'tcp' : 'http'
  const scheme = usesTls ? (usesHttp2 ? 'h2' : 'https') : plain
  return { ...server, scheme, ...(port !== undefined && { port, sendProxy: undefined }) }
}

function tlsOf(
  { url }: UpstreamAddress,
  all: ReadonlyMap<string, UpstreamTls>,
): UpstreamTls | undefined {
  return all.get(checkTlsKey(url)) ?? all.get(url)
}

function connectsAlike(a: UpstreamAddress, b: UpstreamAddress): boolean {
  const isSameWay = isDeepStrictEqual([a.copy?.id, a.copy?.relay], [b.copy?.id, b.copy?.relay])
  return a.sendProxy === b.sendProxy && a.port === b.port && a.scheme === b.scheme && isSameWay
}

function proxyHeaderOf({ sendProxy }: UpstreamAddress): First | undefined {
  return sendProxy && ((socket) => ownProxyHeader(sendProxy, socket))
}

function originOf(address: UpstreamAddress): string {
  const { host, port } = address
  return `${isSecure(address) ? 'https' : 'http'}://${formatAddress(host, port)}`
}

function isSecure({ scheme }: UpstreamAddress): boolean {
  return scheme === 'https' || scheme === 'h2'
}

/** An agent that connects as requests do. Undefined without HTTP/2. */
function dispatcherOf(address: UpstreamAddress, tls?: UpstreamTls): LateAgent | undefined {
  if (!isHttp2(address)) return undefined
  const first = proxyHeaderOf(address)
  const secure = isSecure(address) ? new TlsConnector(address, tls) : undefined
  const connect: Connector = (_, done) => {
    const socket = secure?.connect('h2', first) ?? connectClear(address, first)
    const failed = (error: Error): void => done(error, null)
    socket.once('error', failed)
    socket.setTimeout(CONNECT_TIMEOUT_MS, () => socket.destroy(new Error('no connection')))
    socket.once('encrypted' in socket ? 'secureConnect' : 'connect', () => {
      socket.off('error', failed).setTimeout(0)
      // undici chooses the protocol by this property, which the handshake with a relay overwrites.
      if (!secure) Object.assign(socket, { alpnProtocol: 'h2' })
      done(null, socket)
    })
  }
  return new LateAgent({ allowH2: true, connect })
}
