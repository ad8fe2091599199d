import {
  LIMIT_METRICS,
  MEMBER_CERTIFICATE_METRICS,
  MEMBER_METRICS,
  PATH_METRICS,
  RELEASE_METRICS,
  SICKNESS_METRICS,
} from '../../../src/admin/member-metrics.ts'
import type { MetricRow } from '../../../src/admin/metrics.ts'
import { FRONT_METRICS } from '../../../src/front/metric-tables.ts'
import { NODE_METRICS } from '../../../src/node/metrics.ts'
import { markdownTable, page } from './markdown.ts'

/** Generates `docs/reference/metrics.md`: the metrics of `GET /metrics`. */
export function metricsPage(): string {
  return page('Metrics', [
    'Every front and node serves `GET /metrics` on its admin port, in the Prometheus text format. All samples have the labels `role` and `id`. In addition to the metrics below there are the standard metrics of a Node.js process (`process_*`, `nodejs_*`), whose counters start at the first scrape. The `_sum` and `_count` of a histogram are the sum and the number of its times.',
    '## Fronts',
    table(FRONT_METRICS.map(([row]) => row)),
    '## Nodes',
    table(NODE_METRICS.map(([row]) => row)),
    '## Both',
    table(
      [
        ...MEMBER_METRICS,
        ...RELEASE_METRICS,
        ...SICKNESS_METRICS,
        ...PATH_METRICS,
        ...MEMBER_CERTIFICATE_METRICS,
        ...LIMIT_METRICS,
      ].map(([row]) => row),
    ),
  ])
}

function table(rows: readonly MetricRow[]): string {
  return markdownTable(
    ['metric', 'kind', 'labels', 'what'],
    rows.map((row) => [
      `\`${row.name}\``,
      row.kind,
      (row.labels ?? []).map((label) => `\`${label}\``).join(' '),
      meaningOf(row),
    ]),
  )
}

/** The buckets of a histogram come first, and say what it measures. */
function meaningOf({ name, kind, help }: MetricRow): string {
  return kind !== 'histogram' || name.endsWith('_bucket') ? help : ''
}
