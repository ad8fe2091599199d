import { type Random, randomInt, sample } from '../base/world.ts'
import type { Awareness } from './awareness.ts'
import type { SendPacket } from './composer.ts'
import { MachineWatch } from './machine-watch.ts'
import type { Entry, MemberTable } from './member-table.ts'
import type { Members } from './members.ts'
import type { Answer, Probe } from './packet.ts'
import type { GossipTimes } from './presets.ts'
import type { Reachability } from './reachability.ts'

/** A ping of a probe round that has no answer yet. */
interface RunningProbe {
  readonly seq: number
  readonly target: string
  /** Boot number of the target. Responses from another boot do not count. */
  readonly boot: number
  failAtMs: number
  /** When to ask for indirect probes; Infinity once that is done. */
  indirectAtMs: number
  helpers: readonly string[]
  /**
   * Helpers that got no response from the target either. Their nacks show that our own link works.
   */
  readonly nacks: Set<string>
}

/** A ping that this member sends on behalf of `from`. */
interface ProxyPing {
  readonly from: string
  readonly fromSeq: number
  readonly target: string
  nackAtMs: number
  readonly endMs: number
}

/** Most proxy pings at a time. Further ones are ignored, and the requester counts a missed nack. */
const PROXY_PINGS_MAX = 256
/** Lifeguard: the nack is sent early enough to arrive before the requester's own deadline. */
const NACK_AT = 0.8
/**
 * Members that sent something within this fraction of the probe interval are not probed. In small
 * clusters that saves half of the datagrams, and the probes go to members whose state is uncertain.
 */
const RECENT_PART = 0.9
/** A probe lasts at least this part of the patience that our own pauses call for. */
const PATIENCE_PART = 1 / 2

interface Parts {
  readonly random: Random
  readonly table: MemberTable
  readonly members: Members
  readonly awareness: Awareness
  readonly reach: Reachability
  readonly send: SendPacket
}

/**
 * Detects members that do not respond, with SWIM's direct and indirect probes (both the prober and
 * the helper side), and a direct TCP probe alongside the indirect ones.
 */
export class Detector {
  /** Time of the next probe round. */
  nextRoundMs = 0
  readonly #parts: Parts
  readonly #times: GossipTimes
  readonly #machines: MachineWatch
  /** By sequence number, like the proxy pings. */
  readonly #running = new Map<number, RunningProbe>()
  readonly #proxyPings = new Map<number, ProxyPing>()
  /** Every member is probed once before any is probed twice. The next one is last. */
  #order: string[] = []
  #seq: number

  constructor(deps: Parts, init: { times: GossipTimes }) {
    this.#parts = deps
    this.#times = init.times
    this.#machines = new MachineWatch(
      {
        members: deps.members,
        connect: this.probeOverTcp.bind(this),
        probe: this.#probe.bind(this),
      },
      init.times,
    )
    this.#seq = randomInt(deps.random, 2 ** 31)
  }

  start(nowMs: number): void {
    this.nextRoundMs = nowMs + this.#parts.random.next() * this.#times.probeIntervalMs
  }

  /** Adds a member that came back at a random position of the probe order. */
  insert(id: string): void {
    this.#order.splice(randomInt(this.#parts.random, this.#order.length + 1), 0, id)
  }

  /**
   * Extends the probes by a pause of this process, in which it could read no response. If they were
   * discarded, a member that pauses all the time would never find a dead one.
   */
  postpone(pausedMs: number, earliestMs: number): void {
    for (const probe of this.#running.values()) {
      probe.indirectAtMs += pausedMs
      probe.failAtMs = Math.max(probe.failAtMs + pausedMs, earliestMs)
    }
    this.#parts.reach.reset()
  }

  nextDeadlineMs(): number {
    let nextMs = Math.min(this.nextRoundMs, this.#machines.nextDeadlineMs())
    for (const { indirectAtMs, failAtMs } of this.#running.values()) {
      nextMs = Math.min(nextMs, indirectAtMs, failAtMs)
    }
    for (const { nackAtMs, endMs } of this.#proxyPings.values()) {
      nextMs = Math.min(nextMs, nackAtMs, endMs)
    }
    return nextMs
  }

  tick(nowMs: number): void {
    for (const probe of this.#running.values()) {
      if (probe.indirectAtMs <= nowMs) this.#requestIndirectProbes(probe, nowMs)
    }
    this.#endFailed(nowMs)
    this.#machines.tick(nowMs)
    this.#sendNacks(nowMs)
    if (this.nextRoundMs <= nowMs) this.#round(nowMs)
  }

  /** Sends a ping outside of the probe rounds. Silence has no consequences. */
  probeNow(entry: Entry, nowMs: number): void {
    this.#parts.send(entry, nowMs, { probe: { type: 'ping', seq: this.#nextSeq() } })
    this.probeOverTcp(entry, nowMs)
  }

  /** The same over TCP. A refused connection proves that the process is gone. */
  probeOverTcp(entry: Entry, nowMs: number): void {
    const probe: Probe = { type: 'ping', seq: this.#nextSeq() }
    this.#parts.send(entry, nowMs, { probe }, { stream: true })
  }

  /** The machine of the member has accepted a connection. */
  handleConnected(id: string): void {
    const entry = this.#parts.table.get(id)
    if (entry) this.#machines.onConnected(entry)
  }

  handleAnswer({ type, seq }: Answer, entry: Entry, boot: number, nowMs: number): void {
    const { awareness, reach, table, send } = this.#parts
    const { id } = entry.place
    const probe = this.#running.get(seq)
    const isHelper = probe?.helpers.includes(id) === true
    if (type === 'nack') {
      if (!isHelper) return
      probe.nacks.add(id)
      reach.answered(id)
      return
    }
    if (isHelper || (probe?.target === id && probe.boot === boot)) {
      this.#running.delete(seq)
      this.#machines.onResponse(table.get(probe.target) ?? entry)
      awareness.add(-1)
      reach.answered(id)
      return
    }
    const proxyPing = this.#proxyPings.get(seq)
    if (proxyPing?.target !== id) return
    this.#proxyPings.delete(seq)
    const requester = table.get(proxyPing.from)
    if (requester) send(requester, nowMs, { answer: { type: 'ack', seq: proxyPing.fromSeq } })
  }

  handleProbe(probe: Probe, entry: Entry, stream: boolean, nowMs: number): void {
    const { table, members, send } = this.#parts
    if (probe.type === 'ping') {
      send(entry, nowMs, { answer: { type: 'ack', seq: probe.seq } }, { stream })
      return
    }
    const target = table.get(probe.target)
    if (!target || target === members.self || target === entry) return
    const seq = this.#nextSeq()
    if (this.#proxyPings.size >= PROXY_PINGS_MAX) return
    const { probeIntervalMs, probeTimeoutMs } = this.#times
    this.#proxyPings.set(seq, {
      from: entry.place.id,
      fromSeq: probe.seq,
      target: probe.target,
      nackAtMs: nowMs + NACK_AT * (probeIntervalMs - probeTimeoutMs),
      endMs: nowMs + probeIntervalMs,
    })
    send(target, nowMs, { probe: { type: 'ping', seq } })
  }

  #round(nowMs: number): void {
    const { table, members, awareness, reach } = this.#parts
    const { probeIntervalMs } = this.#times
    // An isolated member accuses no others, and should detect quickly when the isolation ends.
    const score = reach.isolated ? 1 : awareness.score + 1
    this.nextRoundMs = nowMs + score * probeIntervalMs
    const recentMs = nowMs - RECENT_PART * probeIntervalMs
    // While isolated, probe everyone: receiving packets does not prove that ours arrive.
    const silent = members
      .present()
      .filter((entry) => reach.isolated || entry.lastPacketMs <= recentMs)
    for (const id of this.#takeTargets(silent.map(({ place }) => place.id))) {
      this.#probe(table.get(id)!, nowMs)
    }
    if (this.#times.lifeguard) this.#machines.explore(nowMs)
  }

  #probe(entry: Entry, nowMs: number): void {
    const { members, awareness, send } = this.#parts
    const { probeIntervalMs, probeTimeoutMs } = this.#times
    const patienceMs = PATIENCE_PART * members.self.lateness.patienceMs(nowMs)
    const failMs = Math.max(awareness.scale(probeIntervalMs), patienceMs)
    const seq = this.#nextSeq()
    this.#running.set(seq, {
      seq,
      target: entry.place.id,
      boot: entry.boot,
      indirectAtMs: nowMs + (failMs * probeTimeoutMs) / probeIntervalMs,
      failAtMs: nowMs + failMs,
      helpers: [],
      nacks: new Set(),
    })
    send(entry, nowMs, { probe: { type: 'ping', seq } })
  }

  #takeTargets(candidates: readonly string[]): string[] {
    const count = Math.min(this.#times.probesPerRound, candidates.length)
    const eligible = new Set(candidates)
    const targets: string[] = []
    // At most two refills: first the rest of the old order, then a new one.
    for (let refills = 0; targets.length < count && refills < 2;) {
      const id = this.#order.pop()
      if (id === undefined) {
        this.#order = sample(this.#parts.random, candidates, candidates.length)
        refills++
      } else if (eligible.delete(id)) targets.push(id)
    }
    return targets
  }

  #requestIndirectProbes(probe: RunningProbe, nowMs: number): void {
    const { random, table, members, reach, send } = this.#parts
    const { seq, target } = probe
    const helpers = members.draw(
      random,
      this.#times.helpers,
      ({ state, place }) => state === 'alive' && place.id !== target,
    )
    probe.indirectAtMs = Number.POSITIVE_INFINITY
    probe.helpers = helpers.map(({ place }) => place.id)
    reach.missed(target)
    for (const helper of helpers) send(helper, nowMs, { probe: { type: 'ask', seq, target } })
    const entry = table.get(target)
    if (!entry) return
    entry.muteSinceMs ??= nowMs
    this.#machines.onMissed(entry, nowMs)
    send(entry, nowMs, { probe: { type: 'ping', seq } }, { stream: true })
  }

  /** Accuses the targets of failed probes. Missing nacks lower our own health score. */
  #endFailed(nowMs: number): void {
    const { table, members, awareness, reach } = this.#parts
    const failed = [...this.#running.values()].filter(({ failAtMs }) => failAtMs <= nowMs)
    for (const { seq, helpers, nacks } of failed) {
      this.#running.delete(seq)
      const silentHelpers = helpers.filter((helper) => !nacks.has(helper))
      for (const helper of silentHelpers) reach.missed(helper)
      awareness.add(helpers.length > 0 ? silentHelpers.length : 1)
    }
    // Only now, because the failures may show that this member is isolated.
    for (const { target, boot } of failed) {
      const entry = table.get(target)
      if (entry?.boot === boot) members.accuse(entry, nowMs)
    }
  }

  /** The proxy pings stay active, because a late ack is still forwarded. */
  #sendNacks(nowMs: number): void {
    const { table, send } = this.#parts
    for (const [seq, proxyPing] of this.#proxyPings) {
      if (proxyPing.endMs <= nowMs) this.#proxyPings.delete(seq)
      if (proxyPing.nackAtMs > nowMs) continue
      proxyPing.nackAtMs = Number.POSITIVE_INFINITY
      const requester = table.get(proxyPing.from)
      if (requester) send(requester, nowMs, { answer: { type: 'nack', seq: proxyPing.fromSeq } })
    }
  }

  #nextSeq(): number {
    this.#seq = (this.#seq + 1) % 2 ** 32
    return this.#seq
  }
}
