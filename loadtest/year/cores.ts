/** How busy the cores are. The neighbours of a virtual machine can slow it down without any sign in its load or its steal time. */
import type { CpuInfo } from 'node:os'

type Cores = readonly Pick<CpuInfo, 'times'>[]

/** Takes two results of `os.cpus()`. */
export function busyPercentBetween(before: Cores, after: Cores): number {
  const gainOf = (kinds: readonly (keyof CpuInfo['times'])[]): number => {
    const sumOf = (cores: Cores): number =>
      cores.flatMap(({ times }) => kinds.map((kind) => times[kind])).reduce((a, b) => a + b)
    return sumOf(after) - sumOf(before)
  }
  const busyMs = gainOf(['user', 'nice', 'sys', 'irq'])
  return Math.round((100 * busyMs) / (busyMs + gainOf(['idle'])))
}
