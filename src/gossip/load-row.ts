import type { Reader, Writer } from './bytes.ts'
import type { Capacity, LoadVector } from './types.ts'

/**
 * The load of a member as others forward it. It takes 16 to 20 bytes, so that a window holds 70
 * rows: in a cluster of a thousand members, the age of the known loads grows with the row size.
 * Limited figures are fractions of the capacity, which is part of the member's claim. Only the
 * member itself sends its classes.
 */
export interface LoadRow {
  /** Index of the member in the sender's map: nodes first, then fronts. */
  readonly index: number
  /** `boot` modulo 2^16. */
  readonly boot: number
  readonly seq: number
  readonly ageMs: number
  readonly figures: Figures
}

/** Fractions of the capacity, and steps on a logarithmic scale, as integers. */
export interface Figures {
  readonly cpu: number
  readonly memory: number
  readonly loop: number
  readonly requests: number
  readonly connections: number
  readonly io: number
  readonly workers: number
  readonly lag: number
}

const ROW_BOOT = 2 ** 16
/** Fractions are sent in one byte, in units of 1/200. */
const PART_SCALE = 200
export const FRACTION_MAX = 255 / PART_SCALE
/** Steps per doubling: 9 % each, so one byte reaches 4 billion. */
const LOG_STEPS = 8
const LAG_SCALE = 10

export function rowBoot(boot: number): number {
  return boot - Math.floor(boot / ROW_BOOT) * ROW_BOOT
}

export function figuresOf(load: LoadVector, capacity: Capacity): Figures {
  return {
    cpu: toFraction(load.cpu, capacity.cpu),
    memory: toFraction(load.memoryBytes, capacity.memoryBytes),
    loop: toFraction(load.loop, 1),
    requests: toInteger(load.requests),
    connections: toInteger(load.connections),
    io: toLog(load.ioBytesPerSecond),
    workers: toInteger(load.workers),
    lag: toLog(load.lagMs * LAG_SCALE),
  }
}

/** `last`: the previously known load, for the fields that a row does not have. */
export function loadOf(
  figures: Figures,
  capacity: Capacity,
  last: LoadVector | undefined,
): LoadVector {
  return {
    cpu: (figures.cpu / PART_SCALE) * capacity.cpu,
    cpuCapacity: capacity.cpu,
    loop: figures.loop / PART_SCALE,
    memoryBytes: (figures.memory / PART_SCALE) * capacity.memoryBytes,
    memoryBytesMax: capacity.memoryBytes,
    requests: figures.requests,
    requestsMax: capacity.requests,
    connections: figures.connections,
    connectionsMax: capacity.connections,
    ioBytesPerSecond: LOG[figures.io]!,
    workers: figures.workers,
    lagMs: LOG[figures.lag]! / LAG_SCALE,
    classes: last?.classes ?? [],
  }
}

export function writeRow(writer: Writer, row: LoadRow): void {
  const { figures } = row
  writer.u16(row.index)
  writer.u16(row.boot)
  // Rounded down, so that an age does not grow each time it is forwarded.
  writer.varints(row.seq, Math.floor(row.ageMs))
  writer.u8(figures.cpu)
  writer.u8(figures.memory)
  writer.u8(figures.loop)
  writer.varints(figures.requests, figures.connections)
  writer.u8(figures.io)
  writer.varints(figures.workers)
  writer.u8(figures.lag)
}

export function readRow(reader: Reader): LoadRow {
  const index = reader.u16()
  const boot = reader.u16()
  const { seq, ageMs } = reader.varints('seq', 'ageMs')
  const [cpu, memory, loop] = [reader.u8(), reader.u8(), reader.u8()]
  const { requests, connections } = reader.varints('requests', 'connections')
  const io = reader.u8()
  const workers = reader.varint()
  const lag = reader.u8()
  const figures = { cpu, memory, loop, requests, connections, io, workers, lag }
  return { index, boot, seq, ageMs, figures }
}

export function toInteger(value: number): number {
  if (!(value > 0)) return 0
  return Math.min(Math.round(value), Number.MAX_SAFE_INTEGER)
}

function toFraction(used: number, capacity: number): number {
  return capacity > 0 ? Math.min(255, toInteger((used / capacity) * PART_SCALE)) : 0
}

function toLog(value: number): number {
  return value < 1 ? 0 : Math.min(255, toInteger(1 + LOG_STEPS * Math.log2(value)))
}

/** The value of each step. */
const LOG = Array.from({ length: 256 }, (_, step) =>
  step === 0 ? 0 : 2 ** ((step - 1) / LOG_STEPS),
)
