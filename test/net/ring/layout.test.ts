import { connect, createServer, type Socket } from 'node:net'
import t, { type Test } from 'tap'
import { fdOf } from '../../../src/net/node-transport.ts'
import { loadNative } from '../../../src/net/ring/native.ts'
import { type Data, MORE, NOT_EMPTY, Ring, type RingInit } from '../../../src/net/ring/ring.ts'
import { RingResources } from '../../../src/net/ring/ring-resources.ts'
import { parseSockaddr } from '../../../src/net/ring/sockaddr.ts'
import { until } from '../../helpers/until.ts'
import { pair } from '../../host/http/pair.ts'
import { NEEDS_RING } from './harness.ts'
import { C, checkAgainstHeaders, type Fields, hasHeaders, read, STRUCTS } from './kernel.ts'

/** No process has this file, so the kernel does nothing with an operation on it. */
const FILE = 0x1234567
const SENDING = C.MSG_NOSIGNAL | C.MSG_DONTWAIT

const memoryAt = (pointer: bigint, bytes: bigint | number): Buffer =>
  Buffer.from(loadNative().view(pointer, Number(bytes)))

/** A ring with one user, and all that it has told the kernel at its start. */
function open(t: Test, init: Partial<RingInit> = {}) {
  const native = loadNative()
  const calls = {
    setup: t.capture(native, 'setup', native.setup),
    register: t.capture(native, 'register', native.register),
    map: t.capture(native, 'map', native.map),
    enter: t.capture(native, 'enter', native.enter),
  }
  const ring = new Ring(new RingResources(), init)
  const params = read('io_uring_params', calls.setup.calls[0]!.args[1] as Buffer)
  const maps = calls.map.calls.map((call) => {
    const { pointer, memory } = (call as { returned: ReturnType<typeof native.map> }).returned
    return { pointer, bytes: Buffer.from(memory), offset: call.args[2] ?? 0 }
  })
  const [queues, submissions, received, buffers, outgoing] = maps as [Map, Map, Map, Map, Map]
  type Map = (typeof maps)[number]
  const word = (name: keyof typeof params): number =>
    queues.bytes.readUInt32LE(Number(params[name]))
  const completions: { operation: number; result: number; flags: number; signals: number }[] = []
  ring.add({ completed() {} })
  const id = ring.add({
    completed: (operation, result, flags) =>
      void completions.push({ operation, result, flags, signals: word('cq_off.flags') }),
  })
  /** Submits, and returns the last entry that the kernel took. */
  const submitted = (): Fields<'io_uring_sqe'> => {
    ring.submit()
    const last = (word('sq_off.head') - 1) % Number(params.sq_entries)
    const index = queues.bytes.readUInt32LE(Number(params['sq_off.array']) + last * 4)
    return read('io_uring_sqe', submissions.bytes, index)
  }
  const memory = { queues, submissions, received, buffers, outgoing }
  return { ring, id, calls, params, word, submitted, completions, ...memory }
}

/** A connected socket that nothing reads, and its peer. */
async function socketPair(t: Test): Promise<{ file: number; peer: Socket }> {
  const server = createServer({ pauseOnConnect: true })
  const { client, served } = await pair(t, (port) => connect(port, '127.0.0.1'), server)
  return { file: fdOf(served), peer: client }
}

/** The pieces of memory that a `SENDMSG` names. */
function partsOf({ addr }: Fields<'io_uring_sqe'>): Fields<'iovec'>[] {
  const { msg_iov: parts, msg_iovlen: count } = read('msghdr', memoryAt(addr, STRUCTS.msghdr.size))
  const memory = memoryAt(parts, Number(count) * STRUCTS.iovec.size)
  return Array.from({ length: Number(count) }, (_, i) => read('iovec', memory, i))
}

const textOf = (parts: readonly Fields<'iovec'>[]): string =>
  parts.map((part) => memoryAt(part.iov_base, part.iov_len).toString('latin1')).join('')

t.test(
  'the tables of this test agree with the headers',
  { skip: !hasHeaders() && 'needs cc and the headers of Linux 6.0' },
  async (t) => t.doesNotThrow(checkAgainstHeaders),
)

t.test('sets up and maps the queues', NEEDS_RING, async (t) => {
  const { params, queues, submissions } = open(t, { entries: 32, completions: 256 })
  const flags =
    C.IORING_SETUP_CQSIZE |
    C.IORING_SETUP_COOP_TASKRUN |
    C.IORING_SETUP_TASKRUN_FLAG |
    C.IORING_SETUP_SINGLE_ISSUER
  t.hasStrict(params, { sq_entries: 32n, cq_entries: 256n, flags: BigInt(flags) })
  t.ok(Number(params.features) & C.IORING_FEAT_SINGLE_MMAP, 'one map has both queues')
  t.equal(queues.offset, C.IORING_OFF_SQ_RING)
  t.ok(queues.bytes.length >= Number(params['sq_off.array']) + 32 * 4)
  t.ok(queues.bytes.length >= Number(params['cq_off.cqes']) + 256 * STRUCTS.io_uring_cqe.size)
  t.equal(submissions.offset, C.IORING_OFF_SQES)
  t.equal(submissions.bytes.length, 32 * STRUCTS.io_uring_sqe.size)
})

t.test('registers its buffers and its eventfd', NEEDS_RING, async (t) => {
  const { calls, buffers, received } = open(t, { receiveBuffers: 4 })
  const [ofBuffers, ofSignal] = calls.register.calls.map(({ args }) => args.slice(1))
  const sizes = (args: unknown[] = []) => args.map((arg) => (arg as Buffer).length ?? arg)
  t.strictSame(sizes(ofBuffers), [C.IORING_REGISTER_PBUF_RING, STRUCTS.io_uring_buf_reg.size, 1])
  t.strictSame(sizes(ofSignal), [C.IORING_REGISTER_EVENTFD, 4, 1])
  t.strictSame(read('io_uring_buf_reg', ofBuffers![1] as Buffer), {
    ring_addr: buffers.pointer,
    ring_entries: 4n,
    bgid: 0n,
  })
  t.equal(read('io_uring_buf_ring', buffers.bytes).tail, 4n)
  for (const bid of [0n, 1n, 2n, 3n]) {
    const addr = received.pointer + bid * 65_536n
    t.hasStrict(read('io_uring_buf', buffers.bytes, Number(bid)), { addr, len: 65_536n, bid })
  }
  t.ok(received.bytes.length >= 4 * 65_536)
})

t.test('gives a buffer back without touching the place of the tail', NEEDS_RING, async (t) => {
  const { ring, buffers } = open(t, { receiveBuffers: 2 })
  // Only the first entry has the tail in `resv`. What is written over that of the second one would be written over it.
  const { size, fields } = STRUCTS.io_uring_buf
  buffers.bytes.writeUInt16LE(0xabcd, size + fields.resv[0])
  for (let count = 0; count < 65_536 + 2; count++) ring.copyReceived(1, (count & 1) << 16)
  t.hasStrict(read('io_uring_buf', buffers.bytes, 1), { bid: 1n, resv: 0xabcdn })
  t.equal(read('io_uring_buf_ring', buffers.bytes).tail, 4n, 'the tail wraps at 16 bits')
})

t.test('writes each field of each operation, and clears the others', NEEDS_RING, async (t) => {
  // With one entry, each operation finds what the one before it left.
  const { ring, id, submitted, outgoing, calls, word } = open(t, { entries: 1 })
  const empty = read('io_uring_sqe', Buffer.alloc(STRUCTS.io_uring_sqe.size))
  const expect = (opcode: number, fields: Record<string, number | bigint> = {}): void => {
    const all = { opcode, fd: FILE, user_data: opcode * 2 ** 32 + id, ...fields }
    const wanted = Object.entries(all).map(([name, value]) => [name, BigInt(value)])
    t.strictSame(submitted(), { ...empty, ...Object.fromEntries(wanted) })
  }
  const addr = outgoing.pointer
  ring.send(id, FILE, ['..abc', Buffer.from('de')], 2, 5)
  expect(C.IORING_OP_SEND, { addr, len: 5, msg_flags: SENDING })
  t.equal(memoryAt(addr, 5).toString(), 'abcde')
  ring.accept(id, FILE)
  expect(C.IORING_OP_ACCEPT, { ioprio: C.IORING_ACCEPT_MULTISHOT, msg_flags: C.SOCK_CLOEXEC })
  ring.receive(id, FILE, false)
  expect(C.IORING_OP_RECV, { flags: C.IOSQE_BUFFER_SELECT, ioprio: C.IORING_RECVSEND_POLL_FIRST })
  ring.receive(id, FILE, true)
  expect(C.IORING_OP_RECV, { flags: C.IOSQE_BUFFER_SELECT })
  ring.send(id, FILE, ['abc'], 0, 3, true)
  expect(C.IORING_OP_SEND, { addr, len: 3, msg_flags: SENDING | C.MSG_MORE })
  ring.pollWritable(id, FILE)
  expect(C.IORING_OP_POLL_ADD, { msg_flags: C.POLLOUT })
  ring.send(id, FILE, [Buffer.alloc(20_000)], 0, 20_000)
  expect(C.IORING_OP_SENDMSG, { addr, len: 1, msg_flags: SENDING })
  ring.cancel(id, C.IORING_OP_RECV)
  expect(C.IORING_OP_ASYNC_CANCEL, { fd: 0, addr: (BigInt(C.IORING_OP_RECV) << 32n) | BigInt(id) })
  ring.close(id, FILE)
  expect(C.IORING_OP_CLOSE)
  ring.sendFile(id, FILE, FILE, 0, 1)
  expect(C.IORING_OP_NOP)
  t.equal(word('sq_off.tail'), 10)
  const [call, , ...rest] = calls.enter.calls[0]!.args
  t.strictSame([call, ...rest], [C.SYS_io_uring_enter, 1, 0, C.IORING_ENTER_GETEVENTS, 0n])
})

t.test('describes large data by an aligned message and its parts', NEEDS_RING, async (t) => {
  const { ring, id, submitted, outgoing } = open(t)
  outgoing.bytes.fill(0xff)
  const large = Buffer.alloc(30_000, 'large')
  const pieces: Data[] = [large, 'text', Buffer.from('small'), large]
  ring.send(id, FILE, ['odd'], 0, 3)
  ring.send(id, FILE, pieces, 7, 60_002)
  const entry = submitted()
  t.equal(entry.addr % 8n, 0n)
  const message = read('msghdr', memoryAt(entry.addr, STRUCTS.msghdr.size))
  const empty = read('msghdr', Buffer.alloc(STRUCTS.msghdr.size))
  t.strictSame(message, { ...empty, msg_iov: message.msg_iov, msg_iovlen: 4n })
  t.equal(partsOf(entry)[3]!.iov_base, BigInt(ring.native.addressIn(large)), 'without a copy')
  t.ok(textOf(partsOf(entry)) === pieces.join('').slice(7))
})

t.test('sends nothing from beyond the end of its memory', NEEDS_RING, async (t) => {
  const { ring, id, submitted, outgoing } = open(t, { sendBytes: 32_768 })
  const end = outgoing.pointer + 32_768n
  const beyond: number[] = []
  // A message is aligned, so one byte before it takes eight.
  for (let bytes = 32_768 - 400; bytes <= 32_768; bytes++) {
    ring.send(id, FILE, ['x'], 0, 1)
    ring.send(id, FILE, ['y'.repeat(bytes)], 0, bytes)
    if (partsOf(submitted()).some((part) => part.iov_base + part.iov_len > end)) beyond.push(bytes)
  }
  t.strictSame(beyond, [])
})

t.test('reads each field of a completion', NEEDS_RING, async (t) => {
  const { ring, id, completions, queues, params, word } = open(t)
  const { file, peer } = await socketPair(t)
  await new Promise((resolve) => peer.write('x'.repeat(65_536 + 1), resolve))
  for (const count of [1, 2]) {
    ring.receive(id, file, false)
    await until('the data', () => completions.length === count)
  }
  const entries = queues.bytes.subarray(Number(params['cq_off.cqes']))
  for (const [index, { operation, result, flags, signals }] of completions.entries()) {
    t.strictSame(read('io_uring_cqe', entries, index), {
      user_data: BigInt(operation * 2 ** 32 + id),
      res: BigInt(result),
      flags: BigInt(flags),
    })
    t.equal(flags & C.IORING_CQE_F_BUFFER, C.IORING_CQE_F_BUFFER)
    t.equal(flags >>> C.IORING_CQE_BUFFER_SHIFT, index)
    t.ok(ring.copyReceived(result, flags).equals(Buffer.alloc(result, 'x')))
    t.equal(signals, C.IORING_CQ_EVENTFD_DISABLED, 'no signals during a turn')
  }
  t.strictSame([word('cq_off.head'), word('cq_off.tail'), word('cq_off.flags')], [2, 2, 0])
  t.strictSame([MORE, NOT_EMPTY], [C.IORING_CQE_F_MORE, C.IORING_CQE_F_SOCK_NONEMPTY])
})

/** A `sockaddr_in6`. */
function inet6(address: string, zone: number): Buffer {
  const bytes = Buffer.alloc(28)
  bytes.writeUInt16LE(10)
  bytes.writeUInt16BE(443, 2)
  bytes.write(address, 8, 'hex')
  bytes.writeUInt32LE(zone, 24)
  return bytes
}

t.test('only a link-local address has its interface', NEEDS_RING, (t) => {
  const native = loadNative()
  const addressOf = (hex: string, zone: number) => parseSockaddr(inet6(hex, zone), native).address
  const rest = `${'0'.repeat(27)}1`
  // The system always has the loopback interface, with number 1.
  t.equal(addressOf(`fe80${rest}`, 1), 'fe80::1%lo')
  t.equal(addressOf(`febf${rest}`, 1), 'febf::1%lo')
  t.equal(addressOf(`fe80${rest}`, 0), 'fe80::1')
  t.equal(addressOf(`fec0${rest}`, 1), 'fec0::1')
  t.equal(addressOf(`2001${rest}`, 1), '2001::1')
  t.equal(parseSockaddr(inet6(`fe80${rest}`, 1), native).port, 443)
  t.end()
})
