/** How much of the machine, or of the container, Aries uses by default. */
import { availableParallelism, totalmem } from 'node:os'
import { Cgroup } from './cgroup.ts'

const MIB = 1024 * 1024
/** A thread needs 20 MB at rest, and several times as much under load. */
const THREAD_BYTES = 128 * MIB
const HEAP_MB_MAX = 2_048
const HEAP_MB_MIN = 64
/** `AT_PAGESZ` */
const PAGE_SIZE = 6n

/** The limit of a container may change while it runs, but reading it takes a dozen files. */
const LIMIT_CACHE_MS = 60_000
const cachedLimit = { bytesMax: 0, untilMs: 0 }

/** The memory that this process may use, in bytes: the limit of the cgroup where there is one. */
export function memoryBytesMax(): number {
  const nowMs = performance.now()
  if (nowMs >= cachedLimit.untilMs) {
    cachedLimit.bytesMax = Math.min(
      totalmem(),
      new Cgroup().memoryBytesMax ?? Number.POSITIVE_INFINITY,
    )
    cachedLimit.untilMs = nowMs + LIMIT_CACHE_MS
  }
  return cachedLimit.bytesMax
}

let lastResidentBytes = 0

/** The memory that this process uses. Linux has that in a file, so without a free descriptor it is the last known value. */
export function residentBytes(): number {
  try {
    lastResidentBytes = process.memoryUsage.rss()
  } catch {
    // The process has run out of descriptors.
  }
  return lastResidentBytes
}

/** A container may have little memory and all cores of a large machine. */
export function threadsByDefault(
  share = 1,
  { cores = availableParallelism(), memoryBytes = memoryBytesMax() } = {},
): number {
  return Math.max(1, Math.floor(Math.min(cores * share, memoryBytes / THREAD_BYTES)))
}

/** In MiB. The other half of the memory is for the control loop, the pool, a spare host and jobs. */
export function heapMbByDefault(memoryBytes = memoryBytesMax()): number {
  return Math.max(HEAP_MB_MIN, Math.min(HEAP_MB_MAX, Math.floor(memoryBytes / 2 / MIB)))
}

/** The size of the pages in which the system counts memory; `auxv`: see getauxval(3). */
export function pageBytes(auxv: Uint8Array): number {
  const words = new BigUint64Array(Uint8Array.from(auxv).buffer)
  for (let i = 0; i + 1 < words.length; i += 2) {
    if (words[i] === PAGE_SIZE) return Number(words[i + 1])
  }
  return 4_096
}
