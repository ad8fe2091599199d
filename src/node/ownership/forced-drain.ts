/** Takes the workers of another node without its help: see "A forced drain" in docs/internals/ownership.md. */
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import { sleep, type World } from '../../base/world.ts'
import type { Membership } from '../../gossip/types.ts'
import type { NodeRecord, Store } from '../../store/store.ts'
import type { Peers } from '../../wire/peers.ts'
import type { ForcedDrainReport, StayedWorker } from '../../wire/rpc.ts'
import type { Placer } from '../placement/placer.ts'
import { EVICTION_PING_MS } from './eviction-ping.ts'
import type { Lease } from './lease.ts'
import { noTarget } from './search.ts'
import type { Takeover } from './takeover.ts'

const POLL_MS = 100
/** The report names at most this many workers that have found no node. */
const LEFT_MAX = 100

interface ForcedDrainDeps {
  readonly store: Store
  readonly lease: Lease
  readonly membership: Pick<Membership, 'member'>
  readonly peers: Pick<Peers, 'call'>
  readonly placer: Placer
  readonly takeover: Takeover
  readonly log: Logger
  readonly world: World
}

export class ForcedDrain {
  readonly #deps: ForcedDrainDeps
  readonly #self: string

  constructor(deps: ForcedDrainDeps, self: string) {
    this.#deps = deps
    this.#self = self
  }

  /** Throws `ARIES_E_NO_TARGET` if this node cannot do it, and `ARIES_E_MOVE_REFUSED` if no node can. */
  async run(node: string): Promise<ForcedDrainReport> {
    const { store, lease, peers, placer, takeover, log, world } = this.#deps
    const startedMs = world.clock.nowMs()
    if (node === this.#self || lease.incarnation === 0) {
      throw noTarget(
        `${this.#self} cannot take over the workers of ${node}; send the command to another member`,
      )
    }
    if (!placer.hasNodeBesides(node)) {
      const words = `no other node takes workers now, so ${node} stays in use; \`aries status\` says why`
      throw new AriesError('ARIES_E_MOVE_REFUSED', words)
    }
    const revoked = await store.revoke(node)
    log.warn(
      { node },
      'an operator drains a node by force: its lease is revoked, and other nodes take over its workers',
    )
    // This only saves time. The node also learns of it at its next renewal.
    peers.call(node, 'revoked', {}).catch(() => undefined)
    const isConfirmed = revoked !== undefined && (await this.#endIncarnation(revoked))
    await takeover.run(node)
    const left = await this.#withoutNode(node)
    return { node, isConfirmed, left, ms: Math.round(world.clock.nowMs() - startedMs) }
  }

  /**
   * Evicts the node only when it can answer no more reads, because the store fences nothing but writes. True if the node
   * has confirmed that by itself, with a new incarnation.
   */
  async #endIncarnation({ id, incarnation, status, leaseLeftMs }: NodeRecord): Promise<boolean> {
    if (status !== 'active') return false
    const { store, lease, membership, world } = this.#deps
    // The store does not know of a lease that was extended by reading, and its clock may have jumped.
    const untilMs = world.clock.nowMs() + Math.max(leaseLeftMs, lease.leaseMs) + EVICTION_PING_MS
    for (;;) {
      const isOver = world.clock.nowMs() >= untilMs
      const record = (await store.nodes()).find((each) => each.id === id)
      if (record?.incarnation !== incarnation) return true
      if (record.status !== 'active') {
        // A search for a worker may evict a node that has closed its workers and is about to register again.
        if (record.status === 'left' || membership.member(id)?.state !== 'alive' || isOver)
          return false
      } else if (!record.isRevoked) {
        const words = `${id} goes on renewing its lease, because the store has lost the revocation; try again, or stop its process`
        throw new AriesError('ARIES_E_MOVE_REFUSED', words)
      } else if (isOver) {
        const by = { node: this.#self, incarnation: lease.incarnation }
        if (by.incarnation === 0)
          throw noTarget(
            `${by.node} has lost its own lease in the store, so it cannot take over workers; try again`,
          )
        if (await store.evict(id, incarnation, by)) return false
      }
      await sleep(world.clock, POLL_MS)
    }
  }

  /** The workers that no node takes, such as those that are pinned to the drained node. */
  async #withoutNode(node: string): Promise<StayedWorker[]> {
    const { store, placer } = this.#deps
    const left: StayedWorker[] = []
    for (const { id, ownerActive } of await store.ownedBy(node, LEFT_MAX)) {
      const why = ownerActive ? undefined : await placer.untaken(id)
      if (why !== undefined) left.push({ worker: formatWorkerId(id), why })
    }
    return left
  }
}
