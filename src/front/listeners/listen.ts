/** Parses the addresses of listeners, and checks whether they are free. */
import { lookup } from 'node:dns/promises'
import { createServer, isIP, isIPv4, type Server } from 'node:net'
import { type Address, isWildcard, plainHost, unixPath } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { listenOn } from '../../base/listen.ts'
import { randomInt, realWorld } from '../../base/world.ts'
import { moduleName } from '../../config/module-name.ts'
import type { Listener } from '../../config/schema.ts'
import { type CompiledBackend, compileBackend } from '../upstreams/addresses.ts'
import type { TlsTerms } from './certificates.ts'
import { checkPath, listenAtPath } from './unix-socket.ts'

/** Elsewhere, as on macOS, libuv refuses `reusePort`: the system would give all clients to one of the sockets. */
export const HAS_REUSE_PORT = ['linux', 'android', 'freebsd', 'sunos', 'aix'].includes(
  process.platform,
)

export interface ListenerAddress {
  /** As in the configuration, e.g. `127.0.0.1:8080`. Messages use it as the name. */
  readonly name: string
  /** For a Unix socket, its path. */
  readonly host: string
  readonly port: number
  /** At `[::]`: it leaves the IPv4 clients to another listener. */
  readonly ipv6Only?: boolean
  /** Permissions of a Unix socket. Undefined: it is not a Unix socket. */
  readonly unixMode: number | undefined
  /** Proxies whose PROXY header is trusted. */
  readonly proxies: ProxySettings | undefined
  /** The servers behind a TCP listener, by the server name that a TLS client sends. */
  readonly sni: readonly SniRule[] | undefined
  /** With `sni`: time after which a silent client goes to `upstreams`. */
  readonly helloWaitMs?: number | undefined
  /** Its `name` in the configuration. */
  readonly label?: string | undefined
  /** The clients that a TCP listener accepts. */
  readonly allow?: string[] | undefined
  readonly deny?: string[] | undefined
  /** Servers behind a TCP listener; undefined: it is another kind of listener. */
  readonly upstreams: CompiledBackend | undefined
  /** The worker behind a TCP listener. */
  readonly worker: WorkerListener | undefined
  /** Undefined: connections are not encrypted. */
  readonly tls: TlsTerms | undefined
  /** Clients use TLS, which a balancer before the listener ends. */
  readonly isHttps?: boolean
  /** Whether HTTP/2 is supported: with TLS by ALPN, without TLS by prior knowledge. */
  readonly http2: boolean
}

export type ProxySettings = NonNullable<Listener['proxyProtocol']>

/** The servers for TLS clients that send one of `names`. */
export interface SniRule {
  readonly names: readonly string[]
  /** The client must offer one of these. Undefined: any. */
  readonly alpn: readonly string[] | undefined
  readonly upstreams: CompiledBackend
}

/** The worker for raw connections. */
export interface WorkerListener {
  readonly class: string
  /** With `:address` for the client's address and `:port` for the listener's port. */
  readonly key: string
}

/** Part of the identity of a listener: one with the same address and another protocol is a new listener. */
export function protocolOf({
  upstreams,
  worker,
}: Pick<ListenerAddress, 'upstreams' | 'worker'>): 'http' | 'tcp' {
  return upstreams === undefined && worker === undefined ? 'http' : 'tcp'
}

/** Identifies a listener across changes and processes. A TCP listener may get other upstreams. */
export function listenerKey(
  address: Pick<ListenerAddress, 'name' | 'upstreams' | 'worker'>,
): string {
  return `${protocolOf(address)} ${address.name}`
}

/**
 * Throws `ARIES_E_CONFIG` unless the address is a Unix socket or `host:port` (port 0: any free
 * port). `Certificates` adds the TLS terms.
 */
export function parseListener(listener: Listener): ListenerAddress {
  const name = 'http' in listener ? listener.http : listener.tcp
  const path = unixPath(name)
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(name)
  const port = path === undefined ? Number(match?.[3]) : 0
  if (path === undefined && (match === null || port > 65_535)) {
    throw new AriesError('ARIES_E_CONFIG', `the address of the listener "${name}" is not host:port`)
  }
  const upstreams = 'upstreams' in listener ? compileBackend(listener, 'tcp', name) : undefined
  const worker =
    'worker' in listener ? { class: moduleName(listener.worker), key: listener.key } : undefined
  const http2 = 'http' in listener && (listener.http2 ?? listener.tls !== undefined)
  const sni =
    'sni' in listener
      ? listener.sni.map((rule) => ({
          names: rule.names,
          alpn: rule.alpn,
          upstreams: compileBackend(rule, 'tcp', `${name} ${rule.names[0]}`),
        }))
      : undefined
  return {
    name,
    host: path ?? (match?.[1] ?? match?.[2])!,
    port,
    unixMode: path === undefined ? undefined : Number.parseInt(listener.mode ?? '660', 8),
    proxies: listener.proxyProtocol,
    sni,
    helloWaitMs: 'sni' in listener ? listener.helloWaitMs : undefined,
    label: listener.name,
    ...('tcp' in listener && { allow: listener.allow, deny: listener.deny }),
    upstreams,
    worker,
    tls: undefined,
    isHttps: 'http' in listener && listener.scheme === 'https',
    http2,
  }
}

export function backendsOfListener({ upstreams, sni = [] }: ListenerAddress): CompiledBackend[] {
  return upstreams === undefined ? [] : [upstreams, ...sni.map((rule) => rule.upstreams)]
}

/** Listens, or throws `ARIES_E_PORT_IN_USE` or `ARIES_E_CONFIG` with the listener's name. */
export function listen(
  server: Server,
  address: Pick<ListenerAddress, 'host' | 'port' | 'unixMode'>,
  reusePort: boolean,
  ipv6Only = false,
): Promise<void> {
  const { host, port, unixMode } = address
  if (unixMode !== undefined) return listenAtPath(server, host, unixMode)
  return listenOn(server, { host, port, reusePort, ipv6Only, backlog: 1_024 }, 'listener')
}

/** Whether the listener is at `[::]`. The system gives it the IPv4 clients, too, unless an IPv4 socket shares its port. */
export function isDualStack({ host }: Address): boolean {
  return plainHost(host) === '::'
}

function covers(dual: Address, ipv4: Address): boolean {
  return dual.port === ipv4.port && isDualStack(dual) && isIPv4(plainHost(ipv4.host))
}

/** Without `SO_REUSEPORT`, a system may refuse a dual-stack socket beside an IPv4 socket of the same port. */
export function withoutOverlap(addresses: readonly ListenerAddress[]): ListenerAddress[] {
  return addresses.map((address) => ({
    ...address,
    ipv6Only: addresses.some((other) => covers(address, other)),
  }))
}

/** Range for port 0, below the range for outgoing connections (RFC 6335; Linux: from 32768). */
const FREE_PORTS = { first: 10_000, count: 22_000 }
const ATTEMPTS_MAX = 50

/**
 * Checks that all `addresses` are free, and chooses a port where it is 0. Shards listen with `SO_REUSEPORT`, which
 * would also let two fronts of one user share a port. So the check listens without it. `held`: where this front
 * listens already.
 */
export async function probe(
  addresses: readonly ListenerAddress[],
  held: readonly Address[] = [],
): Promise<ListenerAddress[]> {
  const servers: Server[] = []
  try {
    const probed: ListenerAddress[] = []
    for (const address of addresses) {
      if (address.unixMode !== undefined) {
        await checkPath(address.host)
        probed.push(address)
        continue
      }
      const server = createServer()
      servers.push(server)
      if (address.port === 0) probed.push(await listenAnywhere(server, address))
      else {
        await checkPort(server, address, addresses, held)
        probed.push(address)
      }
    }
    return probed
  } finally {
    await Promise.all(servers.map((server) => new Promise((done) => server.close(done))))
  }
}

/** Only a socket for every address takes the clients of this address of the loopback interface. */
const SPARE_HOST = '127.255.255.254'

/**
 * A check that overlaps a socket of this front would fail, so it is left out. Most other programs at that port then make
 * the shards fail to listen.
 */
async function checkPort(
  server: Server,
  address: ListenerAddress,
  checked: readonly Address[],
  held: readonly Address[],
): Promise<void> {
  const atPort = (all: readonly Address[]) => all.filter(({ port }) => port === address.port)
  const [host, ours] = await Promise.all([ipOf(address), Promise.all(atPort(held).map(ipOf))])
  if (ours.some((other) => includes(other, host))) return
  const isWidened = isWildcard(host) && ours.some((other) => isIP(other) === isIP(host))
  const others = atPort([...checked, ...held]).filter((other) => other !== address)
  if (!isWidened)
    return listen(
      server,
      address,
      false,
      others.some((other) => covers(address, other)),
    )
  if (process.platform !== 'linux' || others.some((other) => plainHost(other.host) === '0.0.0.0'))
    return
  // Another front that listens at every address would share the port without an error.
  await listen(server, { ...address, host: SPARE_HOST }, false).catch((error: AriesError) => {
    if (error.code !== 'ARIES_E_PORT_IN_USE') return
    throw new AriesError(
      error.code,
      error.message.replace(`${SPARE_HOST}:${address.port}`, address.name),
    )
  })
}

/** The address at which Node listens for this host. A name that does not resolve fails later, with the reason. */
async function ipOf({ host }: Address): Promise<string> {
  return plainHost((await lookup(host).catch(() => ({ address: host }))).address)
}

/** Whether a socket at the IP address `wide` takes the clients of `narrow`. */
function includes(wide: string, narrow: string): boolean {
  return wide === narrow || wide === '::' || (wide === '0.0.0.0' && isIPv4(narrow))
}

/**
 * Chooses a random port. The system would choose one from the range for outgoing connections, and such a connection
 * could take the port before the shards do.
 */
async function listenAnywhere(server: Server, address: ListenerAddress): Promise<ListenerAddress> {
  for (let attempt = 1; ; attempt++) {
    const port = FREE_PORTS.first + randomInt(realWorld.random, FREE_PORTS.count)
    try {
      await listen(server, { ...address, port }, false)
      return { ...address, port }
    } catch (thrown) {
      const { code } = thrown as AriesError
      if (code !== 'ARIES_E_PORT_IN_USE' || attempt === ATTEMPTS_MAX) throw thrown
    }
  }
}
