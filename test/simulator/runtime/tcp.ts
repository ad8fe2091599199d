/**
 * TCP between simulated processes. `net.Socket` and `net.Server` keep their own code down to the
 * handle; below it, bytes travel through the simulation. As with real TCP, data within a connection
 * is never lost, duplicated or reordered. But it can arrive in different pieces, late, or not at
 * all while a direction is cut, and a connection can break at any byte. Requests are lost that way,
 * and duplicated when their sender retries them.
 */
import net from 'node:net'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random } from '../../../src/base/world.ts'
import type { VirtualProcess } from './process.ts'

export interface TcpFaults {
  /** Fraction of the writes during which the connection breaks, at a random byte. */
  cut: number
  /** Fraction of the writes that arrive in two pieces. */
  split: number
  delayMsMin: number
  delayMsMax: number
  /** Fraction of the writes that take up to `lateMs` longer. */
  late: number
  lateMs: number
}

/** What is wrong with the link of a machine. */
export interface BadLink {
  /** Absent: the paths to all machines are bad. */
  readonly onlyTo?: string | undefined
  /** The share of the packets that is lost. */
  readonly loss?: number
  readonly delayMs?: number
  /** Full packets vanish, so their connection hangs until the repair. */
  readonly dropsLarge?: boolean
}

/** More bytes than these fill a packet. */
const SMALL_BYTES_MAX = 1_400
/** A lost packet is sent again after this time, which doubles with each further loss. */
const RESEND_MS = 200
const RESEND_MS_MAX = 1_600

type Item = Buffer | 'end' | 'reset'

/** Bytes in flight before a sender must wait: the send and receive buffers of both systems. */
const WINDOW_BYTES = 256 * 1024

/** One end of a connection. */
class End {
  readonly owner: VirtualProcess
  readonly socket: Own
  peer: End | undefined
  /** The end neither reads nor writes any more. */
  closed = false
  readonly queue: { item: Item; atMs: number; sent: (() => void) | undefined }[] = []
  queuedBytes = 0
  lastMs = 0

  constructor(owner: VirtualProcess, socket: net.Socket) {
    this.owner = owner
    this.socket = socket as unknown as Own
  }
}

interface Listening {
  readonly server: net.Server
  readonly owner: VirtualProcess
}

/** The simulated connection end of each Node socket. */
export const ends = new WeakMap<object, End>()
/** Operations that wait until a socket is connected. */
export const waiting = new WeakMap<object, (() => void)[]>()

/** The network of one seed. */
export class VirtualTcp {
  readonly faults: TcpFaults
  readonly stats = { connections: 0, refused: 0, cut: 0, pieces: 0 }
  /** Called before each piece is delivered. These are the steps of the simulation. */
  onPiece: ((from: VirtualProcess, to: VirtualProcess, bytes: number) => void) | undefined
  readonly #clock: VirtualClock
  readonly #random: Random
  readonly #listening = new Map<string, Listening>()
  readonly #cuts = new Set<string>()
  readonly #badLinks = new Map<string, BadLink>()
  readonly #ends = new Set<End>()
  /** Sockets that Node still references, including those of dead processes. */
  readonly #sockets = new Set<Own>()
  #held: (() => void)[] = []
  #port = 30_000

  constructor(deps: { clock: VirtualClock; random: Random }, faults: TcpFaults) {
    this.#clock = deps.clock
    this.#random = deps.random
    this.faults = faults
  }

  /** Cuts one direction between two machines. Sent data waits, as with TCP retransmissions. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`)
  }

  heal(): void {
    this.#cuts.clear()
    this.#sendHeld()
  }

  spoil(machine: string, link: BadLink): void {
    this.#badLinks.set(machine, link)
  }

  repairLinks(): void {
    this.#badLinks.clear()
    this.#sendHeld()
  }

  badLink(a: string, b: string): BadLink | undefined {
    if (this.#badLinks.size === 0 || a === b) return undefined
    const of = (own: string, other: string): BadLink | undefined => {
      const link = this.#badLinks.get(own)
      return (link?.onlyTo ?? other) === other ? link : undefined
    }
    return of(a, b) ?? of(b, a)
  }

  /** What a bad link adds to the way of a packet. */
  slownessMs(from: string, to: string): number {
    const { loss = 0, delayMs = 0 } = this.badLink(from, to) ?? {}
    let ms = delayMs
    for (let waitMs = RESEND_MS; loss > 0 && waitMs <= RESEND_MS_MAX; waitMs *= 2) {
      if (this.#random.next() >= loss) break
      ms += waitMs
    }
    return ms
  }

  /** Whether so many bytes at once get through now. */
  passes(from: string, to: string, bytes: number): boolean {
    if (this.isCut(from, to)) return false
    return bytes <= SMALL_BYTES_MAX || this.badLink(from, to)?.dropsLarge !== true
  }

  #sendHeld(): void {
    for (const go of this.#held.splice(0)) this.#clock.after(0, go)
  }

  isCut(from: string, to: string): boolean {
    return this.#cuts.has(`${from}>${to}`)
  }

  /** Number of open connections. */
  get open(): number {
    return this.#ends.size / 2
  }

  /** Resets the connections between two machines. */
  breakBetween(a: string, b: string): void {
    for (const end of this.#ends) {
      if (end.owner.machine !== a || end.peer?.owner.machine !== b) continue
      this.stats.cut++
      this.#break(end)
    }
  }

  /** Closes the sockets of a dead process, as the operating system does. */
  died(owner: VirtualProcess): void {
    for (const [address, listening] of this.#listening) {
      if (listening.owner === owner) this.#listening.delete(address)
    }
    for (const end of this.#ends) {
      if (end.owner !== owner) continue
      this.#ends.delete(end)
      end.closed = true
      this.#enqueue(end, this.#random.next() < 0.5 ? 'end' : 'reset', undefined)
    }
  }

  listen(server: net.Server, owner: VirtualProcess, host: string, port: number): number {
    const chosen = port === 0 ? ++this.#port : port
    this.#listening.set(`${host}:${chosen}`, { server, owner })
    return chosen
  }

  unlisten(server: net.Server): void {
    for (const [address, listening] of this.#listening) {
      if (listening.server === server) this.#listening.delete(address)
    }
  }

  connect(socket: net.Socket, owner: VirtualProcess, host: string, port: number): void {
    const end = this.#end(owner, socket)
    this.#clock.after(this.#delayMs(), () => this.#arrive(end, `${host}:${port}`))
  }

  /**
   * Destroys all sockets at the end of the simulation, because Node keeps their resources, such as
   * parsers, until then.
   */
  destroy(): void {
    for (const socket of this.#sockets) socket.destroy()
  }

  #end(owner: VirtualProcess, socket: net.Socket): End {
    const end = new End(owner, socket)
    ends.set(socket, end)
    this.#ends.add(end)
    this.#sockets.add(end.socket)
    socket.once('close', () => this.#sockets.delete(end.socket))
    return end
  }

  /** Handles the first packet of a connection at its destination. */
  #arrive(end: End, address: string): void {
    if (end.closed || end.owner.dead) return
    const there = this.#listening.get(address)
    const machine = there?.owner.machine ?? 'nobody'
    if (this.isCut(end.owner.machine, machine) || this.isCut(machine, end.owner.machine)) {
      this.#held.push(() => this.#arrive(end, address))
      return
    }
    if (!there || there.owner.dead) {
      this.stats.refused++
      this.#clock.after(this.#delayMs(), () =>
        this.#fail(end, 'connect ECONNREFUSED', 'ECONNREFUSED'),
      )
      return
    }
    this.stats.connections++
    const socket = new net.Socket({ allowHalfOpen: true })
    const other = this.#end(there.owner, socket)
    other.peer = end
    end.peer = other
    there.owner.run(() => {
      socket.allowHalfOpen = (there.server as { allowHalfOpen?: boolean }).allowHalfOpen ?? false
      there.server.emit('connection', socket)
    })
    this.#clock.after(this.#delayMs(), () => {
      end.owner.run(() => {
        if (end.closed) return
        end.socket.connecting = false
        for (const go of waiting.get(end.socket)?.splice(0) ?? []) go()
        end.socket.emit('connect')
        end.socket.emit('ready')
      })
    })
  }

  write(end: End, bytes: Buffer, sent: () => void): void {
    const { cut, split } = this.faults
    const apart = bytes.length > 1 && this.#random.next() < split
    const at = apart ? 1 + Math.floor(this.#random.next() * (bytes.length - 1)) : bytes.length
    if (end.peer && end.peer.owner !== end.owner && this.#random.next() < cut) {
      this.stats.cut++
      this.#enqueue(end, bytes.subarray(0, Math.floor(this.#random.next() * bytes.length)), sent)
      this.#break(end)
      return
    }
    this.#enqueue(end, bytes.subarray(0, at), apart ? undefined : sent)
    if (apart) this.#enqueue(end, bytes.subarray(at), sent)
  }

  end(end: End): void {
    this.#enqueue(end, 'end', undefined)
  }

  close(end: End, reset: boolean): void {
    if (end.closed) return
    end.closed = true
    this.#ends.delete(end)
    this.#enqueue(end, reset ? 'reset' : 'end', undefined)
  }

  /** Resets both ends, each after the data in flight to it. */
  #break(end: End): void {
    this.#enqueue(end, 'reset', undefined)
    if (end.peer) this.#enqueue(end.peer, 'reset', undefined)
  }

  #enqueue(end: End, item: Item, sent: (() => void) | undefined): void {
    const { late, lateMs } = this.faults
    const extraMs = this.#random.next() < late ? this.#random.next() * lateMs : 0
    const slowMs = end.peer ? this.slownessMs(end.owner.machine, end.peer.owner.machine) : 0
    const atMs = Math.max(end.lastMs, this.#clock.nowMs() + this.#delayMs() + extraMs + slowMs)
    end.lastMs = atMs
    const waits = typeof item !== 'string' && end.queuedBytes > WINDOW_BYTES
    if (typeof item !== 'string') end.queuedBytes += item.length
    if (!waits) sent?.()
    end.queue.push({ item, atMs, sent: waits ? sent : undefined })
    if (end.queue.length === 1) this.#clock.after(atMs - this.#clock.nowMs(), () => this.#next(end))
  }

  #next(end: End): void {
    const first = end.queue[0]
    if (!first) return
    const to = end.peer
    if (!to) {
      // The connection is not accepted yet. Writing continues when it is.
      end.queue.length = 0
      return
    }
    if (!this.passes(end.owner.machine, to.owner.machine, first.item.length)) {
      this.#held.push(() => this.#next(end))
      return
    }
    end.queue.shift()
    const { item, sent } = first
    if (typeof item !== 'string') end.queuedBytes -= item.length
    if (sent) end.owner.run(sent)
    this.#deliver(end, to, item)
    const next = end.queue[0]
    if (next) this.#clock.after(Math.max(0, next.atMs - this.#clock.nowMs()), () => this.#next(end))
  }

  #deliver(from: End, to: End, item: Item): void {
    if (to.closed || to.owner.dead) {
      if (typeof item !== 'string' && !from.closed) this.#enqueue(to, 'reset', undefined)
      return
    }
    this.stats.pieces++
    if (item === 'reset') {
      this.#fail(to, 'read ECONNRESET', 'ECONNRESET')
      return
    }
    if (typeof item !== 'string') this.onPiece?.(from.owner, to.owner, item.length)
    to.owner.run(() => {
      if (to.closed) return
      if (item === 'end') {
        to.socket.push(null)
        to.socket.read(0)
      } else handOver(to.socket, item)
    })
  }

  #fail(end: End, message: string, code: string): void {
    if (end.closed) return
    end.closed = true
    this.#ends.delete(end)
    end.owner.run(() => {
      end.socket.connecting = false
      end.socket.destroy(Object.assign(new Error(message), { code }))
    })
  }

  #delayMs(): number {
    const { delayMsMin, delayMsMax } = this.faults
    return delayMsMin + this.#random.next() * (delayMsMax - delayMsMin)
  }
}

/** The internal properties that the option `onread` sets on a socket. */
const READ_BUFFER = symbolOf('kBuffer')
const READ_CALLBACK = symbolOf('kBufferCb')

function symbolOf(name: string): symbol {
  const symbols = Object.getOwnPropertySymbols(new net.Socket())
  const found = symbols.find(({ description }) => description === name)
  if (found === undefined) throw new Error(`sockets of this Node have no ${name}`)
  return found
}

/** Delivers data as Node does: into the `onread` buffer of the socket, if it has one. */
function handOver(socket: Own, bytes: Buffer): void {
  const values = socket as unknown as Record<symbol, unknown>
  const buffer = values[READ_BUFFER] as Uint8Array | null | undefined
  if (!buffer) {
    socket.push(bytes)
    return
  }
  const callback = values[READ_CALLBACK] as (bytes: number, buffer: Uint8Array) => boolean
  for (let at = 0; at < bytes.length && !socket.destroyed; at += buffer.length) {
    const piece = bytes.subarray(at, at + buffer.length)
    buffer.set(piece)
    callback(piece.length, buffer)
  }
}

export type SocketInternals = {
  _writeGeneric(writev: boolean, data: unknown, encoding: BufferEncoding, done: Done): void
  _final(done: Done): void
  _read(size: number): void
  _destroy(error: Error | null, done: Done): void
}
export type Done = (error?: Error | null) => void
/** A socket with the internals that Node's own code uses. */
export type Own = SocketInternals & Omit<net.Socket, 'connecting'> & { connecting: boolean }
