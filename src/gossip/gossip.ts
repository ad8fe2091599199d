import { createSocket, type RemoteInfo, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { isIPv6 } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { formatAddress } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { Clock, TimerHandle, World } from '../base/world.ts'
import type { ClusterMap, NodeEntry } from '../config/schema.ts'
import type { OwnAddress } from '../config/text/places.ts'
import { AddressBook } from './address-book.ts'
import { type Datagram, Endpoint, type Outcome } from './endpoint.ts'
import type { GossipEvent } from './events.ts'
import { readHeader } from './header.ts'
import { ownPlace } from './member-table.ts'
import { type PresetName, timesOf } from './presets.ts'
import { isSeen } from './quorum.ts'
import { type Sender, Senders } from './senders.ts'
import { Streams } from './streams.ts'
import type {
  GossipDriver,
  GossipReport,
  JoinedNode,
  KnownMember,
  LoadVector,
  MemberChange,
  MemberMeta,
  MemberRole,
  Notice,
  Place,
} from './types.ts'

export interface GossipInit {
  readonly selfId: string
  readonly role: MemberRole
  readonly map: ClusterMap
  /** The first key seals; all of them open. Without keys, datagrams are in the clear. */
  readonly keys: readonly string[]
  readonly preset: PresetName
  /** Started by `aries dev`. */
  readonly isDev?: boolean
  /**
   * The entry of this member if it is not in the map. That of a front has the same port for `data`
   * and `admin`.
   */
  readonly joining?: NodeEntry | undefined
  readonly own?: OwnAddress | undefined
  readonly boot?: number
  /** See `HeldMap`. */
  readonly leaving?: readonly Place[]
}

/** Large enough for a burst from the whole cluster while the event loop is busy. */
const RECEIVE_BUFFER_BYTES = 1_048_576

/** Least time between warnings about unusable datagrams from members. */
const REFUSED_WARNING_MS = 60_000
/** A restarted member is rejected a few times before it learns how the others seal. */
const UNREADABLE_MIN = 10
const UNREADABLE_MS = 10_000

/** A larger difference between the wall clock and the monotonic one means that the first was set. */
const CLOCK_STEP_MS = 10_000

type Reply = (bytes: Buffer) => void
/**
 * How a packet arrived. `reply` answers at once, if the sender's address may not lead back there.
 */
type Arrival = { readonly stream?: boolean; readonly reply?: Reply }

let lastBoot = 0

/** The wall clock, raised if two starts are within a millisecond. */
export function nextBoot(clock: Clock): number {
  lastBoot = Math.max(lastBoot + 1, clock.wallMs())
  return lastBoot
}

/** Gossip over UDP. It drives the core and holds the socket, the timer and the listeners. */
export class Gossip implements GossipDriver {
  readonly selfId: string
  readonly counts = { sent: 0, received: 0, strange: 0, limited: 0, refused: 0 }
  onNotice: (notice: Notice) => void = ignore
  readonly #log: Logger
  readonly #world: World
  readonly #place: Place
  readonly #cluster: string
  readonly #endpoint: Endpoint
  readonly #addresses: AddressBook
  readonly #senders: Senders
  readonly #streams: Streams
  readonly #leaveMs: number
  readonly #listeners = new Set<(change: MemberChange) => void>()
  #socket: Socket | undefined
  #bound = ''
  #isSilent = false
  #warnedMs = Number.NEGATIVE_INFINITY
  /** Datagrams rejected since the last one that was accepted, by member. */
  readonly #refused = new Map<string, { count: number; atMs: number }>()
  /** Wall-clock time minus monotonic time, as the core knows it. */
  #wallOffsetMs: number
  #timer: TimerHandle | undefined
  #timerAtMs = Number.POSITIVE_INFINITY

  /** Throws `ARIES_E_CONFIG` when the map has no member `selfId` with that role. */
  constructor(deps: { log: Logger; world: World }, init: GossipInit) {
    const { selfId, map, keys } = init
    const { clock, random } = deps.world
    const place = ownPlace({ id: selfId, role: init.role }, init)
    const times = timesOf(init.preset, init.isDev === true)
    const boot = init.boot ?? nextBoot(clock)
    this.selfId = selfId
    this.#log = deps.log
    this.#streams = new Streams(deps.world, {
      mayConnect: (address) => {
        const isAllowed = this.#senders.mayConnect(address)
        if (!isAllowed) this.counts.strange++
        return isAllowed
      },
      onFrame: (bytes, address, reply) => this.#receiveStream(bytes, address, reply),
      onAnswer: (bytes, member) => this.#open(bytes, member, { stream: true }),
      onConnected: (id) => this.#isSilent || this.#handle({ type: 'connected', id }),
      onRefused: (refusal) => this.#handle({ type: 'refused', ...refusal }),
    })
    this.#world = deps.world
    this.#place = place
    this.#cluster = map.cluster
    this.#leaveMs = times.leaveMs
    this.#addresses = new AddressBook({ clock })
    this.#senders = new Senders(this.#addresses, place.bind !== undefined)
    this.#senders.isSealed = keys.length > 0
    const nowMs = clock.nowMs()
    this.#wallOffsetMs = boot - nowMs
    const joining = init.joining && place
    const endpointInit = { selfId, map, keys, times, boot, nowMs, joining, own: init.own }
    this.#endpoint = new Endpoint({ random }, endpointInit)
    if (init.leaving?.length) this.#endpoint.setMap(map, nowMs, init.leaving)
    this.#updateAddresses()
  }

  /** Rejects with `ARIES_E_PORT_IN_USE` when the address of this member is in use. */
  async start(): Promise<void> {
    const { host, bind = host, gossipPort } = this.#place
    await this.#listenOrThrow('TCP', async () => {
      this.#bound = await this.#addresses.bind(bind)
      await this.#streams.listen(this.#bound, gossipPort)
    })
    await this.#addresses.start(() =>
      this.members().flatMap((each) => (isSeen(each) ? [] : [each.id])),
    )
    this.#socket = await this.#listenOrThrow('UDP', () => this.#bind())
    this.#socket.on('message', (bytes, from) => this.#receive(bytes, from))
    this.#socket.on('error', (error) =>
      this.#log.warn(
        { err: error },
        'the UDP socket for gossip reported an error, so other members may suspect that this member has failed',
      ),
    )
    this.#handle({ type: 'start' })
  }

  async leave(): Promise<void> {
    if (!this.#socket) return
    this.#handle({ type: 'leave' })
    await setTimeout(this.#leaveMs)
    await this.stop()
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#addresses.stop()
    const socket = this.#socket
    this.#socket = undefined
    await this.#streams.close()
    if (!socket) return
    const closed = once(socket, 'close')
    socket.close()
    await closed
  }

  members(): readonly KnownMember[] {
    return this.#endpoint.core.members(this.#world.clock.nowMs())
  }

  member(id: string): KnownMember | undefined {
    return this.#endpoint.core.member(id, this.#world.clock.nowMs())
  }

  onChange(listener: (change: MemberChange) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  setLoad(load: LoadVector): void {
    this.#handle({ type: 'load', load })
  }

  /** Throws a RangeError when there are more than 64 host ports. */
  setMeta(meta: Partial<MemberMeta>): void {
    this.#handle({ type: 'meta', meta })
  }

  setMap(map: ClusterMap, leaving: readonly Place[] = []): void {
    checkCluster(map, this.#cluster)
    const outcome = this.#endpoint.setMap(map, this.#world.clock.nowMs(), leaving)
    this.#updateAddresses()
    this.#apply(outcome)
    void this.#addresses.lookUp()
  }

  join(node: JoinedNode): void {
    this.#handle({ type: 'join', node })
  }

  tell(notices: readonly Notice[]): void {
    this.#handle({ type: 'tell', notices })
  }

  async probe(id: string): Promise<number> {
    const [address, place] = [this.#addresses.addressOf(id), this.#addresses.place(id)]
    if (address === undefined || place === undefined) return Number.POSITIVE_INFINITY
    return this.#streams.echo(address, place.gossipPort)
  }

  setKeys(keys: readonly string[]): void {
    this.#endpoint.setKeys(keys)
    this.#senders.isSealed = keys.length > 0
  }

  report(): GossipReport {
    const { core, openedByKey } = this.#endpoint
    const nowMs = this.#world.clock.nowMs()
    const unreadable = Array.from(this.#refused)
      .filter(([, { count, atMs }]) => count >= UNREADABLE_MIN && atMs > nowMs - UNREADABLE_MS)
      .map(([id]) => id)
    const [mapCensus, mute] = [core.mapCensus(), core.mute(nowMs)]
    return { counts: this.counts, openedByKey, mapCensus, unreadable, mute }
  }

  reportRefused(id: string, hasEnded = false): void {
    this.#handle({ type: 'refused', id, hasEnded })
  }

  /** Stops or resumes all sending and receiving, as if the process had stopped. */
  setSilent(isSilent: boolean): void {
    this.#isSilent = isSilent
    if (!isSilent) this.#handle({ type: 'tick' })
  }

  async #bind(): Promise<Socket> {
    const type = isIPv6(this.#bound) ? 'udp6' : 'udp4'
    const socket = createSocket({ type, recvBufferSize: RECEIVE_BUFFER_BYTES })
    socket.bind(this.#place.gossipPort, this.#bound)
    try {
      await once(socket, 'listening')
    } catch (cause) {
      socket.close()
      throw cause
    }
    return socket
  }

  async #listenOrThrow<T>(by: 'TCP' | 'UDP', listen: () => Promise<T>): Promise<T> {
    try {
      return await listen()
    } catch (cause) {
      this.#addresses.stop()
      await this.#streams.close()
      const { host, bind = host, gossipPort } = this.#place
      const isInUse = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE'
      throw new AriesError(
        isInUse ? 'ARIES_E_PORT_IN_USE' : 'ARIES_E_CONFIG',
        `gossip cannot listen at ${formatAddress(bind, gossipPort)} (${by}): ${(cause as Error).message}`,
        { cause },
      )
    }
  }

  #updateAddresses(): void {
    const places = this.#endpoint.core.places()
    this.#addresses.set(places)
    const ids = new Set(places.map(({ id }) => id))
    this.#senders.keep(ids)
    for (const id of this.#refused.keys()) if (!ids.has(id)) this.#refused.delete(id)
  }

  #rejectUnknown(bytes: Buffer): void {
    this.counts.strange++
    const id = readHeader(bytes)?.header.from
    if (id !== undefined) this.#addresses.refresh(id)
  }

  #receive(bytes: Buffer, from: RemoteInfo): void {
    if (this.#isSilent) return
    this.counts.received++
    // Datagrams from unknown addresses get no response.
    const sender = this.#senders.identify(bytes, from.address, from.port)
    if (sender === undefined) this.#rejectUnknown(bytes)
    else if (sender.unlistedAddress === undefined) this.#openLimited(bytes, sender)
    else {
      // It may have restarted at this address, which nobody knows yet.
      const reply = (answer: Buffer): void => this.#sendTo(from.address, from.port, answer)
      this.#openLimited(bytes, sender, { reply })
    }
  }

  #receiveStream(bytes: Buffer, address: string, reply: (bytes: Buffer) => void): void {
    if (this.#isSilent) return
    const sender = this.#senders.identify(bytes, address)
    if (sender === undefined) this.#rejectUnknown(bytes)
    else this.#openLimited(bytes, sender, { stream: true, reply })
  }

  #openLimited(bytes: Buffer, sender: Sender, arrival: Arrival = {}): void {
    if (!this.#senders.take(sender, this.#world.clock.nowMs())) this.counts.limited++
    else if (this.#open(bytes, sender.id, arrival) && this.#senders.verify(sender)) {
      // Its name may have a new address.
      this.#addresses.refresh(sender.id)
    }
  }

  #open(bytes: Buffer, id: string, arrival: Arrival = {}): boolean {
    const nowMs = this.#world.clock.nowMs()
    const outcome = this.#endpoint.receive(bytes, id, nowMs, arrival.stream)
    if (outcome) {
      this.#refused.delete(id)
      this.#apply(outcome, { id, ...arrival })
      return true
    }
    this.counts.refused++
    if (this.#endpoint.isMisdelivered(bytes, id)) return false
    this.#refused.set(id, { count: (this.#refused.get(id)?.count ?? 0) + 1, atMs: nowMs })
    this.#warnOfRefused(id)
    return false
  }

  #warnOfRefused(member: string): void {
    const nowMs = this.#world.clock.nowMs()
    if (nowMs - this.#warnedMs < REFUSED_WARNING_MS) return
    this.#warnedMs = nowMs
    this.#log.warn(
      { member },
      'gossip datagrams from the address of a member cannot be used; check whether that member has another key or cluster name, or a wrong clock',
    )
  }

  #handle(event: GossipEvent): void {
    this.#apply(this.#endpoint.handle(event, this.#world.clock.nowMs()))
  }

  #apply(outcome: Outcome, request?: Arrival & { readonly id: string }): void {
    if (outcome.placesChanged) this.#updateAddresses()
    for (const datagram of outcome.datagrams) {
      const isAnswer =
        datagram.to.id === request?.id && datagram.stream === (request.stream ?? false)
      if (isAnswer && request.reply) request.reply(datagram.bytes)
      else this.#send(datagram)
    }
    this.#planTick()
    for (const change of outcome.changes) this.#notify(change)
    if (outcome.notice) this.onNotice(outcome.notice)
  }

  #send({ to, toBoot, bytes, stream }: Datagram): void {
    const address = this.#addresses.addressOf(to.id)
    if (address === undefined || !this.#socket || this.#isSilent) return
    if (stream) this.#streams.request({ id: to.id, boot: toBoot }, address, to.gossipPort, bytes)
    else this.#sendTo(address, to.gossipPort, bytes)
  }

  #sendTo(address: string, port: number, bytes: Buffer): void {
    this.counts.sent++
    this.#socket?.send(bytes, port, address, ignore)
  }

  #planTick(): void {
    const atMs = this.#endpoint.core.nextDeadlineMs()
    // Reschedules even for a later deadline: a timer that fires too early only schedules the next
    // one, and a wake-up costs far more than rescheduling.
    if (!this.#socket || atMs === this.#timerAtMs) return
    this.#timer?.cancel()
    this.#timerAtMs = atMs
    if (atMs === Number.POSITIVE_INFINITY) return
    // Timers have a resolution of one millisecond. Rounding down would need another timer for the
    // rest.
    const delayMs = Math.max(0, Math.ceil(atMs - this.#world.clock.nowMs()))
    this.#timer = this.#world.clock.after(delayMs, () => {
      this.#timerAtMs = Number.POSITIVE_INFINITY
      if (this.#isSilent) return
      this.#watchClock()
      this.#handle({ type: 'tick' })
    })
  }

  #watchClock(): void {
    const { clock } = this.#world
    const wallMs = clock.wallMs()
    const offsetMs = wallMs - clock.nowMs()
    if (Math.abs(offsetMs - this.#wallOffsetMs) < CLOCK_STEP_MS) return
    this.#log.info(
      { byMs: Math.round(offsetMs - this.#wallOffsetMs) },
      'the clock was set: the time of this machine has jumped',
    )
    this.#wallOffsetMs = offsetMs
    this.#handle({ type: 'clock', wallMs })
  }

  #notify(change: MemberChange): void {
    const { id, state } = change.member
    if (state !== change.before)
      this.#log.info({ member: id, state, before: change.before }, 'member')
    notifyAll(this.#listeners, change, this.#log)
  }
}

/** Throws `ARIES_E_CONFIG` if a member of `cluster` cannot use the map. */
export function checkCluster(map: ClusterMap, cluster: string): void {
  if (map.cluster === cluster) return
  const message = `the cluster file is of cluster "${map.cluster}", this member is of "${cluster}"; a running member cannot change its cluster`
  throw new AriesError('ARIES_E_CONFIG', message)
}

export function notifyAll(
  listeners: Iterable<(change: MemberChange) => void>,
  change: MemberChange,
  log: Logger,
): void {
  for (const listener of listeners) {
    try {
      listener(change)
    } catch (error) {
      log.error(
        { err: error, member: change.member.id },
        'internal error in gossip while handling a change of a member; please report it',
      )
    }
  }
}

/** A failed send is treated like a lost datagram. The probes detect it. */
function ignore(): void {}
