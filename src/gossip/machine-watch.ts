import type { Entry } from './member-table.ts'
import type { Members } from './members.ts'
import type { GossipTimes } from './presets.ts'
import { isSeen } from './quorum.ts'

/** Most members that are probed because they share the host of a silent one. */
const NEIGHBOURS_MAX = 4
/** So many connections in a row must go unaccepted, which the loss of some packets does not explain. */
const ATTEMPTS = 8

interface Parts {
  readonly members: Members
  /** Opens a TCP connection to the member. */
  readonly connect: (entry: Entry, nowMs: number) => void
  /** Begins a probe outside of the rounds. */
  readonly probe: (entry: Entry, nowMs: number) => void
}

interface Silence {
  readonly version: number
  readonly sinceMs: number
  connectAtMs: number
  /** The connections after the first. Counting them leaves out the time in which this process did not run. */
  attempts: number
}

/**
 * Tells a dead machine from a busy process. The kernel of a busy or paused process still accepts connections, so a member
 * that accepts none for `machineSilenceMs` does not get the long suspicion that such processes need.
 */
export class MachineWatch {
  readonly #parts: Parts
  readonly #times: GossipTimes
  readonly #silences = new Map<Entry, Silence>()
  /** The boot of each member that was last sent a first connection. */
  readonly #tried = new WeakMap<Entry, number>()
  /** Members that have ever accepted a connection. The silence of the others may be that of a firewall. */
  readonly #accepting = new WeakSet<Entry>()

  constructor(parts: Parts, times: GossipTimes) {
    this.#parts = parts
    this.#times = times
  }

  /** Connects to one member of which it is not known yet whether TCP reaches it. */
  explore(nowMs: number): void {
    const isNew = (each: Entry) => !this.#accepting.has(each) && this.#tried.get(each) !== each.boot
    const entry = this.#parts.members.present().find(isNew)
    if (entry === undefined) return
    this.#tried.set(entry, entry.boot)
    this.#parts.connect(entry, nowMs)
  }

  /** The member has missed a ping, and a connection to it is being opened. */
  onMissed(entry: Entry, nowMs: number): void {
    if (!this.#accepting.has(entry) || this.#silences.has(entry)) return
    const connectAtMs = nowMs + this.#stepMs
    this.#silences.set(entry, { version: entry.version, sinceMs: nowMs, connectAtMs, attempts: 0 })
  }

  onConnected(entry: Entry): void {
    this.#accepting.add(entry)
    this.onResponse(entry)
  }

  /** The member has responded, perhaps to a helper. */
  onResponse(entry: Entry): void {
    this.#silences.delete(entry)
  }

  nextDeadlineMs(): number {
    let nextMs = Number.POSITIVE_INFINITY
    for (const { connectAtMs } of this.#silences.values()) nextMs = Math.min(nextMs, connectAtMs)
    return nextMs
  }

  tick(nowMs: number): void {
    for (const [entry, silence] of this.#silences) {
      const isHeard = entry.lastPacketMs > silence.sinceMs || entry.version !== silence.version
      if (isHeard || !isSeen(entry)) this.#silences.delete(entry)
      else if (silence.connectAtMs <= nowMs) this.#goOn(entry, silence, nowMs)
    }
  }

  #goOn(entry: Entry, silence: Silence, nowMs: number): void {
    const { members, connect } = this.#parts
    silence.connectAtMs = nowMs + this.#stepMs
    if (++silence.attempts === 1) this.#probeNeighbours(entry, silence, nowMs)
    // It has the other half of the time to refute that.
    if (silence.attempts === ATTEMPTS / 2) members.accuse(entry, nowMs)
    if (silence.attempts < ATTEMPTS) connect(entry, nowMs)
    else {
      this.#silences.delete(entry)
      members.shortenSuspicion(entry, silence.sinceMs, nowMs)
    }
  }

  #probeNeighbours({ place }: Entry, { sinceMs }: Silence, nowMs: number): void {
    const longAgoMs = sinceMs - this.#times.probeIntervalMs
    const isSilentToo = (each: Entry): boolean =>
      each.place.host === place.host && each.lastPacketMs < longAgoMs && !this.#silences.has(each)
    const neighbours = this.#parts.members.present().filter(isSilentToo)
    if (neighbours.length > NEIGHBOURS_MAX) return
    for (const entry of neighbours) this.#parts.probe(entry, nowMs)
  }

  get #stepMs(): number {
    return this.#times.machineSilenceMs / ATTEMPTS
  }
}
