import type { ClusterInfo } from '../../admin/api.ts'
import type { NodeStatusInfo, WorkerInfo, WorkerOrder } from '../../wire/rpc.ts'

export type TopTable = 'nodes' | 'workers'

export interface Snapshot {
  readonly cluster: ClusterInfo
  readonly statuses: readonly NodeStatusInfo[]
  /** The first workers in the requested order. */
  readonly workers: readonly WorkerInfo[]
  /** The nodes that did not respond. Absent: all did. */
  readonly missing?: readonly string[]
}

export const NODE_ORDERS = [
  'name',
  'cpu',
  'memory',
  'lag',
  'requests',
  'workers',
  'sessions',
  'cost',
  'news',
] as const
export type NodeOrder = (typeof NODE_ORDERS)[number]

export interface TopView {
  readonly table: TopTable
  readonly nodeOrder: NodeOrder
  readonly workerOrder: WorkerOrder
  readonly reversed: boolean
  /** Text that names must contain. Empty: show all. */
  readonly filter: string
  readonly typing: boolean
  readonly paused: boolean
  readonly ended: boolean
}

export const FIRST_VIEW: TopView = {
  table: 'nodes',
  nodeOrder: 'name',
  workerOrder: 'load',
  reversed: false,
  filter: '',
  typing: false,
  paused: false,
  ended: false,
}
