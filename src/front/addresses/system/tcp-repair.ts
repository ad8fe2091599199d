/**
 * Takes a live TCP connection out of one kernel and puts it into another (TCP_REPAIR, which needs CAP_NET_ADMIN). A
 * socket in repair mode closes without a packet.
 */
import {
  type Endpoints,
  familyOf,
  INET,
  ipBytes,
  libc,
  SOCKET_LEVEL,
  STREAM,
  socketAddress,
  withSocket,
} from './libc.ts'
import { dropAll } from './socket-filters.ts'

const TCP = 6
const NO_DELAY = [TCP, 1] as const
const MAX_SEGMENT = [TCP, 2] as const
const INFO = [TCP, 11] as const
const REPAIR = [TCP, 19] as const
const QUEUE = [TCP, 20] as const
const QUEUE_SEQUENCE = [TCP, 21] as const
const OPTIONS = [TCP, 22] as const
const TIMESTAMP = [TCP, 24] as const
const WINDOW = [TCP, 29] as const
const REUSE_ADDRESS = [SOCKET_LEVEL, 2] as const
const SEND_BUFFER = [SOCKET_LEVEL, 7] as const
const KEEP_ALIVE = [SOCKET_LEVEL, 9] as const
const LINGER = [SOCKET_LEVEL, 13] as const
const FORCED_SEND_BUFFER = [SOCKET_LEVEL, 32] as const
const BUFFER_LOCK = [SOCKET_LEVEL, 72] as const
/** Allows a local address that the machine does not have yet. */
const TRANSPARENT = { 4: [0, 19], 16: [41, 75] } as const
const [OFF_WITHOUT_PROBE, OFF, ON] = [-1, 0, 1]
const [RECEIVE_QUEUE, SEND_QUEUE] = [1, 2]
const [UNACKNOWLEDGED_BYTES, UNSENT_BYTES] = [0x5411n, 0x894bn]
const PEEK = 2
const [READING, WRITING] = [0, 1]
const WINDOW_BYTES = 20
const SEGMENT_BYTES = { min: 88, max: 32_767 }
/** The send queue may begin with the acknowledged part of a segment. */
const SEGMENT_SLACK_BYTES = 1 << 20
const LARGE_BUFFER_BYTES = 1 << 29

// `tcpi_state`
const [ESTABLISHED, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK, CLOSING] = [1, 4, 5, 8, 9, 11]
const HAS_SENT_FIN = new Set([FIN_WAIT1, FIN_WAIT2, LAST_ACK, CLOSING])
// `tcpi_options`
const [TIMESTAMPS, SACK, WINDOW_SCALE, MICROSECONDS] = [1, 2, 4, 64]

export interface TcpState {
  /** The number of the next byte from the peer. */
  readonly receiveSequence: number
  /** The number of the first byte of `unacknowledged`. */
  readonly sendSequence: number
  readonly unacknowledged: Buffer | undefined
  /** How much of its end was never sent. */
  readonly unsentBytes: number
  readonly hasSentFin: boolean
  readonly hasReceivedFin: boolean
  readonly options: number
  readonly scales: number
  readonly segmentBytes: number
  readonly timestamp: number
  readonly window: Buffer
}

/** Throws EPERM without CAP_NET_ADMIN. */
export function checkRepair(): void {
  withSocket([INET, STREAM], (fd) => libc().set(fd, REPAIR, ON))
}

const received = Buffer.allocUnsafeSlow(65_536)

/**
 * Puts the socket into repair mode. No packet may reach it any more. What it has received goes to `unread`, because a
 * receive queue that is restored can hang. Undefined: the connection is over, and nothing was done.
 */
export function freeze(fd: number, unread: Buffer[]): TcpState | undefined {
  const c = libc()
  const info = c.getBytes(fd, INFO, 8)
  const [state, options, scales] = [info[0]!, info[5]!, info[6]!]
  const hasSentFin = HAS_SENT_FIN.has(state)
  if (!hasSentFin && state !== ESTABLISHED && state !== CLOSE_WAIT) return undefined
  let bytes = c.receive(fd, received)
  for (; bytes > 0; bytes = c.receive(fd, received)) {
    unread.push(Buffer.from(received.subarray(0, bytes)))
  }
  c.set(fd, REPAIR, ON)
  c.set(fd, QUEUE, RECEIVE_QUEUE)
  const receiveSequence = c.get(fd, QUEUE_SEQUENCE)
  c.set(fd, QUEUE, SEND_QUEUE)
  // A FIN counts as a byte in all numbers. It is sent again.
  const dataBytes = (request: bigint): number =>
    Math.max(0, c.ioctl(fd, request).readInt32LE(0) - Number(hasSentFin))
  const queuedBytes = dataBytes(UNACKNOWLEDGED_BYTES)
  const timestamp = c.get(fd, TIMESTAMP)
  return {
    receiveSequence,
    sendSequence: (c.get(fd, QUEUE_SEQUENCE) - Number(hasSentFin) - queuedBytes) >>> 0,
    unacknowledged: queuedBytes === 0 ? undefined : peekLast(fd, queuedBytes),
    unsentBytes: queuedBytes === 0 ? 0 : dataBytes(UNSENT_BYTES),
    hasSentFin,
    hasReceivedFin: bytes === 0,
    options,
    scales,
    // Only in repair mode is this what the peer has asked for.
    segmentBytes: c.get(fd, MAX_SEGMENT),
    // From Linux 6.7 on, an odd value means microseconds. An older kernel gives any value.
    timestamp: (options & MICROSECONDS) === 0 ? timestamp + (timestamp & 1) : timestamp,
    window: Buffer.from(c.getBytes(fd, WINDOW, WINDOW_BYTES).subarray(0, WINDOW_BYTES)),
  }
}

function peekLast(fd: number, bytes: number): Buffer {
  const queue = Buffer.allocUnsafeSlow(bytes + SEGMENT_SLACK_BYTES)
  const end = libc().receive(fd, queue, PEEK)
  if (end < bytes)
    throw new Error(`cannot move the connection: its send queue has ${end} bytes, not ${bytes}`)
  return Buffer.from(queue.subarray(end - bytes, end))
}

/**
 * Returns a socket in repair mode. It sends nothing that the peer has not been sent before. `isReached`: packets arrive
 * already, so it gets the filter of `dropAll`.
 */
export function restore(ends: Endpoints, state: TcpState, isReached = false): number {
  const c = libc()
  const [local, remote] = [ipBytes(ends.address), ipBytes(ends.client)]
  const fd = c.socket(familyOf(local), STREAM)
  try {
    if (isReached) dropAll(fd)
    c.set(fd, REPAIR, ON)
    c.set(fd, TRANSPARENT[local.length as 4 | 16], 1)
    c.set(fd, QUEUE, RECEIVE_QUEUE)
    c.set(fd, QUEUE_SEQUENCE, state.receiveSequence)
    c.set(fd, QUEUE, SEND_QUEUE)
    c.set(fd, QUEUE_SEQUENCE, state.sendSequence)
    // `connect` computes the size of segments, before the options can be set.
    const { min, max } = SEGMENT_BYTES
    c.set(fd, MAX_SEGMENT, Math.min(max, Math.max(min, state.segmentBytes)))
    c.bind(fd, socketAddress(local, ends.port))
    c.connect(fd, socketAddress(remote, ends.clientPort))
    c.setBytes(fd, OPTIONS, optionsOf(state))
    if ((state.options & TIMESTAMPS) !== 0) c.set(fd, TIMESTAMP, state.timestamp)
    const { unacknowledged: data, unsentBytes } = state
    if (data) sendAll(fd, data.subarray(0, data.length - unsentBytes))
    c.setBytes(fd, WINDOW, state.window)
    return fd
  } catch (error) {
    c.close(fd)
    throw error
  }
}

function optionsOf({ options, scales, segmentBytes }: TcpState): Uint8Array {
  // `connect` has chosen a scale, also for a peer that knows none.
  const bothScales = (options & WINDOW_SCALE) === 0 ? 0 : (scales & 15) | ((scales >> 4) << 16)
  const pairs = [2, segmentBytes, 3, bothScales]
  if ((options & SACK) !== 0) pairs.push(4, 0)
  if ((options & TIMESTAMPS) !== 0) pairs.push(8, 0)
  return new Uint8Array(Uint32Array.from(pairs).buffer)
}

/** Ends the repair mode. `restored`: the state from which `restore` has made the socket. */
export function thaw(fd: number, restored?: TcpState): void {
  const c = libc()
  // The answer to a probe tells what has arrived, and how much more the peer takes.
  c.set(fd, REPAIR, restored?.unacknowledged ? OFF : OFF_WITHOUT_PROBE)
  // That has turned it off, and no listener could be opened at the port.
  c.set(fd, REUSE_ADDRESS, 1)
  if (restored === undefined) return
  c.set(fd, NO_DELAY, 1)
  c.set(fd, KEEP_ALIVE, 1)
  const { unacknowledged: data, unsentBytes } = restored
  if (data) sendAll(fd, data.subarray(data.length - unsentBytes))
  if (restored.hasSentFin) c.shutdown(fd, WRITING)
  // The peer's FIN is part of the numbers. Reading now ends as it would after that.
  if (restored.hasReceivedFin) c.shutdown(fd, READING)
}

/** Whether the kernel has data that the peer has had no room for. A FIN counts as one byte. */
export function hasUnsent(fd: number): boolean {
  return libc().ioctl(fd, UNSENT_BYTES).readInt32LE(0) > 1
}

/** The bytes that the peer has not acknowledged. */
export function owedBytes(fd: number): number {
  return libc().ioctl(fd, UNACKNOWLEDGED_BYTES).readInt32LE(0)
}

/** Lets the socket send although the machine has lost its address, if the process has the privileges. */
export function keepSending(fd: number): void {
  try {
    libc().set(fd, TRANSPARENT[4], 1)
  } catch {
    // Its client is told by the next holder, or when it sends.
  }
}

/** Closes the socket with a reset. */
export function abort(fd: number): void {
  libc().setBytes(fd, LINGER, new Uint8Array(Int32Array.of(1, 0).buffer))
  libc().close(fd)
}

/** Does what closing would do, but keeps the socket. Returns false if closing is to reset it, or it is over. */
export function endSending(fd: number): boolean {
  if (libc().getBytes(fd, LINGER, 8).readInt32LE(0) !== 0) return false
  try {
    libc().shutdown(fd, WRITING)
    return true
  } catch {
    return false
  }
}

/** Closes the socket without a packet. */
export function forget(fd: number): void {
  try {
    libc().set(fd, REPAIR, ON)
  } finally {
    libc().close(fd)
  }
}

function sendAll(fd: number, data: Buffer): void {
  if (data.length === 0) return
  const shrink = enlargeSendBuffer(fd)
  for (let at = 0; at < data.length;) {
    const bytes = libc().send(fd, data.subarray(at))
    if (bytes < 0)
      throw new Error('cannot move the connection: the kernel has no memory for its send queue')
    at += bytes
  }
  shrink()
}

/** The longest send queue that this machine can restore. Half of a buffer is for the kernel's own data. */
export function restorableBytes(): number {
  return withSocket([INET, STREAM], (fd) => {
    setSendBuffer(fd, LARGE_BUFFER_BYTES)
    return libc().get(fd, SEND_BUFFER) >>> 1
  })
}

function setSendBuffer(fd: number, bytes: number): void {
  try {
    libc().set(fd, FORCED_SEND_BUFFER, bytes)
  } catch {
    // In an unprivileged container, `net.core.wmem_max` is the limit.
    libc().set(fd, SEND_BUFFER, bytes)
  }
}

/** Lets the kernel take all that is written, however slowly the peer reads. Returns the function that ends this. */
export function enlargeSendBuffer(fd: number): (nowAt?: number) => void {
  const c = libc()
  // The kernel doubles what is set.
  const before = c.get(fd, SEND_BUFFER) >>> 1
  setSendBuffer(fd, LARGE_BUFFER_BYTES)
  return (nowAt = fd) => {
    setSendBuffer(nowAt, before)
    try {
      c.set(nowAt, BUFFER_LOCK, 0)
    } catch {
      // Before Linux 5.15, the buffer keeps this size.
    }
  }
}
