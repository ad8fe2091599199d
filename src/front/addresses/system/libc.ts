/** The calls on sockets that Node does not offer. Each throws an error with the code of the system. */
import { isIPv4 } from 'node:net'
import { systemError } from '../../../net/connection.ts'
import { DONT_WAIT, loadFfi } from '../../../net/ring/native.ts'

export const INET = 2
export const INET6 = 10
export const PACKET = 17
export const SOCKET_LEVEL = 1
export const STREAM = 1
export const DATAGRAM = 2
export const RAW = 3
const CLOSE_ON_EXEC = 0x80000
const NO_SIGNAL = 0x4000
const DUPLICATE = 1030
const EINTR = 4
const EAGAIN = 11
const READABLE = 1
const SCRATCH_BYTES = 256
const ATTACH_FILTER = 26

/** Level and number. */
export type SocketOption = readonly [level: number, number: number]

/** An instruction of a classic packet filter (Linux, Documentation/networking/filter.rst). */
export type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, value: number]

export interface Endpoints {
  readonly address: string
  readonly port: number
  readonly client: string
  readonly clientPort: number
}

export type Libc = ReturnType<typeof bind>

let bound: Libc | undefined

/** Throws if this is not Linux, or the process may not use FFI. */
export function libc(): Libc {
  bound ??= bind()
  return bound
}

function bind() {
  if (process.platform !== 'linux')
    throw new Error('virtual IPs on an interface, and moving connections, need Linux')
  const ffi = loadFfi()
  const library = new ffi.DynamicLibrary(null)
  const errnoAt = library.getFunction('__errno_location', { arguments: [], return: 'pointer' })()
  /** `types`: `i` for an int, `p` for a pointer or size. Calls with numbers cost a fraction of those with buffers. */
  const find = (name: string, types: string, allowed = 0) => {
    const signature = Array.from(types, (type) => (type === 'i' ? 'int32' : 'int64'))
    const call = library.getFunction(name, { arguments: signature, return: 'int32' }) as (
      ...args: (number | bigint)[]
    ) => number
    return (...args: (number | bigint)[]): number => {
      const result = call(...args)
      const errno = result < 0 ? ffi.getInt32(errnoAt, 0) : 0
      if (errno === 0 || errno === allowed) return result
      throw systemError(name, -errno)
    }
  }
  const socket = find('socket', 'iii')
  const fcntl = find('fcntl', 'iii')
  const setsockopt = find('setsockopt', 'iiipi')
  const getsockopt = find('getsockopt', 'iiipp')
  const ioctl = find('ioctl', 'ipp')
  const bindTo = find('bind', 'ipi')
  const connect = find('connect', 'ipi')
  const recv = find('recv', 'ippi', EAGAIN)
  const sendto = find('sendto', 'ippipi', EAGAIN)
  const poll = find('poll', 'ppi', EINTR)
  const at = ffi.getRawPointer
  // The functions below name these buffers, so they stay.
  const scratch = Buffer.allocUnsafeSlow(SCRATCH_BYTES)
  const length = Buffer.allocUnsafeSlow(4)
  const [scratchAt, lengthAt] = [at(scratch), at(length)]
  const setBytes = (fd: number, [level, number]: SocketOption, value: Uint8Array): void => {
    scratch.set(value)
    setsockopt(fd, level, number, scratchAt, value.length)
  }
  /** The next call overwrites the result. */
  const getBytes = (fd: number, [level, number]: SocketOption, bytes: number): Buffer => {
    length.writeInt32LE(bytes)
    getsockopt(fd, level, number, scratchAt, lengthAt)
    return scratch
  }
  const withAddress = (call: typeof connect) => (fd: number, address: Buffer) => {
    scratch.set(address)
    call(fd, scratchAt, address.length)
  }
  return {
    socket: (domain: number, type: number, protocol = 0): number =>
      socket(domain, type | CLOSE_ON_EXEC, protocol),
    close: find('close', 'i'),
    duplicate: (fd: number): number => fcntl(fd, DUPLICATE, 0),
    shutdown: find('shutdown', 'ii'),
    bind: withAddress(bindTo),
    connect: withAddress(connect),
    setBytes,
    getBytes,
    set(fd: number, [level, number]: SocketOption, value: number): void {
      scratch.writeInt32LE(value | 0)
      setsockopt(fd, level, number, scratchAt, 4)
    },
    get: (fd: number, option: SocketOption): number => getBytes(fd, option, 4).readUInt32LE(0),
    /** The next call overwrites the result. */
    ioctl(fd: number, request: bigint, argument?: Buffer): Buffer {
      if (argument) scratch.set(argument)
      ioctl(fd, request, scratchAt)
      return scratch
    },
    /** Does not wait. Returns the number of bytes, or -1 if there are none. */
    receive: (fd: number, into: Buffer, flags = 0): number =>
      recv(fd, at(into), BigInt(into.length), flags | DONT_WAIT),
    /** Does not wait. Returns the number of bytes, or -1 if the socket takes none. */
    send(fd: number, data: Buffer, to?: Buffer): number {
      if (to) scratch.set(to)
      const flags = DONT_WAIT | NO_SIGNAL
      return sendto(fd, at(data), BigInt(data.length), flags, to ? scratchAt : 0n, to?.length ?? 0)
    },
    /** For each, whether it has data or has ended. */
    areReadable(fds: readonly number[]): boolean[] {
      const entries = Buffer.allocUnsafeSlow(8 * fds.length)
      for (const [i, fd] of fds.entries()) {
        entries.writeInt32LE(fd, 8 * i)
        entries.writeInt32LE(READABLE, 8 * i + 4)
      }
      poll(at(entries), BigInt(fds.length), 0)
      return fds.map((_, i) => entries.readUInt16LE(8 * i + 6) !== 0)
    },
    attachFilter(fd: number, program: readonly Instruction[]): void {
      const bytes = Buffer.allocUnsafeSlow(8 * program.length)
      for (const [i, [code, ifTrue, ifFalse, value]] of program.entries()) {
        bytes.writeUInt16LE(code, 8 * i)
        bytes.set([ifTrue, ifFalse], 8 * i + 2)
        bytes.writeUInt32LE(value >>> 0, 8 * i + 4)
      }
      const head = Buffer.alloc(16)
      head.writeUInt16LE(program.length)
      head.writeBigUInt64LE(at(bytes), 8)
      setBytes(fd, [SOCKET_LEVEL, ATTACH_FILTER], head)
      // Keeps the program in memory until the kernel has read it.
      bytes.fill(0)
    },
  }
}

/** The 4 or 16 bytes of an IP address. */
export function ipBytes(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number))
  const [bare] = address.split('%')
  // A URL spells it in groups only.
  const halves = new URL(`http://[${bare}]/`).hostname.slice(1, -1).split('::')
  const [first = [], last = []] = halves.map((half) => half.split(':').filter(Boolean))
  const groups = [...first, ...Array(8 - first.length - last.length).fill('0'), ...last]
  return Buffer.from(groups.map((group: string) => group.padStart(4, '0')).join(''), 'hex')
}

export function familyOf(ip: Uint8Array): number {
  return ip.length === 4 ? INET : INET6
}

/** A `sockaddr`. `index`: of the interface, for multicast. */
export function socketAddress(ip: Uint8Array, port = 0, index = 0): Buffer {
  const bytes = Buffer.allocUnsafe(ip.length === 4 ? 16 : 28).fill(0)
  bytes.writeUInt16LE(familyOf(ip))
  bytes.writeUInt16BE(port, 2)
  bytes.set(ip, ip.length === 4 ? 4 : 8)
  if (ip.length === 16) bytes.writeUInt32LE(index, 24)
  return bytes
}

/** A `sockaddr_ll`. `type`: the two bytes of the EtherType. */
export function linkAddress(type: readonly number[], index: number, mac: Buffer): Buffer {
  const bytes = Buffer.of(PACKET, 0, ...type, 0, 0, 0, 0, 0, 0, 0, 6, ...mac, 0, 0)
  bytes.writeInt32LE(index, 4)
  return bytes
}

/** Returns the socket, or closes it if `configure` throws. */
export function configured(fd: number, configure: (fd: number) => void): number {
  try {
    configure(fd)
    return fd
  } catch (error) {
    libc().close(fd)
    throw error
  }
}

/** Calls `use` with a new socket, and closes it. */
export function withSocket<T>(kind: [number, number, number?], use: (fd: number) => T): T {
  const fd = libc().socket(...kind)
  try {
    return use(fd)
  } finally {
    libc().close(fd)
  }
}
