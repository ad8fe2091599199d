/**
 * Measurements of gossip, each next to its required value: `npm run sim -- --area gossip --table`.
 */
import { accusationRows } from './gossip-table-accusations.ts'
import { ageRows } from './gossip-table-ages.ts'
import { crashRows } from './gossip-table-crash.ts'
import { faultRows } from './gossip-table-faults.ts'
import type { TableInit, TableRow } from './gossip-table-row.ts'
import { startRows } from './gossip-table-start.ts'
import { starvedRows } from './gossip-table-starved.ts'

const ROWS = {
  start: startRows,
  faults: faultRows,
  ages: ageRows,
  accusations: accusationRows,
  starved: starvedRows,
  crash: crashRows,
} satisfies Record<string, (init: TableInit) => Generator<TableRow>>

export type RowKind = keyof typeof ROWS
export const ROW_KINDS = Object.keys(ROWS) as RowKind[]

/** Yields each row of the given kinds as soon as it is measured. */
export function* gossipTable(init: TableInit, kinds = ROW_KINDS): Generator<TableRow> {
  for (const kind of kinds) yield* ROWS[kind](init)
}
