/** What the commands that change a cluster say about running responses. */
import { count } from '../../admin/text.ts'
import { formatQuantity } from '../../config/text/units.ts'
import { type NodeStatusInfo, type ResponsesInfo, WAITING } from '../../wire/rpc.ts'
import { remark } from '../terminal/output.ts'
import type { AdminClient } from './client.ts'

/** What a node waits for, as a line of progress. */
export function waitText(status: NodeStatusInfo | undefined): string | undefined {
  const note = status?.notes.find((each) => each.startsWith(WAITING))
  return note?.replace('it', status!.id)
}

/** Call it before a change. The returned function names the responses that were cut since, and those that still run. */
export async function watchResponses(client: AdminClient): Promise<() => Promise<void>> {
  // Members of 0.7.0 do not count.
  const ask = (): Promise<readonly ResponsesInfo[]> => client.call('responses').catch(() => [])
  const before = new Map((await ask()).map(({ node, cut }) => [node, cut]))
  return async () => {
    for (const { node, cut: total, finishing, finishTimeoutMs } of await ask()) {
      const cut = total - (before.get(node) ?? total)
      if (cut > 0) remark(`warning: ${cutText(node, cut)}`)
      if (finishing === 0) continue
      const limit = formatQuantity(finishTimeoutMs, 'ms')
      remark(
        `${node} finishes ${count(finishing, 'response')} with the old code, and cuts what still runs after ${limit} (finishTimeoutMs)`,
      )
    }
  }
}

export function cutText(node: string, cut: number): string {
  return `${node} has cut ${count(cut, 'running response')}; its log has the reason, and \`finishTimeoutMs\` sets how long responses may run`
}
