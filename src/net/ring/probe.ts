import { loadNative, type Native } from './native.ts'
import { SETUP_FLAGS } from './ring.ts'

const REGISTER_PROBE = 8
/** The newest operation that the ring uses (Linux 6.0). */
const LAST_OPERATION = 47
const OPERATIONS_MAX = 256

/** By `errno` of `io_uring_setup`. */
const REASONS: Readonly<Record<number, string>> = {
  1: 'the system forbids it: a seccomp profile, as in containers, or kernel.io_uring_disabled',
  12: 'the limit for locked memory is too low (ulimit -l)',
  22: 'the kernel is older than Linux 6.0',
  24: 'too many files are open',
  38: 'the kernel has no io_uring',
}

/** Why this process cannot use io_uring for its connections. Undefined: it can. Takes about a millisecond. */
export function whyNoRing(): string | undefined {
  if (process.platform !== 'linux') return 'only Linux has io_uring'
  let native: Native
  try {
    native = loadNative()
  } catch (thrown) {
    return `node:ffi cannot be used: ${(thrown as Error).message}`
  }
  const params = Buffer.alloc(120)
  params.writeUInt32LE(8, 4)
  params.writeUInt32LE(SETUP_FLAGS, 8)
  const ring = native.setup(4, params)
  if (ring < 0) return REASONS[native.errno()] ?? `io_uring_setup failed: errno ${native.errno()}`
  const found = Buffer.alloc(16 + OPERATIONS_MAX * 8)
  const isAnswered = native.register(ring, REGISTER_PROBE, found, OPERATIONS_MAX) >= 0
  native.close(ring)
  return isAnswered && found[0]! >= LAST_OPERATION ? undefined : REASONS[22]
}
