/** Drains of fronts that share virtual addresses. Each front is asked at its own admin port. */
import { setTimeout as sleep } from 'node:timers/promises'
import { addressMoveText, type FrontDrainReport } from '../admin/address-info.ts'
import type { ClusterInfo, ClusterMember } from '../admin/api.ts'
import { stoppingText } from '../admin/finishing-text.ts'
import { count, milliseconds } from '../admin/text.ts'
import type { AriesError } from '../base/errors.ts'
import { withMember } from './admin/client.ts'
import { withProgress } from './terminal/progress.ts'

const STOP_POLL_MS = 100

/** The fronts that may hold virtual addresses. */
export function sharingFronts(cluster: ClusterInfo | undefined): ClusterMember[] {
  if (cluster?.virtualAddresses === undefined) return []
  return cluster.members.filter(({ role, joined }) => role === 'front' && !joined)
}

export function drainFront(
  front: ClusterMember,
  options: { optional?: true; forRestart?: boolean } = {},
): Promise<FrontDrainReport> {
  const { id } = front
  return withMember(front, (client) => {
    const progress = async (): Promise<string> => {
      const { addresses = [] } = (await client.call('front')).status
      const held = addresses.filter(({ holder }) => holder === id)
      const connections = addresses.reduce((sum, each) => sum + each.connections, 0)
      if (held.length === 0 && connections > 0)
        return `${id} holds no address any more, and finishes ${count(connections, 'connection')}; --finish-timeout shortens the wait`
      return `${id} waits for running responses, and then hands over ${count(connections, 'connection')}; --finish-timeout shortens the wait`
    }
    return withProgress(progress, () => client.call('drainFront', { id, ...options }))
  })
}

export async function isStopping(front: ClusterMember): Promise<boolean> {
  const info = await withMember(front, (client) => client.call('front')).catch(() => undefined)
  return info?.status.stopping !== undefined
}

/** A stopping front hands its addresses over by itself, so its drain is the wait for its end. */
export function untilStopped(
  front: ClusterMember,
  cancelSignal: AbortSignal,
): Promise<FrontDrainReport> {
  const { id } = front
  const beganMs = performance.now()
  return withMember(front, async (client) => {
    const ask = () =>
      client.call('front').then(
        ({ status }) => status.stopping,
        (error: AriesError) => {
          if (error.code !== 'ARIES_E_ADMIN_UNREACHABLE') throw error
        },
      )
    let last = await ask()
    await withProgress(
      async () => (last ? stoppingText(id, last).replace('it', id) : undefined),
      async () => {
        for (; last && !cancelSignal.aborted; last = await ask()) await sleep(STOP_POLL_MS)
      },
    )
    return {
      front: id,
      addresses: [],
      hasStopped: !last,
      ms: Math.round(performance.now() - beganMs),
    }
  })
}

export async function undrainFront(front: ClusterMember): Promise<void> {
  await withMember(front, (client) => client.call('undrainFront', { id: front.id }))
}

export function isDrained({ addresses }: FrontDrainReport): boolean {
  return addresses.every(({ failure }) => failure === null)
}

export function hasCutResponses({ addresses }: FrontDrainReport): boolean {
  return addresses.some(({ ended }) => ended.response !== undefined)
}

export function frontDrainText(report: FrontDrainReport): string {
  const { front, addresses, ms } = report
  if (report.hasStopped) return `${front} has stopped after ${milliseconds(ms)}`
  const moves = addresses.map(addressMoveText)
  if (!isDrained(report)) return [`${front} is not drained, and stays in use`, ...moves].join('\n')
  return [
    `${front} is drained after ${milliseconds(ms)}${moves.length === 0 ? ': it held no address' : ''}`,
    ...moves,
    '  its machine can be stopped; `aries undrain` puts it back into use',
  ].join('\n')
}
