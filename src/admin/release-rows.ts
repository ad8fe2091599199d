/** The changes of a cluster, as `aries releases` and the admin page show them. */
import type { Column } from './text.ts'

/** See `Attempt` in the ledger. */
export interface HistoryRow {
  readonly kind: 'push' | 'rollback' | 'env'
  readonly release: string
  readonly atMs: number
  readonly by: string
  readonly commit?: string | undefined
  readonly variables?: string | undefined
  readonly before?: { readonly outcome: string; readonly job?: string | undefined } | undefined
  readonly check?: string | undefined
  /** `stopped`: the release is not accepted, but the states that it has migrated keep its code. */
  readonly outcome: 'running' | 'accepted' | 'refused' | 'undone' | 'interrupted' | 'stopped'
  readonly why?: string | undefined
  /** The cluster serves what this attempt has brought. */
  readonly isCurrent: boolean
  /** A rollback can return to its release. */
  readonly isKept: boolean
}

const COLUMNS: readonly Column<HistoryRow>[] = [
  { title: 'RELEASE', cell: ({ release }) => release },
  {
    title: 'WHEN (UTC)',
    cell: ({ atMs }) => new Date(atMs).toISOString().slice(0, 19).replace('T', ' '),
  },
  { title: 'BY', cell: ({ by }) => by },
  { title: 'COMMIT', cell: ({ commit }) => commit ?? '-' },
  { title: 'COMMAND', cell: ({ kind, variables }) => (variables ? `${kind} ${variables}` : kind) },
]
const BEFORE: Column<HistoryRow> = {
  title: 'BEFORE',
  cell: ({ before }) =>
    before?.job ? `${before.outcome}, job ${before.job}` : (before?.outcome ?? '-'),
}
const CHECK: Column<HistoryRow> = { title: 'CHECK', cell: ({ check }) => check ?? '-' }
const OUTCOME: Column<HistoryRow> = { title: 'OUTCOME', cell: outcomeText }

function outcomeText({ outcome, why, isCurrent, isKept }: HistoryRow): string {
  if (isCurrent) return 'accepted, current'
  if (outcome === 'accepted') return isKept ? outcome : 'accepted, no longer kept'
  return why ? `${outcome}: ${why.replace(/\s+/g, ' ').slice(0, 100)}` : outcome
}

export function historyColumns(rows: readonly HistoryRow[]): Column<HistoryRow>[] {
  const before = rows.some((row) => row.before) ? [BEFORE] : []
  const check = rows.some((row) => row.check) ? [CHECK] : []
  return [...COLUMNS, ...before, ...check, OUTCOME]
}

export function kindText({ kind, variables }: Pick<HistoryRow, 'kind' | 'variables'>): string {
  return variables === undefined ? kind : 'change of variables'
}
