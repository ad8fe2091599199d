/** Servers that SRV records name (RFC 2782), each with its port, priority and weight. */
import dns from 'node:dns/promises'
import { isDeepStrictEqual } from 'node:util'

/** The addresses of a server, as in `Names`, and the data of its record. */
export interface ServiceServer {
  readonly ips: readonly string[]
  /** The host name in the record. */
  readonly target: string
  readonly port: number
  readonly rank: ServiceRank
}

export interface ServiceRank {
  /** Lower numbers come first. Others are backups. */
  readonly priority: number
  /** Share of the requests, relative to the mean of the servers with the same priority. */
  readonly weight: number
}

/** Weight of a record with weight 0 beside others with a higher one. */
const LEAST_WEIGHT = 0.01

/**
 * `lookUp`: returns the servers of a host name. Hosts that do not exist are left out; when DNS fails for
 * a host, it keeps its servers in `before`. Rejects when no server is found.
 */
export async function lookUpService(
  name: string,
  lookUp: (host: string) => Promise<readonly (readonly string[])[]>,
  before: readonly (readonly string[] | ServiceServer)[] = [],
): Promise<ServiceServer[]> {
  // The root as target means that the service is not available at this domain.
  const records = (await resolver().resolveSrv(name)).filter(
    ({ name: host }) => !/^\.?$/.test(host),
  )
  const found = await Promise.allSettled(
    records.map(async ({ name: target, port, priority, weight }) => {
      const known = before.flatMap((one) =>
        'target' in one && one.target === target && one.port === port ? [one.ips] : [],
      )
      const servers = await lookUp(target).catch((error: NodeJS.ErrnoException) => {
        if (known.length === 0 || isMissing(error)) throw error
        return known
      })
      return servers.map((ips) => ({ ips, target, port, rank: { priority, weight } }))
    }),
  )
  const servers = found.flatMap((each) => (each.status === 'fulfilled' ? each.value : []))
  if (servers.length > 0) return withShares(servers).sort(byPlace)
  const faults = found.flatMap((each) => (each.status === 'rejected' ? [each.reason as Error] : []))
  throw (
    faults.find((fault) => !isMissing(fault)) ??
    faults[0] ??
    Object.assign(new Error(`DNS lists no server of ${name}; check the SRV records of that name`), {
      code: 'ENODATA',
    })
  )
}

/** The DNS servers at the start of the process, which Node keeps using. */
const atStart = new dns.Resolver().getServers()

/** A resolver for the system's present DNS servers, which change with the network. */
function resolver(): Pick<dns.Resolver, 'resolveSrv'> {
  const current = new dns.Resolver()
  return isDeepStrictEqual(current.getServers(), atStart) ? dns : current
}

/** Whether DNS says that a name does not exist or has no address. Other errors are failures of DNS. */
export function isMissing({ code }: NodeJS.ErrnoException): boolean {
  return code === 'ENOTFOUND' || code === 'ENODATA'
}

/** DNS returns records in any order. */
function byPlace(a: ServiceServer, b: ServiceServer): number {
  return a.port - b.port || (a.ips[0]! < b.ips[0]! ? -1 : 1)
}

/** Divides the weights by their mean, so that equal weights become 1, the default for other servers. */
function withShares(servers: readonly ServiceServer[]): ServiceServer[] {
  const ranks = Map.groupBy(servers, ({ rank }) => rank.priority)
  return [...ranks.values()].flatMap((equals) => {
    const mean = equals.reduce((sum, { rank }) => sum + rank.weight, 0) / equals.length
    return equals.map((server) => {
      const weight = mean === 0 ? 1 : Math.max(server.rank.weight / mean, LEAST_WEIGHT)
      return { ...server, rank: { ...server.rank, weight } }
    })
  })
}
