/** What `aries deploy` prints of a trial that is over. */
import { type Column, table } from '../../admin/text.ts'
import { acceptedLines, undoneLines } from '../../node/deploy/texts.ts'
import {
  bucketEndMs,
  type Comparison,
  quantileBucket,
  type Side,
  type TrialInfo,
  type TurnTotals,
} from '../../wire/trial.ts'

type Row = Comparison & { readonly side: Side }

const COLUMNS: readonly Column<Row>[] = [
  { title: 'NAME', cell: ({ name }) => name },
  { title: 'KIND', cell: ({ kind }) => kind },
  { title: 'CODE', cell: ({ side }) => side },
  { title: 'TURNS', right: true, cell: (row) => row[row.side].turns },
  { title: 'FAILED', right: true, cell: (row) => row[row.side].failed },
  { title: 'TIMEOUTS', right: true, cell: (row) => row[row.side].timeouts },
  { title: '5XX', right: true, cell: (row) => row[row.side].serverErrors },
  { title: 'MEDIAN', right: true, cell: (row) => medianText(row[row.side]) },
]

function medianText(totals: TurnTotals): string {
  return totals.turns === 0 ? '-' : `< ${bucketEndMs(quantileBucket(totals, 0.5))} ms`
}

export function trialLines(info: TrialInfo): string[] {
  const { comparisons } = info
  const rows = comparisons.flatMap((each) =>
    (['old', 'new'] as const).map((side): Row => ({ ...each, side })),
  )
  const hasServed = comparisons.some((each) => each.new.turns > 0)
  const lines = info.finding ? undoneLines(info, info.finding) : acceptedLines(info)
  return [...(hasServed ? [table(COLUMNS, rows, { plain: true }), ''] : []), ...lines]
}
