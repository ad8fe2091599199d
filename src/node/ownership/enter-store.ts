/** A store belongs to one cluster, whose name it has. Another cluster would take over its workers. */
import { readFileSync, readlinkSync, statSync } from 'node:fs'
import { hostname } from 'node:os'
import { crc32 } from 'node:zlib'
import { isLoopback } from '../../base/address.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { connectProblem } from '../../base/listen.ts'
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
/** A node that was refused enters when no unknown node has had a lease for so long. */
const QUIET_MS = 3_000
const CONNECT_TIMEOUT_MS = 1_000
const POLL_MS = 100
/** Ends the note of a node's network if that node holds the `NodeLock`. Stored data of 0.8.0 lacks it. */
const HOLDS_LOCK = ' with lock'

/** The cluster that owns the store. Undefined: none, or the stored data is of a release that did not record it. */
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

interface EntryDeps {
  readonly store: Store
  readonly gossip: Pick<Membership, 'member' | 'selfId'>
  readonly log: Logger
  readonly world: World
}

interface EntryTerms {
  readonly map: ClusterMap
  readonly self: NodeEntry
  readonly leaseMs: number
  /** An earlier attempt was refused, so the store may be in use although its leases have just ended. */
  readonly wasRefused?: boolean
}

/**
 * Resolves when the node `self` may register: the store belongs to its cluster, or to none and is
 * assigned to its cluster now. Otherwise it throws `ARIES_E_STORE_OTHER`.
 *
 * Clusters that were made from one template share their name, and in containers also the names of their hosts. Only the
 * key tells them apart, and nothing that is derived from the key may be in the store. So gossip must hear at least one of
 * the nodes that are active in the store, or all of them if the store has no name. Nodes that are gone are waited for until
 * their leases end, unless this node `isReturning`, or their lock shows that they have ended.
 */
export async function enterStore(deps: EntryDeps, terms: EntryTerms): Promise<void> {
  const { store, gossip, log, world } = deps
  const { map, self, leaseMs, wasRefused = false } = terms
  const heardMs = world.clock.nowMs() + HEARD_MS
  let quietSinceMs: number | undefined
  const isRenewed = renewalWatch(world, leaseMs)
  const haveEnded = endWatch(deps, terms, heardMs)
  for (let hasWarned = false; ; await sleep(world.clock, POLL_MS)) {
    // A node writes its notes before it registers, so these notes have every node that was read.
    const active = await activeNodes(store)
    const notes = await store.notes()
    const owner = clusterOf(notes)
    if (owner !== undefined && owner !== map.cluster)
      throw belongsToAnother(store, map.cluster, owner)
    const unheard = active.filter((node) => !isHeard(gossip, node))
    // A node at another address may belong to a cluster with a longer lease, which it renews less often.
    const unknown = unheard.filter((node) => isRenewed(node) || !isDeclared(node, terms, notes))
    const isOurs =
      owner !== undefined &&
      (unheard.length < active.length ||
        (await isReturning(gossip, terms, unknown, notes)) ||
        (await haveEnded(unknown, notes)))
    if (!isOurs && unknown.length > 0) {
      quietSinceMs = undefined
      const ids = unknown.map(({ id }) => id).join(', ')
      if (world.clock.nowMs() >= heardMs + leaseMs) throw usedByUnknown(store, map.cluster, ids)
      if (!hasWarned && world.clock.nowMs() >= heardMs) {
        hasWarned = true
        log.warn(
          { nodes: ids },
          'unknown nodes use the store; this node waits for their leases to end before it starts; check that no other cluster has the same store',
        )
      }
      continue
    }
    // After an outage of the store, the nodes of the other cluster need a moment to renew their leases.
    quietSinceMs ??= world.clock.nowMs()
    if (wasRefused && !isOurs && world.clock.nowMs() < quietSinceMs + QUIET_MS) continue
    if (owner === undefined && !(await give(store, map.cluster, undefined))) continue
    const network = ownNetwork() + ((await store.nodeLock?.hold()) ? HOLDS_LOCK : '')
    const own = { [placeNote(self.id)]: placeOf(self), [networkNote(self.id)]: network }
    for (const [name, text] of Object.entries(own))
      if (notes.get(name) !== text) await store.note(name, text, notes.get(name))
    return
  }
}

/**
 * Returns a function that says whether a lease may have been renewed in the last `leaseMs`, as far as its calls have shown.
 * The time that is left says too little: after the store's clock was set back, the lease of a dead node lasts that much longer.
 */
function renewalWatch(world: World, leaseMs: number): (node: NodeRecord) => boolean {
  const seen = new Map<string, { readonly leaseUntilMs: number; readonly sinceMs: number }>()
  return ({ id, leaseUntilMs }) => {
    const nowMs = world.clock.nowMs()
    if (seen.get(id)?.leaseUntilMs !== leaseUntilMs) seen.set(id, { leaseUntilMs, sinceMs: nowMs })
    return nowMs - seen.get(id)!.sinceMs <= leaseMs
  }
}

/**
 * Returns a function that says whether the nodes have ended, although their leases last. Once they have renewed a lease, or
 * hold their lock after `heardMs`, it says no for good: a copy that waits must not slip in when the original restarts.
 */
function endWatch({ store, world }: EntryDeps, terms: EntryTerms, heardMs: number) {
  const lock = store.nodeLock
  const firstLeases = new Map<string, number>()
  let wereAlive = terms.wasRefused === true
  let freeSinceMs: number | undefined
  return async (
    nodes: readonly NodeRecord[],
    notes: ReadonlyMap<string, string>,
  ): Promise<boolean> => {
    for (const { id, leaseUntilMs } of nodes) {
      if (!firstLeases.has(id)) firstLeases.set(id, leaseUntilMs)
      wereAlive ||= firstLeases.get(id) !== leaseUntilMs
    }
    const hasLock = (node: NodeRecord): boolean =>
      isDeclared(node, terms, notes) &&
      notes.get(networkNote(node.id))?.endsWith(HOLDS_LOCK) === true
    if (!lock || wereAlive || nodes.length === 0 || !nodes.every(hasLock)) return false
    const askedMs = world.clock.nowMs()
    if (await lock.isFree(nodes.map(({ id }) => id))) {
      freeSinceMs ??= world.clock.nowMs()
      return lock.lapseMs === 0 || askedMs - freeSinceMs >= lock.lapseMs
    }
    freeSinceMs = undefined
    wereAlive = askedMs >= heardMs
    return false
  }
}

/** Whether the store has noted the same address for the node as the map gives it. */
function isDeclared(
  { id }: { readonly id: string },
  { map, self }: EntryTerms,
  notes: ReadonlyMap<string, string>,
): boolean {
  const node = id === self.id ? self : map.nodes.find((each) => each.id === id)
  return node !== undefined && notes.get(placeNote(id)) === placeOf(node)
}

/**
 * Whether this node was the last to use the store under its id, and the `unknown` nodes are peers that have crashed or are
 * cut off. A peer that accepts connections and that gossip does not hear has another key.
 */
async function isReturning(
  gossip: EntryDeps['gossip'],
  terms: EntryTerms,
  unknown: readonly NodeRecord[],
  notes: ReadonlyMap<string, string>,
): Promise<boolean> {
  const { map, self } = terms
  // Stored data of 0.7.0 has no network, but the place of a loopback address names its machine.
  const network = notes.get(networkNote(self.id))?.replace(HOLDS_LOCK, '')
  const isSameNetwork = network === undefined ? isLoopback(self.host) : network === ownNetwork()
  if (!isDeclared(self, terms, notes) || !isSameNetwork) return false
  const declared = [...map.nodes, self].filter(
    (node) => isDeclared(node, terms, notes) && unknown.some(({ id }) => id === node.id),
  )
  const silent = declared.filter(({ id }) => {
    const member = gossip.member(id)
    return id !== self.id && !(member && isSeen(member))
  })
  const problems = await Promise.all(
    silent.map(({ host, data }) => connectProblem({ host, port: data }, CONNECT_TIMEOUT_MS)),
  )
  return declared.length > 0 && !problems.includes(undefined)
}

function isHeard(gossip: EntryDeps['gossip'], node: NodeRecord): boolean {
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

function networkNote(node: string): string {
  return `network ${node}`
}

/** Names the network of this machine or container. In one network, only one process can have the ports of a node. */
export function ownNetwork(): string {
  try {
    const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    // Linux gives the number of an ended namespace to the next one. It does not reuse the numbers of the files in /sys.
    const loopback = statSync('/sys/class/net/lo', { throwIfNoEntry: false })?.ino
    return `${boot} ${readlinkSync('/proc/self/ns/net')} ${loopback ?? hostname()}`
  } catch {
    return hostname()
  }
}

/** A loopback address is a different place on each machine. */
function placeOf({ host, data }: NodeEntry): string {
  return isLoopback(host) ? `${hostname()} ${host} ${data}` : `${host} ${data}`
}

export function belongsToAnother(store: Store, cluster: string, owner: string): AriesError {
  return new AriesError(
    'ARIES_E_STORE_OTHER',
    `${store.description} belongs to the cluster "${owner}", and this cluster is "${cluster}": give it its own store; if the cluster was renamed, or the store was copied for it, run \`aries adopt-store\` once`,
  )
}

function usedByUnknown(store: Store, cluster: string, ids: string): AriesError {
  return new AriesError(
    'ARIES_E_STORE_OTHER',
    `${store.description} is used by ${ids}, which this cluster "${cluster}" cannot reach; they may belong to another cluster, with the same name. Give each cluster its own name and store. If they belong to this cluster, check that they have the same key, and that gossip reaches them`,
  )
}
