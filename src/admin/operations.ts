/**
 * Everything that operators can ask of a cluster. The admin API's routes, the way to the right node, the client and the
 * plain commands of the command line, and the reference pages follow from these rows. `Place` says where the function
 * of each one is. Nodes of other releases know an operation that runs at a node by its name, so such names never change.
 *
 * Each start of the command line loads this file: it imports little, and the rest when it is needed.
 */
import type { ErrorCode } from '../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { KeysInfo } from '../config/key-ring.ts'
import { INPUT_TYPE, JOBS_LIMIT_MAX, type JobInfo, jobId, jobSpec, signalOf } from '../wire/job.ts'
import {
  CHECKPOINT_TYPE,
  COMPARE,
  type DrainReport,
  type ForcedDrainReport,
  firstOf,
  type MoveReport,
  type NodeStatusInfo,
  type RecoverReport,
  type ResponsesInfo,
  type Rpc,
  type WorkerDetail,
  type WorkerInfo,
} from '../wire/rpc.ts'
import { type CommandScheduleInfo, commandSpec } from '../wire/runs.ts'
import type { ScheduleInfo, StoredState, StoredWorkers } from '../wire/stored.ts'
import { type DeployReport, PACES, type Plan, TRIAL_MS_MAX, type TrialInfo } from '../wire/trial.ts'
import type { ForcedFrontDrainReport, FrontDrainReport } from './address-info.ts'
import type {
  ClusterInfo,
  FrontInfo,
  FrontRestart,
  HealthInfo,
  LogLines,
  ReadyInfo,
} from './api.ts'
import {
  answer,
  type Empty,
  type Operation,
  operation,
  type PathParams,
  type Place,
} from './operation.ts'
import {
  deadlineOrder,
  limitIn,
  logQuery,
  outputQuery,
  refuse,
  stateQuery,
  storedQuery,
  textOf,
  wholeNumberOf,
  withShortSearch,
  workersQuery,
} from './queries.ts'
import { type ReplacedOrders, replacedReport } from './replaced-report.ts'
import type { RequestDetail } from './request-detail.ts'
import { jobsText } from './text.ts'
import type { UpstreamInfo } from './upstream-info.ts'

const PAGE_WORKERS = 100

const onWorker: readonly ErrorCode[] = [
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_CLASS_UNKNOWN',
  'ARIES_E_WORKER_UNKNOWN',
  'ARIES_E_NODE_UNREACHABLE',
]
/** The check before a restart starts a process, and gives it 30 s. */
const RESTART_CHECK_MS = 40_000

const onNode: readonly ErrorCode[] = [
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_NODE_UNKNOWN',
  'ARIES_E_NODE_UNREACHABLE',
]
const onRun: readonly ErrorCode[] = [
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_UNAUTHORIZED',
  'ARIES_E_NO_TARGET',
  'ARIES_E_STORE',
  'ARIES_E_NODE_UNREACHABLE',
]
const onJob: readonly ErrorCode[] = [
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_UNAUTHORIZED',
  'ARIES_E_JOB_UNKNOWN',
  'ARIES_E_STORE',
  'ARIES_E_NODE_UNREACHABLE',
]

/** Two nodes report a worker while it moves, or while one does not know yet that it is fenced. */
function atNewestOwners(workers: readonly WorkerInfo[]): Iterable<WorkerInfo> {
  const oldestFirst = workers.toSorted((a, b) => a.epoch - b.epoch)
  return new Map(oldestFirst.map((worker) => [formatWorkerId(worker), worker])).values()
}

/** Each node of a trial reports it, as its leader has last described it. */
function newestOfEach(trials: readonly TrialInfo[]): readonly TrialInfo[] {
  const oldestFirst = trials.toSorted(
    (a, b) => Number(a.isOver) - Number(b.isOver) || a.term - b.term,
  )
  return [...new Map(oldestFirst.map((trial) => [trial.id, trial])).values()]
}

export const OPERATIONS = {
  page: operation({
    http: 'GET /',
    place: 'member',
    does: 'Shows the product and the cluster as a read-only web page.',
    query:
      'as for `/api/workers`, but `limit` defaults to 100. `worker=<class>/<key>` shows the placement of a worker, and its state if permitted.',
    answers: answer<string>('HTML.'),
    errors: ['ARIES_E_BAD_REQUEST'],
    params: ({ query }) => ({
      workers: workersQuery(withShortSearch(query), PAGE_WORKERS),
      worker: query.get('worker'),
    }),
  }),
  health: operation({
    http: 'GET /healthz',
    place: 'member',
    does: 'Answers 200 while the event loop of this process runs.',
    answers: answer<HealthInfo>(),
    errors: [],
  }),
  ready: operation({
    http: 'GET /readyz',
    place: 'member',
    does: 'Answers 200 if the configuration is loaded, the store is reachable, all processes run, and the member is not draining; otherwise 503.',
    query:
      'with `code`, a node must also have loaded all its modules, which stops a rollout of broken code. Fronts ignore it.',
    answers: answer<ReadyInfo>(),
    errors: [],
    params: ({ query }) => ({ needsCode: query.has('code') }),
  }),
  metrics: operation({
    http: 'GET /metrics',
    place: 'member',
    does: 'Shows the [metrics](metrics.md) of this process.',
    answers: answer<string>('The text format of Prometheus.'),
    errors: [],
  }),
  cluster: operation({
    http: 'GET /api/cluster',
    place: 'member',
    does: 'Shows all members, declared or joined, the routes and the warnings, as this member sees them.',
    answers: answer<ClusterInfo>(),
    errors: [],
  }),
  status: operation({
    http: 'GET /api/status',
    place: 'member',
    does: 'Shows the processes, readiness and warnings of every reachable member.',
    answers: answer<readonly NodeStatusInfo[]>(),
    errors: [],
  }),
  workers: operation({
    http: 'GET /api/workers',
    place: 'all-nodes',
    does: 'Lists the open workers. `/api/cluster` has their total number.',
    query:
      '`limit`: 1,000 by default, up to 10,000. `order`: `load` (default; highest resource use first), `name`, or a figure, largest first: `cpu`, `state`, `requests`, `io`, `queue`, `sessions`, `age`. `contains`: a part of `class/key`, ignoring case. `after=<class>/<key>`: sorts by name and starts after this worker.',
    answers: answer<readonly WorkerInfo[]>(),
    errors: ['ARIES_E_BAD_REQUEST'],
    params: ({ query }) => workersQuery(query),
    narrow: (workers, { limit, order }) => firstOf(atNewestOwners(workers), limit, COMPARE[order]),
  }),
  worker: operation({
    http: 'GET /api/workers/{class}/{key}',
    place: 'member',
    does: 'Shows one worker with its last move and the last placement decision.',
    answers: answer<WorkerDetail>(),
    errors: onWorker,
  }),
  state: operation({
    http: 'GET /api/workers/{class}/{key}/state',
    place: 'any-node',
    does: 'Reads the committed state from the store, without opening the worker.',
    query:
      '`entry`: only this entry, cut at a million characters instead of 2,000. `after`: the entries after this name.',
    answers: answer<StoredState>('The entries by name, up to 64,000 characters.'),
    errors: [
      'ARIES_E_BAD_REQUEST',
      'ARIES_E_WORKER_UNKNOWN',
      'ARIES_E_STORE',
      'ARIES_E_NODE_UNREACHABLE',
    ],
    params: ({ query }) => stateQuery(query),
    isPrivate: true,
    command: {
      summary: 'show the committed state of a worker without opening it',
      params: {
        entry: ['--entry <name>', 'show only this entry, with up to a million characters'],
        after: ['--after <name>', 'start after this entry'],
      },
      notes: `
Plain data is printed as JSON. Other types are named, for example Map { "a" => 1 }, Date 2024-05-01T…
and Uint8Array(2) 0aff. Long values are cut, and a line below them has the command that shows more.`,
      example: 'aries state counter/a',
      text: async (state) => (await import('./state-text.ts')).stateText(state),
    },
  }),
  stored: operation({
    http: 'GET /api/stored-workers',
    place: 'any-node',
    does: 'Lists the workers in the store, open or not.',
    query:
      '`class`, and with it `prefix` of the key, filter the list. `limit`: 1,000 by default, up to 10,000. `after`: the `next` of the previous page.',
    answers: answer<StoredWorkers>(),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_STORE', 'ARIES_E_NODE_UNREACHABLE'],
    params: ({ query }) => storedQuery(query),
  }),
  schedules: operation({
    http: 'GET /api/schedules',
    place: 'any-node',
    does: 'Lists the schedules by name, with their next times and the last runs of commands.',
    answers: answer<readonly (ScheduleInfo | CommandScheduleInfo)[]>(
      'After a change, `nextMs` is null until the worker has set the alarm.',
    ),
    errors: ['ARIES_E_STORE', 'ARIES_E_NODE_UNREACHABLE'],
  }),
  logs: operation({
    http: 'GET /api/logs',
    place: 'member',
    does: 'Shows what workers, tasks and commands have printed. Each node keeps the last 50,000 texts, up to 4 million characters.',
    query:
      '`worker=<class>/<key>`, `class`, `task` or `command`: the source. `limit` for each node: 1,000 by default, up to 10,000. `after`: the `next` of an earlier response; without it, the newest lines.',
    answers: answer<LogLines>(),
    errors: ['ARIES_E_BAD_REQUEST'],
    params: ({ query }) => logQuery(query),
    isPrivate: true,
  }),
  move: operation({
    http: 'POST /api/workers/{class}/{key}/move',
    place: 'owner',
    does: 'Moves a worker while it serves, and responds when it has arrived.',
    answers: answer<MoveReport>('`from` equals `to` if it was already there.'),
    body: '{"to":"n3"}',
    errors: [...onWorker, 'ARIES_E_NODE_UNKNOWN', 'ARIES_E_MOVE_REFUSED', 'ARIES_E_MOVE_ABORTED'],
    params: ({ body, knownNode }) => ({
      to: knownNode(textOf(body['to'], 'the body must name the target: {"to":"n3"}')),
    }),
    timeoutMs: 80_000,
    awaitsResponses: true,
  }),
  freeze: operation({
    http: 'POST /api/workers/{class}/{key}/freeze',
    place: 'turn',
    does: '[Freezes](worker.md#freezing) a worker.',
    answers: answer<Empty>(),
    errors: onWorker,
    params: () => ({ freeze: true }),
    command: {
      summary: 'stop requests to a worker until it is thawed',
      example: 'aries freeze counter/a',
      text: (_, worker) => {
        const name = formatWorkerId(worker)
        return `${name} accepts no requests; \`aries thaw ${name}\` puts it back into use`
      },
    },
  }),
  thaw: operation({
    http: 'POST /api/workers/{class}/{key}/thaw',
    // Nodes know it as `freeze` with `false`.
    place: 'member',
    does: 'Makes a frozen worker available again.',
    answers: answer<Empty>(),
    errors: onWorker,
    command: {
      summary: 'let a frozen worker serve requests again',
      example: 'aries thaw counter/a',
      text: (_, worker) => `${formatWorkerId(worker)} accepts requests again`,
    },
  }),
  delete: operation({
    http: 'POST /api/workers/{class}/{key}/delete',
    place: 'turn',
    does: '[Deletes](worker.md#deletion) a worker.',
    answers: answer<Empty>(),
    errors: onWorker,
  }),
  checkpoint: operation({
    http: 'GET /api/workers/{class}/{key}/checkpoint',
    place: 'member',
    does: 'Saves the committed state of a worker while it runs.',
    answers: answer<Uint8Array>('A binary file that ends with its digest.'),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_WORKER_UNKNOWN', 'ARIES_E_NODE_UNREACHABLE'],
    isPrivate: true,
  }),
  recover: operation({
    http: 'POST /api/workers/{class}/{key}/recover',
    place: 'member',
    does: 'Restores the state of a worker from a checkpoint, with a new epoch. `?replace=true` overwrites an existing state.',
    answers: answer<RecoverReport>(),
    body: 'the file, as `application/x-aries-checkpoint`',
    errors: [
      'ARIES_E_BAD_REQUEST',
      'ARIES_E_CLASS_UNKNOWN',
      'ARIES_E_CLASS_OLDER',
      'ARIES_E_CHECKPOINT',
      'ARIES_E_WORKER_EXISTS',
      'ARIES_E_FENCED',
      'ARIES_E_NODE_UNREACHABLE',
    ],
    params: ({ query }) => ({ replace: query.get('replace') === 'true' }),
    upload: CHECKPOINT_TYPE,
  }),
  keys: operation({
    http: 'GET /api/keys',
    place: 'member',
    does: 'Lists the ids of the cluster keys of this process, with the gossip packets received for each.',
    answers: answer<KeysInfo>('The first key encrypts, and all are accepted.'),
    errors: [],
  }),
  changeKeys: operation({
    http: 'POST /api/keys',
    place: 'member',
    does: 'Installs, activates or removes a key in the key file of this process. Used by `aries keys`.',
    answers: answer<KeysInfo>(
      'The keys of the process, once the change has taken effect in all its processes.',
    ),
    body: '{"sealed":"…"}: a command, encrypted with a cluster key',
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_UNAUTHORIZED', 'ARIES_E_KEYS', 'ARIES_E_TIMEOUT'],
    params: ({ body }) => ({
      sealed: textOf(body['sealed'], 'the body must contain a sealed order: {"sealed":"…"}'),
    }),
  }),
  jobs: operation({
    http: 'GET /api/jobs',
    place: 'member',
    does: 'Lists the queued and running jobs.',
    query: '`all=true`: also lists finished jobs, newest first. `limit`: up to 10,000.',
    answers: answer<readonly JobInfo[]>(),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_UNAUTHORIZED', 'ARIES_E_STORE'],
    params: ({ query }) => ({
      all: query.get('all') === 'true',
      limit: limitIn(query, JOBS_LIMIT_MAX, JOBS_LIMIT_MAX),
    }),
    command: {
      summary: 'show queued and running jobs',
      params: { all: ['--all', 'show ended jobs, too'] },
      example: 'aries jobs --all',
      text: jobsText,
    },
  }),
  jobsubmit: operation({
    http: 'POST /api/jobs',
    place: 'any-node',
    does: 'Starts a job on the node with the lowest cost, or queues it if no node has room.',
    answers: answer<JobInfo>(),
    body: '{"module":"primes.ts","args":["1000"]}',
    errors: [
      'ARIES_E_BAD_REQUEST',
      'ARIES_E_UNAUTHORIZED',
      'ARIES_E_JOB_REFUSED',
      'ARIES_E_JOB_TOO_LARGE',
      'ARIES_E_OVERLOADED',
      'ARIES_E_STORE',
      'ARIES_E_NODE_UNREACHABLE',
    ],
    params: ({ body }) => jobSpec(body),
    // Long enough to try several nodes in turn.
    timeoutMs: 30_000,
  }),
  runcommand: operation({
    http: 'POST /api/jobs/start/command',
    place: 'any-node',
    does: 'Starts a command of the current release as a job, at once. `node` chooses its node. With `terminal`, it is a console for `aries run`.',
    answers: answer<JobInfo>(),
    body: '{"words":["npx","knex","seed:run"]}',
    errors: [...onRun, 'ARIES_E_RELEASE_REFUSED', 'ARIES_E_OVERLOADED'],
    params: ({ body }) => commandSpec(body),
    timeoutMs: 60_000,
  }),
  runschedule: operation({
    http: 'POST /api/jobs/start/schedule',
    place: 'any-node',
    does: 'Starts the command of a schedule now, unless its last run goes on.',
    answers: answer<JobInfo>(),
    body: '{"name":"nightly"}',
    errors: [...onRun, 'ARIES_E_JOB_REFUSED'],
    params: ({ body }) => ({ name: String(body['name']) }),
    timeoutMs: 60_000,
  }),
  job: operation({
    http: 'GET /api/jobs/{id}',
    place: 'any-node',
    does: 'Shows the node, start time and result of a job.',
    answers: answer<JobInfo>(),
    errors: onJob,
    params: ({ id }) => ({ id: jobId(id) }),
  }),
  jobkill: operation({
    http: 'POST /api/jobs/{id}/kill',
    place: 'any-node',
    does: 'Kills a job: SIGTERM to all its processes, then SIGKILL after `jobs.graceMs`. With `signal`, sends only that signal.',
    answers: answer<JobInfo>('The job as it was before. A finished job is not changed.'),
    body: '{"signal":"SIGINT"}',
    errors: onJob,
    params: ({ id, body: { signal } }) => ({
      id: jobId(id),
      ...(signal !== undefined && { signal: signalOf(signal) }),
    }),
    command: {
      name: 'kill',
      summary: 'end a job with all its child processes',
      params: {
        signal: [
          '--signal <signal>',
          'send only this signal (default: SIGTERM, then SIGKILL)',
          (text) => text || undefined,
        ],
      },
      example: 'aries kill 0f3a9c21d4 --signal INT',
      text: ({ state, node, startedMs }, { id, signal }) => {
        if (state === 'running') return `job ${id} on ${node} was sent ${signal ?? 'SIGTERM'}`
        return `job ${id} ${startedMs === null ? 'was removed from the queue' : 'had already ended'}`
      },
    },
  }),
  jobOutput: operation({
    http: 'GET /api/jobs/{id}/output',
    place: 'member',
    does: 'Reads the stored output of a job.',
    query:
      '`from`: offset in bytes of frames, 0 by default. `follow=true`: streams until the job ends, and skips output that the client reads too slowly. `follow=whole`: the job waits for the client instead.',
    answers: answer<Uint8Array>(
      'Binary frames: one byte for the type (1 stdout, 2 stderr, 0 gap), four bytes for the length (big-endian), then the data. The data of a gap is an eight-byte number: how many bytes of frames are no longer stored.',
    ),
    errors: [...onJob, 'ARIES_E_NO_TARGET', 'ARIES_E_OVERLOADED'],
    params: ({ id, query }) => ({ id: jobId(id), ...outputQuery(query) }),
  }),
  jobInput: operation({
    http: 'POST /api/jobs/{id}/input',
    place: 'member',
    does: 'Sends standard input to a running job that was started with `"input":true`. The end of the body closes the input.',
    answers: answer<Empty>('Responds once the job has read everything or closed its input.'),
    body: 'bytes, as `application/octet-stream`',
    errors: onJob,
    params: ({ id }) => ({ id: jobId(id) }),
    upload: INPUT_TYPE,
  }),
  front: operation({
    http: 'GET /api/front',
    place: 'member',
    does: 'Shows this front with its listeners, certificates and upstreams, and 15 minutes of traffic, in total and by route and target: requests, errors, clients that gave up, and the 99th percentile of response times.',
    answers: answer<FrontInfo>(
      'Series with one value for each 15 seconds, and then the present value. Idle routes, and targets beyond the busiest 200, are left out.',
    ),
    errors: ['ARIES_E_BAD_REQUEST'],
  }),
  upstreams: operation({
    http: 'GET /api/upstreams',
    place: 'member',
    does: 'Lists the upstreams of this front in the order of the configuration, with their health, drain and requests in flight.',
    answers: answer<readonly UpstreamInfo[]>(),
    errors: ['ARIES_E_BAD_REQUEST'],
  }),
  requests: operation({
    http: 'GET /api/requests',
    place: 'member',
    does: 'Lists the requests that this front has recorded (`front.explain`), newest first, and up to a second late.',
    query: '`id` of a request or a trace.',
    answers: answer<readonly RequestDetail[]>(),
    errors: ['ARIES_E_BAD_REQUEST'],
    params: ({ query }) => ({ id: query.get('id') ?? undefined }),
  }),
  drainUpstream: operation({
    http: 'POST /api/upstreams/drain',
    place: 'member',
    does: 'This front sends the upstream no new clients until it is undrained. Clients with its sticky cookie may stay for `boundMs`.',
    answers: answer<UpstreamInfo>(),
    body: '{"url":"http://10.0.0.1:8080","boundMs":600000}',
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_UPSTREAM_UNKNOWN'],
    // Its function checks them, after it has refused the request at a node.
    params: ({ body: { url, boundMs = 0 } }) => ({ url, boundMs }),
  }),
  undrainUpstream: operation({
    http: 'POST /api/upstreams/undrain',
    place: 'member',
    does: 'Returns a drained upstream to service.',
    answers: answer<UpstreamInfo>(),
    body: '{"url":"http://10.0.0.1:8080"}',
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_UPSTREAM_UNKNOWN'],
    params: ({ body: { url } }) => ({ url }),
  }),
  drain: operation({
    http: 'POST /api/nodes/{id}/drain',
    place: 'named-node',
    does: 'Moves all workers off a node, and places no new ones there. Responds when its running responses have ended, too. With `"forRestart":true`, the next `aries restart` ends the drain.',
    params: ({ body }): { forRestart?: true } =>
      body['forRestart'] === true ? { forRestart: true } : {},
    answers: answer<DrainReport>(),
    errors: onNode,
    timeoutMs: 600_000,
    awaitsResponses: true,
  }),
  responses: operation({
    http: 'GET /api/responses',
    place: 'all-nodes',
    does: 'Counts for each node the responses that deploys, moves and stops have cut, and those that old processes still finish. `aborted` has the turns and host processes that rollbacks, undos and forced pushes have ended.',
    answers: answer<readonly ResponsesInfo[]>(),
    errors: [],
  }),
  deadline: operation({
    http: 'POST /api/nodes/{id}/deadline',
    place: 'named-node',
    does: 'Carries out `--finish-timeout`: the waits for running work on this node end in `leftMs`. That holds for the waits that run now, and for those that begin in the next 10 s. Repeat the request with the same `command` to extend those 10 s, and add `"isOver":true` to end them. With `"worker":"chat/anna"`, only that worker is affected.',
    answers: answer<Empty>(),
    body: '{"command":"any-unique-text","leftMs":30000}',
    errors: onNode,
    params: ({ body }) => deadlineOrder(body),
  }),
  frontDeadline: operation({
    http: 'POST /api/fronts/{id}/deadline',
    place: 'member',
    does: 'Sets the same deadline for the waits of this front and of its replaced processes. Available only on the admin port of that front.',
    answers: answer<Empty>(),
    body: '{"command":"any-unique-text","leftMs":30000}',
    errors: ['ARIES_E_BAD_REQUEST'],
    params: ({ body }) => deadlineOrder(body),
  }),
  forceDrain: operation({
    http: 'POST /api/nodes/{id}/force-drain',
    place: 'member',
    does: 'Other nodes take over its workers, as in a failover. Responds when they have them.',
    answers: answer<ForcedDrainReport>(
      'Whether the node has confirmed the drain, and the workers that no other node takes, with the reason.',
    ),
    errors: [...onNode, 'ARIES_E_MOVE_REFUSED', 'ARIES_E_NO_TARGET', 'ARIES_E_STORE'],
  }),
  deploy: operation({
    http: 'POST /api/nodes/{id}/deploy',
    place: 'named-node',
    does: 'Deploys the code that is on the disk of this node alone, without a trial. Responds when the new code is accepted or undone. With `"skipsWait":true`, the `pace` of `/trial` is `prompt`; with `"isUrgent":true`, it is `urgent`. `isForced` is as there.',
    answers: answer<DeployReport>(
      'The number of workers moved to the new process, and the reason if the deploy stopped.',
    ),
    body: '{"generation":2}',
    errors: onNode,
    params: ({ body: { generation = 0, isUrgent, isForced, skipsWait } }) => ({
      generation: wholeNumberOf(generation, 'generation must be a whole number: {"generation":2}'),
      ...(isUrgent === true && { isUrgent }),
      ...(isForced === true && { isForced }),
      ...(skipsWait === true && { skipsWait }),
    }),
    // A new version of a class is tried on all its stored states.
    timeoutMs: 6 * 3_600_000,
    awaitsResponses: true,
  }),
  forcedeploy: operation({
    http: 'POST /api/nodes/{id}/force-deploy',
    place: 'named-node',
    does: 'Makes the rollback or undo that runs on the node abort each turn that has run for 5 s, as `--force` does. Responds at once.',
    answers: answer<Empty>(),
    errors: onNode,
  }),
  starttrial: operation({
    http: 'POST /api/nodes/{id}/trial',
    place: 'named-node',
    does: 'Starts a deploy of the code on disk, on this node and the nodes listed in `nodes`, with a trial of `durationMs`. Responds at once. With `"durationMs":0`, there is no trial, and `pace` says how much the deploy waits for the running code. `patient`, the default: moves wait for running responses. `prompt`: they do not. `urgent`: the turns of a class that hangs are aborted, too, and an old host process that is blocked or does not let its workers go is ended. With `"isForced":true`, a node that fails or lags is left behind, and in an urgent deploy all running turns get 5 s. With `"goesBack":true`, tasks get the code before workers.',
    answers: answer<TrialInfo>('The deploy. `/api/trials` shows how it goes on.'),
    body: '{"nodes":["n1","n2"],"durationMs":60000}',
    errors: [...onNode, 'ARIES_E_TRIAL_RUNS'],
    params: ({
      body: { nodes, durationMs, generation = 0, pace = 'patient', isForced, goesBack, release },
      knownNode,
    }): Plan => ({
      nodes: Array.isArray(nodes)
        ? nodes.map((id) => knownNode(String(id)))
        : refuse('nodes must be a list: {"nodes":["n1","n2"]}'),
      durationMs: wholeNumberOf(
        durationMs,
        `durationMs must be a whole number up to ${TRIAL_MS_MAX}`,
        TRIAL_MS_MAX,
      ),
      pace:
        PACES.find((each) => each === pace && (durationMs === 0 || each === 'patient')) ??
        refuse(`pace must be one of ${PACES.join(', ')}, and patient with a trial`),
      ...(isForced === true &&
        (durationMs === 0 ? { isForced } : refuse('isForced needs "durationMs":0'))),
      ...(typeof release === 'string' && { release }),
      ...(goesBack === true &&
        (durationMs === 0 ? { goesBack } : refuse('goesBack needs "durationMs":0'))),
      generation: wholeNumberOf(generation, 'generation must be a whole number: {"generation":2}'),
    }),
  }),
  trials: operation({
    http: 'GET /api/trials',
    place: 'all-nodes',
    does: 'Lists the running and recent deploys, with and without a trial.',
    answers: answer<readonly TrialInfo[]>(
      'The counts of turns, and the result. When `isOver` is true, `stage` is `accepted` or `undone`.',
    ),
    errors: [],
    narrow: newestOfEach,
    isPrivate: true,
  }),
  canceltrial: operation({
    http: 'POST /api/trials/cancel',
    place: 'all-nodes',
    does: 'Undoes the running deploy or trial. Responds at once.',
    answers: answer<readonly TrialInfo[]>('The trial, or an empty list if none runs.'),
    errors: [],
    narrow: newestOfEach,
  }),
  releaseStep: operation({
    http: 'POST /api/releases/{id}',
    place: 'member',
    does: 'Carries out a step of `aries push`, `aries rollback` or `aries releases` at this member. This endpoint is internal, and may change. It always needs the cluster key, and requests from other machines need TLS.',
    answers: answer<Record<string, unknown>>('The result of the step.'),
    body: 'the input of the step, as `application/x-aries-release`',
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_RELEASE_REFUSED', 'ARIES_E_PUSH_RUNS'],
    upload: 'application/x-aries-release',
  }),
  checkRestart: operation({
    http: 'POST /api/nodes/{id}/check',
    place: 'named-node',
    timeoutMs: RESTART_CHECK_MS,
    does: 'Lets the installed version of Aries check the configuration of a node.',
    answers: answer<Empty>('Succeeds if the node would start again.'),
    errors: [...onNode, 'ARIES_E_CONFIG'],
  }),
  checkFrontRestart: operation({
    http: 'POST /api/fronts/{id}/check',
    place: 'member',
    does: 'The same for this front, on its own admin port.',
    answers: answer<Empty>('Succeeds if the front would start again.'),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_CONFIG'],
  }),
  restart: operation({
    http: 'POST /api/nodes/{id}/restart',
    place: 'named-node',
    timeoutMs: RESTART_CHECK_MS,
    does: 'The node moves its workers away, shuts down gracefully and starts again. Responds before it stops.',
    answers: answer<Empty>(
      'The node is back when its `incarnation` in `/api/cluster` has increased.',
    ),
    errors: [...onNode, 'ARIES_E_CONFIG'],
  }),
  restartCommand: operation({
    http: 'POST /api/nodes/{id}/restart-command',
    place: 'named-node',
    does: 'Replaces the copies of a command on this node, with the same code. Responds when the new ones are ready.',
    answers: answer<{ readonly copies: number }>(),
    body: '{"command":"mailer"}',
    params: ({ body }) => ({ command: String(body['command']).slice(0, 100) }),
    errors: [...onNode, 'ARIES_E_NOT_REPLACED'],
    timeoutMs: 600_000,
    awaitsResponses: true,
  }),
  restartFront: operation({
    http: 'POST /api/fronts/{id}/restart',
    place: 'member',
    does: 'Replaces this front with a new process, which takes over its listening sockets. Responds when that serves. Ask this front itself.',
    answers: answer<FrontRestart>(
      'The id of the new process. It takes over the admin port shortly afterwards.',
    ),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_NOT_REPLACED'],
  }),
  countCutResponses: operation({
    http: 'POST /api/fronts/{id}/cut-responses',
    place: 'member',
    does: 'Adds to `aries_front_responses_cut_total`. A replaced process of this front, which has no admin port of its own, reports its cut responses here.',
    answers: answer<Empty>(),
    errors: ['ARIES_E_BAD_REQUEST'],
    body: '{"count":1}',
    params: ({ body: { count } }) =>
      typeof count === 'number' && Number.isSafeInteger(count) && count > 0
        ? { count }
        : refuse('`count` must be a whole number above 0'),
  }),
  reportReplaced: operation({
    http: 'POST /api/fronts/{id}/replaced',
    place: 'member',
    does: 'A replaced process of this front reports its running work here every second, for the status, the metrics and the memory limits of the front.',
    answers: answer<ReplacedOrders>(
      'The time that the process has left, and the draining upstreams.',
    ),
    errors: ['ARIES_E_BAD_REQUEST'],
    body: '{"pid":4711,"waitedMs":0,"leftMs":0,"memoryBytes":0,"totals":{},"routes":[],"targets":[],"upstreams":{},"isOver":true}',
    params: ({ body }) => replacedReport(body),
  }),
  drainFront: operation({
    http: 'POST /api/fronts/{id}/drain',
    place: 'member',
    does: 'Hands the virtual IPs of this front to others, with their connections. It takes none until it is undrained or started again. With `optional`, an address stays if its move would cut slow responses. With `forRestart`, the next `aries restart` ends the drain. Ask this front itself.',
    answers: answer<FrontDrainReport>(
      'For each address, its new holder, and how many connections of each kind moved or ended. If an address has a `failure`, the front stays in use.',
    ),
    errors: ['ARIES_E_BAD_REQUEST'],
    body: '{"optional":false}',
    params: ({ body }) => ({
      optional: body['optional'] === true,
      forRestart: body['forRestart'] === true,
    }),
  }),
  forceDrainFront: operation({
    http: 'POST /api/fronts/{id}/force-drain',
    place: 'member',
    does: 'Other fronts take over its virtual IPs, as in a failover, and its connections are reset. Ask one of the others.',
    answers: answer<ForcedFrontDrainReport>(
      'For each address its new holder or a `failure`, and whether the front has confirmed its drain.',
    ),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_MOVE_REFUSED'],
  }),
  undrainFront: operation({
    http: 'POST /api/fronts/{id}/undrain',
    place: 'member',
    does: 'Lets a drained or sick front take virtual IPs again. Ask this front itself.',
    answers: answer<Empty>(),
    errors: ['ARIES_E_BAD_REQUEST', 'ARIES_E_MOVE_REFUSED'],
  }),
  undrain: operation({
    http: 'POST /api/nodes/{id}/undrain',
    place: 'named-node',
    does: 'Returns a drained, cordoned or sick node to service.',
    answers: answer<Empty>(),
    errors: onNode,
  }),
  cordon: operation({
    http: 'POST /api/nodes/{id}/cordon',
    place: 'named-node',
    does: 'Places no new workers on a node. Its workers stay.',
    answers: answer<Empty>(),
    errors: onNode,
    command: {
      summary: 'place nothing new on a node; its workers stay',
      example: 'aries cordon n2',
      text: (_, { id }) =>
        `${id} gets nothing new: no new workers or requests are placed there; \`aries undrain ${id}\` puts it back into use`,
    },
  }),
}

type Rows = typeof OPERATIONS

export type OperationName = keyof Rows

export const OPERATION_ROWS = Object.entries(OPERATIONS) as readonly [OperationName, Operation][]

/** The names of the operations whose rows have these values: `Named<{ place: 'owner' }>`. */
export type Named<Values> = {
  [N in OperationName]: Rows[N] extends Values ? N : never
}[OperationName]

export type PathParamsOf<N extends OperationName> = PathParams<Rows[N]['http']>
export type ParamsOf<N extends OperationName> = PathParamsOf<N> &
  ReturnType<NonNullable<Rows[N]['params']>>
export type ResultOf<N extends OperationName> = NonNullable<Rows[N]['answers']['type']>

/** The parameters of an operation, as a client gives them. Those that are undefined are not sent. */
export type Given<N extends OperationName> = PathParamsOf<N> & {
  readonly [K in keyof ParamsOf<N>]?:
    | (N extends Named<{ http: `GET ${string}` }> ? string | number | boolean : ParamsOf<N>[K])
    | undefined
}

/** What a command needs of a client of the admin API. */
export interface AdminCalls {
  call<N extends OperationName>(
    name: N,
    ...[params]: object extends PathParamsOf<N> ? [params?: Given<N>] : [params: Given<N>]
  ): Promise<ResultOf<N>>
}

export type NodeOperation = Named<{ place: Exclude<Place, 'member'> }>

/** All calls that a node answers on its data port. A named node is not told its own id. */
export type NodeCalls = Rpc & {
  [N in NodeOperation]: {
    params: Rows[N]['place'] extends 'named-node' ? Omit<ParamsOf<N>, 'id'> : ParamsOf<N>
    result: ResultOf<N>
  }
}

/** An operation that a host runs as a turn. Of its parameters, the node has checked only the worker. */
export type CommandCall = Named<{ place: 'turn' }>
export type CommandParams = WorkerId & Readonly<Record<string, unknown>>
