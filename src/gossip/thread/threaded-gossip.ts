import type { Logger } from '../../base/log.ts'
import { errorOf, Port } from '../../base/port.ts'
import { startThread } from '../../base/threads.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { ClusterMap } from '../../config/schema.ts'
import { checkCluster, type GossipInit, nextBoot, notifyAll } from '../gossip.ts'
import { changedMeta } from '../member-meta.ts'
import { NO_META, ownPlace, placesOf } from '../member-table.ts'
import { isSeen } from '../quorum.ts'
import type {
  GossipDriver,
  GossipReport,
  JoinedNode,
  KnownMember,
  LoadVector,
  MemberChange,
  MemberMeta,
  Notice,
  Place,
} from '../types.ts'
import type { GossipMethods } from './entry.ts'
import {
  GOSSIP_ENTRY,
  GOSSIP_OPTIONS,
  type GossipNews,
  type ServedToGossip,
  sharedMs,
  type ThreadSetup,
} from './gossip-ipc.ts'

interface ReportedMember {
  member: KnownMember
  /** When the load was measured, in the time of `sharedMs`. */
  loadMs: number
}

/** The members as the gossip thread last reported them, and the present state of this one. */
class MemberView {
  readonly #selfId: string
  readonly #members = new Map<string, ReportedMember>()
  /** Meta and load of this member. This process uses them at once; the others learn them by gossip. */
  meta: MemberMeta = NO_META
  load: LoadVector | undefined
  /** See `GossipDriver.setStarved`. */
  starved: ReadonlySet<string> = new Set()
  #loadMs = Number.NEGATIVE_INFINITY

  constructor(init: { selfId: string; places: readonly Place[] }) {
    this.#selfId = init.selfId
    for (const place of init.places) {
      const state = place.id === init.selfId ? 'alive' : 'unreachable'
      const nothing = { boot: 0, version: 0, meta: NO_META, load: undefined }
      this.set({ ...place, ...nothing, state, loadAgeMs: Number.POSITIVE_INFINITY }, 0)
    }
  }

  /** `atMs`: the time that the age of its load refers to. */
  set(member: KnownMember, atMs: number): void {
    this.#members.set(member.id, { member, loadMs: atMs - member.loadAgeMs })
  }

  setReportedLoad(
    { id, load, loadAgeMs }: Pick<KnownMember, 'id' | 'load' | 'loadAgeMs'>,
    atMs: number,
  ): void {
    const seen = this.#members.get(id)
    if (!seen) return
    seen.member = { ...seen.member, load }
    seen.loadMs = atMs - loadAgeMs
  }

  forget(id: string): void {
    this.#members.delete(id)
  }

  setLoad(load: LoadVector): void {
    this.load = load
    this.#loadMs = sharedMs()
  }

  all(): KnownMember[] {
    const nowMs = sharedMs()
    return Array.from(this.#members.values(), (seen) => this.#describe(seen, nowMs))
  }

  get(id: string): KnownMember | undefined {
    const seen = this.#members.get(id)
    return seen && this.#describe(seen, sharedMs())
  }

  #describe({ member, loadMs }: ReportedMember, nowMs: number): KnownMember {
    if (this.starved.has(member.id) && member.meta.isLate && isSeen(member)) {
      return { ...member, state: 'unreachable', loadAgeMs: nowMs - loadMs }
    }
    if (member.id !== this.#selfId) return { ...member, loadAgeMs: nowMs - loadMs }
    // The thread may report them with a delay.
    return { ...member, meta: this.meta, load: this.load, loadAgeMs: nowMs - this.#loadMs }
  }
}

/** After several missed heartbeats, the thread considers the main loop blocked. */
const BEAT_INTERVAL_MS = 250

/** How long information from before the start is trusted: a few rounds of gossip. */
const SEED_MS = 3_000

type ThreadedInit = Omit<GossipInit, 'boot'>

/**
 * Gossip on its own thread, so that no work of the process delays a response. This class keeps the
 * latest state and passes changes on, one turn of the event loop later.
 */
export class ThreadedGossip implements GossipDriver {
  readonly selfId: string
  onNotice: (notice: Notice) => void = () => undefined
  readonly #log: Logger
  readonly #world: World
  readonly #init: ThreadedInit
  readonly #view: MemberView
  readonly #listeners = new Set<(change: MemberChange) => void>()
  #map: ClusterMap
  #leaving: readonly Place[] = []
  #keys: readonly string[]
  #thread: Port<GossipMethods> | undefined
  #exited: Promise<void> = Promise.resolve()
  #ending = false
  #boot = 0
  #heartbeat: TimerHandle | undefined
  #report: GossipReport = {
    counts: { sent: 0, received: 0, strange: 0, limited: 0, refused: 0 },
    openedByKey: new Map(),
    mapCensus: { holders: 1, others: [] },
    unreadable: [],
    mute: [],
  }
  /**
   * What the thread first reported about members that `seed` called alive. It applies after `SEED_MS`, unless gossip
   * has heard of them by then.
   */
  #seeded = new Map<string, KnownMember>()
  #seedTimer: TimerHandle | undefined

  /** Throws `ARIES_E_CONFIG` when the map has no member `selfId` with that role. */
  constructor(deps: { log: Logger; world: World }, init: ThreadedInit) {
    const { selfId, role, map } = init
    const places = [...placesOf(map), ownPlace({ id: selfId, role }, init)]
    this.selfId = selfId
    this.#log = deps.log
    this.#world = deps.world
    this.#init = init
    this.#map = map
    this.#keys = init.keys
    this.#view = new MemberView({ selfId, places })
  }

  get boot(): number {
    return this.#boot
  }

  report(): GossipReport {
    return this.#report
  }

  /**
   * Adds what another process knows. It counts until gossip hears of the member, or for `SEED_MS`.
   */
  seed(members: readonly KnownMember[]): void {
    const nowMs = sharedMs()
    for (const member of members) {
      if (member.id !== this.selfId && this.#view.get(member.id)) this.#view.set(member, nowMs)
    }
  }

  /** Rejects with `ARIES_E_PORT_IN_USE`. It can start again after `stop`. */
  async start(): Promise<void> {
    this.#ending = false
    const { meta, load } = this.#view
    const { selfId: id, role } = this.#init
    const boot = nextBoot(this.#world.clock)
    this.#boot = boot
    const setup: ThreadSetup = {
      gossip: { ...this.#init, map: this.#map, leaving: this.#leaving, keys: this.#keys, boot },
      meta,
      load,
      log: { identity: { role, id }, level: this.#log.level },
    }
    const worker = startThread(GOSSIP_ENTRY, { ...GOSSIP_OPTIONS, workerData: setup })
    const started = Promise.withResolvers<void>()
    this.#thread = new Port(worker)
    this.#thread.serve<ServedToGossip>({
      started: ({ members }) => {
        this.#begin(members)
        started.resolve()
      },
      failed: ({ error }) => started.reject(errorOf(error)),
      news: (news) => this.#applyNews(news),
      notice: ({ notice }) => this.onNotice(notice),
    })
    this.#exited = new Promise((resolve) => worker.once('exit', () => resolve()))
    worker.on('message', this.#thread.receive)
    // A member without gossip is useless. So a crash of the thread ends the process, as it would
    // without a thread.
    worker.on('error', (error) => {
      this.#log.fatal({ err: error }, 'the gossip thread crashed, so this member exits')
      throw error
    })
    await started.promise
    this.#tick()
  }

  leave(): Promise<void> {
    return this.#end('leave')
  }

  stop(): Promise<void> {
    return this.#end('stop')
  }

  members(): readonly KnownMember[] {
    return this.#view.all()
  }

  member(id: string): KnownMember | undefined {
    return this.#view.get(id)
  }

  onChange(listener: (change: MemberChange) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  setLoad(load: LoadVector): void {
    this.#view.setLoad(load)
    this.#thread?.tell('load', { load })
  }

  /** Throws a RangeError when there are more than 64 host ports. */
  setMeta(change: Partial<MemberMeta>): void {
    const meta = changedMeta(this.#view.meta, change)
    if (!meta) return
    this.#view.meta = meta
    this.#thread?.tell('meta', { meta: change })
  }

  setMap(map: ClusterMap, leaving: readonly Place[] = []): void {
    checkCluster(map, this.#map.cluster)
    this.#map = map
    this.#leaving = leaving
    this.#thread?.tell('map', { map, leaving })
  }

  setKeys(keys: readonly string[]): void {
    this.#keys = keys
    this.#thread?.tell('keys', { keys })
  }

  reportRefused(id: string, hasEnded = false): void {
    this.#thread?.tell('refused', { id, hasEnded })
  }

  join(node: JoinedNode): void {
    this.#thread?.tell('join', { node })
  }

  tell(notices: readonly Notice[]): void {
    this.#thread?.tell('tell', { notices })
  }

  async probe(id: string): Promise<number> {
    return (await this.#thread?.call('probe', { id })) ?? Number.POSITIVE_INFINITY
  }

  setStarved(ids: readonly string[]): void {
    const affected = [...new Set([...this.#view.starved, ...ids])]
    const statesBefore = affected.map((id) => this.#view.get(id)?.state)
    this.#view.starved = new Set(ids)
    for (const [i, id] of affected.entries()) {
      const [member, before] = [this.#view.get(id), statesBefore[i]]
      if (member && member.state !== before) this.#notify({ member, before })
    }
  }

  #tick(): void {
    this.#thread?.tell('beat')
    this.#heartbeat = this.#world.clock.after(BEAT_INTERVAL_MS, () => this.#tick())
  }

  async #end(how: 'leave' | 'stop'): Promise<void> {
    if (!this.#ending) this.#thread?.tell(how)
    this.#ending = true
    await this.#exited
    this.#heartbeat?.cancel()
    this.#seedTimer?.cancel()
    this.#thread = undefined
  }

  #begin(members: readonly KnownMember[]): void {
    this.#seeded.clear()
    for (const member of members) {
      const isSeeded = member.id !== this.selfId && this.#view.get(member.id)?.state === 'alive'
      if (isSeeded && member.state !== 'alive') this.#seeded.set(member.id, member)
      else this.#view.set(member, sharedMs())
    }
    if (this.#seeded.size > 0) {
      this.#seedTimer = this.#world.clock.after(SEED_MS, () => this.#endSeed())
    }
  }

  #endSeed(): void {
    for (const member of this.#seeded.values()) {
      this.#view.set(member, sharedMs())
      this.#notify({ member, before: 'alive' })
    }
    this.#seeded.clear()
  }

  #applyNews(news: GossipNews): void {
    const { atMs } = news
    this.#report = news.report
    for (const load of news.loads)
      if (!this.#seeded.has(load.id)) this.#view.setReportedLoad(load, atMs)
    for (const { member, isGone, ...change } of news.changes) {
      const isStarved = this.#view.starved.has(member.id)
      const before = isStarved ? this.#view.get(member.id)?.state : change.before
      this.#seeded.delete(member.id)
      if (isGone) this.#view.forget(member.id)
      else this.#view.set(member, atMs)
      this.#notify({ member: this.#view.get(member.id) ?? member, before })
    }
  }

  #notify(change: MemberChange): void {
    notifyAll(this.#listeners, change, this.#log)
  }
}
