/** All nodes of a cluster must use the same store: with two stores, a worker could have two owners. */
import { AriesError } from '../../base/errors.ts'
import { connectProblem } from '../../base/listen.ts'
import { type Clock, sleep, type World } from '../../base/world.ts'
import type { ClusterMap } from '../../config/schema.ts'
import { isSeen } from '../../gossip/quorum.ts'
import type { GossipDriver, KnownMember } from '../../gossip/types.ts'
import type { Store } from '../../store/store.ts'

const CONNECT_TIMEOUT_MS = 1_000

/** Why a node may not create a new store: other nodes of the map run, and already use one. */
export async function newStoreRefusal(map: ClusterMap, node: string): Promise<string | undefined> {
  const others = map.nodes.filter(({ id }) => id !== node)
  const running = await Promise.all(
    others.map(async ({ id, host, data: port }) =>
      (await connectProblem({ host, port }, CONNECT_TIMEOUT_MS)) === undefined ? id : [],
    ),
  )
  const ids = running.flat()
  return ids.length === 0 ? undefined : `${ids.join(', ')} already run with a store`
}

const POLL_MS = 100
/** Pause after a check whether the store has moved. */
const CHECK_PAUSE_MS = 500
/** How long the other nodes may take to find out that their store has moved, too. */
const MOVE_NOTICED_MS = 3_000

/**
 * Announces to the other members which store this node uses. Resolves when the node must not stay.
 *
 * A server can move: its host name leads to another one, with a copy of the database. The nodes
 * find that out at different times, so each looks again before it trusts a difference. Nodes that
 * only reach the old server keep their lease for at most `leaseMs`.
 */
export function findOtherStore(
  { gossip, store, world }: { gossip: GossipDriver; store: Store; world: World },
  { leaseMs }: { leaseMs: number },
): Promise<AriesError> {
  const announce = (): void => {
    if (store.id !== 0) gossip.setMeta({ store: store.id })
  }
  announce()
  store.onMoved?.(announce)
  const startedMs = world.clock.nowMs()
  const others = (): string[] => withOtherStore(gossip.members(), gossip.selfId)
  /** Gives all nodes time to find out that the store has moved. True if they use the same one then. */
  const isSameAfterMove = async (): Promise<boolean> => {
    if (store.checkMoved === undefined) return false
    const fromMs = world.clock.nowMs()
    const isNew = fromMs - startedMs < leaseMs
    const untilMs = fromMs + MOVE_NOTICED_MS + (isNew ? 0 : leaseMs)
    while (others().length > 0) {
      if (world.clock.nowMs() >= untilMs) return false
      await sleep(world.clock, POLL_MS)
    }
    return true
  }
  checkMoves(gossip, store, world.clock)
  return new Promise((resolve) => {
    let isWaiting = false
    gossip.onChange(async () => {
      if (isWaiting || others().length === 0) return
      isWaiting = true
      const isSame = await isSameAfterMove()
      isWaiting = false
      if (isSame) return
      const words = `${gossip.selfId} uses ${store.description}, which is not the store of ${others().join(', ')}`
      resolve(new AriesError('ARIES_E_STORE_OTHER', words))
    })
  })
}

/** Looks where the store is, once for each new difference: a host name may lead to two servers in turn. */
function checkMoves(gossip: GossipDriver, store: Store, clock: Clock): void {
  let isChecking = false
  gossip.onChange(async () => {
    if (isChecking) return
    isChecking = true
    let checked = ''
    for (;;) {
      const used = storesOf(gossip.members())
      if (used === checked || !used.includes(' ')) break
      checked = used
      await store.checkMoved?.().catch(() => undefined)
      await sleep(clock, CHECK_PAUSE_MS)
    }
    isChecking = false
  })
}

/** The ids of the stores that nodes use now, separated by spaces. */
function storesOf(members: readonly KnownMember[]): string {
  const ids = members.filter(isSeen).flatMap(({ meta }) => meta.store ?? [])
  return [...new Set(ids)].toSorted((a, b) => a - b).join(' ')
}

/**
 * Returns the nodes that use another store, if `selfId` is the one that must stop. The store that most
 * nodes of the map use wins, otherwise the store of the node that started first.
 */
export function withOtherStore(members: readonly KnownMember[], selfId: string): string[] {
  const nodes = members.filter(({ role }) => role === 'node')
  const present = nodes.filter(isSeen)
  const declared = nodes.filter(({ joined }) => !joined)
  const isOfMost = ({ meta }: KnownMember): boolean => {
    const users = present.filter((node) => !node.joined && node.meta.store === meta.store)
    return 2 * users.length > declared.length
  }
  const self = present.find(({ id }) => id === selfId)
  if (self?.meta.store === undefined || isOfMost(self)) return []
  return present
    .filter(({ meta }) => meta.incarnation !== 0 && meta.store !== self.meta.store)
    .filter((other) => isOfMost(other) || isBefore(other, self))
    .map(({ id }) => id)
}

function isBefore(a: KnownMember, b: KnownMember): boolean {
  return a.boot < b.boot || (a.boot === b.boot && a.id < b.id)
}
