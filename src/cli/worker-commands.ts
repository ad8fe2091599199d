import { explainText, harmless } from '../admin/text.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { changing, gathering } from './admin/client.ts'
import { confirm } from './terminal/confirm.ts'
import type { ReadOptions } from './terminal/options.ts'
import { EXIT, print, printJson, remark } from './terminal/output.ts'

export interface DeleteOptions extends ReadOptions {
  readonly yes?: boolean
}

export async function deleteWorker(id: WorkerId, options: DeleteOptions): Promise<number> {
  const name = formatWorkerId(id)
  let isWanted = false
  const answer = await changing(options, async (client) => {
    isWanted = await confirm(`Delete ${harmless(name)} with its state?`, options.yes)
    return isWanted ? client.call('delete', id) : {}
  })
  if (!isWanted) {
    remark('nothing was deleted')
    return EXIT.failed
  }
  if (options.json) printJson(answer)
  else print(`${harmless(name)} is deleted; the next request for it creates a new worker`)
  return EXIT.ok
}

export async function explain(id: WorkerId, options: ReadOptions): Promise<void> {
  const detail = await gathering(options, (client) => client.call('worker', id))
  if (options.json) printJson(detail)
  else print(explainText(detail))
}
