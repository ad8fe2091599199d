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

/** One life of a member, at the address where it was seen. */
export type Sighting = Place & Pick<KnownMember, 'boot' | 'joined' | 'announced'>

function placeOf(member: Place): Place {
  const { id, role, host, bind, adminHost, gossipPort, dataPort, adminPort } = member
  const others = { ...(bind && { bind }), ...(adminHost && { adminHost }) }
  return { id, role, host, ...others, gossipPort, dataPort, adminPort }
}

type GossipMap = Pick<GossipDriver, 'selfId' | 'setMap' | 'member' | 'members' | 'onChange'>

/**
 * Hands a changed map to gossip in two steps. A node that the new map removes drains first, and the
 * others must still reach it: they would declare it dead and claim its workers while it moves them.
 * So it stays known until it has left. The same holds for nodes that joined, when the new map no
 * longer allows joining.
 *
 * A member whose address changes in the map listens on its old address until it restarts. A member that restarts
 * before it learns that address from its own predecessor.
 */
export class MapHandover {
  readonly #gossip: GossipMap
  readonly #world: World
  readonly #stopListening: () => void
  #map: ClusterMap
  #declared: ReadonlyMap<string, Place> = new Map()
  /** The members as they were when the map changed. */
  #leaving: readonly Sighting[] = []
  #timeout: TimerHandle | undefined
  #switchTimer: TimerHandle | undefined
  #triesOldAddress = false

  /** `seen`: the members that the process before this one has reached. */
  constructor(
    deps: { gossip: GossipMap; world: World },
    init: { map: ClusterMap; seen?: readonly Sighting[] | undefined },
  ) {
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
    this.#declared = declaredIn(init.map)
    this.#leaving = (init.seen ?? []).filter(
      (member) => member.id !== this.#gossip.selfId && this.#isElsewhere(member),
    )
    this.#triesOldAddress = this.#leaving.length > 0
    if (this.#triesOldAddress) this.#apply()
  }

  /** The members that get another address with their next start, at their present one. */
  get moving(): Sighting[] {
    return this.#leaving
      .filter((member) => this.#isElsewhere(member))
      .map((member) => ({ ...placeOf(member), boot: member.boot }))
  }

  set(map: ClusterMap): void {
    this.#map = map
    this.#declared = declaredIn(map)
    const present = this.#gossip.members().filter(isPresent)
    const known = new Map([...this.#leaving, ...present].map((member) => [member.id, member]))
    this.#leaving = [...known.values()].filter((member) => {
      if (this.#declared.has(member.id)) return this.#isElsewhere(member)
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

  #isElsewhere(member: Sighting): boolean {
    const declared = this.#declared.get(member.id)
    if (!declared) return false
    return !isSame(member.announced ? { ...declared, host: member.host } : declared, member)
  }

  #apply(): void {
    const current = (before: Sighting): KnownMember | undefined => this.#gossip.member(before.id)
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

  #hasLeft(before: Sighting, current: KnownMember | undefined): boolean {
    if (current === undefined || current.state === 'left') return true
    if (!this.#declared.has(current.id)) return !isPresent(current)
    return current.boot !== 0 && current.boot !== before.boot
  }
}

function declaredIn(map: ClusterMap): Map<string, Place> {
  return new Map(placesOf(map).map((declared) => [declared.id, declared]))
}

function isPresent(member: KnownMember | undefined): boolean {
  return member !== undefined && isSeen(member)
}
