import { DONT_WAIT, loadNative, type Mapped, type Native, SYS_ENTER } from './native.ts'
import { ACCEPT, type QueueOffsets, RingResources } from './ring-resources.ts'

/** Submits operations under its id and handles their completions. */
export interface RingUser {
  /** `result`: of the system call; below zero, the negative `errno`. */
  completed(operation: number, result: number, flags: number): void
}

/** A user with data to send. */
export interface Sender {
  /** Calls `send` with what was written since the last submission. */
  submitData(): void
}

/** Data to send. A string is latin1. */
export type Data = string | Buffer

/** Node's types lack this method. */
type Memory = Buffer & { latin1Write(text: string, start: number, bytes: number): void }

export interface RingInit {
  /** Submissions that the kernel takes in one call. A power of two. */
  readonly entries: number
  /** Completions that fit into the queue; the kernel keeps the others back. A power of two. */
  readonly completions: number
  /** Buffers for received data. A power of two. */
  readonly receiveBuffers: number
  /** Data that is copied for one submission. */
  readonly sendBytes: number
}

const DEFAULTS: RingInit = {
  entries: 1_024,
  completions: 8_192,
  receiveBuffers: 128,
  sendBytes: 1_048_576,
}

/** As much as Node reads at a time. */
const RECEIVE_BYTES = 65_536
/** Largest part of a connection's data in one submission. */
const SEND_BYTES_MAX = 262_144
/** Larger buffers are sent without a copy. */
const COPY_BYTES_MAX = 16_384
/** Most pieces of a connection's data in one submission, if some of them are large. */
const PARTS_MAX = 16
/** `struct msghdr`, which is followed by an address and a length for each part. */
const MESSAGE_HEAD_WORDS = 14
const MESSAGE_WORDS = MESSAGE_HEAD_WORDS + 4 * PARTS_MAX
/** With what its alignment may take. */
const MESSAGE_BYTES = 8 + 4 * MESSAGE_WORDS

// Operations.
export const NOTHING = 0
export const POLL = 6
export const SEND_MESSAGE = 9
export const CANCEL = 14
export const CLOSE = 19
export const SEND = 26
export const RECEIVE = 27

// Flags of the setup: one thread submits, and it need not be interrupted for a completion.
const SETUP_CQ_SIZE = 1 << 3
const SETUP_COOP_TASKRUN = 1 << 8
const SETUP_TASKRUN_FLAG = 1 << 9
const SETUP_SINGLE_ISSUER = 1 << 12

/** Flag of the submission queue: completions did not fit. Any flag means that `io_uring_enter` must be called. */
const SQ_OVERFLOW = 1 << 1

const ENTER_GETEVENTS = 1
const REGISTER_EVENTFD = 4
const REGISTER_BUFFER_RING = 22
const OFFSET_SUBMISSIONS = 0x10000000
const SUBMISSION_BYTES = 64
const COMPLETION_BYTES = 16
/** `struct io_uring_buf`. */
const BUFFER_ENTRY_BYTES = 16

/** The kernel chooses the buffer. */
const BUFFER_SELECT = 1 << 5
const HAS_BUFFER = 1
/** More completions of this operation follow. */
export const MORE = 1 << 1
/** The socket has more data. */
export const NOT_EMPTY = 1 << 2

const MULTISHOT = 1
const POLL_FIRST = 1
const CLOSE_ON_EXEC = 0x80000
const NO_SIGNAL = 0x4000
const MORE_FOLLOWS = 0x8000
const WRITABLE = 4

/** EINTR, and EAGAIN: the kernel was short of memory. */
const TEMPORARY = new Set([4, 11])
const ENOBUFS = -105
/** Results of operations. */
export const EAGAIN = -11
export const ECANCELED = -125

/** The flags with which `Ring` sets up io_uring. */
export const SETUP_FLAGS =
  SETUP_CQ_SIZE | SETUP_COOP_TASKRUN | SETUP_TASKRUN_FLAG | SETUP_SINGLE_ISSUER

/**
 * io_uring in the event loop of this thread: one system call starts and ends the operations of many
 * sockets, at the end of each turn. The kernel signals completions on an eventfd, which a stream
 * handle of Node reads. So callbacks run like those of Node's sockets: with ticks, promises and
 * `uncaughtException`. While there is work, the event loop does not sleep, and the signals are off.
 */
export class Ring {
  readonly native: Native
  readonly resources: RingResources
  readonly stats = { calls: 0, completions: 0, full: 0, overflows: 0, withoutBuffer: 0 }
  readonly #file: number
  readonly #users: (RingUser | undefined)[] = []
  readonly #freeIds: number[] = []

  /** The queue of completions, and the positions in both queues. */
  readonly #queues: Int32Array
  readonly #submissions: Int32Array
  readonly #entries: number
  readonly #offsets: Offsets
  readonly #completionMask: number
  #tail = 0
  #unsubmitted = 0

  readonly #receivedAddress: number
  readonly #receivedBytes: Buffer
  /** The entries of the free buffers, in words and in halves of words. */
  readonly #bufferRing: Int32Array
  readonly #bufferRingHalves: Uint16Array
  readonly #bufferRingMask: number
  #bufferRingTail = 0
  /** The number of the last buffer, which the kernel does not know: see `#receiveNow`. */
  readonly #spareBuffer: number
  /** The file from which each user receives, by its id. Below zero: the user has cancelled that. */
  readonly #receivesFrom: number[] = []
  /** Files that the next submission closes. */
  readonly #closing: number[] = []

  /**
   * The kernel sends from here. It takes the data during the call that submits it, so each submission uses the same
   * memory, which stays in the processor's cache.
   */
  readonly #outgoing: Memory
  readonly #outgoingWords: Int32Array
  readonly #outgoingAddress: number
  #outgoingBytes = 0
  readonly #senders: Sender[] = []

  readonly #pipe: Pipe
  #isScheduled = false
  #loopUsers = 0

  /** Submits the operations requested since the last turn, and handles completions. */
  readonly #turn = (): void => {
    const { sqFlags, cqFlags, cqHead, cqTail } = this.#offsets
    const queues = this.#queues
    this.#isScheduled = false
    Atomics.store(queues, cqFlags, 1)
    this.#collectData()
    if (this.#unsubmitted > 0 || Atomics.load(queues, sqFlags) !== 0) this.#enter()
    const end = Atomics.load(queues, cqTail)
    try {
      while (queues[cqHead] !== end) this.#complete()
    } finally {
      if (!this.#isScheduled) Atomics.store(queues, cqFlags, 0)
      const flags = Atomics.load(queues, sqFlags)
      if ((flags & SQ_OVERFLOW) !== 0) this.stats.overflows++
      if (flags !== 0 || queues[cqHead] !== Atomics.load(queues, cqTail)) this.#schedule()
    }
  }

  /** Throws if io_uring is not available: see `whyNoRing`. */
  constructor(resources = new RingResources(), init: Partial<RingInit> = {}) {
    const { entries, completions, receiveBuffers, sendBytes } = { ...DEFAULTS, ...init }
    const native = loadNative()
    this.native = native
    this.resources = resources
    this.#entries = entries
    const params = Buffer.alloc(120)
    params.writeUInt32LE(completions, 4)
    params.writeUInt32LE(SETUP_FLAGS, 8)
    this.#file = this.#check('io_uring_setup', native.setup(entries, params))
    resources.addFile(this.#file)
    this.#offsets = offsetsIn(params)
    this.#completionMask = completions - 1
    const { sqArray, cqes } = this.#offsets
    const bytes = Math.max(sqArray * 4 + entries * 4, cqes * 4 + completions * COMPLETION_BYTES)
    this.#queues = new Int32Array(this.#map(bytes, this.#file, 0).memory)
    resources.setQueue(this.#offsets, completions)
    const submissions = this.#map(entries * SUBMISSION_BYTES, this.#file, OFFSET_SUBMISSIONS)
    this.#submissions = new Int32Array(submissions.memory)
    for (let entry = 0; entry < entries; entry++) this.#queues[sqArray + entry] = entry

    const received = this.#map((receiveBuffers + 1) * RECEIVE_BYTES)
    this.#receivedAddress = Number(received.pointer)
    this.#receivedBytes = Buffer.from(received.memory)
    this.#spareBuffer = receiveBuffers
    const offers = this.#map(receiveBuffers * BUFFER_ENTRY_BYTES)
    this.#bufferRing = new Int32Array(offers.memory)
    this.#bufferRingHalves = new Uint16Array(offers.memory)
    this.#bufferRingMask = receiveBuffers - 1
    const registration = Buffer.alloc(40)
    registration.writeBigUInt64LE(offers.pointer, 0)
    registration.writeUInt32LE(receiveBuffers, 8)
    this.#register(REGISTER_BUFFER_RING, registration)
    for (let buffer = 0; buffer < receiveBuffers; buffer++) this.#provideBuffer(buffer)
    const outgoing = this.#map(sendBytes)
    this.#outgoing = Buffer.from(outgoing.memory) as Memory
    this.#outgoingWords = new Int32Array(outgoing.memory)
    this.#outgoingAddress = Number(outgoing.pointer)
    this.#pipe = this.#watchCompletions()
  }

  /** Returns the id that completions for `user` have. */
  add(user: RingUser): number {
    const id = this.#freeIds.pop() ?? this.#users.length
    this.#users[id] = user
    this.#receivesFrom[id] = -1
    return id
  }

  /** No operation of that user may be in flight. */
  remove(id: number): void {
    this.#users[id] = undefined
    this.#freeIds.push(id)
  }

  /** Keeps the event loop running until `releaseLoop` was called as often. */
  retainLoop(): void {
    if (this.#loopUsers++ === 0) this.#pipe.ref()
  }

  releaseLoop(): void {
    if (--this.#loopUsers === 0) this.#pipe.unref()
  }

  /** Accepts until it fails or is cancelled. */
  accept(id: number, file: number): void {
    const entry = this.#push(ACCEPT, id, file)
    this.#submissions[entry] = ACCEPT | (MULTISHOT << 16)
    this.#submissions[entry + 7] = CLOSE_ON_EXEC
  }

  /** `hasData`: the socket is known to have some. The result is `EAGAIN` if the user has to ask again. */
  receive(id: number, file: number, hasData: boolean): void {
    const entry = this.#push(RECEIVE, id, file)
    this.#receivesFrom[id] = file
    const how = hasData ? 0 : POLL_FIRST
    this.#submissions[entry] = RECEIVE | (BUFFER_SELECT << 8) | (how << 16)
  }

  /** Calls `submitData` at the next submission. So what is written in one turn leaves together. */
  scheduleSend(sender: Sender): void {
    this.#senders.push(sender)
    this.#schedule()
  }

  /**
   * Sends what the system accepts at once. `pieces`: `bytes` in all, not counting the `start` of the first one that was
   * sent before. `hasMore`: a file follows, so the system may wait with the last packet. Returns how much of it was
   * submitted.
   */
  send(
    id: number,
    file: number,
    pieces: readonly Data[],
    start: number,
    bytes: number,
    hasMore = false,
  ): number {
    const size = Math.min(bytes, SEND_BYTES_MAX, this.#outgoing.length - MESSAGE_BYTES)
    if (this.#outgoingBytes + MESSAGE_BYTES + size > this.#outgoing.length) this.#enter()
    if (size > COPY_BYTES_MAX) return this.#sendParts(id, file, pieces, start, size)
    const entry = this.#push(SEND, id, file)
    const from = this.#outgoingBytes
    let left = size
    for (let i = 0; left > 0; i++) {
      left -= this.#copy(pieces[i]!, start, left)
      start = 0
    }
    const submissions = this.#submissions
    writeLong(submissions, entry + 4, this.#outgoingAddress + from)
    submissions[entry + 6] = size
    submissions[entry + 7] = NO_SIGNAL | DONT_WAIT | (hasMore ? MORE_FOLLOWS : 0)
    return size
  }

  /**
   * Sends a part of a file at once: io_uring would use a thread for it. The completion of `NOTHING` follows. Returns how
   * much the system has taken; below zero, the negative `errno`.
   */
  sendFile(id: number, socket: number, file: number, start: number, bytes: number): number {
    const sent = this.native.sendFile(socket, file, start, bytes)
    this.#push(NOTHING, id, socket)
    return sent
  }

  /** Sends large buffers without a copy. */
  #sendParts(
    id: number,
    file: number,
    pieces: readonly Data[],
    start: number,
    size: number,
  ): number {
    const entry = this.#push(SEND_MESSAGE, id, file)
    const words = this.#outgoingWords
    const message = Math.ceil(this.#outgoingBytes / 8) * 2
    const parts = message + MESSAGE_HEAD_WORDS
    this.#outgoingBytes = (message + MESSAGE_WORDS) * 4
    words.fill(0, message, parts)
    let left = size
    let count = 0
    for (; left > 0 && count < PARTS_MAX; count++) {
      const piece = pieces[count]!
      const isLarge = typeof piece !== 'string' && piece.length > COPY_BYTES_MAX
      const address = isLarge
        ? this.native.addressIn(piece) + start
        : this.#outgoingAddress + this.#outgoingBytes
      const length = isLarge ? Math.min(piece.length - start, left) : this.#copy(piece, start, left)
      writeLong(words, parts + count * 4, address)
      writeLong(words, parts + count * 4 + 2, length)
      left -= length
      start = 0
    }
    writeLong(words, message + 4, this.#outgoingAddress + parts * 4)
    words[message + 6] = count
    const submissions = this.#submissions
    writeLong(submissions, entry + 4, this.#outgoingAddress + message * 4)
    submissions[entry + 6] = 1
    submissions[entry + 7] = NO_SIGNAL | DONT_WAIT
    return size - left
  }

  /** Copies at most `bytesMax` of the piece to the memory from which the kernel sends. Returns the number of bytes. */
  #copy(piece: Data, start: number, bytesMax: number): number {
    const to = this.#outgoingBytes
    const bytes = Math.min(piece.length - start, bytesMax)
    if (typeof piece !== 'string') piece.copy(this.#outgoing, to, start, start + bytes)
    else {
      const text = bytes === piece.length ? piece : piece.slice(start, start + bytes)
      this.#outgoing.latin1Write(text, to, bytes)
    }
    this.#outgoingBytes = to + bytes
    return bytes
  }

  /** Completes when the system accepts data, or when sending would fail. */
  pollWritable(id: number, file: number): void {
    const entry = this.#push(POLL, id, file)
    this.#submissions[entry + 7] = WRITABLE
  }

  /**
   * The operation of that user ends, mostly with ECANCELED. The kernel finds it in a hash table. To cancel by file, it
   * would search the operations of all connections.
   */
  cancel(id: number, operation: number): void {
    const entry = this.#push(CANCEL, id, 0)
    this.#submissions[entry + 4] = id
    this.#submissions[entry + 5] = operation
    if (operation === RECEIVE) this.#receivesFrom[id] = -1
  }

  close(id: number, file: number): void {
    this.#push(CLOSE, id, file)
    this.#closing.push(file)
  }

  /** Returns a copy of received data and gives its buffer back to the kernel. `flags`: of the completion. */
  copyReceived(bytes: number, flags: number): Buffer {
    const buffer = flags >>> 16
    const from = buffer * RECEIVE_BYTES
    const data = Buffer.allocUnsafe(bytes)
    this.#receivedBytes.copy(data, 0, from, from + bytes)
    this.#provideBuffer(buffer)
    return data
  }

  /** Like `copyReceived`, without a copy: the data is only valid during `use`. */
  useReceived(bytes: number, flags: number, use: (data: Buffer) => void): void {
    const buffer = flags >>> 16
    const from = buffer * RECEIVE_BYTES
    try {
      use(this.#receivedBytes.subarray(from, from + bytes))
    } finally {
      this.#provideBuffer(buffer)
    }
  }

  // The submission queue.

  /** Returns the index of the new entry in `#submissions`. */
  #push(operation: number, id: number, file: number): number {
    const submissions = this.#submissions
    if (this.#unsubmitted === this.#entries) {
      this.stats.full++
      this.#enter()
    }
    const entry = (this.#tail & (this.#entries - 1)) << 4
    this.#tail = (this.#tail + 1) | 0
    this.#unsubmitted++
    submissions[entry] = operation
    submissions[entry + 1] = file
    submissions[entry + 2] = 0
    submissions[entry + 3] = 0
    submissions[entry + 4] = 0
    submissions[entry + 5] = 0
    submissions[entry + 6] = 0
    submissions[entry + 7] = 0
    submissions[entry + 8] = id
    submissions[entry + 9] = operation
    this.#schedule()
    return entry
  }

  submit(): void {
    if (this.#unsubmitted > 0) this.#enter()
  }

  /** Submits what was written, too, for a thread that ends before its next turn. */
  flush(): void {
    this.#collectData()
    this.submit()
  }

  #collectData(): void {
    for (const sender of this.#senders) sender.submitData()
    this.#senders.length = 0
  }

  #enter(): void {
    this.stats.calls++
    // Until now, the parent of the thread has to close them if it ends. From now on, their numbers may be another's.
    while (this.#closing.length > 0) this.resources.removeFile(this.#closing.pop()!)
    Atomics.store(this.#queues, this.#offsets.sqTail, this.#tail)
    do {
      const submitted = this.native.enter(
        SYS_ENTER,
        this.#file,
        this.#unsubmitted,
        0,
        ENTER_GETEVENTS,
        0n,
      )
      if (submitted >= 0) this.#unsubmitted -= submitted
      else if (!TEMPORARY.has(this.native.errno())) this.#check('io_uring_enter', submitted)
    } while (this.#unsubmitted > 0)
    this.#outgoingBytes = 0
  }

  // Completions.

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(this.#turn)
  }

  #complete(): void {
    const queues = this.#queues
    const { cqHead, cqes } = this.#offsets
    const head = queues[cqHead]!
    const entry = cqes + ((head & this.#completionMask) << 2)
    const id = queues[entry]!
    const operation = queues[entry + 1]!
    let result = queues[entry + 2]!
    let flags = queues[entry + 3]!
    // Before the callback, which may throw.
    Atomics.store(queues, cqHead, (head + 1) | 0)
    this.stats.completions++
    if (result <= 0 && (flags & HAS_BUFFER) !== 0) this.#provideBuffer(flags >>> 16)
    else if (result === ENOBUFS && operation === RECEIVE) {
      result = this.#receiveNow(id)
      flags = (this.#spareBuffer << 16) | (result === RECEIVE_BYTES ? NOT_EMPTY : 0)
    }
    this.#users[id]?.completed(operation, result, flags)
    // The next callback may depend on them. For example, a request must not use a connection that has just ended.
    runTicks()
  }

  /**
   * Reads by a call of its own, as Node does, when the kernel had no buffer left. If the user asked again instead, the
   * work would grow with the square of the busy connections, and some of them would always come too late.
   */
  #receiveNow(id: number): number {
    this.stats.withoutBuffer++
    const file = this.#receivesFrom[id]!
    if (file < 0) return ECANCELED
    const address = this.#receivedAddress + this.#spareBuffer * RECEIVE_BYTES
    return this.native.receive(file, address, RECEIVE_BYTES)
  }

  /** Lets the kernel use the buffer for what it receives next. */
  #provideBuffer(buffer: number): void {
    if (buffer === this.#spareBuffer) return
    const entry = (this.#bufferRingTail & this.#bufferRingMask) << 2
    writeLong(this.#bufferRing, entry, this.#receivedAddress + buffer * RECEIVE_BYTES)
    this.#bufferRing[entry + 2] = RECEIVE_BYTES
    // 16 bits only: in the first entry, the next 16 are the tail, which the kernel may read at any moment.
    this.#bufferRingHalves[entry * 2 + 6] = buffer
    this.#bufferRingTail = (this.#bufferRingTail + 1) & 0xffff
    Atomics.store(this.#bufferRingHalves, 7, this.#bufferRingTail)
  }

  // Setup.

  #watchCompletions(): Pipe {
    const { native } = this
    const signal = this.#check('eventfd', native.eventfd())
    const number = Buffer.alloc(4)
    number.writeInt32LE(signal)
    this.#register(REGISTER_EVENTFD, number)
    const { Pipe: Handle, constants } = pipes()
    const pipe = new Handle(constants.SOCKET)
    pipe.open(signal)
    pipe.useUserBuffer(SIGNAL)
    pipe.onread = this.#turn
    pipe.readStart()
    pipe.unref()
    return pipe
  }

  #register(operation: number, argument: Buffer): void {
    const result = this.native.register(this.#file, operation, argument, 1)
    this.#check(`io_uring_register ${operation}`, result)
  }

  #map(bytes: number, file?: number, offset?: number): Mapped {
    const mapped = this.native.map(bytes, file, offset)
    this.resources.addMap(mapped.pointer, bytes)
    return mapped
  }

  #check(call: string, result: number): number {
    if (result < 0) throw new Error(`io_uring: ${call} failed with errno ${this.native.errno()}`)
    return result
  }
}

/** Writes a number of 64 bits. */
function writeLong(into: Int32Array, at: number, value: number): void {
  into[at] = value
  into[at + 1] = value / 2 ** 32
}

/** Indexes in the memory of the queues. */
interface Offsets extends QueueOffsets {
  readonly sqTail: number
  readonly sqFlags: number
  readonly sqArray: number
  readonly cqFlags: number
}

function offsetsIn(params: Buffer): Offsets {
  const at = (offset: number): number => params.readUInt32LE(offset) / 4
  return {
    sqTail: at(44),
    sqFlags: at(56),
    sqArray: at(64),
    cqHead: at(80),
    cqTail: at(84),
    cqes: at(100),
    cqFlags: at(104),
  }
}

/** Runs ticks and promises that wait, as Node does after each callback. It has no public API for it. */
const { _tickCallback: runTicks } = process as unknown as { _tickCallback(this: void): void }

/** Buffer for reads from the eventfd. Global, because Node does not keep it alive. */
const SIGNAL = Buffer.allocUnsafeSlow(64)

/** Node's handle of a pipe. */
interface Pipe {
  onread: () => void
  open(file: number): void
  useUserBuffer(buffer: Buffer): void
  readStart(): void
  ref(): void
  unref(): void
}

interface PipeWrap {
  readonly Pipe: new (type: number) => Pipe
  readonly constants: { readonly SOCKET: number }
}

function pipes(): PipeWrap {
  const { binding } = process as unknown as { binding(name: string): PipeWrap }
  return binding.call(process, 'pipe_wrap')
}
