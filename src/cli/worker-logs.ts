import { setTimeout as sleep } from 'node:timers/promises'
import { stripVTControlCharacters } from 'node:util'
import type { LogLine } from '../admin/api.ts'
import { harmless } from '../admin/text.ts'
import { LINES_LIMIT_MAX } from '../wire/printed.ts'
import { withClient } from './admin/client.ts'
import { withRetries } from './job-output.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, remark } from './terminal/output.ts'

const POLL_MS = 500
/** Maximum number of lines of each node in one answer. */
const LINES = 1_000

export interface WorkerLogsOptions extends ReadOptions {
  /** `class/key` */
  readonly worker?: string
  readonly class?: string
  readonly task?: string
  readonly command?: string
  readonly follow?: boolean
  readonly tail?: number
}

/** `aries logs <class>/<key>`, `--class`, `--task`, `--command`, or without any of them for everything. */
export async function workerLogs(options: WorkerLogsOptions): Promise<void> {
  const { worker, class: name, task, command, follow, json } = options
  const tail = Math.min(options.tail ?? LINES, LINES_LIMIT_MAX)
  const printedTexts = new Set<string>()
  const printOnce = (text: string): void => {
    if (!printedTexts.has(text)) remark(text)
    printedTexts.add(text)
  }
  await withClient(options, async (client) => {
    let after: string | undefined
    do {
      const isFirst = after === undefined
      if (!isFirst) await sleep(POLL_MS)
      const query = {
        worker,
        class: name,
        task,
        command,
        limit: isFirst ? tail : LINES,
        after: after || undefined,
      }
      const ask = () => client.call('logs', query)
      const { lines, next, missed, silent } = isFirst
        ? await ask()
        : await withRetries(ask, printOnce)
      for (const line of isFirst ? lines.slice(-tail) : lines) {
        print(json ? JSON.stringify(line) : textOf(line))
      }
      for (const node of missed)
        remark(`… some lines are missing here, because ${node} no longer keeps them`)
      for (const node of silent) printOnce(`${node} did not answer; its lines are missing`)
      if (isFirst && lines.length === 0 && !follow) {
        remark(
          'nothing was printed by workers, tasks or commands; fronts and nodes log to their standard error',
        )
      }
      after = next
    } while (follow)
  })
}

/** The first line has the source. Further lines of the same text are indented. */
function textOf({ atMs, node, worker, task, command, requestId, text }: LogLine): string {
  const source = [new Date(atMs).toISOString(), node, worker ?? task ?? command, requestId]
  const shown = harmless(stripVTControlCharacters(text)).replaceAll('\n', '\n  ')
  return `${harmless(source.filter(Boolean).join(' '))}  ${shown}`
}
