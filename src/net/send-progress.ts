import { fstatSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Duplex } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { belowTls } from './reset.ts'

/** Node's internal stream handle. */
interface SendHandle {
  readonly fd: number
  /** Bytes that were ever passed to the handle. */
  readonly bytesWritten: number
  /** Those that the system has not accepted yet. */
  readonly writeQueueSize: number
  /** With TLS, the handle of the connection below. */
  readonly _parent?: Partial<SendHandle>
}

/**
 * Distinguishes a slow peer from one that does not read, by the bytes that it has acknowledged.
 * Those that the system has accepted would not do: it buffers some megabytes for a connection, and
 * accepts more only after the peer has received a good part of them, which may take minutes.
 */
export class SendProgress {
  readonly #stream: Duplex
  #receivedBytes = 0
  /** Bytes that the system has accepted and the peer has not acknowledged, by the last query. */
  #unacknowledgedBytes: number | undefined
  #isQuerying = false

  constructor(stream: Duplex) {
    this.#stream = stream
  }

  /** Counts from now on, as if the peer had received all that the system has accepted. */
  restart(): void {
    this.#receivedBytes = this.#acceptedBytes
    this.#unacknowledgedBytes = undefined
  }

  /**
   * Whether the peer has received data since the last call, or ever at the first call. Undefined
   * while the query runs: call again at the next tick. Only after a time limit, because it is
   * expensive.
   */
  hasProgressed(): boolean | undefined {
    const unacknowledgedIn = this.#unacknowledgedBytes
    if (unacknowledgedIn === undefined) {
      if (!this.#isQuerying) void this.#query()
      return undefined
    }
    this.#unacknowledgedBytes = undefined
    const last = this.#receivedBytes
    this.#receivedBytes = this.#acceptedBytes - unacknowledgedIn
    return this.#receivedBytes !== last
  }

  /** Whether the peer had received all that was written, at the last result of `hasProgressed`. */
  get isReceived(): boolean {
    return (
      this.#receivedBytes === (this.#handle.bytesWritten ?? 0) && this.#stream.writableLength === 0
    )
  }

  /** Whether the system accepts no more data at the moment. */
  get isBlocked(): boolean {
    return (this.#handle.writeQueueSize ?? 0) > 0
  }

  get #handle(): Partial<SendHandle> {
    return handleOf(this.#stream)
  }

  get #acceptedBytes(): number {
    const { bytesWritten = 0, writeQueueSize = 0 } = this.#handle
    return bytesWritten - writeQueueSize
  }

  async #query(): Promise<void> {
    this.#isQuerying = true
    const { unsent } = await querySystem()
    this.#isQuerying = false
    const { fd = -1 } = this.#handle
    this.#unacknowledgedBytes = (fd < 0 ? undefined : unsent.get(fstatSync(fd).ino)) ?? 0
  }
}

export function handleOf(stream: Duplex): Partial<SendHandle> {
  // A connection of io_uring is its own handle.
  if ('writeQueueSize' in stream) return stream as unknown as SendHandle
  if (!('_handle' in stream) && belowTls(stream) !== stream) return handleOf(belowTls(stream))
  const { _handle } = stream as unknown as { _handle?: Partial<SendHandle> | null }
  // That of TLS shows no progress within a write.
  return _handle?._parent ?? _handle ?? {}
}

export interface SendState {
  /** Bytes that were ever written. */
  readonly writtenBytes: number
  /** Those that the peer has acknowledged. Where the system does not tell: those that it has accepted. */
  readonly receivedBytes: number
  /** How often the system has repeated the oldest packet without an answer. */
  readonly retransmissions: number
}

/** Expensive: see `SendProgress.hasProgressed`. */
export async function sendState(stream: Duplex): Promise<SendState> {
  const tables = (handleOf(stream).fd ?? -1) < 0 ? undefined : await querySystem()
  const { fd = -1, bytesWritten = 0, writeQueueSize = 0 } = handleOf(stream)
  const inode = fd < 0 || stream.destroyed ? 0 : fstatSync(fd).ino
  return {
    writtenBytes: bytesWritten,
    receivedBytes: bytesWritten - writeQueueSize - (tables?.unsent.get(inode) ?? 0),
    retransmissions: tables?.retransmissions.get(inode) ?? 0,
  }
}

/** A figure by the inode of the socket. */
type BySocket = ReadonlyMap<number, number>

interface Tables {
  readonly unsent: BySocket
  readonly retransmissions: BySocket
}

/** They list all connections. Other systems than Linux have none. */
const TABLES = ['/proc/self/net/tcp', '/proc/self/net/tcp6']
/** Reading the tables of many connections may take a tenth of the time. */
const PAUSE_PER_READING = 10

let reading: Promise<Tables> | undefined
let pauseUntilMs = 0

/** Calls during a running query share it. */
function querySystem(): Promise<Tables> {
  reading ??= readTables()
  return reading
}

async function readTables(): Promise<Tables> {
  const pauseMs = Math.max(0, pauseUntilMs - performance.now())
  await setTimeout(pauseMs, undefined, { ref: false })
  const beganMs = performance.now()
  const tables = await Promise.all(TABLES.map((path) => readFile(path, 'latin1').catch(() => '')))
  const table = tables.join('')
  const read = { unsent: heldBytes(table), retransmissions: column(table, RETRANSMITTING_ROW) }
  const endedMs = performance.now()
  pauseUntilMs = endedMs + PAUSE_PER_READING * (endedMs - beganMs)
  reading = undefined
  return read
}

/** `st`, `tx_queue` if it is not 0, and `inode`. */
const ROW = / [\dA-F]{2} (?!0{8})([\dA-F]{8}):\S+ \S+ \S+ +\d+ +\d+ (\d+) /g
/** `tr` if it is the retransmission timer, `retrnsmt`, and `inode`. */
const RETRANSMITTING_ROW = / 01:[\dA-F]{8} ([\dA-F]{8}) +\d+ +\d+ (\d+) /g

/**
 * Bytes that peers have not acknowledged, in the text of `/proc/net/tcp` or `/proc/net/tcp6`
 * (Linux, Documentation/networking/proc_net_tcp.rst).
 */
export function heldBytes(table: string): BySocket {
  return column(table, ROW)
}

function column(table: string, row: RegExp): BySocket {
  const rows = table.matchAll(row)
  return new Map(Array.from(rows, ([, hex, inode]) => [Number(inode), Number(`0x${hex}`)]))
}
