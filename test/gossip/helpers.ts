import { pino } from 'pino'
import type { Test } from 'tap'
import { realWorld, seededRandom } from '../../src/base/world.ts'
import { mapSchema } from '../../src/config/schema/map.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import { GossipCore } from '../../src/gossip/core.ts'
import { hashMap } from '../../src/gossip/endpoint.ts'
import { PAYLOAD_BYTES_MAX } from '../../src/gossip/envelope.ts'
import type { GossipEffects, GossipEvent, Send } from '../../src/gossip/events.ts'
import { Gossip, type GossipInit } from '../../src/gossip/gossip.ts'
import type { MapVersion } from '../../src/gossip/header.ts'
import { type Claim, NO_META } from '../../src/gossip/member-table.ts'
import { decodePacket, type Packet } from '../../src/gossip/packet.ts'
import { type GossipTimes, PRESETS } from '../../src/gossip/presets.ts'
import type { LoadVector, Membership } from '../../src/gossip/types.ts'

export const BOOT = 1_700_000_000_000

export const LOAD: LoadVector = {
  cpu: 1.25,
  cpuCapacity: 4,
  loop: 0.25,
  memoryBytes: 123_456_789,
  memoryBytesMax: 8_589_934_592,
  requests: 12,
  requestsMax: 1_000,
  connections: 34,
  connectionsMax: 20_000,
  ioBytesPerSecond: 5_678,
  workers: 9,
  classes: [{ name: 'Room_1-a', workers: 300, cpu: 0.000_25, stateBytes: 70_000 }],
  lagMs: 1.5,
}

/** A map of nodes n1, n2, … at loopback, with these gossip ports (or made-up ones). */
export function mapOf(
  count: number,
  ports: readonly number[] = [],
  epoch = 1,
  join?: { max: number; forgetMs: number },
): ClusterMap {
  const nodes = Array.from({ length: count }, (_, i) => ({
    id: `n${i + 1}`,
    host: '127.0.0.1',
    gossip: ports[i] ?? 20_001 + i,
    data: 30_001 + i,
    admin: 40_001 + i,
  }))
  return mapSchema.parse({ cluster: 'test', epoch, nodes, join })
}

export function claim(id: string, change: Partial<Claim> = {}): Claim {
  return { id, state: 'alive', boot: BOOT, version: 1, meta: NO_META, accusers: [], ...change }
}

export interface TurnOutput {
  readonly to: string
  readonly toBoot: number
  readonly stream: boolean
  readonly packet: Packet
}

/** One core, n1 of a map unless said otherwise, that the test speaks to as the others would. */
export class Bench {
  readonly map: ClusterMap
  readonly core: GossipCore
  readonly times: GossipTimes
  nowMs = 0
  changes: string[] = []
  boots: number[] = []
  /** What the last event sent, as it is. */
  sent: readonly Send[] = []

  constructor(
    members: number,
    times: Partial<GossipTimes> = {},
    selfId = 'n1',
    join?: { max: number; forgetMs: number },
  ) {
    this.map = mapOf(members, [], 1, join)
    this.times = { ...PRESETS.quick, ...times }
    this.core = new GossipCore(
      { random: seededRandom(1) },
      {
        selfId,
        map: this.map,
        mapHash: hashMap(this.map),
        times: this.times,
        boot: BOOT,
        nowMs: 0,
      },
    )
  }

  handle(event: GossipEvent): TurnOutput[] {
    return this.#read(this.core.handle(event, this.nowMs))
  }

  /** A packet from `from`; its own claim is alive at version 1 unless given. */
  hear(
    from: string,
    packet: Partial<Packet> = {},
    boot = BOOT,
    current = true,
    onMessage: { map?: Partial<MapVersion>; answerBytesMax?: number } = {},
  ): TurnOutput[] {
    const whole: Packet = { claims: [claim(from, { boot })], loads: [], ...packet }
    const map = { mapEpoch: this.map.epoch, mapHash: hashMap(this.map), ...onMessage.map }
    const { answerBytesMax = PAYLOAD_BYTES_MAX } = onMessage
    const about = { from, boot, current, stream: false, map, answerBytesMax }
    return this.handle({ type: 'packet', ...about, packet: whole })
  }

  /** Lets time pass, tick by tick; returns all that was said. */
  pass(durationMs: number): TurnOutput[] {
    const said: TurnOutput[] = []
    const untilMs = this.nowMs + durationMs
    for (;;) {
      const nextMs = this.core.nextDeadlineMs()
      if (nextMs > untilMs) break
      this.nowMs = Math.max(this.nowMs, nextMs)
      said.push(...this.handle({ type: 'tick' }))
    }
    this.nowMs = untilMs
    return said
  }

  /** Lets time pass while members answer: all but the `silent`, and the `mute` answer only others. */
  passAnswered(
    durationMs: number,
    silent: readonly string[] = [],
    mute: readonly string[] = [],
  ): TurnOutput[] {
    const said: TurnOutput[] = []
    for (const untilMs = this.nowMs + durationMs; this.nowMs < untilMs;) {
      const now = this.pass(1)
      said.push(...now)
      for (const { to, packet } of now) {
        const { probe } = packet
        if (!probe || silent.includes(to) || mute.includes(to)) continue
        const type = probe.type === 'ask' && silent.includes(probe.target) ? 'nack' : 'ack'
        said.push(...this.hear(to, { answer: { type, seq: probe.seq } }))
      }
    }
    return said
  }

  state(id: string): string {
    const { state, boot, version } = this.core.member(id, this.nowMs)!
    return `${state} ${boot - BOOT}.${version}`
  }

  /** Lets time pass until helpers are asked to probe a silent member. */
  untilAsked(): { asked: TurnOutput[]; target: string; seq: number } {
    for (;;) {
      const asked = this.pass(1).filter(({ packet }) => packet.probe?.type === 'ask')
      const probe = asked[0]?.packet.probe
      if (probe?.type === 'ask') return { asked, target: probe.target, seq: probe.seq }
    }
  }

  #read(effects: GossipEffects): TurnOutput[] {
    this.sent = effects.sends
    if (effects.boot !== undefined) this.boots.push(effects.boot)
    for (const { member, before } of effects.changes) {
      this.changes.push(`${member.id} ${before} ${member.state}`)
    }
    return effects.sends.map(({ to, toBoot, payload, stream }) => ({
      to: to.id,
      toBoot,
      stream,
      packet: decodePacket(payload)!,
    }))
  }
}

/** n1 of a map that has started and knows all the others as alive. */
export function startedBench(members: number, times: Partial<GossipTimes> = {}): Bench {
  const bench = new Bench(members, times)
  bench.handle({ type: 'start' })
  for (let i = 2; i <= members; i++) bench.hear(`n${i}`)
  bench.changes = []
  return bench
}

export const DEPS = { log: pino({ level: 'silent' }), world: realWorld }

/** A node with its sockets, which stops after the test. */
export function gossipOf(
  t: Test,
  map: ClusterMap,
  selfId: string,
  init: Partial<GossipInit> = {},
): Gossip {
  const gossip = new Gossip(DEPS, { selfId, role: 'node', map, keys: [], preset: 'lan', ...init })
  t.teardown(() => gossip.stop())
  return gossip
}

/** What a member sees: `n1 alive,n2 unreachable`. */
export function states(gossip: Pick<Membership, 'members'>): string {
  return gossip
    .members()
    .map(({ id, state }) => `${id} ${state}`)
    .join()
}
