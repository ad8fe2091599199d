import { moveText } from '../admin/text.ts'
import { waitText } from '../admin/waits.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { type AdminClient, changing } from './admin/client.ts'
import { withDeadline } from './admin/deadline.ts'
import type { FinishOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'
import { withProgress } from './terminal/progress.ts'

/** `aries move <class/key> <node>` */
export async function move(id: WorkerId, to: string, options: FinishOptions): Promise<void> {
  const report = await changing(options, (client) =>
    // Any node may still send responses of the worker.
    withDeadline(
      options,
      { isAddressed: ({ role }) => role === 'node', worker: formatWorkerId(id) },
      () =>
        withProgress(
          () => waitOf(client, id, options),
          () => client.call('move', { ...id, to }),
        ),
    ),
  )
  if (options.json) printJson(report)
  else print(moveText(report))
}

async function waitOf(
  client: AdminClient,
  id: WorkerId,
  { json }: FinishOptions,
): Promise<string | undefined> {
  if (json) return undefined
  const { node } = await client.call('worker', id)
  return waitText((await client.call('status')).find((status) => status.id === node))
}
