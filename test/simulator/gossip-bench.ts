import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Random, seededRandom } from '../../src/base/world.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import { effectiveState } from '../../src/gossip/member-table.ts'
import { type GossipTimes, PRESETS, type PresetName } from '../../src/gossip/presets.ts'
import type { KnownMember, MemberState } from '../../src/gossip/types.ts'
import { GossipCluster, type SimMember } from './gossip-cluster.ts'
import { SIM_CAPACITY, simLoad } from './gossip-load.ts'
import { nodesMap } from './gossip-map.ts'
import { Trace } from './trace.ts'
import { PERFECT_LINK } from './virtual-network.ts'

export interface BenchInit {
  readonly members: number
  readonly preset: PresetName
  readonly seed: number
  /** Interval between measurements of each member's load. Absent: no loads. */
  readonly loadsEveryMs?: number
  /** Off: plain SWIM. */
  readonly lifeguard?: boolean
}

const SETTLED_EVERY_MS = 250
const START_MS = 1_000
const QUIET = { requestsMax: SIM_CAPACITY.requests, strained: 0 }

/** A cluster without faults, for measurements: all members are nodes, all are up, and all agree. */
export class GossipBench {
  readonly clock = new VirtualClock()
  readonly random: Random
  readonly cluster: GossipCluster
  readonly times: GossipTimes
  /** Called for every change that a member observes. */
  onChange: (observer: SimMember, seen: KnownMember, before: MemberState | undefined) => void =
    () => undefined

  constructor(init: BenchInit) {
    const { members, loadsEveryMs: everyMs, lifeguard = true } = init
    this.random = seededRandom(init.seed)
    this.times = lifeguard ? PRESETS[init.preset] : plainSwim(PRESETS[init.preset])
    const map: ClusterMap = nodesMap(members)
    const at = () => simLoad(this.random, members % 300, QUIET)
    this.cluster = new GossipCluster(
      {
        clock: this.clock,
        random: this.random,
        trace: new Trace(),
        observe: (observer, changes) => {
          for (const { member, before } of changes) this.onChange(observer, member, before)
        },
      },
      {
        map,
        keys: [],
        times: this.times,
        faults: PERFECT_LINK,
        ...(everyMs === undefined ? {} : { loads: { everyMs, at } }),
      },
    )
  }

  /**
   * Starts all members within one second and waits until they all know each other, or until
   * `limitMs`.
   */
  start(limitMs = Number.POSITIVE_INFINITY): boolean {
    const { cluster, clock, random } = this
    for (const member of cluster.members.values()) {
      clock.after(random.next() * START_MS, () => cluster.start(member))
    }
    this.wait(START_MS)
    this.waitUntil(() => clock.nowMs() >= limitMs || this.agreed(), SETTLED_EVERY_MS)
    return this.agreed()
  }

  /**
   * The same with members that already know each other, to measure a cluster that has been running
   * for long. Returns after the start messages have been sent.
   */
  startWarm(): void {
    this.cluster.startWarm(SIM_CAPACITY)
    this.wait(this.times.probeIntervalMs)
    this.waitUntil(() => this.agreed(), SETTLED_EVERY_MS)
  }

  wait(durationMs: number): void {
    this.clock.runUntil(this.clock.nowMs() + durationMs)
  }

  /** Checks `done` every `everyMs`. */
  waitUntil(done: () => boolean, everyMs = 1): void {
    while (!done()) this.wait(everyMs)
  }

  member(index: number): SimMember {
    return this.cluster.members.get(`n${index}`)!
  }

  sees(observer: SimMember, id: string): string {
    return observer.endpoint!.core.member(id, this.clock.nowMs())!.state
  }

  agreed(): boolean {
    for (const { endpoint } of this.cluster.running()) {
      for (const entry of endpoint!.core.entries)
        if (effectiveState(entry) !== 'alive') return false
    }
    return true
  }
}

/** SWIM without Lifeguard: suspicions have a fixed length, and members ignore their own health. */
function plainSwim(times: GossipTimes): GossipTimes {
  return { ...times, lifeguard: false, suspicionMaxMult: 1, confirmations: 0 }
}
