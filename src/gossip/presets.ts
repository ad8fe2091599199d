/** The parameters of gossip. They are based on memberlist and MOSIX: see each preset. */
export interface GossipTimes {
  /** Time between two probe rounds, and from a ping until the probe fails. */
  readonly probeIntervalMs: number
  /** How long the target may take to respond before other members are asked to probe it. */
  readonly probeTimeoutMs: number
  /** Number of members probed in one round. */
  readonly probesPerRound: number
  /** Number of members that are asked for an indirect probe. */
  readonly helpers: number
  /** The shortest suspicion lasts `suspicionMult × max(1, log10 n) × probeIntervalMs`. */
  readonly suspicionMult: number
  /** The longest suspicion lasts this many times the shortest. */
  readonly suspicionMaxMult: number
  /** Number of accusations beyond the first after which a suspicion has its shortest duration. */
  readonly confirmations: number
  /** The suspicion of a member ends when its machine has accepted no connection for this long. */
  readonly machineSilenceMs: number
  /** A claim is sent `retransmitMult × ceil(log10(n + 1))` times. */
  readonly retransmitMult: number
  /** Suspicions that expire within this time of each other take effect together. */
  readonly cutMs: number
  /** Interval between sends of news, while there is any. */
  readonly newsIntervalMs: number
  /**
   * In this time, `gossipFanout` windows of loads are sent to random members, one after another.
   */
  readonly gossipIntervalMs: number
  /** Also the number of random members that news is sent to at a time. */
  readonly gossipFanout: number
  /**
   * Number of members that receive this member's load directly, every `pushIntervalMs`. One of them
   * is replaced each time.
   */
  readonly pushFanout: number
  readonly pushIntervalMs: number
  /** How long an unreachable member still receives windows, so that it can refute its state. */
  readonly goneGossipMs: number
  /** Interval between exchanges of the whole table with a random member. It grows with log2 n. */
  readonly syncIntervalMs: number
  /** Interval between attempts to reach an unreachable member. */
  readonly reprobeIntervalMs: number
  /** How long `leave` waits for the announcement to spread. */
  readonly leaveMs: number
  /**
   * Takes the member's own health, isolation and pauses into account, and notifies accused members.
   * Off: plain SWIM, for comparison.
   */
  readonly lifeguard: boolean
}

export type PresetName = 'lan' | 'wan' | 'local' | 'quick'

/**
 * Largest datagram, including header and tag. It passes all common network paths without
 * fragmentation.
 */
export const DATAGRAM_BYTES_MAX = 1_400

// For up to about sixteen members on one machine or one switch with busy CPUs. A dead member is
// detected within half a second. An event loop that lags by a fifth of a second does not count as
// dead.
const LOCAL: GossipTimes = {
  probeIntervalMs: 100,
  probeTimeoutMs: 50,
  probesPerRound: 2,
  helpers: 3,
  suspicionMult: 2,
  suspicionMaxMult: 4,
  confirmations: 1,
  machineSilenceMs: 500,
  retransmitMult: 6,
  cutMs: 20,
  newsIntervalMs: 20,
  gossipIntervalMs: 300,
  gossipFanout: 3,
  pushFanout: 3,
  pushIntervalMs: 300,
  goneGossipMs: 15_000,
  syncIntervalMs: 10_000,
  reprobeIntervalMs: 500,
  leaveMs: 300,
  lifeguard: true,
}

/**
 * `local` for `aries dev`, with a tenth of the packets: its members are at rest most of the time. They
 * need not look for killed processes, because `aries dev` reports those.
 */
const DEV: GossipTimes = {
  ...LOCAL,
  probeIntervalMs: 1_000,
  probeTimeoutMs: 200,
  machineSilenceMs: 2_000,
  gossipIntervalMs: 3_000,
  pushIntervalMs: 2_000,
}

export const PRESETS: Readonly<Record<PresetName, GossipTimes>> = {
  // memberlist's LAN values, with a shorter probe timeout for switched networks.
  lan: {
    probeIntervalMs: 1_000,
    probeTimeoutMs: 300,
    probesPerRound: 1,
    helpers: 3,
    suspicionMult: 4,
    suspicionMaxMult: 6,
    confirmations: 2,
    machineSilenceMs: 2_000,
    retransmitMult: 4,
    cutMs: 500,
    newsIntervalMs: 50,
    // With full windows, traffic stays just below 20 KB/s, and the loads of a thousand members are
    // at most 5 s old.
    gossipIntervalMs: 220,
    gossipFanout: 3,
    pushFanout: 4,
    pushIntervalMs: 1_000,
    goneGossipMs: 30_000,
    syncIntervalMs: 30_000,
    reprobeIntervalMs: 2_000,
    leaveMs: 600,
    lifeguard: true,
  },
  // memberlist's WAN values.
  wan: {
    probeIntervalMs: 5_000,
    probeTimeoutMs: 3_000,
    probesPerRound: 1,
    helpers: 3,
    suspicionMult: 6,
    suspicionMaxMult: 6,
    confirmations: 4,
    machineSilenceMs: 12_000,
    retransmitMult: 4,
    cutMs: 1_000,
    newsIntervalMs: 200,
    gossipIntervalMs: 500,
    gossipFanout: 4,
    pushFanout: 4,
    pushIntervalMs: 2_000,
    goneGossipMs: 60_000,
    syncIntervalMs: 60_000,
    reprobeIntervalMs: 5_000,
    leaveMs: 2_000,
    lifeguard: true,
  },
  local: LOCAL,
  // For up to about sixteen members on one switch. All members know of a death within a quarter of
  // a second: two rounds until the dead member is probed, one until the probe fails, then the
  // suspicion and the announcement.
  quick: {
    ...LOCAL,
    probeIntervalMs: 50,
    probeTimeoutMs: 25,
    probesPerRound: 4,
    cutMs: 10,
    newsIntervalMs: 10,
  },
}

/** The parameters of a member. `isDev`: `aries dev` started it. Presets other than `local` stay. */
export function timesOf(preset: PresetName, isDev: boolean): GossipTimes {
  return isDev && preset === 'local' ? DEV : PRESETS[preset]
}

/** How many times a claim is forwarded in a cluster of `n` members (memberlist's formula). */
export function retransmitLimit(retransmitMult: number, n: number): number {
  return retransmitMult * Math.ceil(Math.log10(n + 1))
}

/** Factor for the interval between table exchanges with `n` members (memberlist's formula). */
export function syncScale(n: number): number {
  return n <= 32 ? 1 : Math.ceil(Math.log2(n) - 5) + 1
}
