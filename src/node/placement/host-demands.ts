import { type HostLoad, loopDemands } from '../../placement/host-balance.ts'
import { IDLE_MAX } from '../../placement/limits.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { KnownWorker } from '../processes/worker-view.ts'

/** A host with what its workers ask of it. `loop` exceeds 1 when they wait. */
export interface HostDemand extends HostLoad {
  /** The busy workers, and some idle ones. */
  readonly workers: readonly { readonly known: KnownWorker; readonly loop: number }[]
}

export function demandOfHost({ id, loop, heap, awake, workers }: HostProcess): HostDemand {
  const sampled = workers.sample(IDLE_MAX).filter(({ asleep }) => !asleep)
  const demands = loopDemands(loop, sampled)
  const total = demands.reduce((sum, demand) => sum + demand, 0)
  const each = sampled.map((known, i) => ({ known, loop: demands[i]! }))
  return { id, heap, awake, loop: Math.max(loop, total), workers: each }
}
