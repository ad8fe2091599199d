import { performance } from 'node:perf_hooks'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { measureMemory, runInNewContext } from 'node:vm'
import { withoutWarnings } from './experimental.ts'
import { residentBytes } from './resources.ts'

/** A process is at rest when the utilisation of its event loop was low for this long. */
const REST_MS = 2_000
const UTILIZATION_MAX = 0.05
/** Less growth is no peak, and not worth a collection. */
const PEAK_BYTES_MIN = 48 * 1024 * 1024
/** A collection of more live objects could block a host until its node takes it for hung. */
const BLOCKING_BYTES_MAX = 128 * 1024 * 1024

/** A full collection, which blocks the process and returns free memory to the system. */
export function garbageCollector(): () => void {
  const collect = exposed()
  return () => {
    collect?.({ type: 'major', execution: 'sync', flavor: 'last-resort' })
  }
}

/**
 * A full collection in small steps, such as V8 starts by itself. A forced one would discard the compiled code for each
 * class that has no instance at the moment. Only a measurement of memory starts this kind.
 */
export async function collectKeepingCode(): Promise<void> {
  await withoutWarnings(() => measureMemory({ execution: 'eager' }))
}

/** Undefined when another thread, which has the same flags, hid it again at the same time. */
function exposed(): NodeJS.GCFunction | undefined {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('globalThis.gc') as NodeJS.GCFunction | undefined
  setFlagsFromString('--no-expose-gc')
  return collect
}

/** V8 itself waits until new buffers outside the heap have 64 MB. With 1 MB, large responses cost half as much again; with 16 MB, nearly twice. */
const DROPPED_BYTES_MAX = 4 * 1024 * 1024
/** Fewer bytes are not worth a call. */
const BODY_BYTES_MIN = 65_536

let droppedBytes = 0
let collectNew: NodeJS.GCFunction | undefined

/** Smaller pieces make more garbage in the heap than outside, so V8 collects often enough by itself. */
const PIECE_BYTES_MIN = 4_096

/**
 * Buffers of this size are probably garbage, or soon will be. For every 4 MB, new garbage is collected, in about 1 ms.
 * Otherwise large bodies cause one full collection after the other.
 */
export function dropped(bytes: number): void {
  if (bytes < PIECE_BYTES_MIN) return
  droppedBytes += bytes
  if (droppedBytes < DROPPED_BYTES_MAX) return
  droppedBytes = 0
  collectNew ??= exposed()
  collectNew?.({ type: 'minor', execution: 'sync' })
}

/** The same for the body of a request that ends now. */
export function droppedBody(bytes: number): void {
  if (bytes >= BODY_BYTES_MIN) setImmediate(dropped, bytes)
}

/**
 * V8 would keep the 5 to 10 MB that only the start needed, and later the garbage of each peak, because a process at rest
 * allocates nothing.
 */
export function collectAtRest(): void {
  let keptBytes = Number.NEGATIVE_INFINITY
  let before = performance.eventLoopUtilization()
  const timer = setInterval(async () => {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, before)
    before = now
    if (utilization > UTILIZATION_MAX) return
    // The figures of the heap leave out the pages that V8 has freed and keeps.
    const bytes = residentBytes()
    keptBytes = Math.min(keptBytes, bytes)
    if (bytes < keptBytes + PEAK_BYTES_MIN) return
    // Only the collection that blocks returns memory to the system, so the other one first shows how much is alive.
    if (usedBytes() > BLOCKING_BYTES_MAX) await collectKeepingCode()
    if (usedBytes() <= BLOCKING_BYTES_MAX) garbageCollector()()
    keptBytes = residentBytes()
  }, REST_MS)
  timer.unref()
}

function usedBytes(): number {
  return getHeapStatistics().used_heap_size
}

/** Frees bytes that are no longer read or sent. */
export function release(bytes: Uint8Array): void {
  const { buffer } = bytes
  // Otherwise there are other views of the same memory.
  if (buffer instanceof ArrayBuffer && buffer.byteLength === bytes.byteLength)
    buffer.transferToFixedLength(0)
}
