/** What all parts of one seed share. */
import type { WorkerId } from '../../../src/base/identity.ts'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { JobRow } from '../../../src/store/store.ts'
import type { Catalog } from './catalog.ts'
import type { Network } from './network.ts'

export const STORE = 'store'
export const KEYS = ['a key of the simulated cluster']

export interface StoredWorker {
  readonly id: WorkerId
  /** Of the class that has last written the state. */
  version: number
  /** Empty: the worker is released. */
  node: string
  incarnation: number
}

export interface BeforeRun {
  readonly release: string
  /** `killed`: with its node, or at the end of its lease. */
  state: 'running' | 'succeeded' | 'failed' | 'killed'
}

/** What the parts of a member know of the machines. */
interface KnownMachine {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly member: { readonly boot: number; readonly config: Config | undefined } | undefined
}

export interface PushWorld<Machine = KnownMachine> {
  readonly clock: VirtualClock
  readonly random: Random
  readonly network: Network
  readonly catalog: Catalog
  /** Fronts first. Each has one member, of the same name. */
  readonly machines: Map<string, Machine>
  readonly store: {
    ledger: string | undefined
    workers: Map<string, StoredWorker>
    jobs: Map<string, JobRow>
    /** By node. */
    leases: Map<string, { readonly incarnation: number; readonly untilMs: number }>
  }
  /** The processes of `push.before`, in the order of their starts. */
  readonly beforeRuns: BeforeRun[]
  readonly clocks: {
    /** The copies of the pinned command, by their ids. */
    readonly running: Map<string, { readonly name: string; readonly node: string }>
    /** Nodes may have taken each other for dead. */
    mayOverlap: boolean
  }
  /** The releases whose code has migrated a state. */
  readonly migrators: Set<string>
  readonly say: (text: string) => void
  readonly violate: (text: string) => void
}
