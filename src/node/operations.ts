/** The functions of the `OPERATIONS` that run at a node, and their way to the owner of a worker. */
import {
  type CommandCall,
  type CommandParams,
  type NodeCalls,
  type NodeOperation,
  OPERATION_ROWS,
  OPERATIONS,
} from '../admin/operations.ts'
import { deadlineOrder } from '../admin/queries.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { formatWorkerId, isClassName, isWorkerKey, type WorkerId } from '../base/identity.ts'
import type { Config } from '../config/schema.ts'
import { isReleased, wasReleasedBy } from '../store/released.ts'
import type { Store } from '../store/store.ts'
import { jobId, jobSpec, signalOf } from '../wire/job.ts'
import {
  COMPARE,
  CONTAINS_MAX,
  type Figures,
  firstOf,
  isAfter,
  WORKERS_LIMIT_MAX,
  type WorkerInfo,
  type WorkersQuery,
} from '../wire/rpc.ts'
import { commandSpec } from '../wire/runs.ts'
import type { NodeControl } from './init.ts'
import { notOwner } from './ownership/search.ts'
import type { NodeParts } from './parts.ts'
import type { OpenEntry } from './processes/open-workers.ts'
import type { RpcHandlers } from './rpc-server.ts'

/** How often a command follows a worker that moves away or is released meanwhile. */
const FOLLOW_TRIES_MAX = 5

export type CallDeps = NodeParts & {
  readonly node: NodeControl
  readonly store: Store
  readonly config: () => Config
  readonly restart: () => Promise<void>
  readonly checkRestart: () => Promise<void>
}

type NodeFunctions = {
  readonly [N in Exclude<NodeOperation, CommandCall>]: (
    deps: CallDeps,
    params: NodeCalls[N]['params'],
  ) => Promise<NodeCalls[N]['result']>
}

/** The parameters come from another member, which may run another release. */
const FUNCTIONS: NodeFunctions = {
  workers: async (deps, query) => openWorkers(deps, query),
  // The code that decodes states is loaded when it is first needed.
  state: async ({ store }, params) =>
    (await import('./stored.ts')).storedState(store, workerId(params), params),
  stored: async ({ store }, query) => (await import('./stored.ts')).storedWorkers(store, query),
  schedules: async ({ store, config, commandRuns }) => {
    const ofWorkers = await (await import('./stored.ts')).storedSchedules(store, config().classes)
    const all = [...ofWorkers, ...(await commandRuns.scheduler.list())]
    return all.sort((a, b) => (a.name < b.name ? -1 : 1))
  },
  runschedule: async ({ commandRuns }, { name }) => commandRuns.submit({ schedule: String(name) }),
  runcommand: async ({ commandRuns }, spec) => commandRuns.submit({ command: commandSpec(spec) }),
  move: async ({ placer, mover, peers, open, waits, node }, params) => {
    const [id, to] = [workerId(params), String(params.to)]
    // A target that takes no workers is reported at once.
    const wait = waits.begin(() => to !== node.id && placer.exclusion(to) === undefined)
    await wait.untilFree(id)
    await placer.prepare(id)
    // The move reports any trouble with the target.
    if (placer.exclusion(to) === undefined) await peers.call(to, 'keep', id).catch(() => undefined)
    if (!open.has(id)) throw notOwner(id, undefined)
    return mover.move(id, to, placer.decided(id, to, 'operator'), { wait })
  },
  jobsubmit: async ({ jobs }, spec) => jobs.submit(jobSpec(spec)),
  job: async ({ jobs }, { id }) => jobs.info(jobId(id)),
  jobkill: async ({ jobs }, { id, signal }) =>
    jobs.kill(jobId(id), signal === undefined ? undefined : signalOf(signal)),
  drain: async ({ node }, { forRestart }) => node.drain(forRestart === true),
  deadline: async ({ finishTime, children }, params) => {
    const order = deadlineOrder(params)
    finishTime.order(order)
    children.hosts.tellAll('deadline', order)
    return {}
  },
  responses: async ({ node, runningWork, oldProcesses, copies, slowTurns, config }) => [
    {
      node: node.id,
      finishing: (await runningWork.countOld()) + copies.finishing.responses,
      cut: runningWork.cut,
      aborted: slowTurns.aborted,
      finishTimeoutMs: config().finishTimeoutMs,
      ...(oldProcesses.leftMs !== undefined && { leftMs: oldProcesses.leftMs }),
    },
  ],
  deploy: async ({ runs }, { generation, isUrgent, isForced, skipsWait }) => {
    if (!Number.isSafeInteger(generation))
      throw new AriesError(
        'ARIES_E_BAD_REQUEST',
        'in a request to deploy, the field generation must be an integer',
      )
    const pace = isUrgent ? 'urgent' : skipsWait ? 'prompt' : 'patient'
    return runs.deploy({ generation, pace, isForced: isForced === true })
  },
  forcedeploy: async ({ runs }) => {
    runs.force()
    return {}
  },
  // A running member of 0.9.0 passes no `pace` on.
  starttrial: async ({ runs }, { pace = 'patient', ...plan }) => runs.start({ ...plan, pace }),
  trials: async ({ runs }) => runs.infos,
  canceltrial: async ({ runs }) => runs.cancel(),
  checkRestart: async ({ checkRestart }) => {
    await checkRestart()
    return {}
  },
  restart: async ({ restart }) => {
    await restart()
    return {}
  },
  restartCommand: async ({ copies }, { command }) => ({ copies: await copies.restart(command) }),
  undrain: async ({ node }) => {
    node.setFlags({ draining: false, cordoned: false })
    return {}
  },
  cordon: async ({ node }) => {
    node.setFlags({ cordoned: true })
    return {}
  },
}

export function operationHandlers(deps: CallDeps): Pick<RpcHandlers, NodeOperation> {
  const handlers = OPERATION_ROWS.filter(([, { place }]) => place !== 'member').map(([name]) => [
    name,
    (params: CommandParams) => run(deps, name as NodeOperation, params),
  ])
  return Object.fromEntries(handlers)
}

/** Runs an operation here, or passes it on to the owner of its worker. */
async function run(
  deps: CallDeps,
  name: NodeOperation,
  params: CommandParams,
  triesLeft = FOLLOW_TRIES_MAX,
): Promise<unknown> {
  const { place, timeoutMs, awaitsResponses } = OPERATIONS[name]
  const runHere = FUNCTIONS[name as keyof NodeFunctions]
  if (place !== 'owner' && place !== 'turn') return runHere(deps, params as never)
  const id = workerId(params)
  const owner = await ownerOf(deps, id)
  if (owner !== deps.node.id) {
    const waitMs = awaitsResponses ? deps.finishTime.longestMs : 0
    return deps.peers.call(owner, name, params, { timeoutMs: timeoutMs && timeoutMs + waitMs })
  }
  try {
    if (place === 'owner') return await runHere(deps, params as never)
    const entry = deps.open.get(id)
    if (!entry) throw notOwner(id, undefined)
    await entry.host.call('command', { name: name as CommandCall, params })
    return {}
  } catch (error) {
    if (toAriesError(error).code !== 'ARIES_E_NOT_OWNER' || triesLeft <= 1) throw error
    return run(deps, name, params, triesLeft - 1)
  }
}

/** Returns the node that owns the worker, after that node has opened it. */
async function ownerOf(deps: CallDeps, id: WorkerId): Promise<string> {
  if (deps.open.has(id)) return deps.node.id
  if (!deps.config().classes.has(id.class)) {
    const known = [...deps.config().classes.keys()].join(', ')
    throw new AriesError(
      'ARIES_E_CLASS_UNKNOWN',
      `no route declares the worker class "${id.class}"; known classes: ${known}`,
    )
  }
  const record = await deps.store.owner(id)
  if (!record) {
    throw new AriesError(
      'ARIES_E_WORKER_UNKNOWN',
      `there is no worker ${formatWorkerId(id)}; its first request creates it`,
    )
  }
  const { ownership } = deps
  return (await (isReleased(record) ? ownership.wake(id, true) : ownership.resolve(id))).node
}

/** Validates the worker name that a peer sent, which may be anything. */
export function workerId(params: WorkerId): WorkerId {
  const { class: className, key } = params as { class: unknown; key: unknown }
  if (typeof className === 'string' && isClassName(className)) {
    if (typeof key === 'string' && isWorkerKey(key)) return { class: className, key }
  }
  throw new AriesError(
    'ARIES_E_BAD_REQUEST',
    'the request names no worker: a worker needs a valid class and key',
  )
}

function openWorkers(deps: CallDeps, query: WorkersQuery): WorkerInfo[] {
  const { order, limit, after, contains } = query
  if (!Object.hasOwn(COMPARE, order) || !(limit > 0 && limit <= WORKERS_LIMIT_MAX)) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      `a query for workers needs an \`order\` (${Object.keys(COMPARE).join(', ')}), and a \`limit\` from 1 to ${WORKERS_LIMIT_MAX}`,
    )
  }
  if (contains !== undefined && !(String(contains).length <= CONTAINS_MAX)) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      `the parameter \`contains\` is limited to ${CONTAINS_MAX} characters`,
    )
  }
  const part = contains === undefined ? '' : String(contains).toLowerCase()
  const first = firstOf(
    matching(deps, after && workerId(after), part, order),
    limit,
    COMPARE[order],
  )
  return first.map((id) => workerInfo(deps, deps.open.get(id)!))
}

/** An open page asks each second, so nothing is copied for the workers that it does not show. */
function* matching(
  deps: CallDeps,
  after: WorkerId | undefined,
  part: string,
  order: WorkersQuery['order'],
): Iterable<Figures> {
  for (const [name, { id, host }] of deps.open.byName) {
    if (part !== '' && !isFound(id, part)) continue
    // The age in a report is that at its time.
    const known = order === 'age' ? host.workers.get(name) : host.workers.reported(name)
    const figures = known ?? { ...JUST_OPENED, ...id }
    if (!after || isAfter(figures, after)) yield figures
  }
}

/** The page shows a key as it is written, and commands show it percent-encoded. */
function isFound(id: WorkerId, part: string): boolean {
  return [`${id.class}/${id.key}`, formatWorkerId(id)].some((name) =>
    name.toLowerCase().includes(part),
  )
}

/** Figures of a worker that its host has not reported yet: it was opened in the last second. */
const JUST_OPENED = {
  seq: 0,
  stateBytes: 0,
  memoryBytes: 0,
  sections: 0,
  requestsPerSecond: 0,
  cpuShare: 0,
  ioBytesPerSecond: 0,
  ageMs: 0,
  sessions: 0,
  queued: 0,
  asleep: false,
}

/** The figures of a worker that this node has released. */
export async function releasedInfo(
  { store, node, children }: CallDeps,
  id: WorkerId,
): Promise<WorkerInfo | undefined> {
  const [record] = await store.workers({ class: id.class, prefix: id.key, limit: 1, details: true })
  if (record?.id.key !== id.key || !wasReleasedBy(record, node.id)) return undefined
  const { epoch, seq, details } = record
  const stored = { ...id, epoch, seq, stateBytes: details?.stateBytes ?? 0 }
  const { generation } = children.hosts
  return { ...JUST_OPENED, ...stored, node: node.id, generation, asleep: true, released: true }
}

export function workerInfo(deps: CallDeps, { id, epoch, host }: OpenEntry): WorkerInfo {
  const figures = host.workers.get(formatWorkerId(id)) ?? JUST_OPENED
  const { generation } = host
  const held = host.onlyWorker &&
    deps.children.hosts.quarantine.has(id) && { quarantined: true as const }
  return {
    ...figures,
    class: id.class,
    key: id.key,
    epoch,
    node: deps.node.id,
    generation,
    ...(deps.children.hosts.max > 1 && { host: host.id }),
    ...held,
  }
}
