/** Calls to the system's C library by `node:ffi`. */
import type { ArgumentType } from 'node:ffi'
import { withoutWarnings } from '../../base/experimental.ts'

type Ffi = typeof import('node:ffi')

/** Number of the system call `io_uring_enter`. */
export const SYS_ENTER = 426

/** Results below zero are failures; `errno` then has the reason. */
export interface Native {
  /** The kernel takes the submissions of a ring: `enter(SYS_ENTER, ring, submissions, 0, flags, 0n)`. */
  enter(...args: [number, number, number, number, number, bigint]): number
  /** Creates a ring: `io_uring_setup`. */
  setup(entries: number, params: Buffer): number
  /** `io_uring_register`. */
  register(ring: number, operation: number, argument: Buffer, count: number): number
  /** Memory that V8 does not know: neither moved nor freed by garbage collection. */
  map(bytes: number, file?: number, offset?: number): Mapped
  /** Memory that another thread has mapped. */
  view(pointer: bigint, bytes: number): ArrayBuffer
  unmap(pointer: bigint, bytes: number): void
  /** Where the data of a buffer is. It stays there as long as the buffer exists. */
  addressIn(buffer: Buffer): number
  /**
   * Sends from a file what the socket takes at once, and returns how much that was. `bytes`: less
   * than 2 GiB.
   */
  sendFile(socket: number, file: number, start: number, bytes: number): number
  /** Reads what the socket has, without waiting. Returns how much that was; below zero, the negative `errno`. */
  receive(socket: number, address: number, bytes: number): number
  /** Whether the system has that byte of the file in memory. */
  isCached(file: number, at: number): boolean
  eventfd(): number
  dup(file: number): number
  close(file: number): number
  shutdown(file: number, side: 'writing' | 'both'): number
  /** Does nothing if the socket lacks the option, as Unix sockets those of TCP. */
  setOption(file: number, option: keyof typeof OPTIONS, value: number): void
  /**
   * The address of one end, as the system stores it. The next call overwrites it. Undefined: the socket is not connected.
   */
  addressOf(file: number, end: 'local' | 'remote'): Buffer | undefined
  /** Undefined: the system has no network interface with this number. */
  interfaceName(index: number): string | undefined
  errno(): number
}

export interface Mapped {
  readonly pointer: bigint
  readonly memory: ArrayBuffer
}

const SYS_SETUP = 425
const SYS_REGISTER = 427
const PROT_READ_WRITE = 3
const MAP_SHARED_POPULATE = 0x8001
const MAP_PRIVATE_ANONYMOUS = 0x22
const F_DUPFD_CLOEXEC = 1030
const EFD_CLOEXEC_NONBLOCK = 0x80800
const F_SETFL = 4
const O_RDWR = 2
const O_NONBLOCK = 0o4000
const RWF_NOWAIT = 8
/** Flag of `send` and `recv`. */
export const DONT_WAIT = 0x40
/** Arguments of `shutdown`. */
const SIDES = { writing: 1, both: 2 }
const [SOL_SOCKET, IPPROTO_TCP] = [1, 6]
/** Level and number of each socket option. */
const OPTIONS = {
  keepAlive: [SOL_SOCKET, 9],
  /** Seconds until the first probe. */
  keepAliveDelay: [IPPROTO_TCP, 4],
  /** Seconds between the probes. */
  keepAliveInterval: [IPPROTO_TCP, 5],
  /** Unanswered probes after which the connection fails. */
  keepAliveProbes: [IPPROTO_TCP, 6],
  noDelay: [IPPROTO_TCP, 1],
  /** With so many bytes that it has not sent yet, the system accepts no more. */
  unsentBytes: [IPPROTO_TCP, 25],
  /** How many seconds `close` waits for unsent data. 0: it sends a reset. */
  linger: [SOL_SOCKET, 13],
} as const
/** Size of the largest address, that of a Unix socket. */
const ADDRESS_BYTES = 110
const INTERFACE_NAME_BYTES = 16

let native: Native | undefined

/** Throws if this process may not use FFI. */
export function loadNative(): Native {
  native ??= bind()
  return native
}

export function loadFfi(): Ffi {
  const ffi = withoutWarnings(() => process.getBuiltinModule('node:ffi'))
  if (ffi === undefined) throw new Error('Node runs with --no-experimental-ffi')
  return ffi
}

function bind(): Native {
  const ffi = loadFfi()
  const int = 'int32'
  const long = 'int64'
  const library = new ffi.DynamicLibrary(null)
  const find = <T>(
    name: string,
    args: ArgumentType[],
    result: ArgumentType = int,
    from = library,
  ): T => from.getFunction(name, { arguments: args, return: result }) as T
  // A seventh argument would go to the stack, and such calls cost several times as much.
  const enter = find<Native['enter']>('syscall', [int, int, int, int, int, long])
  // A library object has one signature for each name.
  const call = find<(call: number, first: number, a: bigint, b: bigint, count: number) => number>(
    'syscall',
    [int, int, long, long, int],
    int,
    new ffi.DynamicLibrary(null),
  )
  const mmap = find<(...args: [bigint, bigint, number, number, number, bigint]) => bigint>(
    'mmap',
    [long, long, int, int, int, long],
    'pointer',
  )
  const munmap = find<(pointer: bigint, bytes: bigint) => number>('munmap', ['pointer', long])
  const eventfd = find<(count: number, flags: number) => number>('eventfd', [int, int])
  const fcntl = find<(file: number, command: number, value: number) => number>('fcntl', [
    int,
    int,
    int,
  ])
  const close = find<(file: number) => number>('close', [int])
  const shutdown = find<(file: number, how: number) => number>('shutdown', [int, int])
  const setsockopt = find<(...args: [number, number, number, Buffer, number]) => number>(
    'setsockopt',
    [int, int, int, 'buffer', int],
  )
  type Name = (file: number, address: Buffer, length: Buffer) => number
  const names = {
    local: find<Name>('getsockname', [int, 'buffer', 'buffer']),
    remote: find<Name>('getpeername', [int, 'buffer', 'buffer']),
  }
  const optionValue = Buffer.alloc(4)
  const lingerValue = Buffer.from([1, 0, 0, 0, 0, 0, 0, 0])
  const address = Buffer.alloc(ADDRESS_BYTES)
  const length = Buffer.alloc(4)
  const indexToName = find<(index: number, name: Buffer) => bigint>(
    'if_indextoname',
    [int, 'buffer'],
    'pointer',
  )
  // Calls with numbers only cost a fraction of those with buffers.
  const sendfile = find<(to: number, from: number, at: bigint, bytes: bigint) => number>(
    'sendfile',
    [int, int, long, long],
  )
  const recv = find<(from: number, to: bigint, bytes: bigint, flags: number) => number>('recv', [
    int,
    long,
    long,
    int,
  ])
  const offset = Buffer.alloc(8)
  const offsetAt = ffi.getRawPointer(offset)
  const isCached = cacheCheck(ffi, library)
  const errnoAt = find<() => bigint>('__errno_location', [], 'pointer')
  const errno = (): number => ffi.getInt32(errnoAt(), 0)
  return {
    enter,
    setup: (entries, params) => call(SYS_SETUP, entries, ffi.getRawPointer(params), 0n, 0),
    register: (ring, operation, argument, count) =>
      call(SYS_REGISTER, ring, BigInt(operation), ffi.getRawPointer(argument), count),
    map: (bytes, file, offset = 0) => {
      const flags = file === undefined ? MAP_PRIVATE_ANONYMOUS : MAP_SHARED_POPULATE
      const length = BigInt(bytes)
      const pointer = mmap(0n, length, PROT_READ_WRITE, flags, file ?? -1, BigInt(offset))
      if (BigInt.asIntN(64, pointer) === -1n)
        throw new Error(`io_uring cannot be set up: mmap failed with errno ${errno()}`)
      return { pointer, memory: ffi.toArrayBuffer(pointer, bytes, false) }
    },
    view: (pointer, bytes) => ffi.toArrayBuffer(pointer, bytes, false),
    unmap: (pointer, bytes) => void munmap(pointer, BigInt(bytes)),
    addressIn: (buffer) => Number(ffi.getRawPointer(buffer)),
    sendFile: (socket, file, start, bytes) => {
      offset.writeBigInt64LE(BigInt(start))
      // `sendfile` has no flag for non-blocking calls, and operations of the ring need blocking sockets.
      fcntl(socket, F_SETFL, O_RDWR | O_NONBLOCK)
      const sent = sendfile(socket, file, offsetAt, BigInt(bytes))
      const result = sent < 0 ? -errno() : sent
      fcntl(socket, F_SETFL, O_RDWR)
      return result
    },
    receive: (socket, to, bytes) => {
      const received = recv(socket, BigInt(to), BigInt(bytes), DONT_WAIT)
      return received < 0 ? -errno() : received
    },
    isCached,
    eventfd: () => eventfd(0, EFD_CLOEXEC_NONBLOCK),
    dup: (file) => fcntl(file, F_DUPFD_CLOEXEC, 0),
    close,
    shutdown: (file, side) => shutdown(file, SIDES[side]),
    setOption: (file, option, value) => {
      const [level, number] = OPTIONS[option]
      const bytes = option === 'linger' ? lingerValue : optionValue
      bytes.writeInt32LE(value, bytes.length - 4)
      setsockopt(file, level, number, bytes, bytes.length)
    },
    addressOf: (file, end) => {
      length.writeUInt32LE(ADDRESS_BYTES)
      if (names[end](file, address, length) < 0) return undefined
      return address.subarray(0, length.readUInt32LE())
    },
    interfaceName: (index) => {
      const name = Buffer.alloc(INTERFACE_NAME_BYTES)
      if (indexToName(index, name) === 0n) return undefined
      return name.toString('latin1', 0, name.indexOf(0))
    },
    errno,
  }
}

/** Some C libraries lack the call, and some file systems do not answer. */
function cacheCheck(ffi: Ffi, library: InstanceType<Ffi['DynamicLibrary']>): Native['isCached'] {
  type Read = (file: number, parts: bigint, count: number, at: bigint, flags: number) => number
  let read: Read
  try {
    read = library.getFunction('preadv2', {
      arguments: ['int32', 'int64', 'int32', 'int64', 'int32'],
      return: 'int32',
    })
  } catch {
    return () => false
  }
  const byte = Buffer.allocUnsafeSlow(1)
  const parts = Buffer.alloc(16)
  parts.writeBigInt64LE(ffi.getRawPointer(byte))
  parts.writeInt32LE(byte.length, 8)
  const partsAt = ffi.getRawPointer(parts)
  // Both buffers live as long as this function, which names them.
  return (file, at) =>
    read(file, partsAt, parts.length >> 4, BigInt(at), RWF_NOWAIT) === byte.length
}
