/** Validation of a member that is not in the map and wants to join. */
import { isIP } from 'node:net'
import { isLoopback, isWildcard, plainHost } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { hasKeys } from './keys.ts'
import type { ClusterMap, Config, NodeEntry } from './schema.ts'
import { sqliteFile } from './store.ts'

/** Explains why `node` cannot join the members of `map`. Returns undefined if it can. */
export function joinProblem(
  map: ClusterMap,
  node: Pick<NodeEntry, 'id' | 'host' | 'gossip' | 'data' | 'admin'>,
): string | undefined {
  const { id, host } = node
  if (!map.join)
    return `the cluster file (epoch ${map.epoch}) does not allow members to join; it has no \`join\` section`
  const members = [...map.nodes, ...map.fronts]
  if (members.some((member) => member.id === id))
    return `the cluster file already has a member "${id}"; choose another --id`
  if (isIP(host) === 0 || isWildcard(host)) {
    return `"${host}" is not the IP address of a machine; give --advertise the IP address at which the other members reach this member`
  }
  const other = members.find((member) => isLoopback(member.host) !== isLoopback(host))
  if (other)
    return `${host} and ${other.host} of ${other.id} cannot both be reached from the same machine: one is a loopback address, and the other is not; use loopback addresses for all members, or for none`
  const ports = [node.gossip, node.data, node.admin]
  for (const member of members) {
    const own = [member.gossip, member.admin, 'data' in member ? member.data : 0]
    const usedPort =
      plainHost(member.host) === plainHost(host) && ports.find((port) => own.includes(port))
    if (usedPort) return `port ${usedPort} of ${host} is already used by ${member.id}`
  }
  return undefined
}

/** Throws `ARIES_E_CONFIG` when `node` cannot join with this configuration. */
export function checkJoining(config: Config, node: NodeEntry): void {
  const problem = joinProblem(config.map, node) ?? storeProblem(config, node)
  if (problem)
    throw new AriesError('ARIES_E_CONFIG', `${config.mapFile}: ${node.id} cannot join: ${problem}`)
}

function storeProblem(config: Config, { host, data, admin }: NodeEntry): string | undefined {
  const { store, map } = config
  if (isLoopback(host)) return undefined
  if (!hasKeys(config))
    return 'a member that is not on loopback needs a cluster key; set `key` or `keyFile`'
  const isFront = data === admin
  if (isFront) return undefined
  const isElsewhere = map.nodes.some((node) => plainHost(node.host) !== plainHost(host))
  if (!isElsewhere || sqliteFile(store) === undefined) return undefined
  return 'SQLite works on one machine only, and the node is on another; use PostgreSQL'
}
