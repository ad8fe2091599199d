import { COPY_COLUMNS, copyRows } from '../admin/copy-rows.ts'
import { RUN_COLUMNS, runRows } from '../admin/schedule-text.ts'
import {
  age,
  bytes,
  type Column,
  count,
  hostColumn,
  percent,
  table,
  workerNotes,
} from '../admin/text.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { WorkerInfo, WorkerOrder } from '../wire/rpc.ts'
import { gathering } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

const COLUMNS: readonly Column<WorkerInfo>[] = [
  // A key may have hundreds of characters. `--json` prints it in full.
  { title: 'WORKER', widthMax: 60, cell: formatWorkerId },
  { title: 'NODE', cell: ({ node }) => node },
  { title: 'EPOCH', right: true, cell: ({ epoch }) => epoch },
  { title: 'STATE', right: true, cell: ({ stateBytes }) => bytes(stateBytes) },
  { title: 'REQ/S', right: true, cell: ({ requestsPerSecond }) => requestsPerSecond.toFixed(1) },
  { title: 'CPU', right: true, cell: ({ cpuShare }) => percent(cpuShare) },
  { title: 'AGE', right: true, cell: ({ ageMs }) => age(ageMs) },
  { title: 'SESSIONS', right: true, cell: ({ sessions }) => sessions },
]

export interface PsOptions extends ReadOptions {
  readonly limit: number
  readonly order: WorkerOrder
  /** `class/key` */
  readonly after?: WorkerId
}

export async function ps(options: PsOptions): Promise<void> {
  const { limit, order, after } = options
  const query = after === undefined ? { order } : { order: 'name', after: formatWorkerId(after) }
  const [workers, { members }, statuses, missing] = await gathering(
    options,
    async (client) =>
      [
        ...(await Promise.all([
          client.call('workers', { limit, ...query }),
          client.call('cluster'),
          options.json || after ? [] : client.call('status').catch(() => []),
        ])),
        client.missing,
      ] as const,
  )
  if (options.json) {
    printJson(workers)
    return
  }
  const copies = copyRows(statuses)
  const runs = runRows(statuses)
  if (runs.length > 0)
    print(table(RUN_COLUMNS, runs) + (workers.length + copies.length > 0 ? '\n' : ''))
  if (copies.length > 0) {
    const columns = COPY_COLUMNS.map((each) => ({ ...each, title: each.title.toUpperCase() }))
    print(table(columns, copies) + (workers.length > 0 ? '\n' : ''))
  }
  // Each node counts its generations from its own start.
  const generations = new Map(workers.map(({ node, generation }) => [node, generation]))
  const differ = workers.some(({ node, generation }) => generation !== generations.get(node))
  const noteOf = (worker: WorkerInfo): string =>
    [...(differ ? [`generation ${worker.generation}`] : []), ...workerNotes(worker)].join('; ')
  if (workers.length > 0)
    print(table([...COLUMNS, ...hostColumn(workers), { title: 'NOTE', cell: noteOf }], workers))
  // The counts in the member list may be slightly older than the list of workers.
  const more = members.reduce((sum, member) => sum + member.workers, 0) - workers.length
  if (workers.length === limit && more > 0) {
    print(`… ${count(more, 'more worker')} (--limit, --after)`)
  } else if (workers.length === 0 && missing.size > 0) {
    print('the nodes that responded list no worker')
  } else if (workers.length === 0 && after !== undefined) {
    print(`no worker comes after ${formatWorkerId(after)}`)
  } else if (workers.length + copies.length + runs.length === 0) {
    print('no worker is open; the first request to a worker opens it')
  }
}
