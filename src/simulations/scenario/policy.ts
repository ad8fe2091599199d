import type { Random } from '../../base/world.ts'
import type { MachineInit } from './schema.ts'

/** A machine as known to the machine that decides. */
export interface MachineView extends MachineInit {
  readonly index: number
  readonly jobs: number
  readonly usedMb: number
  /** Part of the CPU that is used by something other than jobs. */
  readonly cpuStolen: number
  readonly reportedAtS: number
}

export interface JobView {
  /** Identifies the job in a `JobMove`. Counts from 0 in the order of arrival on this machine. */
  readonly index: number
  readonly memoryMb: number
  readonly ageS: number
}

export interface JobMove {
  readonly job: number
  readonly to: number
}

export interface PolicyInit {
  readonly random: Random
  /** Number of all machines, up or down. */
  readonly machines: number
  /** Random machines that are checked in a round. */
  readonly sampleSize: number
}

export interface Policy {
  /** Picks the machine for a job with `memoryMb`. `machines` are the machines that are up. */
  place(memoryMb: number, machines: readonly MachineView[], nowS: number): number
  /** Jobs that machine `self` moves elsewhere now. `others` are the other machines that are up. */
  round?(
    self: MachineView,
    jobs: readonly JobView[],
    others: readonly MachineView[],
    nowS: number,
  ): JobMove[]
}

export type PolicyClass = new (init: PolicyInit) => Policy
