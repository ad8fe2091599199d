/** A shard's part in virtual addresses. The main thread calls `methods`: `address-move.ts` has their order. */
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { Packr } from 'msgpackr'
import type { EndedKind, MovedKind } from '../../admin/address-info.ts'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Port } from '../../base/port.ts'
import type { Connection } from '../../net/connection.ts'
import { reset } from '../../net/reset.ts'
import { handleOf } from '../../net/send-progress.ts'
import { type ListenerAddress, listenerKey } from '../listeners/listen.ts'
import type { ClientWatcher } from '../listeners/listeners.ts'
import type { MovableHandshake } from '../listeners/tls.ts'
import { ClosingSockets } from './closing.ts'
import {
  Departure,
  hasOlderResponse,
  type OlderResponse,
  type ParkedHere,
  type Room,
  type Scope,
} from './departure.ts'
import { Finishing } from './finishing.ts'
import { type Carried, type Owners, resume } from './parked.ts'
import type { Due } from './passing.ts'
import { admit } from './system/conntrack.ts'
import { libc } from './system/libc.ts'
import { dropAll, dropSyns, removeFilter } from './system/socket-filters.ts'
import { abort, forget, freeze, keepSending, restore, thaw } from './system/tcp-repair.ts'
import { movableHandshake } from './tls/handshake.ts'
import { Tracker } from './tracker.ts'

/** The other machine restores one batch while this one freezes the next. */
const BATCH = { connections: 250, bytes: 4 * 1024 * 1024 }
/** Between two turns of the event loop, so that the first clients are served while the others are resumed. */
const RESUMED_AT_ONCE = 100
/** How long the firewall knows a moved connection that stays silent: more than the default of TCP keep-alive. */
const ADMITTED_SECONDS = 3 * 3_600
/** With io_uring, a reset leaves a moment after the call. */
const RESET_MS_MAX = 500
const END_STREAMS_MS = 20

const packr = new Packr({ useRecords: true })

interface ConnectionsDeps extends Owners {
  readonly log: Logger
  readonly mainThread: Pick<Port<unknown>, 'serve'>
}

interface At {
  readonly address: string
}

type Step = At & { readonly timeoutMs: number }

export interface Batch {
  readonly packed: Uint8Array
  readonly kinds: readonly MovedKind[]
}

export interface Passable {
  /** Those whose packets are to be passed. */
  readonly ports: number[]
  /** Whether a NAT rule applies to a connection at the address. */
  readonly isTranslated: boolean
  readonly connections: number
  /** For so many more connections. */
  readonly room: number
}

/** A move from this shard. */
interface Outgoing {
  readonly departure: Departure
  /** Those that are in repair mode. */
  readonly frozen: ParkedHere[]
  /** The last step. A main thread that has given up on it may say `stay` before it is over. */
  step: Promise<unknown>
  /** While a command moves the address, new clients are served. Their streams must not be open when it goes. */
  ending?: NodeJS.Timeout
  /** Packets are passed on, so they still reach the sockets that are frozen. */
  readonly isReached: boolean
  /** Set when the address has moved before the connections. */
  readonly finishing?: Finishing
}

export class AddressConnections implements ClientWatcher {
  readonly #deps: ConnectionsDeps
  readonly #tracker: Tracker = new Tracker((socket, tracked) =>
    this.#closing.closing(socket, tracked),
  )
  readonly #closing = new ClosingSockets(this.#tracker)
  readonly #outgoing = new Map<string, Outgoing>()
  /** Restored sockets, which send nothing before `arrive`. */
  readonly #incoming = new Map<string, ParkedHere[]>()
  /** The addresses whose new clients have to wait. */
  readonly #dropping = new Set<string>()
  #movesTls = false

  constructor(deps: ConnectionsDeps) {
    this.#deps = deps
    deps.listeners.watcher = this
    deps.mainThread.serve(this.methods)
  }

  set(addresses: readonly string[], movesTls: boolean): void {
    this.#tracker.addresses = new Set(addresses)
    this.#movesTls = movesTls
  }

  // Calls from the listeners.

  accepted(client: Connection, listener: ListenerAddress): void {
    const hasUpstreams = listener.upstreams !== undefined
    this.#tracker.accepted(client, { listener: listenerKey(listener), hasUpstreams })
  }

  replaced(before: Duplex, now: Connection): void {
    const tracked = this.#tracker.of(before)
    if (tracked) this.#tracker.setStream(tracked, now)
  }

  movableHandshake(socket: Socket): MovableHandshake | undefined {
    if (!this.#movesTls || this.#tracker.of(socket) === undefined) return undefined
    return (context, protocol) => movableHandshake(socket, context, protocol)
  }

  readonly methods = {
    connectionChanges: () => this.#tracker.changes(),
    /** Resets the connections that are still here. */
    cut: async ({ address, targetIps }: At & Scope): Promise<void> => {
      const scope = this.#departure({ address, targetIps })
      for (const { fd, tracked } of this.#closing.take(address, scope.covers)) {
        keepSending(fd)
        abort(fd)
        this.#tracker.remove(tracked)
      }
      const streams = scope.open().map(({ stream }) => stream!)
      const closed = streams.map((stream) => new Promise((done) => stream.once('close', done)))
      for (const stream of streams) {
        keepSending(handleOf(stream).fd ?? -1)
        reset(stream)
      }
      await Promise.race([Promise.all(closed), sleep(RESET_MS_MAX, undefined, { ref: false })])
    },

    // At the front that gives the address away.

    hasOlderResponse: (params: At & Scope & OlderResponse): boolean =>
      hasOlderResponse(this.#departure(params).open(), params),
    awaitResponses: (params: Step & Room & Scope & { slowMs: number }) => {
      const departure = this.#departure(params)
      const step = departure.awaitResponses(params.timeoutMs, params.slowMs)
      const isReached = params.targetIps !== undefined
      this.#outgoing.set(params.address, { departure, frozen: [], step, isReached })
      return step
    },
    hurry: ({ address }: At): void => this.#outgoing.get(address)?.departure.hurry(),
    isBusy: ({ address }: At): boolean => this.#outgoing.get(address)!.departure.isBusy,
    shed: ({ address, timeoutMs, dropsSyns }: Step & { dropsSyns: boolean }) =>
      this.#step(address, ({ departure }) => {
        if (dropsSyns) this.#setDropping(address, true)
        return departure.shed(timeoutMs)
      }),
    settle: ({ address, timeoutMs, overtimeMs }: Step & { overtimeMs: number }) =>
      this.#step(address, ({ departure }) => departure.settle(timeoutMs, overtimeMs)),
    park: ({ address }: At): Promise<{ ended: EndedKind[]; left: string[] }> =>
      this.#step(address, async (outgoing) => {
        const { departure } = outgoing
        await departure.park()
        if (!this.#dropping.has(address) && this.#outgoing.get(address) === outgoing) {
          outgoing.ending = setInterval(() => departure.endStreams(), END_STREAMS_MS).unref()
        }
        return departure.outcome()
      }),
    /** The address is gone. Undefined: all are frozen. */
    freeze: ({ address }: At): Batch | undefined => this.#freezeBatch(this.#outgoing.get(address)!),
    /** The move has failed, and the address is back. */
    stay: ({ address }: At): Promise<void> => this.#stay(address),
    /** The other front was told to go on. */
    departed: ({ address }: At): void => this.#forgetAll(this.#endDeparture(address)?.frozen),

    // At the same front, if packets are passed on. `leaver.ts` has the order.

    passable: ({ address }: At): Passable => {
      const departure = this.#departure({ address })
      const open = departure.open()
      // A listener that was removed may still have connections. A Unix socket has no port.
      const all = [...this.#deps.listeners.sockets(), ...open.map(({ ends }) => ends)]
      const ports = [...new Set(all.map(({ port }) => port))].filter((port) => port !== 0)
      const isTranslated = open.some((tracked) => departure.isTranslated(tracked))
      return { ports, isTranslated, connections: open.length, room: this.#room }
    },
    /** Lets new connections send without their address, and with `address` also those that are open there. */
    keepAnswering: ({ address }: Partial<At>): void => {
      for (const { fd, port } of this.#deps.listeners.sockets()) if (port !== 0) keepSending(fd)
      if (address === undefined) return
      for (const { stream } of this.#tracker.at(address)) keepSending(handleOf(stream!).fd ?? -1)
      for (const fd of this.#closing.filesAt(address)) keepSending(fd)
    },
    /** `followed` comes after each batch. */
    finish: (params: At & Room & { due: Due }) => {
      const { address, due } = params
      if (!this.#outgoing.has(address)) {
        const departure = this.#departure(params)
        const finishing = new Finishing(departure)
        const step = Promise.resolve()
        this.#outgoing.set(address, { departure, finishing, frozen: [], step, isReached: true })
      }
      return this.#step(address, async (outgoing) => {
        const { departure, finishing } = outgoing
        await finishing!.step(due)
        for (const each of departure.parked.splice(0)) {
          if (departure.fits(each.fd)) departure.parked.push(each)
          else {
            departure.refuse(each.tracked)
            this.#resume(each)
          }
        }
        const batch = this.#freezeBatch(outgoing)
        return { batch, isMoving: finishing!.isMoving, isDone: departure.isDone }
      })
    },
    followed: ({ address, isRefused }: At & { isRefused: boolean }): void => {
      const { departure, frozen } = this.#outgoing.get(address)!
      if (!isRefused) this.#forgetAll(frozen.splice(0))
      for (const each of frozen.splice(0)) {
        departure.refuse(each.tracked)
        this.#wake(each, thawReached)
      }
    },
    /** `isBack`: the address is here again, so the open connections go on. */
    finished: async ({ address, isBack }: At & { isBack: boolean }) => {
      const { departure } = this.#outgoing.get(address) ?? {
        departure: this.#departure({ address }),
      }
      await this.#stay(address)
      return departure.outcome(isBack ? [] : departure.open())
    },

    // At the front that gets it.

    /** Returns how many cannot be restored, because this machine still knows an earlier connection of that client. */
    restore: ({ address, packed }: At & Pick<Batch, 'packed'>): number => {
      const incoming = this.#incoming.getOrInsert(address, [])
      const batch = this.#admit(packed, incoming.length)
      return batch.filter((carried) => !this.#restore(carried, incoming)).length
    },
    /**
     * The address is here already, so the connections go on at once. Returns how many are lost. A text: why none was taken,
     * and nothing was sent to any client.
     */
    follow: ({ packed }: At & Pick<Batch, 'packed'>): number | string => {
      const restored: ParkedHere[] = []
      let batch: Carried[] = []
      try {
        batch = this.#admit(packed, 0)
        for (const carried of batch) this.#restore(carried, restored, true)
      } catch (thrown) {
        this.#forgetAll(restored)
        return (thrown as Error).message
      }
      for (const each of restored) this.#wake(each, () => thawReached(each, each.carried.tcp))
      return batch.length - restored.length
    },
    arrive: ({ address }: At): Promise<void> =>
      this.#resumeAll(this.#takeIncoming(address), ({ fd, carried }) => thaw(fd, carried.tcp)),
    discard: ({ address }: At): void => this.#forgetAll(this.#takeIncoming(address)),
  }

  /** The shard ends. */
  close(): void {
    this.#closing.close()
  }

  #departure({ address, queueBytesMax, targetIps }: At & Partial<Room> & Scope): Departure {
    const deps = { ...this.#deps, tracker: this.#tracker, closing: this.#closing }
    return new Departure(deps, address, queueBytesMax, targetIps)
  }

  async #stay(address: string): Promise<void> {
    const outgoing = this.#endDeparture(address)
    if (outgoing === undefined) return
    await outgoing.step.catch(() => {})
    await outgoing.departure.stop()
    await this.#resumeAll(outgoing.frozen, outgoing.isReached ? thawReached : ({ fd }) => thaw(fd))
    await this.#resumeAll(outgoing.departure.parked.splice(0), () => {})
  }

  #step<T>(address: string, run: (outgoing: Outgoing) => Promise<T>): Promise<T> {
    const outgoing = this.#outgoing.get(address)!
    const step = run(outgoing)
    outgoing.step = step
    return step
  }

  #endDeparture(address: string): Outgoing | undefined {
    const outgoing = this.#outgoing.get(address)
    this.#outgoing.delete(address)
    clearInterval(outgoing?.ending)
    if (this.#dropping.has(address)) this.#setDropping(address, false)
    return outgoing
  }

  #setDropping(address: string, drops: boolean): void {
    if (drops) this.#dropping.add(address)
    else this.#dropping.delete(address)
    for (const { fd, port } of this.#deps.listeners.sockets()) {
      // A Unix socket has no port.
      if (port !== 0) dropSyns(fd, [...this.#dropping])
    }
  }

  #freezeBatch({ departure, frozen, isReached }: Outgoing): Batch | undefined {
    const { parked } = departure
    const batch: Carried[] = []
    let bytes = 0
    while (parked.length > 0 && batch.length < BATCH.connections && bytes < BATCH.bytes) {
      const each = parked.shift()!
      const { carried } = each
      frozen.push(each)
      try {
        if (isReached) dropAll(each.fd)
        carried.tcp = freeze(each.fd, carried.unread)
      } catch (err) {
        if (!isReached) throw err
        // The address has moved already, so failing would end all connections of this shard.
        this.#deps.log.warn({ err }, 'a connection cannot follow its virtual IP, and finishes here')
        departure.refuse(each.tracked)
        this.#wake(frozen.pop()!, thawReached)
        continue
      }
      if (carried.tcp === undefined) {
        // Its owner learns how it has ended.
        this.#resume(frozen.pop()!)
        continue
      }
      batch.push(carried)
      bytes += bytesOf(carried)
    }
    if (batch.length === 0) return undefined
    // A copy: the packer's buffer is larger, and all of it would be sent to the main thread.
    const packed = new Uint8Array(packr.pack(batch))
    return { packed, kinds: batch.map(({ content }) => content.kind) }
  }

  /** Throws unless the shard takes all of the batch. */
  #admit(packed: Uint8Array, restored: number): Carried[] {
    const bytes = Buffer.from(packed.buffer, packed.byteOffset, packed.length)
    const batch = packr.unpack(bytes) as Carried[]
    this.#checkRoom(batch, restored)
    admit(
      batch.map(({ ends }) => ends),
      ADMITTED_SECONDS,
    )
    return batch
  }

  get #room(): number {
    return Math.min(this.#deps.engine.room, this.#deps.sessions.room)
  }

  #checkRoom(batch: readonly Carried[], restored: number): void {
    const { listeners } = this.#deps
    if (restored + batch.length > this.#room) {
      throw new AriesError(
        'ARIES_E_MOVE_REFUSED',
        'the moved connections would exceed front.connectionsMax of the receiving front',
      )
    }
    for (const { listener, tls, content } of batch) {
      if (content.kind !== 'http1') continue
      const address = listeners.entranceOf(listener)?.address
      const isSame = address && Boolean(address.tls) === Boolean(tls) && !address.tls?.clientAuth
      if (isSame) continue
      throw new AriesError(
        'ARIES_E_MOVE_REFUSED',
        `its listener "${listener}" is missing or differs in \`tls\` or \`clientAuth\`; give all fronts the same listeners`,
      )
    }
  }

  #restore(carried: Carried, incoming: ParkedHere[], isReached = false): boolean {
    try {
      const fd = restore(carried.ends, carried.tcp!, isReached)
      incoming.push({ fd, carried, tracked: this.#tracker.add(carried) })
      return true
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRNOTAVAIL') return false
      throw new AriesError(
        'ARIES_E_MOVE_REFUSED',
        `the kernel of the receiving front refuses the moved connections: ${(error as Error).message}`,
      )
    }
  }

  #takeIncoming(address: string): ParkedHere[] {
    const incoming = this.#incoming.get(address) ?? []
    this.#incoming.delete(address)
    return incoming
  }

  async #resumeAll(all: readonly ParkedHere[], wake: (parked: ParkedHere) => void): Promise<void> {
    for (let rest = all; rest.length > 0; await nextTurn()) {
      rest = waitingFirst(rest)
      for (const parked of rest.slice(0, RESUMED_AT_ONCE)) this.#wake(parked, wake)
      rest = rest.slice(RESUMED_AT_ONCE)
    }
  }

  #wake(parked: ParkedHere, wake: (parked: ParkedHere) => void): void {
    try {
      wake(parked)
    } catch (err) {
      // Most often the client has reset it. Its stream must not go on with a hole.
      this.#deps.log.debug({ err }, 'a connection has ended during its move')
      if (parked.carried.content.kind === 'closing') {
        abort(parked.fd)
        this.#tracker.remove(parked.tracked)
      } else reset(this.#resume(parked)!)
      return
    }
    this.#resume(parked)
  }

  #resume(parked: ParkedHere): Connection | undefined {
    if (parked.carried.content.kind === 'closing') {
      const { ends, listener } = parked.carried
      this.#tracker.remove(parked.tracked)
      this.#closing.keep(parked.fd, { ends, listener })
      return undefined
    }
    const stream = resume(this.#deps, parked)
    if (stream.destroyed) this.#tracker.remove(parked.tracked)
    else this.#tracker.setStream(parked.tracked, stream)
    return stream
  }

  #forgetAll(all: readonly ParkedHere[] = []): void {
    for (const { fd, tracked } of all) {
      forget(fd)
      this.#tracker.remove(tracked)
    }
  }
}

function thawReached({ fd }: ParkedHere, restored?: Carried['tcp']): void {
  removeFilter(fd)
  thaw(fd, restored)
}

/** Clients that have sent something wait for an answer. */
function waitingFirst(all: readonly ParkedHere[]): ParkedHere[] {
  const readable = libc().areReadable(all.map(({ fd }) => fd))
  const waits = ({ carried }: ParkedHere, i: number): boolean =>
    readable[i]! || carried.unread.length > 0
  return [...all.filter(waits), ...all.filter((each, i) => !waits(each, i))]
}

function bytesOf({ unread, tls, tcp, content }: Carried): number {
  const unacked = 'session' in content ? content.session.unacked : []
  const parts = [...unread, ...(tls?.unread ?? []), ...unacked, tcp?.unacknowledged ?? '']
  return parts.reduce((sum, { length }) => sum + length, 0)
}
