import { isLoopback, plainHost } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { joinProblem } from '../config/joining.ts'
import { nodeEntrySchema } from '../config/schema/map.ts'
import type { ClusterMap } from '../config/schema.ts'
import { joinedRole } from '../gossip/member-table.ts'
import { isSeen } from '../gossip/quorum.ts'
import type { GossipDriver, JoinedNode, KnownMember } from '../gossip/types.ts'
import type { Peers } from '../wire/peers.ts'
import type { Rpc } from '../wire/rpc.ts'

/** Shorter than the joining node waits for the answer. */
const PING_TIMEOUT_MS = 1_000

interface WelcomeDeps {
  readonly gossip: Pick<GossipDriver, 'selfId' | 'members' | 'join'>
  readonly peers: Pick<Peers, 'call'>
}

/** Admits a member that the map does not declare. Returns the others that joined. Throws `ARIES_E_JOIN_REFUSED`. */
export async function welcome(
  { gossip, peers }: WelcomeDeps,
  map: ClusterMap,
  { cluster, boot, ...entry }: Rpc['join']['params'],
): Promise<Rpc['join']['result']> {
  const node = nodeEntrySchema.safeParse(entry).data
  if (!node || !Number.isSafeInteger(boot) || boot < 1) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      'the request to join the cluster has an invalid id, address, port or boot number; check --id, --advertise and --ports of the joining member',
    )
  }
  const newcomer = { ...node, boot }
  const members = gossip.members()
  const { selfId } = gossip
  const others = members.filter(({ id }) => id !== selfId)
  if (!others.some(isSeen) && !map.nodes.some(({ id }) => id === selfId)) {
    const words = `${selfId} cannot admit members, because it is not in the cluster itself`
    throw new AriesError('ARIES_E_NODE_UNREACHABLE', words)
  }
  const words = refusal(members, map, cluster, newcomer) ?? (await twinOf(newcomer, members, peers))
  if (words) throw new AriesError('ARIES_E_JOIN_REFUSED', `${node.id} cannot join: ${words}`)
  gossip.join(newcomer)
  const joined = others.filter((other) => other.joined && isSeen(other) && other.id !== node.id)
  return { joined: joined.map(joinedNode) }
}

function joinedNode({ id, host, gossipPort, dataPort, adminPort, boot }: KnownMember): JoinedNode {
  const data = dataPort || adminPort
  return { id, host, gossip: gossipPort, data, admin: adminPort, boot }
}

function refusal(
  members: readonly KnownMember[],
  map: ClusterMap,
  cluster: string,
  node: JoinedNode,
): string | undefined {
  if (cluster !== map.cluster) return `this is cluster ${map.cluster}, not ${cluster}`
  const problem = joinProblem(map, node)
  if (problem) return problem
  const present = members.filter(isSeen)
  const others = present.filter(({ id, boot }) => id !== node.id || boot > node.boot)
  const namesake = others.find(({ id }) => id === node.id)
  if (namesake) return isAlready(namesake)
  const neighbour = others.find((member) => sharesPort(member, node))
  if (neighbour) return `${neighbour.id} uses one of its ports on ${node.host}`
  const joined = others.filter((member) => member.joined).length
  if (joined >= map.join!.max)
    return `${joined} joined already, and the cluster file allows no more members to join; raise join.max`
  return undefined
}

/** A node may be back at another address before it was found dead. If the old address answers, it is another node. */
async function twinOf(
  node: JoinedNode,
  members: readonly KnownMember[],
  peers: Pick<Peers, 'call'>,
): Promise<string | undefined> {
  const known = members.find((member) => member.id === node.id && isSeen(member))
  const { dataPort } = joinedRole(node.data, node.admin)
  if (!known || (known.host === plainHost(node.host) && known.dataPort === dataPort))
    return undefined
  try {
    await peers.call(node.id, 'ping', {}, { timeoutMs: PING_TIMEOUT_MS })
    return isAlready(known)
  } catch {
    return undefined
  }
}

function isAlready({ id, host, dataPort }: KnownMember): string {
  return `${id} already runs at ${host}:${dataPort}`
}

function sharesPort(member: KnownMember, node: JoinedNode): boolean {
  const isSameHost =
    member.host === plainHost(node.host) || (isLoopback(member.host) && isLoopback(node.host))
  const ports = [member.gossipPort, member.dataPort, member.adminPort]
  return isSameHost && [node.gossip, node.data, node.admin].some((port) => ports.includes(port))
}
