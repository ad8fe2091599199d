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
import { page, quoted } from './markdown.ts'

/** Generates `docs/reference/metrics.md`: the metrics of `GET /metrics`. */
export function metricsPage(): string {
  return page('Metrics', [
    'Every front and node serves `GET /metrics` on its admin port, in the Prometheus text format. It also has the standard metrics of Node.js (`process_*`, `nodejs_*`), whose counters start at the first scrape.',
    'Names that end with `_total` are counters, and the others are gauges, unless they are marked. A *histogram* has the series `_bucket`, `_sum` and `_count`. Its buckets count the times of at most `le` seconds. All samples have the labels `role` and `id`, and those in parentheses.',
    '## Fronts',
    list(FRONT_METRICS.map(([row]) => row)),
    '## Nodes',
    list(NODE_METRICS.map(([row]) => row)),
    '## Both',
    list(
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

/** `test/promises/names.ts` reads these items. */
function list(rows: readonly MetricRow[]): string {
  return rows
    .filter(({ name, kind }) => kind !== 'histogram' || name.endsWith('_bucket'))
    .map(({ name, kind, labels = [], help }) => {
      const isUsual = kind === (name.endsWith('_total') ? 'counter' : 'gauge')
      const facts = [isUsual ? '' : kind, quoted(labels.filter((label) => label !== 'le'))]
      const aside = facts.filter(Boolean).join('; ')
      const meaning = help.replace(': number that took at most `le` seconds', '')
      return `- **\`${name.replace(/_bucket$/, '')}\`**${aside && ` (${aside})`}: ${meaning}`
    })
    .join('\n')
}
