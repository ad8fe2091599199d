import type { TimerHandle, World } from '../base/world.ts'
import type { ClusterMap } from '../config/schema.ts'
import { isSame } from '../gossip/joined.ts'
import { placesOf } from '../gossip/member-table.ts'
import { isSeen } from '../gossip/quorum.ts'
import type { GossipDriver, KnownMember, Place } from '../gossip/types.ts'

/** A removed member is dropped after this time even if it has neither left nor died. */
const HANDOVER_MS = 60_000
/** How long a silent member is tried at one of its two addresses before the other one. */
const ADDRESS_TIMEOUT_MS = 10_000

function placeOf(member: KnownMember): Place {
  const { id, role, host, bind, adminHost, gossipPort, dataPort, adminPort } = member
  const others = { ...(bind && { bind }), ...(adminHost && { adminHost }) }
  return { id, role, host, ...others, gossipPort, dataPort, adminPort }
}

type GossipMap = Pick<GossipDriver, 'setMap' | 'member' | 'members' | 'onChange'>

/**
 * Hands a changed map to gossip in two steps. A node that the new map removes drains first, and the
 * others must still reach it: they would declare it dead and claim its workers while it moves them.
 * So it stays known until it has left. The same holds for nodes that joined, when the new map no
 * longer allows joining.
 *
 * A member whose address changes in the map listens on its old address until it restarts.
 */
export class MapHandover {
  readonly #gossip: GossipMap
  readonly #world: World
  readonly #stopListening: () => void
  #map: ClusterMap
  #declared: ReadonlyMap<string, Place> = new Map()
  /** The members as they were when the map changed. */
  #leaving: readonly KnownMember[] = []
  #timeout: TimerHandle | undefined
  #switchTimer: TimerHandle | undefined
  #triesOldAddress = false

  constructor(deps: { gossip: GossipMap; world: World }, init: { map: ClusterMap }) {
    this.#gossip = deps.gossip
    this.#world = deps.world
    this.#map = init.map
    this.#stopListening = this.#gossip.onChange(({ member, before }) => {
      const leaving = this.#leaving.find(({ id }) => id === member.id)
      if (!leaving) return
      const changesReach = member.state === 'unreachable' || before === 'unreachable'
      // Deferred: gossip is still notifying other listeners of this change.
      if (changesReach || this.#hasLeft(leaving, member)) queueMicrotask(() => this.#apply())
    })
  }

  set(map: ClusterMap): void {
    this.#map = map
    this.#declared = new Map(placesOf(map).map((declared) => [declared.id, declared]))
    const present = this.#gossip.members().filter(isPresent)
    const known = new Map([...this.#leaving, ...present].map((member) => [member.id, member]))
    this.#leaving = [...known.values()].filter((member) => {
      const declared = this.#declared.get(member.id)
      if (declared)
        return !isSame(member.announced ? { ...declared, host: member.host } : declared, member)
      return member.role === 'node' && !(member.joined && map.join)
    })
    this.#timeout?.cancel()
    this.#timeout = this.#world.clock.after(HANDOVER_MS, () => {
      this.#leaving = this.#leaving.filter(({ id }) => this.#declared.has(id))
      this.#apply()
    })
    this.#apply()
  }

  stop(): void {
    this.#timeout?.cancel()
    this.#switchTimer?.cancel()
    this.#stopListening()
  }

  #apply(): void {
    const current = (before: KnownMember): KnownMember | undefined => this.#gossip.member(before.id)
    this.#leaving = this.#leaving.filter((before) => !this.#hasLeft(before, current(before)))
    const present = this.#leaving.filter((before) => isPresent(current(before)))
    const isOneMissing = present.length < this.#leaving.length
    this.#triesOldAddress &&= isOneMissing
    this.#gossip.setMap(this.#map, (this.#triesOldAddress ? this.#leaving : present).map(placeOf))
    this.#switchTimer?.cancel()
    if (!isOneMissing) return
    // It may have stopped and restart at its new address, or it may only be cut off.
    this.#switchTimer = this.#world.clock.after(ADDRESS_TIMEOUT_MS, () => {
      this.#triesOldAddress = !this.#triesOldAddress
      this.#apply()
    })
  }

  #hasLeft(before: KnownMember, current: KnownMember | undefined): boolean {
    if (current === undefined || current.state === 'left') return true
    return this.#declared.has(current.id) ? current.boot !== before.boot : !isPresent(current)
  }
}

function isPresent(member: KnownMember | undefined): boolean {
  return member !== undefined && isSeen(member)
}
