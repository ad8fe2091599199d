import { plainHost } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import type { ClusterMap, FrontEntry, NodeEntry } from '../config/schema.ts'
import { adminHostOf, type OwnAddress, withOwnAddress } from '../config/text/places.ts'
import { Lateness } from './lateness.ts'
import { isSeen } from './quorum.ts'
import type { Suspicion } from './suspicion.ts'
import type { MemberMeta, MemberState, Place } from './types.ts'

/** A statement about a member. Each one is enough to know the member. */
export interface Claim {
  readonly id: string
  readonly state: MemberState
  readonly boot: number
  readonly version: number
  readonly meta: MemberMeta
  /** The members that could not reach it; only when `suspect`. */
  readonly accusers: readonly string[]
  /** Set for a member that joined without being in the map, or that announces its address. */
  readonly place?: Place
}

export type ClaimOrder = Pick<Claim, 'state' | 'boot' | 'version'>

const RANK: Readonly<Record<MemberState, number>> = {
  alive: 0,
  suspect: 1,
  unreachable: 2,
  left: 3,
}

/** No correct member reaches this version. Claims beyond it are rejected. */
export const VERSION_MAX = 2 ** 31
/** How far a boot number may be ahead of our own clock. */
export const BOOT_AHEAD_MS_MAX = 86_400_000

export const NO_META: MemberMeta = {
  incarnation: 0,
  poolPort: 0,
  hostPorts: [],
  cordoned: false,
  draining: false,
}

/**
 * The total order of claims about a member: by boot, then version, then severity of the state.
 * Every member keeps the greatest claim that it receives, so all members converge. Only the member
 * itself can override bad news, by raising its version.
 */
export function compareClaims(a: ClaimOrder, b: ClaimOrder): number {
  return a.boot - b.boot || a.version - b.version || RANK[a.state] - RANK[b.state]
}

/**
 * The map, and the members that stay reachable at another address until they have left: those that
 * were removed from the map, or whose address in it has changed.
 */
export interface HeldMap {
  readonly map: ClusterMap
  readonly leaving?: readonly Place[]
}

/** This many times the allowed number of joined nodes are remembered, with those that are gone. */
const GONE_PART = 2

interface TimedState {
  state: 'suspect' | 'unreachable'
  untilMs: number
}

/** One member, and the greatest claim received about it. */
export interface Entry {
  place: Place
  /** The IP address that it announced, if that replaces the host in the map. */
  address: string | undefined
  /** Its index in the map; -1 if it is not in the map. */
  index: number
  /** It joined without being in the map. */
  joined: boolean
  state: MemberState
  /** 0: no contact yet. */
  boot: number
  version: number
  meta: MemberMeta
  /** Time of the last change of state. */
  sinceMs: number
  suspicion: Suspicion | undefined
  /** How long it took to refute suspicions in this boot. For this member itself, its pauses. */
  lateness: Lateness
  /** The result of our own probes while we are isolated. It is not sent to others. */
  doubt: TimedState | undefined
  /** Since when nothing has arrived from it, although other members can reach it. */
  muteSinceMs: number | undefined
  /** Its ports refuse connections: the process of this boot is gone. */
  refused: boolean
  /** The map that it reports to hold. */
  mapEpoch: number
  mapHash: string
  /** Time of the last packet from its current boot. */
  lastPacketMs: number
  /** Time of our last response to a packet from or for another boot. */
  introducedMs: number
  /** When it was last notified of an accusation, and sent the differences of our table. */
  accusedMs: number
  syncedMs: number
  /** We sent it a digest and are waiting for its own. */
  awaitsDigest: boolean
}

/** All members. Those of the map are `unreachable` with boot 0 until something is heard of them. */
export class MemberTable {
  readonly #entries = new Map<string, Entry>()
  /** In the order of the map. Load rows refer to members by this index. */
  #order: Entry[] = []
  #others: Entry[] = []
  #keepId = ''
  /** Limits of the map for members that join. Undefined: none may join. */
  joinLimits: ClusterMap['join']

  get(id: string): Entry | undefined {
    return this.#entries.get(id)
  }

  values(): IterableIterator<Entry> {
    return this.#entries.values()
  }

  get size(): number {
    return this.#entries.size
  }

  /** All except the member itself (`keepId` of `setMap`), in no particular order. */
  get others(): Entry[] {
    return this.#others
  }

  /** The member with this index in the map. */
  at(index: number): Entry | undefined {
    return this.#order[index]
  }

  /**
   * Replaces the members by those of `map`, `keepId` and `leaving`. Joined nodes stay if the new
   * map allows joining.
   */
  setMap(
    { map, leaving = [] }: HeldMap,
    keepId: string,
    nowMs: number,
  ): { added: Entry[]; removed: Entry[] } {
    this.joinLimits = map.join
    const declared = placesOf(map)
    const places = new Map([...declared, ...leaving].map((place) => [place.id, place]))
    const added: Entry[] = []
    const removed: Entry[] = []
    for (const [id, entry] of this.#entries) {
      const stays = id === keepId || (entry.joined && map.join !== undefined)
      if (stays || places.has(id)) continue
      this.#entries.delete(id)
      removed.push(entry)
    }
    for (const place of places.values()) {
      const existing = this.#entries.get(place.id)
      if (existing) {
        existing.place = place
        existing.joined = false
      } else added.push(this.#add(place, nowMs))
    }
    this.#order = declared.map(({ id }) => this.#entries.get(id)!)
    this.#keepId = keepId
    this.#listOthers()
    for (const entry of this.#entries.values()) entry.index = -1
    for (const [index, entry] of this.#order.entries()) entry.index = index
    return { added, removed }
  }

  joined(): Entry[] {
    return [...this.#entries.values()].filter(({ joined }) => joined)
  }

  /**
   * Adds a node that is not in the map, unless the limit for others than the member itself is
   * reached.
   */
  join(place: Place, nowMs: number, isSelf = false): Entry | undefined {
    const joined = this.joined()
    const present = joined.filter(isSeen)
    const { max = 0 } = this.joinLimits ?? {}
    const isFull = present.length >= max || joined.length >= GONE_PART * max
    if (isFull && !isSelf) return undefined
    const entry = this.#add(place, nowMs)
    entry.joined = true
    this.#listOthers()
    return entry
  }

  forget(id: string): void {
    this.#entries.delete(id)
    this.#listOthers()
  }

  #listOthers(): void {
    this.#others = [...this.#entries.values()].filter(({ place }) => place.id !== this.#keepId)
  }

  #add(place: Place, nowMs: number): Entry {
    const entry: Entry = {
      place,
      address: undefined,
      index: -1,
      joined: false,
      state: 'unreachable',
      boot: 0,
      version: 0,
      meta: NO_META,
      sinceMs: nowMs,
      suspicion: undefined,
      lateness: new Lateness(),
      doubt: undefined,
      muteSinceMs: undefined,
      refused: false,
      mapEpoch: 0,
      mapHash: '',
      lastPacketMs: Number.NEGATIVE_INFINITY,
      introducedMs: Number.NEGATIVE_INFINITY,
      accusedMs: Number.NEGATIVE_INFINITY,
      syncedMs: Number.NEGATIVE_INFINITY,
      awaitsDigest: false,
    }
    this.#entries.set(place.id, entry)
    return entry
  }
}

/** Applies `claim` to `entry` if it is greater than the known one. Returns whether it is. */
export function applyClaim(entry: Entry, claim: Claim, nowMs: number): boolean {
  if (compareClaims(claim, entry) <= 0) return false
  const isSameVersion = entry.boot === claim.boot && entry.version === claim.version
  if (entry.state !== claim.state) entry.sinceMs = nowMs
  entry.state = claim.state
  entry.boot = claim.boot
  entry.version = claim.version
  // The meta of one version never differs between senders.
  if (!isSameVersion) entry.meta = claim.meta
  entry.suspicion = undefined
  if (!isSameVersion) entry.refused = false
  return true
}

/** The state that this member acts on: the one in the claim, or our private doubt. */
export function effectiveState(entry: Entry): MemberState {
  return entry.doubt && isSeen(entry) ? entry.doubt.state : entry.state
}

const NOBODY: readonly string[] = []

export function claimOf(entry: Entry): Claim {
  const { state, boot, version, meta, place } = entry
  const accusers = entry.suspicion?.accusers ?? NOBODY
  const claim = { id: place.id, state, boot, version, meta, accusers }
  const hasOwnAddress = entry.joined || entry.address !== undefined
  return hasOwnAddress ? { ...claim, place: currentPlace(entry) } : claim
}

/** Where other members reach it. */
export function currentPlace({ place, address }: Pick<Entry, 'place' | 'address'>): Place {
  return address === undefined ? place : { ...place, host: address }
}

/**
 * The role of a member that is not in the map, by its ports in messages. A front has no data port.
 * Its admin port stands in that field too, because running members of 0.9.0 expect no 0 there.
 */
export function joinedRole(data: number, admin: number): Pick<Place, 'role' | 'dataPort'> {
  return data === admin ? { role: 'front', dataPort: 0 } : { role: 'node', dataPort: data }
}

/** The place of a member that is not in the map. */
export function joinedPlace(entry: Pick<NodeEntry, 'data'> & FrontEntry): Place {
  return { ...placeOf(entry), ...joinedRole(entry.data, entry.admin) }
}

/** The place of an entry of the map. Only nodes have a data port. */
export function placeOf(entry: FrontEntry & Partial<Pick<NodeEntry, 'data'>>): Place {
  const { id, host, bind, gossip, data, admin } = entry
  const adminHost = adminHostOf(entry)
  return {
    id,
    role: data === undefined ? 'front' : 'node',
    host: plainHost(host),
    ...(bind === undefined ? {} : { bind }),
    ...(adminHost === host ? {} : { adminHost: plainHost(adminHost) }),
    gossipPort: gossip,
    dataPort: data ?? 0,
    adminPort: admin,
  }
}

/** The place of this member with its own address. */
export function ownPlace(
  { id, role }: Pick<Place, 'id' | 'role'>,
  init: {
    readonly map: ClusterMap
    readonly joining?: NodeEntry | undefined
    readonly own?: OwnAddress | undefined
  },
): Place {
  const { map, joining, own } = init
  const places = [...placesOf(map), ...(joining ? [joinedPlace(joining)] : [])]
  const place = places.find((each) => each.id === id && each.role === role)
  if (!place)
    throw new AriesError(
      'ARIES_E_CONFIG',
      `the cluster file has no ${role} "${id}"; check --id, or add the ${role} to the cluster file`,
    )
  return withOwnAddress(place, own ?? {})
}

export function placesOf({ nodes, fronts }: ClusterMap): Place[] {
  return [...nodes, ...fronts].map(placeOf)
}
