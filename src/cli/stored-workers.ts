import { ageSince, bytes, type Column, table } from '../admin/text.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { StoredWorker } from '../wire/stored.ts'
import { withClient } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

const COLUMNS: readonly Column<StoredWorker>[] = [
  { title: 'WORKER', widthMax: 60, cell: formatWorkerId },
  { title: 'OWNER', cell: ownerText },
  { title: 'EPOCH', right: true, cell: ({ epoch }) => epoch },
  { title: 'TURNS', right: true, cell: ({ seq }) => seq },
  { title: 'STATE', right: true, cell: ({ stateBytes }) => bytes(stateBytes) },
  { title: 'CHANGED', right: true, cell: changedText },
]

export interface StoredOptions extends ReadOptions {
  readonly class?: string
  readonly prefix?: string
  readonly after?: WorkerId
  readonly limit: number
}

/** `aries ps --all` */
export async function listStored(options: StoredOptions): Promise<void> {
  const { class: name, prefix, after, limit } = options
  const query = { limit, class: name, prefix, after: after && formatWorkerId(after) }
  const found = await withClient(options, (client) => client.call('stored', query))
  if (options.json) {
    printJson(found)
    return
  }
  const { workers, next } = found
  if (workers.length === 0) print('the store has no such worker')
  else print(table(COLUMNS, workers))
  if (next !== null) print(`… more workers: --after ${next}`)
  if (workers.some(({ changedMs }) => changedMs === null)) {
    print('CHANGED needs PostgreSQL with `track_commit_timestamp = on`')
  }
}

function ownerText({ node, ownerActive }: StoredWorker): string {
  if (node === '') return '-'
  return ownerActive ? node : `was ${node}`
}

function changedText({ changedMs }: StoredWorker): string {
  return changedMs === null ? '-' : `${ageSince(changedMs)} ago`
}
