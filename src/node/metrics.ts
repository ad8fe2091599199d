import type { MetricRow, MetricTable, Samples } from '../admin/metrics.ts'
import { COMMIT_BOUNDS_MS } from '../sickness/commit-times.ts'
import type { Node } from './node.ts'

type NodeFigures = ReturnType<Node['figures']>
type Row = MetricTable<NodeFigures>[number]
type Define = (name: string, help: string, read: Row[1], ...labels: string[]) => Row

const rowOf =
  (kind: MetricRow['kind']): Define =>
  (name, help, read, ...labels) => [{ name, help, kind, ...(labels[0] && { labels }) }, read]
const gauge = rowOf('gauge')
const counter = rowOf('counter')
const histogram = rowOf('histogram')

/** A sample for each value of the label. */
function by(label: string, values: Readonly<Record<string, number>>): Samples {
  return Object.entries(values).map(([name, value]) => [{ [label]: name }, value])
}

function restartsOf({ processes }: NodeFigures, role: string): number {
  return processes.reduce((sum, each) => sum + (each.role === role ? each.restarts : 0), 0)
}

/** At least 1 while it is missing, also if the clock of the store is ahead. */
function standbyMissingSeconds({ storeStandbyMissingSinceMs: sinceMs }: NodeFigures): number {
  return sinceMs === undefined ? 0 : Math.max(1, Math.round((Date.now() - sinceMs) / 1_000))
}

/** The cumulative buckets of a Prometheus histogram. */
function commitBuckets({ commits }: NodeFigures): Samples {
  let sum = 0
  return commits.counts.map((count, i) => {
    const boundMs = COMMIT_BOUNDS_MS[i]
    sum += count
    return [{ le: boundMs === undefined ? '+Inf' : String(boundMs / 1_000) }, sum]
  })
}

/** The Prometheus metrics of a node, besides those of its process. */
export const NODE_METRICS: MetricTable<NodeFigures> = [
  gauge('aries_node_ready', '1 while the node is ready.', (f) => (f.ready ? 1 : 0)),
  gauge(
    'aries_node_store_refusing',
    '1 while the store takes no new data from the node, for example because its disk is full.',
    (f) => (f.isStoreRefusing ? 1 : 0),
  ),
  gauge(
    'aries_node_store_standby_missing_seconds',
    'For how long PostgreSQL has been without its synchronous standby. 0 while it has one, or if it never had one.',
    standbyMissingSeconds,
  ),
  gauge(
    'aries_node_machine_loss_risk',
    '1 for each cause for which the cluster may not survive the loss of a machine: `monitor`, `standby`, `room`, `pin`, `machines` or `unknown`.',
    (f) => by('cause', Object.fromEntries(f.risks.map(({ cause }) => [cause, 1]))),
    'cause',
  ),
  gauge(
    'aries_node_workers',
    'Workers open on this node, awake or asleep.',
    (f) => by('state', { awake: f.workers - f.host.asleep, asleep: f.host.asleep }),
    'state',
  ),
  counter(
    'aries_node_wakes_total',
    'Workers woken by the host processes that run now.',
    (f) => f.host.wakes,
  ),
  counter(
    'aries_node_releases_total',
    'Sleeping workers that this node has left to the store.',
    (f) => f.releases,
  ),
  counter(
    'aries_node_moves_total',
    'Moves away from this node, by result.',
    (f) => by('result', f.moves),
    'result',
  ),
  counter(
    'aries_node_responses_cut_total',
    'Running responses that a deploy, move, drain or stop has cut. The count goes on through `aries restart`.',
    (f) => f.cutResponses,
  ),
  counter(
    'aries_node_takeovers_total',
    'Workers of dead nodes for which this node found an owner in the background.',
    (f) => f.takeovers,
  ),
  histogram(
    'aries_node_failover_seconds_bucket',
    'Failover phases that took at most `le` seconds: `detect` and `evict` for a node that this one evicted; `claim` and `open` for each worker that this node took over, also from one of its own host processes.',
    (f) => f.failovers.buckets,
    'phase',
    'le',
  ),
  histogram(
    'aries_node_failover_seconds_sum',
    'Total duration of the phases, in seconds.',
    (f) => f.failovers.sums,
    'phase',
  ),
  histogram(
    'aries_node_failover_seconds_count',
    'Number of phases measured.',
    (f) => f.failovers.counts,
    'phase',
  ),
  histogram(
    'aries_node_commit_seconds_bucket',
    'Transactions with the changes of workers that the store answered within `le` seconds.',
    commitBuckets,
    'le',
  ),
  histogram(
    'aries_node_commit_seconds_sum',
    'Total duration of these transactions, in seconds.',
    (f) => f.commits.sumMs / 1_000,
  ),
  histogram('aries_node_commit_seconds_count', 'Number of these transactions.', (f) =>
    f.commits.counts.reduce((sum, count) => sum + count),
  ),
  gauge(
    'aries_node_copies_ready',
    'Ready copies on this node.',
    (f) => f.commands.map(({ command, ready }) => [{ command }, ready]),
    'command',
  ),
  counter(
    'aries_node_copy_restarts_total',
    'Copies that have crashed or hung, or have not become ready.',
    (f) => f.commands.map(({ command, restarts }) => [{ command }, restarts]),
    'command',
  ),
  counter(
    'aries_node_copy_hangs_total',
    'Copies that were killed because they hung.',
    (f) => f.commands.map(({ command, hangs }) => [{ command }, hangs]),
    'command',
  ),
  counter(
    'aries_node_schedule_runs_total',
    'Due times of each scheduled command in the whole cluster, and its runs by hand, by outcome: `succeeded`, `failed`, `lost` or `skipped`. All nodes report the same.',
    (f) =>
      f.schedules.flatMap(([schedule, { totals }]) =>
        Object.entries(totals).map(([outcome, n]) => [{ schedule, outcome }, n] as const),
      ),
    'schedule',
    'outcome',
  ),
  gauge(
    'aries_node_schedule_due_timestamp_seconds',
    'The next due time of each scheduled command. It lies in the past while no node starts the command.',
    (f) =>
      f.schedules.map(([schedule, { nextMs }]) => [{ schedule }, (nextMs ?? Infinity) / 1_000]),
    'schedule',
  ),
  gauge('aries_node_jobs', 'Jobs that run on this node.', (f) => f.jobs.running),
  counter(
    'aries_node_jobs_ended_total',
    'Jobs that ended on this node, with any result.',
    (f) => f.jobs.ended,
  ),
  counter(
    'aries_node_process_restarts_total',
    'Restarts of the pool and host processes.',
    (f) => by('process', { pool: restartsOf(f, 'pool'), host: restartsOf(f, 'host') }),
    'process',
  ),
  gauge(
    'aries_node_requests',
    'Tasks (pool) and turns (host) that run or wait.',
    (f) => by('process', { pool: f.pool.requests, host: f.host.requests }),
    'process',
  ),
  gauge(
    'aries_node_cpu_cores',
    'Cores in use by the pool and host processes.',
    (f) => by('process', { pool: f.pool.cpu, host: f.host.cpu }),
    'process',
  ),
  gauge(
    'aries_node_memory_bytes',
    'Memory in use by the pool and host processes.',
    (f) => by('process', { pool: f.pool.memoryBytes, host: f.host.memoryBytes }),
    'process',
  ),
  counter(
    'aries_node_failed_turns_total',
    'Turns of workers and runs of tasks that threw or timed out, or whose response broke off, by kind: `request`, `call`, `message`, `session` (its opening or closing), `alarm`, `task`, or `other`, such as `start`.',
    (f) => by('kind', f.failedTurns),
    'kind',
  ),
  counter(
    'aries_node_tasks_total',
    'Tasks that ended, by result.',
    (f) => by('result', { completed: f.pool.completed, failed: f.pool.failed }),
    'result',
  ),
]
