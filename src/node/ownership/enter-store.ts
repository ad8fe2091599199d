/** A store belongs to one cluster, whose name it has. Another cluster would take over its workers. */
import { hostname } from 'node:os'
import { crc32 } from 'node:zlib'
import { isLoopback } from '../../base/address.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import type { ClusterMap, NodeEntry } from '../../config/schema.ts'
import { storeAtStart } from '../../config/store.ts'
import { isSeen } from '../../gossip/quorum.ts'
import type { Membership } from '../../gossip/types.ts'
import type { NodeRecord, Store } from '../../store/store.ts'

const CLUSTER = 'cluster'
/** The random text from which PostgreSQL's `Store.id` is made. */
const ID = 'id'
/** How long gossip may take to find the nodes that run, beyond the leases of those that do not. */
const HEARD_MS = 5_000
const POLL_MS = 100

/** The cluster that owns the store. Undefined: none, or an older version did not record it. */
export function clusterOf(notes: ReadonlyMap<string, string>): string | undefined {
  return notes.get(CLUSTER)
}

/** Assigns the store to `cluster`. False when it no longer belongs to `before`. */
export function give(store: Store, cluster: string, before: string | undefined): Promise<boolean> {
  return store.note(CLUSTER, cluster, before)
}

/**
 * Gives a database that was restored at a new address another id than its original has. Otherwise nothing would stop a
 * node that still uses the original, and workers would have two owners. All nodes with this address write the same text.
 */
export async function markAddress(store: Store, cluster: string, url: string): Promise<void> {
  if (store.checkMoved === undefined) return
  const notes = await store.notes()
  const id = notes.get(ID)
  if (id === undefined || clusterOf(notes) !== cluster) return
  const marked = `${id.split(' ')[0]} ${crc32(storeAtStart(url))}`
  if (marked !== id) await store.note(ID, marked, id)
  // Also if another node has written the text, because this node may have connected before that.
  await store.checkMoved().catch((error: unknown) => {
    throw toAriesError(error, 'ARIES_E_STORE')
  })
}

/** Nodes that use the store now, or did less than a lease ago. */
export async function activeNodes(store: Store): Promise<NodeRecord[]> {
  return (await store.nodes()).filter(
    ({ status, leaseLeftMs }) => status === 'active' && leaseLeftMs > 0,
  )
}

/**
 * Resolves when the node `self` may register: the store belongs to its cluster, or to none and is
 * assigned to its cluster now. Otherwise it throws `ARIES_E_STORE_OTHER`.
 *
 * Clusters that were made from one template share a name. So at least one of the nodes that are
 * active in the store must be at the address in the map or be reachable by gossip. If the store has
 * no name, all of them must. Nodes that are gone are waited for until their leases end.
 */
export async function enterStore(
  deps: {
    store: Store
    gossip: Pick<Membership, 'member' | 'selfId'>
    log: Logger
    world: World
  },
  { map, self, leaseMs }: { map: ClusterMap; self: NodeEntry; leaseMs: number },
): Promise<void> {
  const { store, gossip, log, world } = deps
  const heardMs = world.clock.nowMs() + HEARD_MS
  const declared = new Map([...map.nodes, self].map((node) => [node.id, placeOf(node)]))
  for (let hasWarned = false; ; ) {
    // A node writes its notes before it registers, so these notes have every node that was read.
    const active = await activeNodes(store)
    const notes = await store.notes()
    const owner = clusterOf(notes)
    if (owner !== undefined && owner !== map.cluster)
      throw belongsToAnother(store, map.cluster, owner)
    const unknown = active.filter((node) => {
      const place = notes.get(placeNote(node.id))
      return (place === undefined || place !== declared.get(node.id)) && !isHeard(gossip, node)
    })
    const isOurs = owner !== undefined && unknown.length < active.length
    if (unknown.length === 0 || isOurs) {
      if (owner !== undefined || (await give(store, map.cluster, undefined))) {
        const place = placeNote(self.id)
        await store.note(place, placeOf(self), notes.get(place))
        return
      }
      continue
    }
    const ids = unknown.map(({ id }) => id).join(', ')
    if (world.clock.nowMs() >= heardMs + leaseMs) throw usedByUnknown(store, map.cluster, ids)
    if (!hasWarned && world.clock.nowMs() >= heardMs) {
      hasWarned = true
      log.warn(
        { nodes: ids },
        'unknown nodes use the store; this node waits for their leases to end before it starts; check that no other cluster has the same store',
      )
    }
    await sleep(world.clock, POLL_MS)
  }
}

function isHeard(gossip: Pick<Membership, 'member' | 'selfId'>, node: NodeRecord): boolean {
  const member = gossip.member(node.id)
  const self = gossip.member(gossip.selfId)
  return (
    member !== undefined &&
    isSeen(member) &&
    member.meta.incarnation === node.incarnation &&
    member.meta.store === self?.meta.store
  )
}

function placeNote(node: string): string {
  return `node ${node}`
}

/** A loopback address is a different place on each machine. */
function placeOf({ host, data }: NodeEntry): string {
  return isLoopback(host) ? `${hostname()} ${host} ${data}` : `${host} ${data}`
}

function belongsToAnother(store: Store, cluster: string, owner: string): AriesError {
  return new AriesError(
    'ARIES_E_STORE_OTHER',
    `${store.description} belongs to the cluster "${owner}", and this cluster is "${cluster}": give it its own store; if the cluster was renamed, or the store was copied for it, run \`aries adopt-store\` once`,
  )
}

function usedByUnknown(store: Store, cluster: string, ids: string): AriesError {
  return new AriesError(
    'ARIES_E_STORE_OTHER',
    `${store.description} is used by ${ids}, which this cluster "${cluster}" cannot reach; they may belong to another cluster, with the same name or an older version of Aries. Give each cluster its own name and store`,
  )
}
