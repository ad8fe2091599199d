import { type Random, sample } from '../base/world.ts'
import type { SendPacket } from './composer.ts'
import type { Entry, MemberTable } from './member-table.ts'
import type { Members } from './members.ts'
import type { Sync } from './packet.ts'
import { type GossipTimes, syncScale } from './presets.ts'

/** Approximate number of members per part of a digest. A part that differs is sent whole. */
const PART_MEMBERS = 4
const DIGEST_PARTS_MAX = 255

/**
 * A short digest of a table. Two members exchange digests to find out which parts of their tables
 * differ, and send only those. Members are in parts by id, so this also works with different maps.
 */
function digestOf(
  table: MemberTable,
  parts = Math.min(DIGEST_PARTS_MAX, Math.ceil(table.size / PART_MEMBERS)),
): number[] {
  const digest = Array.from({ length: parts }, () => 0)
  for (const entry of table.values()) {
    if (entry.boot === 0) continue
    const part = partOf(entry, parts)
    // XOR is safe here: the order does not matter, and a table has no duplicates.
    digest[part] = (digest[part]! ^ sumOf(entry)) >>> 0
  }
  return digest
}

function partOf({ place }: Entry, parts: number): number {
  return hash(place.id, 0) % parts
}

function sumOf({ place, state, boot, version }: Entry): number {
  return hash(`${place.id} ${state} ${boot} ${version}`, 1)
}

/** FNV-1a with the finalizer of murmur3. Deliberate collisions gain an attacker nothing. */
function hash(text: string, seed: number): number {
  let h = 0x811c9dc5 ^ seed
  for (let i = 0; i < text.length; i++) h = Math.imul(h ^ text.charCodeAt(i), 0x01000193)
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35)
  return (h ^ (h >>> 16)) >>> 0
}

/** Number of tables that a starting member requests. */
const SYNCS_AT_START = 3

interface Parts {
  readonly random: Random
  readonly table: MemberTable
  readonly members: Members
  readonly send: SendPacket
  readonly sendClaims: (to: Entry, entries: readonly Entry[]) => void
}

/**
 * Periodically sends a digest of the table to a random member. It responds with the
 * claims that differ and its own digest, which is answered the same way.
 */
export class AntiEntropy {
  readonly #parts: Parts
  readonly #times: GossipTimes
  #initialSyncs = SYNCS_AT_START
  #nextSyncMs = 0

  constructor(deps: Parts, init: { times: GossipTimes }) {
    this.#parts = deps
    this.#times = init.times
  }

  get nextDeadlineMs(): number {
    return this.#nextSyncMs
  }

  schedule(nowMs: number): void {
    const { random, table } = this.#parts
    const intervalMs = this.#times.syncIntervalMs * syncScale(table.size)
    this.#nextSyncMs = nowMs + intervalMs * (0.9 + 0.2 * random.next())
  }

  tick(nowMs: number): void {
    if (this.#nextSyncMs > nowMs) return
    this.schedule(nowMs)
    const [partner] = sample(this.#parts.random, this.#parts.members.present(), 1)
    if (partner) this.#ask(partner, nowMs)
  }

  /** A starting member requests the tables of the first members that it receives packets from. */
  onMessage(entry: Entry, nowMs: number): void {
    if (this.#initialSyncs === 0 || entry.state !== 'alive') return
    this.#initialSyncs--
    this.#ask(entry, nowMs)
  }

  handleSync(entry: Entry, { type, digest }: Sync, nowMs: number): void {
    const { table, send, sendClaims } = this.#parts
    if (type === 'ask') {
      // Rate limit for requests.
      if (nowMs - entry.syncedMs < this.#times.probeIntervalMs) return
      entry.syncedMs = nowMs
    } else {
      if (!entry.awaitsDigest) return
      entry.awaitsDigest = false
    }
    const ours = digestOf(table, digest.length)
    const differs = (part: number): boolean => ours[part] !== digest[part]
    const entries = [...table.values()].filter(
      (each) => each.boot > 0 && differs(partOf(each, digest.length)),
    )
    if (entries.length > 0) sendClaims(entry, entries)
    if (type === 'ask' && ours.some((_, part) => differs(part))) {
      send(entry, nowMs, { sync: { type: 'answer', digest: digestOf(table) } })
    }
  }

  #ask(entry: Entry, nowMs: number): void {
    entry.awaitsDigest = true
    const { table, send } = this.#parts
    send(entry, nowMs, { sync: { type: 'ask', digest: digestOf(table) } })
  }
}
