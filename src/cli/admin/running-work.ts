/** What the commands that change a cluster say about running responses. */

import type { AdminCalls } from '../../admin/operations.ts'
import { count, harmless } from '../../admin/text.ts'
import type { ResponsesInfo } from '../../wire/rpc.ts'
import type { Aborted } from '../../wire/slow-turns.ts'
import { remark } from '../terminal/output.ts'

/** Call it before a change. The returned function names what was cut or aborted since, and the responses that still run. */
export async function watchResponses(client: AdminCalls): Promise<() => Promise<void>> {
  // The change itself reports a member that does not answer.
  const ask = (): Promise<readonly ResponsesInfo[]> => client.call('responses').catch(() => [])
  const before = new Map((await ask()).map((info) => [info.node, info]))
  return async () => {
    if (before.size === 0) return
    let isFinishing = false
    for (const { node, cut: total, aborted, finishing, finishTimeoutMs, leftMs } of await ask()) {
      const earlier = before.get(node)
      if (earlier) remarkOnAborted(node, aborted, earlier.aborted)
      const cut = total - (earlier?.cut ?? total)
      if (cut > 0) remark(`warning: ${cutText(node, cut)}`)
      if (finishing === 0) continue
      const limit = `${Math.ceil((leftMs ?? finishTimeoutMs) / 1_000)} s`
      remark(
        `${node} finishes ${count(finishing, 'response')} with the old code, whose timers also go on, for at most ${limit} more`,
      )
      isFinishing = true
    }
    if (isFinishing) remark('`aries deploy --cancel --finish-timeout 0` ends the old code now')
  }
}

function remarkOnAborted(node: string, now: Aborted, before: Aborted): void {
  const [turns, hosts] = [now.turns - before.turns, now.hosts - before.hosts]
  if (turns > 0) {
    const names = harmless([...new Set(now.workers.slice(-turns))].join(', '))
    const more = turns > now.workers.length ? '; its log names the others' : ''
    remark(`warning: ${node} has aborted ${count(turns, 'turn')} of ${names}${more}`)
  }
  if (hosts > 0) {
    const what = hosts === 1 ? 'a host process' : `${hosts} host processes`
    remark(
      `warning: ${node} has ended ${what}, and aborted all turns there; its log has the reason`,
    )
  }
}

export function cutText(node: string, cut: number): string {
  return `${node} has cut ${count(cut, 'running response')}; its log has the reason, and \`finishTimeoutMs\` or --finish-timeout sets how long responses may run`
}
