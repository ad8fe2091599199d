/** What the headers of Linux say about the structures and numbers that the ring uses. */
import { execFileSync, spawnSync } from 'node:child_process'

/** The size of each structure, and offset and width of its fields, in bytes. */
export const STRUCTS = {
  io_uring_sqe: {
    size: 64,
    fields: {
      opcode: [0, 1],
      flags: [1, 1],
      ioprio: [2, 2],
      fd: [4, 4],
      off: [8, 8],
      addr: [16, 8],
      len: [24, 4],
      msg_flags: [28, 4],
      user_data: [32, 8],
      buf_group: [40, 2],
      personality: [42, 2],
      file_index: [44, 4],
      addr3: [48, 8],
      __pad2: [56, 8],
    },
  },
  io_uring_cqe: { size: 16, fields: { user_data: [0, 8], res: [8, 4], flags: [12, 4] } },
  io_uring_params: {
    size: 120,
    fields: {
      sq_entries: [0, 4],
      cq_entries: [4, 4],
      flags: [8, 4],
      features: [20, 4],
      'sq_off.head': [40, 4],
      'sq_off.tail': [44, 4],
      'sq_off.array': [64, 4],
      'cq_off.head': [80, 4],
      'cq_off.tail': [84, 4],
      'cq_off.cqes': [100, 4],
      'cq_off.flags': [104, 4],
    },
  },
  io_uring_buf: { size: 16, fields: { addr: [0, 8], len: [8, 4], bid: [12, 2], resv: [14, 2] } },
  io_uring_buf_ring: { size: 16, fields: { tail: [14, 2] } },
  io_uring_buf_reg: {
    size: 40,
    fields: { ring_addr: [0, 8], ring_entries: [8, 4], bgid: [12, 2] },
  },
  msghdr: {
    size: 56,
    fields: {
      msg_name: [0, 8],
      msg_namelen: [8, 4],
      msg_iov: [16, 8],
      msg_iovlen: [24, 8],
      msg_control: [32, 8],
      msg_controllen: [40, 8],
      msg_flags: [48, 4],
    },
  },
  iovec: { size: 16, fields: { iov_base: [0, 8], iov_len: [8, 8] } },
} as const

export const C = {
  IORING_OP_NOP: 0,
  IORING_OP_POLL_ADD: 6,
  IORING_OP_SENDMSG: 9,
  IORING_OP_ACCEPT: 13,
  IORING_OP_ASYNC_CANCEL: 14,
  IORING_OP_CLOSE: 19,
  IORING_OP_SEND: 26,
  IORING_OP_RECV: 27,
  IOSQE_BUFFER_SELECT: 32,
  IORING_ACCEPT_MULTISHOT: 1,
  IORING_RECVSEND_POLL_FIRST: 1,
  IORING_CQE_F_BUFFER: 1,
  IORING_CQE_F_MORE: 2,
  IORING_CQE_F_SOCK_NONEMPTY: 4,
  IORING_CQE_BUFFER_SHIFT: 16,
  IORING_CQ_EVENTFD_DISABLED: 1,
  IORING_SETUP_CQSIZE: 8,
  IORING_SETUP_COOP_TASKRUN: 256,
  IORING_SETUP_TASKRUN_FLAG: 512,
  IORING_SETUP_SINGLE_ISSUER: 4_096,
  IORING_FEAT_SINGLE_MMAP: 1,
  IORING_ENTER_GETEVENTS: 1,
  IORING_REGISTER_EVENTFD: 4,
  IORING_REGISTER_PBUF_RING: 22,
  IORING_OFF_SQ_RING: 0,
  IORING_OFF_SQES: 0x10000000,
  SYS_io_uring_enter: 426,
  SOCK_CLOEXEC: 0x80000,
  MSG_DONTWAIT: 0x40,
  MSG_NOSIGNAL: 0x4000,
  MSG_MORE: 0x8000,
  POLLOUT: 4,
} as const

type Struct = keyof typeof STRUCTS
export type Fields<S extends Struct> = Record<keyof (typeof STRUCTS)[S]['fields'], bigint>

const fieldsOf = (struct: Struct): [string, readonly [number, number]][] =>
  Object.entries(STRUCTS[struct].fields)

/** Reads the element `index` of an array of structures. */
export function read<S extends Struct>(struct: S, memory: Buffer, index = 0): Fields<S> {
  const start = index * STRUCTS[struct].size
  const entries = fieldsOf(struct).map(([name, [offset, width]]) => {
    const padded = Buffer.alloc(8)
    memory.copy(padded, 0, start + offset, start + offset + width)
    return [name, padded.readBigUInt64LE()]
  })
  return Object.fromEntries(entries) as Fields<S>
}

const INCLUDES = ['stddef', 'poll', 'sys/socket', 'sys/syscall', 'linux/io_uring']
  .map((name) => `#include <${name}.h>\n`)
  .join('')

/** Whether there is a C compiler with the headers of Linux 6.0 or newer. */
export function hasHeaders(): boolean {
  const input = `${INCLUDES}int newest = IORING_SETUP_SINGLE_ISSUER;`
  return spawnSync('cc', ['-fsyntax-only', '-xc', '-'], { input }).status === 0
}

/** Throws, with the words of the compiler, if the headers say something else than the tables above. */
export function checkAgainstHeaders(): void {
  const claims = Object.entries(C).map(([name, value]) => `${name} == ${value}`)
  for (const struct of Object.keys(STRUCTS) as Struct[]) {
    claims.push(`sizeof(struct ${struct}) == ${STRUCTS[struct].size}`)
    for (const [name, [offset, width]] of fieldsOf(struct)) {
      claims.push(`offsetof(struct ${struct}, ${name}) == ${offset}`)
      claims.push(`sizeof(((struct ${struct} *)0)->${name}) == ${width}`)
    }
  }
  const input = INCLUDES + claims.map((claim) => `_Static_assert(${claim}, "${claim}");\n`).join('')
  execFileSync('cc', ['-fsyntax-only', '-xc', '-'], { input })
}
