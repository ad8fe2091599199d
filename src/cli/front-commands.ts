/** Drains of fronts that share virtual addresses. Each front is asked at its own admin port. */
import { addressMoveText, type FrontDrainReport } from '../admin/address-info.ts'
import type { ClusterInfo, ClusterMember } from '../admin/api.ts'
import { count, milliseconds } from '../admin/text.ts'
import { withMember } from './admin/client.ts'
import { withProgress } from './terminal/progress.ts'

/** The fronts that may hold virtual addresses. */
export function sharingFronts(cluster: ClusterInfo | undefined): ClusterMember[] {
  if (cluster?.virtualAddresses === undefined) return []
  return cluster.members.filter(({ role, joined }) => role === 'front' && !joined)
}

export function drainFront(
  front: ClusterMember,
  options: { optional?: true } = {},
): Promise<FrontDrainReport> {
  const { id } = front
  return withMember(front, (client) => {
    const progress = async (): Promise<string> => {
      const { addresses = [] } = (await client.call('front')).status
      const held = addresses.filter(({ holder }) => holder === id)
      const connections = held.reduce((sum, each) => sum + each.connections, 0)
      return `${id} waits for running responses, and then hands over ${count(connections, 'connection')}`
    }
    return withProgress(progress, () => client.call('drainFront', { id, ...options }))
  })
}

export async function undrainFront(front: ClusterMember): Promise<void> {
  await withMember(front, (client) => client.call('undrainFront', { id: front.id }))
}

export function isDrained({ addresses }: FrontDrainReport): boolean {
  return addresses.every(({ failure }) => failure === null)
}

export function frontDrainText(report: FrontDrainReport): string {
  const { front, addresses, ms } = report
  const moves = addresses.map(addressMoveText)
  if (!isDrained(report)) return [`${front} is not drained, and stays in use`, ...moves].join('\n')
  return [
    `${front} is drained after ${milliseconds(ms)}${moves.length === 0 ? ': it held no address' : ''}`,
    ...moves,
    '  its machine can be stopped; `aries undrain` puts it back into use',
  ].join('\n')
}
