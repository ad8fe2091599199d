import { createHash } from 'node:crypto'
import { keyId } from '../base/keys.ts'
import type { Random } from '../base/world.ts'
import type { ClusterMap } from '../config/schema.ts'
import { GossipCore } from './core.ts'
import { Envelope } from './envelope.ts'
import type { CoreInit, GossipEffects, GossipEvent } from './events.ts'
import { MAP_HASH_BYTES } from './header.ts'
import { decodePacket } from './packet.ts'
import type { MemberChange, Notice, Place } from './types.ts'

/** Returns the first 8 bytes, in hex, of the SHA-256 of the map's JSON with sorted keys. */
export function hashMap(map: ClusterMap): string {
  const canonical = JSON.stringify(map, (_key, value: unknown) => sorted(value))
  return createHash('sha256')
    .update(canonical)
    .digest('hex')
    .slice(0, 2 * MAP_HASH_BYTES)
}

function sorted(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}

interface EndpointInit extends Omit<CoreInit, 'mapHash'> {
  readonly keys: readonly string[]
}

export interface Datagram {
  readonly to: Place
  readonly toBoot: number
  readonly bytes: Buffer
  readonly stream: boolean
}

export interface Outcome {
  readonly datagrams: readonly Datagram[]
  readonly changes: readonly MemberChange[]
  readonly placesChanged: boolean
  readonly notice?: Notice | undefined
}

/**
 * The core with its envelope: datagrams in, datagrams out. For the UDP driver and the simulator.
 */
export class Endpoint {
  readonly core: GossipCore
  readonly openedByKey = new Map<string, number>()
  readonly #envelope: Envelope

  constructor(deps: { random: Random }, init: EndpointInit) {
    const { selfId, map, keys, boot } = init
    const mapHash = hashMap(map)
    this.#envelope = new Envelope({
      selfId,
      cluster: map.cluster,
      keys,
      boot,
      map: { mapEpoch: map.epoch, mapHash },
    })
    this.core = new GossipCore(deps, { ...init, mapHash })
  }

  /** Handles a datagram from the address of `from`. Returns undefined if it is rejected. */
  receive(datagram: Buffer, from: string, nowMs: number, stream = false): Outcome | undefined {
    const opened = this.#envelope.open(datagram, from, this.core.latestBoot(nowMs))
    if (opened) this.#count(opened.keyId)
    const packet = opened && decodePacket(opened.payload)
    if (!packet) return undefined
    const { boot, current, answerBytesMax } = opened
    const event = { from, boot, current, stream, map: opened, answerBytesMax, packet }
    const outcome = this.handle({ type: 'packet', ...event }, nowMs)
    // The sender is not a member. If it becomes one later, its boot may be lower, because its clock
    // was set back.
    if (this.core.claimOf(from) === undefined) this.#envelope.forget(from)
    return outcome
  }

  /** See `Envelope.isMisdelivered`. */
  isMisdelivered(datagram: Buffer, from: string): boolean {
    return this.#envelope.isMisdelivered(datagram, from)
  }

  setKeys(keys: readonly string[]): void {
    this.#envelope.setKeys(keys)
    const ids = new Set(keys.map(keyId))
    for (const id of this.openedByKey.keys()) if (!ids.has(id)) this.openedByKey.delete(id)
  }

  handle(event: GossipEvent, nowMs: number): Outcome {
    const effects = this.core.handle(event, nowMs)
    if (effects.boot !== undefined) this.#envelope.setBoot(effects.boot)
    for (const { member } of effects.changes) {
      const isGone = member.state === 'left' && this.core.claimOf(member.id) === undefined
      if (isGone) this.#envelope.forget(member.id)
    }
    const { changes, placesChanged = false, notice } = effects
    return { datagrams: this.#seal(effects), changes, placesChanged, notice }
  }

  setMap(map: ClusterMap, nowMs: number, leaving: readonly Place[] = []): Outcome {
    const mapHash = hashMap(map)
    this.#envelope.setMap({ mapEpoch: map.epoch, mapHash })
    return this.handle({ type: 'map', map, mapHash, leaving }, nowMs)
  }

  #count(keyId: string): void {
    if (keyId !== '') this.openedByKey.set(keyId, (this.openedByKey.get(keyId) ?? 0) + 1)
  }

  #seal(effects: GossipEffects): Datagram[] {
    const datagrams: Datagram[] = []
    for (const { to, toBoot, payload, stream } of effects.sends) {
      datagrams.push({ to, toBoot, stream, bytes: this.#envelope.seal(to.id, toBoot, payload) })
    }
    return datagrams
  }
}
