/**
 * Compares the CPU time of servers on a noisy machine. All of them run from start to end, and their clients take short
 * turns, so that a slow second of the machine affects all alike.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Cpu, meterCpu } from '../processes.ts'
import type { Load } from './load.ts'

const SLICE_MS = 60
/** For the requests that are under way when their client is paused. */
const GAP_MS = 10

export interface Side {
  /** The processes of the server. Their descendants count, too. */
  readonly pids: readonly number[]
  readonly load: Pick<Load, 'pause' | 'resume' | 'take'>
}

export interface Sliced extends Cpu {
  readonly count: number
  readonly errors: number
  readonly perSecond: number
}

/** Runs the load of each side for `ms` in all. The results have the order of `sides`. */
export async function inSlices(sides: readonly Side[], ms: number): Promise<Sliced[]> {
  const meters = sides.map(({ pids, load }) => ({ load, cpuFor: meterCpu(pids), ranMs: 0 }))
  for (let slice = 0; slice < ms / SLICE_MS; slice++) {
    for (const meter of shuffled(meters)) {
      const beganMs = performance.now()
      meter.load.resume()
      await sleep(SLICE_MS)
      meter.load.pause()
      meter.ranMs += performance.now() - beganMs
      await sleep(GAP_MS)
    }
  }
  return meters.map(({ load, cpuFor, ranMs }) => {
    const { count, errors } = load.take()
    return { ...cpuFor(count), count, errors, perSecond: (1_000 * count) / ranMs }
  })
}

/** In a fixed order, something periodic could always hit the same side. */
function shuffled<T>(all: readonly T[]): T[] {
  const left = [...all]
  return all.map(() => left.splice(Math.floor(Math.random() * left.length), 1)[0]!)
}
