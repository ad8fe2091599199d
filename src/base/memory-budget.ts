/**
 * The memory of a front: the limit of its cgroup, or else the machine. Near the limit it first gives up optional work
 * and then refuses new work, because the kernel would end all clients at once. Each thread measures for itself.
 */

import { totalmem } from 'node:os'
import { Cgroup } from './cgroup.ts'
import { AriesError } from './errors.ts'
import { garbageCollector } from './garbage.ts'
import { limitReached } from './limits.ts'
import { residentBytes } from './resources.ts'

const KIB = 1024
const MIB = 1024 * KIB
/** A measurement reads a dozen files, so it is rare while there is plenty. */
const MEASURE = { scarceMs: 100, plentyMs: 1_000, plentyBytes: 1024 * MIB }
/** Garbage counts as used, and a front that refuses work allocates too little for V8 to collect it. */
const COLLECT_MS = 10_000

interface Memory {
  readonly freeBytes: number
  /** What stays free for the growth of admitted work. */
  readonly reserveBytes: number
}

let cgroup: Cgroup | undefined
let measured: Memory | undefined
let measureAtMs = 0
let collectAtMs = 0
let shards = 1
let replacedBytes = 0

/** The replaced processes of the front share its memory. */
export function setReplacedBytes(bytes: number): void {
  replacedBytes = bytes
}

/** Call it before a shard warms up. */
export function shareMemoryAmong(count: number): void {
  shards = count
  // The first measurement changes the shape of an allowance. In a burst, V8 would discard all code that asks one.
  for (const allowance of Object.values(MEMORY_FOR)) allowance.maxBeside(0)
  // The start is not over, so that measurement must not admit the first burst.
  measureAtMs = 0
}

export function measureMemory(): Memory {
  cgroup ??= new Cgroup()
  const ownBytes = residentBytes() + replacedBytes
  let share = cgroup.memory
  if (share === undefined || share.bytesMax > totalmem())
    share = { bytesMax: totalmem(), bytes: ownBytes }
  const { bytesMax, bytes } = share
  const freeBytes = bytesMax - bytes
  // What other programs of the cgroup hold is no work of the front, and needs no reserve.
  const budgetBytes = Math.min(bytesMax, ownBytes + cgroup.socketBytes + Math.max(0, freeBytes))
  return { freeBytes, reserveBytes: Math.min(budgetBytes / 5, 256 * MIB) }
}

function recentMemory(): Memory {
  const nowMs = performance.now()
  if (measured && nowMs < measureAtMs) return measured
  measured = measureMemory()
  const { freeBytes, reserveBytes } = measured
  measureAtMs = nowMs + (freeBytes > MEASURE.plentyBytes ? MEASURE.plentyMs : MEASURE.scarceMs)
  if (freeBytes < reserveBytes && nowMs >= collectAtMs) {
    collectAtMs = nowMs + COLLECT_MS
    setImmediate(garbageCollector())
  }
  return measured
}

interface AllowanceTerms {
  /** What one of them may come to hold. */
  readonly eachBytes: number
  /** So many are always admitted, so that a front whose memory others have taken still serves. */
  readonly floor: number
  /** Multiples of the reserve that it leaves free. The largest gives way first. */
  readonly reserves: number
  readonly effect: string
}

/** How much of one kind of work a shard may have. It is a number, because a burst is faster than any measurement. */
class Allowance {
  readonly #terms: AllowanceTerms
  #memory: Memory | undefined
  #max = 0

  constructor(terms: AllowanceTerms) {
    this.#terms = terms
  }

  /** Whether more fits beside the `open` ones. Counts a refusal. */
  admits(open: number): boolean {
    const { floor, effect } = this.#terms
    if (open < floor || open < this.maxBeside(open)) return true
    limitReached('fixed.memory', `the front is short of memory, so ${effect}`)
    return false
  }

  /** How many may be open, by the last measurement. `open`: how many are open now. */
  maxBeside(open: number): number {
    const { eachBytes, reserves } = this.#terms
    const memory = recentMemory()
    if (memory !== this.#memory) {
      this.#memory = memory
      const { freeBytes, reserveBytes } = memory
      const spareBytes = freeBytes - reserves * reserveBytes
      const max = open + spareBytes / shards / eachBytes
      // Freed memory often stays with the process, so new work may replace ended work while half of the reserve is left.
      if (spareBytes >= 0 || spareBytes < -reserveBytes / 2) this.#max = max
      else this.#max = Math.min(this.#max, open + reserveBytes / 4 / shards / eachBytes)
    }
    return this.#max
  }
}

export function memoryShort(): AriesError {
  return new AriesError('ARIES_E_OVERLOADED', 'the front is short of memory; try again later')
}

export const MEMORY_FOR = {
  compressions: new Allowance({
    eachBytes: 2 * MIB,
    floor: 4,
    reserves: 2.5,
    effect: 'a response was not compressed',
  }),
  bufferedBytes: new Allowance({
    eachBytes: 1,
    floor: 4 * MIB,
    reserves: 1.5,
    effect: 'the body of a request was not buffered',
  }),
  requests: new Allowance({
    eachBytes: 256 * KIB,
    floor: 64,
    reserves: 1,
    effect: 'a request was refused',
  }),
  connections: new Allowance({
    eachBytes: 32 * KIB,
    floor: 256,
    reserves: 0.75,
    effect: 'a connection was refused',
  }),
} as const
