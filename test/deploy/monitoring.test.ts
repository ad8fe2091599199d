/** The alerts and the dashboard use metrics and labels that exist. */
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { collectDefaultMetrics, Registry } from 'prom-client'
import t from 'tap'
import { parse } from 'yaml'
import {
  MEMBER_METRICS,
  PATH_METRICS,
  RELEASE_METRICS,
  SICKNESS_METRICS,
} from '../../src/admin/member-metrics.ts'
import type { MetricRow } from '../../src/admin/metrics.ts'
import { FRONT_METRICS } from '../../src/front/metric-tables.ts'
import { NODE_METRICS } from '../../src/node/metrics.ts'
import { needsLinux } from '../helpers/platform.ts'

const NEEDS_FD_METRICS = needsLinux('the metrics of open files')
const DEPLOY = fileURLToPath(new URL('../../config/deploy/', import.meta.url))
const ALERTS = join(DEPLOY, 'prometheus-alerts.yaml')

/** Prometheus adds the first two, every member the others. */
const COMMON = ['job', 'instance', 'role', 'id']

function knownMetrics(): Map<string, readonly string[]> {
  const registry = new Registry()
  collectDefaultMetrics({ register: registry })
  const tables = [
    FRONT_METRICS,
    NODE_METRICS,
    MEMBER_METRICS,
    RELEASE_METRICS,
    SICKNESS_METRICS,
    PATH_METRICS,
  ]
  const rows = tables.flatMap((table) => table.map(([row]): MetricRow => row))
  return new Map<string, readonly string[]>([
    ['up', ['job', 'instance']],
    ...registry.getMetricsAsArray().map(({ name }) => [name, COMMON] as const),
    ...rows.map(({ name, labels = [] }) => [name, [...COMMON, ...labels]] as const),
  ])
}

const KNOWN = knownMetrics()
const METRIC = /\b(?:up|(?:aries|process|nodejs)_\w+)\b(?:\{([^}]*)\})?/g

/** What is wrong with the names in an expression, and with the labels that its text shows. */
function mistakes(expression: string, text: string): string[] {
  const found: string[] = []
  const labels = new Set<string>()
  const uses = [...expression.matchAll(METRIC)]
  if (uses.length === 0) found.push(`no metric in ${expression}`)
  for (const [use, matchers = ''] of uses) {
    const name = use.replace(/\{.*/s, '')
    const known = KNOWN.get(name)
    if (known === undefined) found.push(`unknown metric ${name}`)
    for (const label of known ?? []) labels.add(label)
    for (const [, label] of matchers.matchAll(/(\w+)\s*(?:=~|!~|!=|=)\s*"/g)) {
      if (known && !known.includes(label!)) found.push(`${name} has no label ${label}`)
    }
  }
  const groups = [...expression.matchAll(/\b(?:by|on)\s*\(([^)]*)\)/g)].map(([, list]) =>
    list!.split(',').map((label) => label.trim()),
  )
  for (const label of groups.flat()) {
    if (!labels.has(label)) found.push(`no metric has the label ${label}: ${expression}`)
  }
  // Only these labels are left after an aggregation.
  const left = groups.length > 0 ? new Set(groups.flat()) : labels
  for (const [, label] of text.matchAll(/\{\{\s*(?:\$labels\.)?(\w+)\s*\}\}/g)) {
    if (!left.has(label!)) found.push(`the text shows ${label}, which is not in ${expression}`)
  }
  return found
}

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly annotations: Record<string, string>
}

interface Panel {
  readonly title: string
  readonly type: string
  readonly targets?: readonly { readonly expr: string; readonly legendFormat: string }[]
}

t.test('finds unknown metrics and labels', async (t) => {
  t.strictSame(mistakes('aries_node_redy == 0', ''), ['unknown metric aries_node_redy'])
  t.match(mistakes('aries_node_ready{node="n1"}', ''), ['aries_node_ready has no label node'])
  t.match(mistakes('sum by (route) (aries_node_ready)', ''), [/no metric has the label route/])
  t.match(mistakes('sum by (id) (aries_node_ready)', '{{ $labels.job }}'), [/the text shows job/])
})

t.test('every alert uses metrics and labels that exist', NEEDS_FD_METRICS, async (t) => {
  const { groups } = parse(readFileSync(ALERTS, 'utf8')) as { groups: { rules: Rule[] }[] }
  const rules = groups.flatMap((group) => group.rules)
  t.ok(rules.length > 10)
  for (const { alert, expr, annotations } of rules) {
    t.strictSame(mistakes(expr, Object.values(annotations).join(' ')), [], alert)
  }
})

t.test('every panel uses metrics and labels that exist', NEEDS_FD_METRICS, async (t) => {
  const text = readFileSync(join(DEPLOY, 'grafana.json'), 'utf8')
  const panels = (JSON.parse(text) as { panels: Panel[] }).panels.filter((p) => p.type !== 'row')
  t.ok(panels.length > 10)
  for (const { title, targets = [] } of panels) {
    t.ok(targets.length > 0, title)
    for (const { expr, legendFormat } of targets)
      t.strictSame(mistakes(expr, legendFormat), [], title)
  }
})

const hasPromtool = spawnSync('promtool', ['--version']).status === 0

t.test(
  'alerts fire when they should',
  { skip: !hasPromtool && 'promtool is not installed' },
  async (t) => {
    const series = (text: string, values: string) => ({ series: text, values })
    const route = 'aries_front_route_requests_total{job="aries",id="f1",route="/a"'
    const up = 'aries_front_upstream_up{job="aries",id="f1"'
    const weight = 'aries_front_upstream_weight{job="aries",id="f1",priority="0"'
    const runs = 'aries_node_schedule_runs_total{job="aries"'
    const due = 'aries_node_schedule_due_timestamp_seconds{job="aries",id="n1"'
    const firing = (alertname: string, ...labels: Record<string, string>[]) => ({
      eval_time: '10m',
      alertname,
      exp_alerts: labels.map((each) => ({ exp_labels: { job: 'aries', ...each } })),
    })
    const folder = t.testdir()
    // promtool compares annotations too, so these rules have none.
    const rules = parse(readFileSync(ALERTS, 'utf8')) as { groups: { rules: Rule[] }[] }
    for (const rule of rules.groups.flatMap((group) => group.rules)) {
      Object.assign(rule, { annotations: {} })
    }
    writeFileSync(join(folder, 'alerts.yaml'), JSON.stringify(rules))
    const cases = {
      rule_files: ['alerts.yaml'],
      evaluation_interval: '15s',
      tests: [
        {
          interval: '15s',
          input_series: [
            series(`${route},code="2xx"}`, '0+90x60'),
            series(`${route},code="5xx"}`, '0+10x60'),
            // Users leave one in five long polls, and all clients of a server that hangs.
            ...Object.entries({ '/poll': [4, 1], '/hangs': [0, 5] }).flatMap(
              ([name, [good, left]]) => {
                const labels = `job="aries",id="f1",route="${name}"`
                return [
                  series(`aries_front_route_requests_total{${labels},code="2xx"}`, `0+${good}x60`),
                  series(`aries_front_route_aborts_total{${labels},by="client"}`, `0+${left}x60`),
                  series(`aries_front_route_gave_up_total{${labels}}`, `0+${left}x60`),
                ]
              },
            ),
            // All nodes report the same runs, and n2 restarts meanwhile.
            series(`${runs},id="n1",schedule="broken",outcome="failed"}`, '0x20 1x40'),
            series(`${runs},id="n1",schedule="good",outcome="succeeded"}`, '0+1x60'),
            series(`${runs},id="n2",schedule="good",outcome="failed"}`, '3x20 stale _x10 3x30'),
            series(`${due},schedule="stuck"}`, '-600x60'),
            series(`${due},schedule="good"}`, '60+15x60'),
            series('aries_node_ready{job="aries",id="n1"}', '0x60'),
            series('aries_node_ready{job="aries",id="n2"}', '1x60'),
            series('aries_node_store_refusing{job="aries",id="n1"}', '1x60'),
            series('aries_node_store_refusing{job="aries",id="n2"}', '0x60'),
            series('aries_node_store_standby_missing_seconds{job="aries",id="n1"}', '0+15x60'),
            ...['monitor', 'pin'].map((cause) =>
              series(`aries_node_machine_loss_risk{job="aries",id="n1",cause="${cause}"}`, '1x60'),
            ),
            series('process_start_time_seconds{job="aries",id="f1"}', '1x7 _ 2x7 _ 3x7 _ 4x30'),
            series('process_start_time_seconds{job="aries",id="f2"}', '1x20 _ 2x40'),
            series(`${up},upstream="http://b:1"}`, '0x60'),
            series(`${up},upstream="http://c:1"}`, '1x60'),
            series(`${weight},route="/b",upstream="http://b:1"}`, '1x60'),
            series(`${weight},route="/c",upstream="http://b:1"}`, '1x60'),
            series(`${weight},route="/c",upstream="http://c:1"}`, '1x60'),
          ],
          alert_rule_test: [
            firing('AriesRouteErrors', { route: '/a', severity: 'critical' }),
            firing('AriesRouteHangs', { route: '/hangs', severity: 'critical' }),
            firing('AriesNodeNotReady', { id: 'n1', severity: 'warning' }),
            firing('AriesNoNodeReady'),
            firing('AriesScheduledRunFailed', {
              schedule: 'broken',
              outcome: 'failed',
              severity: 'warning',
            }),
            firing('AriesScheduleOverdue', { schedule: 'stuck', severity: 'warning' }),
            firing('AriesMemberRestartsOften', { id: 'f1', severity: 'warning' }),
            firing('AriesStoreRefusesData', { severity: 'critical' }),
            firing('AriesStoreHasOneCopy', { severity: 'warning' }),
            firing('AriesCannotLoseMachine', { cause: 'monitor', severity: 'warning' }),
            firing('AriesUpstreamUnhealthy', { upstream: 'http://b:1', severity: 'warning' }),
            firing('AriesRouteWithoutUpstream', { route: '/b', severity: 'critical' }),
            firing('AriesAllNodesDown'),
            firing('AriesAllFrontsDown'),
          ],
        },
        ...['n', 'f'].map((dead) => ({
          interval: '15s',
          input_series: ['n1', 'n2', 'f1', 'f2'].flatMap((id) => {
            const labels = `{job="aries",instance="${id}"}`
            const isDead = id.startsWith(dead)
            return [
              series(`up${labels}`, isDead ? '1x20 0x40' : '1x60'),
              ...(id.startsWith('n')
                ? [series(`aries_node_ready${labels}`, isDead ? '1x20 stale' : '1x60')]
                : []),
            ]
          }),
          alert_rule_test: [
            firing('AriesAllNodesDown', ...(dead === 'n' ? [{ severity: 'critical' }] : [])),
            firing('AriesAllFrontsDown', ...(dead === 'f' ? [{ severity: 'critical' }] : [])),
          ],
        })),
      ],
    }
    const file = join(folder, 'cases.yaml')
    writeFileSync(file, JSON.stringify(cases))
    execFileSync('promtool', ['check', 'rules', ALERTS])
    const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], {
      encoding: 'utf8',
    })
    t.equal(status, 0, `${stdout}${stderr}`)
  },
)

t.test(
  'the dashboard shows 0 without traffic',
  { skip: !hasPromtool && 'promtool is not installed' },
  async (t) => {
    const text = readFileSync(join(DEPLOY, 'grafana.json'), 'utf8')
    const panels = (JSON.parse(text) as { panels: Panel[] }).panels
    const names = ['Failed requests', 'Slowest 1 %']
    const shown = panels.filter(({ title }) => names.includes(title))
    t.equal(shown.length, names.length)
    const file = join(t.testdir(), 'cases.yaml')
    const cases = {
      evaluation_interval: '15s',
      tests: shown.map(({ targets }) => ({
        interval: '15s',
        input_series: [
          'aries_front_route_requests_total{job="aries",code="2xx"}',
          'aries_front_route_requests_total{job="aries",code="5xx"}',
          'aries_front_request_duration_seconds_bucket{job="aries",le="1"}',
          'aries_front_request_duration_seconds_bucket{job="aries",le="+Inf"}',
        ].map((name) => ({ series: name, values: '7x40' })),
        promql_expr_test: targets!.map(({ expr }) => ({
          eval_time: '8m',
          expr: expr.replaceAll('$job', 'aries').replaceAll('$__rate_interval', '1m'),
          exp_samples: [{ labels: '{}', value: 0 }],
        })),
      })),
    }
    writeFileSync(file, JSON.stringify(cases))
    const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], {
      encoding: 'utf8',
    })
    t.equal(status, 0, `${stdout}${stderr}`)
  },
)
