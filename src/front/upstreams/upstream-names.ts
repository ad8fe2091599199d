import { ADDRCONFIG, type LookupAddress } from 'node:dns'
import { lookup, Resolver } from 'node:dns/promises'
import { networkInterfaces } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { isServiceName } from '../../base/address.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { Names, Servers } from './addresses.ts'
import { isMissing, lookUpService } from './services.ts'
import { ZoneQueue } from './zone-queue.ts'

/** A source of DNS lookups. */
export interface Dns {
  /** The servers of that name. Rejects when it is not found. `before`: those of the last lookup. */
  readonly lookUp: (name: string, before?: Servers) => Promise<Servers>
  /** Returns the time to live; undefined when there is none, as for names in /etc/hosts. */
  readonly ttlMsOf: (name: string) => Promise<number | undefined>
}

/** Timeout of the TTL query. After it, the name counts as having no TTL. */
const TTL_TIMEOUT_MS = 1_000

const zones = new ZoneQueue()

export const systemDns: Dns = {
  lookUp: (name, before) =>
    isServiceName(name) ? lookUpService(name, lookUp, before) : lookUp(name),
  ttlMsOf,
}

/** Resolves as other programs do: with /etc/hosts and search domains. */
function lookUp(name: string): Promise<string[][]> {
  return zones.run(name, async () => {
    const options = { all: true, order: 'verbatim' } as const
    // Only the address families in use, because some DNS servers do not answer for others.
    const used = await lookup(name, { ...options, hints: ADDRCONFIG })
    // `ADDRCONFIG` ignores the loopback interface, but `localhost` often has both families.
    const isLoopbackName = used.some(isLoopback)
    const found = isLoopbackName
      ? await lookup(name, options)
      : reachable(used, networkInterfaces())
    return groupByServer(found)
  })
}

/**
 * Drops IPv6 addresses if the machine only has link-local ones, which `ADDRCONFIG` counts as usable. Otherwise Node
 * would lose 250 ms before it tries the next address.
 */
export function reachable(
  found: readonly LookupAddress[],
  interfaces: ReturnType<typeof networkInterfaces>,
): readonly LookupAddress[] {
  const own = Object.values(interfaces).flatMap((addresses = []) => addresses)
  const hasIpv6 = own.some((one) => one.family === 'IPv6' && !one.internal && one.scopeid === 0)
  const ipv4 = found.filter(({ family }) => family === 4)
  return hasIpv6 || ipv4.length === 0 ? found : ipv4
}

function isLoopback({ address }: { readonly address: string }): boolean {
  return address === '::1' || address.startsWith('127.')
}

/** The lowest TTL of the records. `lookup` does not return it, and Node has none for SRV records. */
async function ttlMsOf(name: string): Promise<number | undefined> {
  if (name === 'localhost' || isServiceName(name)) return undefined
  const resolver = new Resolver({ timeout: TTL_TIMEOUT_MS, tries: 1 })
  const answers = await Promise.allSettled([
    resolver.resolve4(name, { ttl: true }),
    resolver.resolve6(name, { ttl: true }),
  ])
  const records = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []))
  return records.length === 0 ? undefined : 1_000 * Math.min(...records.map(({ ttl }) => ttl))
}

/**
 * Groups addresses into servers. An IPv4 and an IPv6 address count as one server. With several of each,
 * DNS does not say which belong together, so each address of the larger family gets one of the other
 * family as a fallback.
 */
export function groupByServer(found: readonly LookupAddress[]): string[][] {
  const of = (family: number): string[] => [
    ...new Set(found.filter((one) => one.family === family).map(({ address }) => address)),
  ]
  const first = found[0]?.family ?? 4
  const preferred = of(first)
  const others = of(first === 4 ? 6 : 4)
  const [many, few] = preferred.length >= others.length ? [preferred, others] : [others, preferred]
  many.sort()
  few.sort()
  return many.map((address, i) => (few.length === 0 ? [address] : [address, few[i % few.length]!]))
}

interface UpstreamNamesDeps {
  readonly log: Logger
  readonly world: World
  readonly dns: Dns
  /** Called when a name resolves to other servers. */
  readonly changed: () => void
}

interface Name {
  /** Undefined: the first lookup has not ended. */
  servers: Servers | undefined
  /** Why the last lookup failed; undefined: it succeeded. */
  fault: string | undefined
  /** When the lookups began to fail. */
  faultSinceMs: number
  /** When DNS first answered that the name has no server; undefined: it has some. */
  missingSinceMs: number | undefined
  lookedUpMs: number
  timer: TimerHandle | undefined
}

/** Longest time between two lookups of a name, whatever its TTL. */
const LOOKUP_INTERVAL_MS_MAX = 30_000
/** Shortest time between two lookups of a name. */
const LOOKUP_INTERVAL_MS_MIN = 1_000
/** Time until the next lookup when there is no TTL, or when lookups have failed for a while. */
const LOOKUP_INTERVAL_MS = 5_000
/**
 * How long a name must have no server in DNS before its last addresses are dropped: they may later belong to other
 * servers. The delay covers names that are briefly missing while a container or a DNS server starts.
 */
const MISSING_MS = 10_000
/** How long a start or a reload waits for slow lookups. */
const FIRST_LOOKUP_WAIT_MS = 500

/** Keeps the host names of upstreams resolved. When DNS fails, the last known addresses stay. */
export class UpstreamNames {
  readonly #deps: UpstreamNamesDeps
  readonly #before: Names
  readonly #names = new Map<string, Name>()
  /** Calls of `add` in progress. `add` reports all changes at its end. */
  #adding = 0

  /** `known`: the servers that the previous process had resolved. */
  constructor(deps: UpstreamNamesDeps, known: Names = new Map()) {
    this.#deps = deps
    this.#before = known
  }

  /** Adds names. Resolves when the new ones are looked up, but after `FIRST_LOOKUP_WAIT_MS` at the latest. */
  async add(names: ReadonlySet<string>): Promise<void> {
    const fresh = [...names].filter((name) => !this.#names.has(name))
    if (fresh.length === 0) return
    const { promise, resolve } = Promise.withResolvers<void>()
    const late = this.#deps.world.clock.after(FIRST_LOOKUP_WAIT_MS, resolve)
    this.#adding += 1
    const all = fresh.map((name) => {
      const servers = this.#before.get(name)
      const known: Name = {
        servers,
        fault: undefined,
        faultSinceMs: 0,
        missingSinceMs: undefined,
        lookedUpMs: 0,
        timer: undefined,
      }
      this.#names.set(name, known)
      return this.#lookUp(name, known)
    })
    await Promise.race([Promise.all(all), promise])
    late.cancel()
    this.#adding -= 1
    this.#deps.changed()
  }

  /** Drops all names but these. */
  keep(names: ReadonlySet<string>): void {
    for (const [name, { timer }] of this.#names) {
      if (names.has(name)) continue
      timer?.cancel()
      this.#names.delete(name)
    }
  }

  /** The servers of each name that was looked up; an empty list if it has none. */
  get found(): Names {
    return new Map(
      [...this.#names].flatMap(([name, { servers }]) => (servers ? [[name, servers]] : [])),
    )
  }

  /** Why the last lookup of the name failed; undefined: it succeeded. */
  faultOf(name: string): string | undefined {
    return this.#names.get(name)?.fault
  }

  /** Looks the name up again after a failed connection, because the server may have moved. */
  lookUpAgain(name: string): void {
    const known = this.#names.get(name)
    const { nowMs } = this.#deps.world.clock
    if (known?.timer === undefined || nowMs() < known.lookedUpMs + LOOKUP_INTERVAL_MS_MIN) return
    known.timer.cancel()
    known.timer = undefined
    void this.#lookUp(name, known)
  }

  /** Resolves after the lookup. The TTL query for the next one runs in the background. */
  async #lookUp(name: string, known: Name): Promise<void> {
    const { log, dns } = this.#deps
    const before = known.servers
    try {
      const servers = await dns.lookUp(name, before)
      if (this.#names.get(name) !== known) return
      if (known.fault !== undefined) log.info({ name }, 'upstream name resolves again')
      known.fault = undefined
      known.missingSinceMs = undefined
      this.#set(name, known, inOrder(servers, before ?? []))
    } catch (thrown) {
      if (this.#names.get(name) !== known) return
      this.#failed(name, known, thrown as NodeJS.ErrnoException)
    }
    void this.#lookUpLater(name, known)
  }

  #set(name: string, known: Name, servers: Servers): void {
    const before = known.servers
    if (isDeepStrictEqual(servers, before)) return
    known.servers = servers
    if (before !== undefined) {
      this.#deps.log.info({ name, servers, before }, 'upstream addresses changed')
    }
    if (this.#adding === 0) this.#deps.changed()
  }

  #failed(name: string, known: Name, error: NodeJS.ErrnoException): void {
    const { log, world } = this.#deps
    const nowMs = world.clock.nowMs()
    const why = error.code ?? error.message
    if (known.fault === undefined) {
      known.faultSinceMs = nowMs
      log.warn(
        { name, why, servers: known.servers },
        'upstream name does not resolve; check its spelling and DNS',
      )
    }
    known.fault = why
    if (isMissing(error)) known.missingSinceMs ??= nowMs
    const isRemoved = isMissing(error) && nowMs - known.missingSinceMs! >= MISSING_MS
    if (known.servers === undefined || isRemoved) this.#set(name, known, [])
  }

  async #lookUpLater(name: string, known: Name): Promise<void> {
    const ageMs = await this.#ageMs(name, known)
    if (this.#names.get(name) !== known) return
    const { clock } = this.#deps.world
    known.lookedUpMs = clock.nowMs()
    known.timer = clock.after(ageMs, () => {
      known.timer = undefined
      void this.#lookUp(name, known)
    })
  }

  /** Time until the next lookup. */
  async #ageMs(name: string, { fault, faultSinceMs }: Name): Promise<number> {
    const { world, dns } = this.#deps
    if (fault !== undefined) {
      return Math.min(
        Math.max((world.clock.nowMs() - faultSinceMs) / 2, LOOKUP_INTERVAL_MS_MIN),
        LOOKUP_INTERVAL_MS,
      )
    }
    const ttlMs = (await dns.ttlMsOf(name)) ?? LOOKUP_INTERVAL_MS
    return Math.min(Math.max(ttlMs, LOOKUP_INTERVAL_MS_MIN), LOOKUP_INTERVAL_MS_MAX)
  }
}

/** Keeps the order of known servers and appends new ones, because DNS returns records in any order. */
function inOrder(servers: Servers, before: Servers): Servers {
  const remaining = before.filter((one) => servers.some((other) => isDeepStrictEqual(one, other)))
  return [
    ...remaining,
    ...servers.filter((one) => !remaining.some((other) => isDeepStrictEqual(one, other))),
  ]
}
