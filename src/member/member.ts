/** What fronts and nodes have in common. A `Front` or a `Node` is built on it. */
import type { NodeCalls } from '../admin/operations.ts'
import { isLoopback } from '../base/address.ts'
import { credentialsFor, type MemberCredentials, Tokens } from '../base/keys.ts'
import type { Logger } from '../base/log.ts'
import { VERSION } from '../base/version.ts'
import type { TimerHandle, World } from '../base/world.ts'
import { KeyRing } from '../config/key-ring.ts'
import { restartNote } from '../config/restart.ts'
import type { Config, FrontEntry, NodeEntry } from '../config/schema.ts'
import { gossipNotes } from '../gossip/notes.ts'
import type { GossipDriver, MemberMeta, Release } from '../gossip/types.ts'
import type { ClusterKeys } from '../wire/keys/cluster-keys.ts'
import { Peers } from '../wire/peers.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { Joiner } from './joiner.ts'
import { MapHandover, type Sighting } from './map-handover.ts'
import { ReachedLimits } from './reached-limits.ts'
import { ReleaseDifferences } from './release-differences.ts'
import type { ReleaseFollower, StopPhase } from './release-follower.ts'
import { SickWatch } from './sick-watch.ts'

export type Role = 'front' | 'node'

type Notes = readonly (string | false | undefined)[]

/** What only a front or only a node knows of its status. */
/** Time in which gossip has told all members that a node serves. */
const ANNOUNCEMENT_MS = 10_000

type OwnStatus = Pick<
  NodeStatusInfo,
  | 'ready'
  | 'processes'
  | 'sockets'
  | 'requestsPerSecond'
  | 'copyRequests'
  | 'runningJobs'
  | 'storeOutage'
  | 'addresses'
  | 'isDrained'
  | 'isDrainedForRestart'
  | 'stopping'
  | 'replaced'
  | 'latencyTargets'
  | 'commitMs'
  | 'oldSnapshot'
  | 'storeStandbyMissingSinceMs'
  | 'codeWarnings'
> & {
  readonly notes: Notes
  /** They follow the notes about the cluster. */
  readonly lastNotes: Notes
}

/** The member that this process runs: its place in the cluster, its keys, and its calls to other members. */
export class Member<Driver extends GossipDriver = GossipDriver> {
  readonly role: Role
  readonly entry: FrontEntry
  readonly gossip: Driver
  /** Undefined: the member is simulated. */
  readonly clusterKeys: ClusterKeys | undefined
  readonly keyRing: KeyRing
  readonly tokens: Tokens
  readonly limits: ReachedLimits
  readonly differences: ReleaseDifferences
  readonly peers: Peers<NodeCalls>
  readonly sickWatch: SickWatch
  /** Undefined: the map declares the member. */
  readonly joiner: Joiner | undefined
  /** The configuration that the member was started with. */
  readonly started: Config
  /** The configuration in force. */
  config: Config
  /** Why a changed configuration was refused. Undefined: the newest one is in force. */
  refusal: string | undefined
  /** Undefined: the machine accepts no pushed releases. */
  releases: ReleaseFollower | undefined
  /** Undefined: the member does not stop. */
  stopPhase: StopPhase | undefined
  /** Passes changed `tokens` on to other threads or processes. */
  onTokens: () => Promise<void> = async () => undefined
  readonly #world: World
  readonly #map: MapHandover
  readonly #startedMs: number
  #keys: readonly string[]
  #code: Omit<Release, 'config'> = {}

  /** See `announcePorts`. */
  #toleratesPlain = true
  #plainTimer: TimerHandle | undefined

  /** Nothing runs yet. `joining`: the addresses of a member that the map does not declare. */
  constructor(
    deps: { gossip: Driver; clusterKeys?: ClusterKeys; log: Logger; world: World },
    init: {
      role: Role
      config: Config
      entry: FrontEntry
      joining?: NodeEntry | undefined
      seen?: readonly Sighting[] | undefined
    },
  ) {
    const { gossip, clusterKeys, log, world } = deps
    const { config, entry, joining } = init
    const { map } = config
    this.role = init.role
    this.entry = entry
    this.gossip = gossip
    this.clusterKeys = clusterKeys
    this.config = config
    this.limits = new ReachedLimits(log, world.clock)
    this.#world = world
    this.started = config
    this.#startedMs = world.clock.nowMs()
    this.#keys = config.keys
    this.tokens = new Tokens(this.#credentials())
    this.differences = new ReleaseDifferences({ membership: gossip, clock: world.clock })
    gossip.onChange(() => this.differences.update())
    this.announce()
    const peers = new Peers<NodeCalls>({ membership: gossip }, { tokens: this.tokens })
    this.peers = peers
    this.sickWatch = new SickWatch(
      { gossip, log: log.child({ component: 'sickness' }), world },
      { id: entry.id, role: init.role, host: entry.host, setting: () => this.config.sickMembers },
    )
    this.#map = new MapHandover({ gossip, world }, { map, seen: init.seen })
    this.joiner = joining && new Joiner({ peers, gossip, log, world }, { map, entry: joining })
    this.keyRing = new KeyRing(
      {
        log: log.child({ component: 'keys' }),
        clock: world.clock,
        apply: (keys) => this.#setKeys(keys),
        opened: () => gossip.report().openedByKey,
        beforeRemoval: async () => this.releases?.beforeKeyRemoval(),
        ...(clusterKeys && { keysInMemory: clusterKeys }),
      },
      { id: entry.id, config },
    )
  }

  /** See `MapHandover.moving`. This member may be among them. */
  get moving(): Sighting[] {
    return this.#map.moving
  }

  get uptimeMs(): number {
    return this.#world.clock.nowMs() - this.#startedMs
  }

  /** Whether the member belongs to the cluster of this configuration. Otherwise it has to stop. */
  mayStay({ map }: Config): boolean {
    const isDeclared = map[`${this.role}s`].some(({ id }) => id === this.entry.id)
    return isDeclared || (this.joiner !== undefined && map.join !== undefined)
  }

  /** Resolves when the keys are in force. A member that may not stay takes only those, for the time of its drain. */
  setConfig(changed: Config): Promise<void> {
    if (this.mayStay(changed)) {
      this.config = changed
      void this.#renewTokens()
      this.#map.set(changed.map)
      this.announce()
    }
    return this.keyRing.setConfig(changed)
  }

  /**
   * Tells the other members where a node serves. A running member of 0.9.0 speaks plainly while it knows no node with
   * hosts, as when the only node restarts. So without `encryption`, a node accepts that until the others know of its hosts.
   */
  announcePorts(ports: Pick<MemberMeta, 'poolPort' | 'hostPorts'>): void {
    const tolerate = (toleratesPlain: boolean): void => {
      this.#toleratesPlain = toleratesPlain
      void this.#renewTokens()
    }
    if (ports.hostPorts.length > 0) {
      this.#plainTimer ??= this.#world.clock.after(ANNOUNCEMENT_MS, () => tolerate(false))
    } else {
      this.#plainTimer?.cancel()
      this.#plainTimer = undefined
      tolerate(true)
    }
    this.gossip.setMeta(ports)
  }

  /** Tells the other members what this one runs. `code`: what a node says of its code, if that has changed. */
  announce(code = this.#code): void {
    this.#code = code
    this.gossip.setMeta({ release: { ...code, config: this.config.fingerprint ?? 0 } })
  }

  /** Follows the map no longer, and does not join again. Gossip and `peers` go on: each role knows when they may end. */
  stopFollowing(): void {
    this.stopPhase = 'finishing'
    this.#map.stop()
    this.sickWatch.stop()
    this.joiner?.stop()
    this.releases?.stop()
  }

  status({ ready, notes, lastNotes, ...own }: OwnStatus): NodeStatusInfo {
    const { role, config, gossip, tokens, clusterKeys } = this
    const { id } = this.entry
    const isLocal = gossip.members().every(({ host }) => isLoopback(host))
    const limits = this.limits.list()
    const all = [
      this.refusal,
      this.releases?.note,
      ...(config.upgradeNotes ?? []),
      restartNote(role, id, this.started, config),
      ...notes,
      ...this.sickWatch.notes(),
      ...gossipNotes(gossip.report(), config.map),
      ...(clusterKeys?.notes() ?? []),
      ...lastNotes,
    ]
    return {
      id,
      role,
      version: VERSION,
      pid: process.pid,
      uptimeMs: Math.round(this.uptimeMs),
      ready,
      notes: all.filter((note) => typeof note === 'string'),
      mapEpoch: config.map.epoch,
      release: config.release ?? null,
      ...own,
      ...(limits.length > 0 && { limits }),
      links: isLocal ? 'local' : tokens.tlsKey ? 'encrypted' : 'plain',
      ...(clusterKeys?.untilMs !== undefined && { certificateUntilMs: clusterKeys.untilMs }),
    }
  }

  /** Resolves when the whole member uses the first key and accepts all of them. */
  #setKeys(keys: readonly string[]): Promise<void> {
    this.#keys = keys
    this.gossip.setKeys(keys)
    return this.#renewTokens()
  }

  async #renewTokens(): Promise<void> {
    if (this.tokens.set(this.#credentials())) await this.onTokens()
  }

  #credentials(): MemberCredentials {
    const isTolerant = this.role === 'node' && this.#toleratesPlain
    const { admin, encryption = isTolerant ? 'preferred' : 'required' } = this.config
    return credentialsFor({ keys: this.#keys, encryption, admin })
  }
}
