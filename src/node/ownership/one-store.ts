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
  return ids.length === 0
    ? undefined
    : `${ids.join(', ')} already run with a store, and a new file would be a second store; set the same \`store\` on all nodes, or restore the file`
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
      resolve(new AriesError('ARIES_E_STORE_OTHER', otherStoreText(gossip.selfId, store, others())))
    })
  })
}

function otherStoreText(node: string, store: Store, others: readonly string[]): string {
  return `${node} uses ${store.description}, which is not the store of ${others.join(', ')}`
}

/** How long a node that starts waits for the other nodes to announce their store. */
const ANNOUNCED_MS = 2_000
const ANNOUNCED_POLL_MS = 10

interface StoreCheckDeps {
  readonly gossip: Pick<GossipDriver, 'members' | 'selfId'>
  readonly store: Store
  readonly world: World
}

/**
 * Keeps a node from using a store that is not the cluster's. `findOtherStore` ends such a node, but only after some
 * seconds, and the writes that it acknowledged meanwhile would be lost.
 */
export class StoreCheck {
  readonly #deps: StoreCheckDeps
  #isConfirmed = false

  constructor(deps: StoreCheckDeps) {
    this.#deps = deps
  }

  /** Why this node may not use its store now. Undefined: no other node contradicts it. */
  get note(): string | undefined {
    const { gossip, store } = this.#deps
    const members = gossip.members()
    let others = withOtherStore(members, gossip.selfId)
    if (others.length === 0 && !this.#isConfirmed) others = majorityWithout(members, store.id)
    return others.length === 0 ? undefined : otherStoreText(gossip.selfId, store, others)
  }

  /** After a change of the store's id, the nodes that run on the same database need a moment to read and announce it. */
  async untilIdIsKnown(): Promise<void> {
    const { clock } = this.#deps.world
    const untilMs = clock.nowMs() + ANNOUNCED_MS
    while (clock.nowMs() < untilMs && !this.#isAgreed) await sleep(clock, ANNOUNCED_POLL_MS)
  }

  get #isAgreed(): boolean {
    const { gossip, store } = this.#deps
    return isAgreed(gossip.members(), gossip.selfId, store.id)
  }

  /** Resolves when the node may use its store. Throws `ARIES_E_STORE_OTHER` when other nodes use another one. */
  async confirm(): Promise<void> {
    const { store, world } = this.#deps
    if (store.id === 0) await store.connect?.()
    const untilMs = world.clock.nowMs() + ANNOUNCED_MS
    for (;;) {
      const { note } = this
      if (note !== undefined) throw new AriesError('ARIES_E_STORE_OTHER', note)
      if (this.#isConfirmed || this.#isAgreed) break
      if (world.clock.nowMs() >= untilMs) {
        await this.#refuseIfEmpty()
        break
      }
      await sleep(world.clock, ANNOUNCED_POLL_MS)
    }
    this.#isConfirmed = true
  }

  /** While the store of the others is away, they cannot turn this node away. They would do so later, when it has served. */
  async #refuseIfEmpty(): Promise<void> {
    const { gossip, store } = this.#deps
    const others = mayOverrule(gossip.members(), gossip.selfId, store.id)
    if (others.length === 0 || (await store.nodes()).length > 0) return
    throw new AriesError(
      'ARIES_E_STORE_OTHER',
      `${gossip.selfId} uses ${store.description}, which is empty, and ${others.join(', ')} started earlier and may use another store: check that all nodes have the same \`store\`, and can reach it`,
    )
  }
}

/**
 * The nodes that started earlier and do not use this store, if one of them uses another store or they are most nodes of
 * the cluster file. A few nodes that merely cannot connect do not hold up a new cluster.
 */
function mayOverrule(members: readonly KnownMember[], selfId: string, store: number): string[] {
  const self = members.find(({ id }) => id === selfId)
  const declared = members.filter(({ role, joined }) => role === 'node' && !joined)
  const { users = [], others = [] } = Object.groupBy(declared.filter(isSeen), ({ meta }) =>
    meta.store === store ? 'users' : 'others',
  )
  if (self === undefined || 2 * users.length > declared.length) return []
  const earlier = others.filter((other) => isBefore(other, self))
  const isInDoubt =
    earlier.some(({ meta }) => meta.store !== undefined) || 2 * earlier.length > declared.length
  return isInDoubt ? earlier.map(({ id }) => id) : []
}

/** Whether a node that serves uses this store, or every other node uses it or is proven to be gone. */
function isAgreed(members: readonly KnownMember[], selfId: string, store: number): boolean {
  const others = members.filter(({ id, role }) => role === 'node' && id !== selfId)
  const agrees = (node: KnownMember): boolean => isSeen(node) && node.meta.store === store
  return (
    others.some((node) => agrees(node) && node.meta.incarnation !== 0) ||
    others.every((node) => agrees(node) || node.refused === true || node.state === 'left')
  )
}

/**
 * The nodes that use another store, if they are most nodes of the cluster file. They count without an incarnation, too:
 * they may be starting, or their store may be away.
 */
function majorityWithout(members: readonly KnownMember[], store: number): string[] {
  const declared = members.filter(({ role, joined }) => role === 'node' && !joined)
  const others = declared.filter((node) => isSeen(node) && (node.meta.store ?? store) !== store)
  const groups = [...Map.groupBy(others, ({ meta }) => meta.store).values()]
  const majority = groups.find((nodes) => 2 * nodes.length > declared.length)
  return majority?.map(({ id }) => id) ?? []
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
 * nodes of the map use wins, otherwise that of a node with a lease, and among those that of the node that started first.
 * A node that has waited for an old server thus does not displace the nodes that serve from its restored copy.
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
    .filter((other) => isOfMost(other) || self.meta.incarnation === 0 || isBefore(other, self))
    .map(({ id }) => id)
}

function isBefore(a: KnownMember, b: KnownMember): boolean {
  return a.boot < b.boot || (a.boot === b.boot && a.id < b.id)
}
