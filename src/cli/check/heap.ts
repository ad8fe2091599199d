import { heapMbByDefault, memoryBytesMax } from '../../base/resources.ts'
import type { Config } from '../../config/schema.ts'

/** The rest is for states, buffers, tasks and the system. */
const ADVISED_PART = 0.7

/** Says how workers can use the memory of this machine, if the default heap is far smaller. */
export function heapLines(
  { host, classes }: Pick<Config, 'host' | 'classes'>,
  memoryBytes = memoryBytesMax(),
): string[] {
  const memoryMb = Math.floor(memoryBytes / 2 ** 20)
  const heapMb = heapMbByDefault(memoryBytes)
  const advisedMb = Math.floor(ADVISED_PART * memoryMb)
  // Several hosts have a heap each.
  if (host.processes !== 1) return []
  if (classes.size === 0 || host.memoryMb !== undefined || advisedMb < 2 * heapMb) return []
  return [
    `the workers of a node share a heap of ${heapMb} MiB, and this machine has ${memoryMb} MiB; to use most of it, set host.memoryMb to ${advisedMb}`,
  ]
}
