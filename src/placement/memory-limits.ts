/**
 * Two limits can end a host: that of its heap, and the memory of its machine or cgroup. A node reports the fuller one as
 * its memory, so cost, ushering and admission treat both alike.
 */
import type { LoadVector } from '../gossip/types.ts'
import { USHER } from './limits.ts'

export type MemoryUse = Pick<LoadVector, 'memoryBytes' | 'memoryBytesMax'>
export type MemoryLimit = 'heap' | 'machine'

/** The part of a heap that workers may fill. Beyond it, V8 does little else than collect garbage. */
export const HEAP_USABLE = 0.9
/** An emptier heap is not reported, because operators and jobs then need to know the memory of the machine. */
const HEAP_REPORTED_MIN = 0.5
/** The heap stays reported until it is emptier by this much, because each change is announced to all members. */
const HYSTERESIS = 0.03
/** Above this fraction idle workers sleep. It is below the marks of `USHER`, because sleep costs less than a move. */
export const MEMORY_SHORT = 0.7
/** The time that it takes to notice growth and to move workers away, on a node that is busy with collecting garbage. */
const FORESEEN_SECONDS = 4
/** More would fill a node of the same size, which does not report its heap while that is less than half full. */
const SHED_PART_MAX = 0.4
/** Larger machines keep as many bytes free as one of this size. Otherwise they would count as full with gigabytes left. */
const SCALED_BYTES_MAX = 8 * 2 ** 30

/** The bytes that are left below a mark of `limits.ts`. Negative above it. */
export function roomBelow(mark: number, { memoryBytes, memoryBytesMax }: MemoryUse): number {
  const scaled = Math.min(memoryBytesMax, SCALED_BYTES_MAX)
  return memoryBytesMax - scaled + mark * scaled - memoryBytes
}

export function isAbove(mark: number, use: MemoryUse): boolean {
  return roomBelow(mark, use) < 0
}

export function fullness({ memoryBytes, memoryBytesMax }: MemoryUse): number {
  return memoryBytes / memoryBytesMax
}

export function freeBytes({ memoryBytes, memoryBytesMax }: MemoryUse): number {
  return memoryBytesMax - memoryBytes
}

/** The mark that the use has reached. */
function markOf(use: MemoryUse): number {
  return 1 - freeBytes(use) / Math.min(use.memoryBytesMax, SCALED_BYTES_MAX)
}

export function tightestLimit(
  machine: MemoryUse,
  heap: MemoryUse,
  before: MemoryLimit,
): MemoryLimit {
  const lead = before === 'heap' ? HYSTERESIS : 0
  const isTighter = markOf(heap) + lead > markOf(machine)
  return isTighter && fullness(heap) + lead > HEAP_REPORTED_MIN ? 'heap' : 'machine'
}

/** Whether a host that holds `heldBytes` should free memory. It need not while others use that, and it could still double. */
export function isShort(use: MemoryUse, heldBytes: number): boolean {
  return isAbove(MEMORY_SHORT, use) && freeBytes(use) < heldBytes
}

function foreseen(use: MemoryUse, bytesPerSecond: number): MemoryUse {
  return { ...use, memoryBytes: use.memoryBytes + FORESEEN_SECONDS * bytesPerSecond }
}

/** Whether the memory grows so fast that it would be too late to move workers when it is nearly full. */
export function isFilling(use: MemoryUse, bytesPerSecond: number): boolean {
  return bytesPerSecond > 0 && isAbove(USHER.above, foreseen(use, bytesPerSecond))
}

/**
 * How many bytes have to leave now, because the workers hold `heldBytes` of the memory and keep growing. None while the node
 * has ample room, because most growth ends by itself.
 */
export function bytesToShed(use: MemoryUse, heldBytes: number, bytesPerSecond: number): number {
  if (!isShort(use, heldBytes) || !isFilling(use, bytesPerSecond)) return 0
  const excessBytes = -roomBelow(USHER.below, foreseen(use, bytesPerSecond))
  // Workers that leave take their growth along.
  const part = excessBytes / (heldBytes + FORESEEN_SECONDS * bytesPerSecond)
  return Math.min(part, SHED_PART_MAX) * heldBytes
}
