import { moveText } from '../admin/text.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { changing } from './admin/client.ts'
import { withDeadline } from './admin/deadline.ts'
import type { FinishOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

/** `aries move <class/key> <node>` */
export async function move(id: WorkerId, to: string, options: FinishOptions): Promise<void> {
  const report = await changing(options, (client) =>
    // Any node may still send responses of the worker.
    withDeadline(
      options,
      { isAddressed: ({ role }) => role === 'node', worker: formatWorkerId(id) },
      () => client.call('move', { ...id, to }),
    ),
  )
  if (options.json) printJson(report)
  else print(moveText(report))
}
