/** `aries drain --force`. It needs no help of the member that it drains. */
import type { ForcedFrontDrainReport } from '../admin/address-info.ts'
import type { ClusterMember } from '../admin/api.ts'
import { harmless, milliseconds } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import type { ForcedDrainReport } from '../wire/rpc.ts'
import { type AdminClient, changing, withMember } from './admin/client.ts'
import { sharingFronts } from './front-commands.ts'
import type { ReadOptions } from './terminal/options.ts'
import { EXIT, print, printJson } from './terminal/output.ts'
import { withProgress } from './terminal/progress.ts'

type Report = ForcedDrainReport | ForcedFrontDrainReport

/** Resolves with the exit code, 1 when workers or addresses are left without a member. */
export async function forceDrain(id: string, options: ReadOptions): Promise<number> {
  const report = await changing<Report>(options, (client, _members, info) => {
    const fronts = sharingFronts(info)
    return withProgress<Report>(
      async () => `waiting until ${id} has confirmed the drain, or can no longer serve`,
      () =>
        fronts.some((front) => front.id === id)
          ? forceFrontOut(client, id, fronts)
          : client.call('forceDrain', { id }),
    )
  })
  if (options.json) printJson(report)
  else print(('front' in report ? frontLines(report) : nodeLines(report)).join('\n'))
  const left = 'front' in report ? report.addresses.filter(({ failure }) => failure) : report.left
  return left.length === 0 ? EXIT.ok : EXIT.failed
}

async function forceFrontOut(
  asked: AdminClient,
  id: string,
  fronts: readonly ClusterMember[],
): Promise<Report> {
  // Only the member that the operator has asked is known to be healthy.
  try {
    return await asked.call('forceDrainFront', { id })
  } catch (error) {
    // It is a node, or the front to drain.
    if ((error as AriesError).code !== 'ARIES_E_BAD_REQUEST') throw error
  }
  const peer = fronts.find((front) => front.id !== id && front.state === 'alive')
  if (peer === undefined) {
    throw new AriesError(
      'ARIES_E_MOVE_REFUSED',
      `no other front is alive, so ${id} stays in use; start another front first`,
    )
  }
  return withMember(peer, (client) => client.call('forceDrainFront', { id }))
}

function nodeLines({ node, isConfirmed, left, ms }: ForcedDrainReport): string[] {
  return [
    `${node} is drained by force after ${milliseconds(ms)}`,
    isConfirmed
      ? '  it has closed its workers'
      : '  the node has not confirmed the drain, but its lease has expired, so it can no longer write to the store',
    ...left.map(
      ({ worker, why }) => `  ${worker} has no node, and does not serve: ${harmless(why)}`,
    ),
    '  its process can be stopped; `aries undrain` puts it back into use',
  ]
}

function frontLines({ front, isConfirmed, addresses, ms }: ForcedFrontDrainReport): string[] {
  return [
    `${front} is drained by force after ${milliseconds(ms)}`,
    ...addresses.map(({ address, to, failure }) =>
      failure === null ? `  ${address} is now at ${to}` : `  ${address} did not move: ${failure}`,
    ),
    isConfirmed
      ? '  its machine can be stopped; `aries undrain` puts it back into use'
      : `  ${front} has not confirmed the drain, and may still receive clients until its process is stopped`,
  ]
}
