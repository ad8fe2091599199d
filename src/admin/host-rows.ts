/** The host processes of the nodes, as the admin page and `aries top` show them. */
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { bytes, percent } from './text.ts'

export const HOST_TITLES = [
  'node',
  'host',
  'pid',
  'event loop',
  'heap',
  'memory',
  'workers',
] as const

/** Empty while no node has several shared hosts. */
export function hostRows(statuses: readonly NodeStatusInfo[]): string[][] {
  const byNode = statuses.map(({ id, processes }) =>
    processes.flatMap(({ pid, host }) => {
      if (!host) return []
      const heap = `${bytes(host.heapBytes)}/${bytes(host.heapBytesMax)}`
      return [
        [
          id,
          `${host.id}`,
          `${pid}`,
          percent(host.loop),
          heap,
          bytes(host.memoryBytes),
          `${host.workers}`,
        ],
      ]
    }),
  )
  return byNode.some((rows) => rows.length > 1) ? byNode.flat() : []
}
