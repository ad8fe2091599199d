import { AriesError, toAriesError } from '../base/errors.ts'
import { formatWorkerId, isClassName, isWorkerKey, type WorkerId } from '../base/identity.ts'
import type { Config } from '../config/schema.ts'
import type { Store } from '../store/store.ts'
import { JOBS_LIMIT_MAX, jobId, jobSpec, signalOf } from '../wire/job.ts'
import {
  COMPARE,
  CONTAINS_MAX,
  type CommandCall,
  type CommandParams,
  firstOf,
  isAfter,
  type MoveReport,
  type Rpc,
  WORKERS_LIMIT_MAX,
  type WorkerInfo,
  type WorkersQuery,
} from '../wire/rpc.ts'
import { WORKER_COMMANDS } from '../wire/worker-commands.ts'
import type { NodeControl } from './init.ts'
import type { Jobs } from './jobs/jobs.ts'
import { noTarget, notOwner } from './ownership/search.ts'
import type { NodeParts } from './parts.ts'
import type { OpenEntry } from './processes/open-workers.ts'
import type { OwnerAnswers, RpcHandlers } from './rpc-server.ts'

type JobCall = 'jobsubmit' | 'jobhint' | 'jobs' | 'job' | 'jobusage' | 'jobkill'

/** The job calls on a node's data port. */
function jobHandlers(jobs: Jobs): {
  readonly [N in JobCall]: (params: Rpc[N]['params']) => Promise<Rpc[N]['result']>
} {
  return {
    jobsubmit: async (params) => jobs.submit(jobSpec(params)),
    jobhint: async ({ id }) => ({ started: await jobs.hint(jobId(id)) }),
    jobs: async ({ past, limit }) => {
      const most = Number.isInteger(limit) && limit > 0 ? limit : JOBS_LIMIT_MAX
      return jobs.list(past === true, Math.min(most, JOBS_LIMIT_MAX))
    },
    job: async ({ id }) => jobs.info(jobId(id)),
    jobusage: async () => jobs.usages,
    jobkill: async ({ id, signal }) =>
      jobs.kill(jobId(id), signal === undefined ? undefined : signalOf(signal)),
  }
}

/** Longer than any move takes. */
const MOVE_TIMEOUT_MS = 80_000
/** How often an operator's command follows a worker that moves away meanwhile. */
const FOLLOW_TRIES_MAX = 5

type RpcDeps = NodeParts & {
  readonly node: NodeControl
  readonly store: Store
  readonly config: () => Config
  readonly restart: () => Promise<void>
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

/** Answers questions for the owner of a worker, and requests to open one here. */
export function ownerAnswers({ ownership, admission }: NodeParts): OwnerAnswers {
  return async (question) => {
    // Also if the worker is open here: it is being closed, and the caller must ask again.
    if (admission.stopping) throw noTarget('the node is stopping')
    const id = workerId(question)
    const { suspect, open } = question
    if (open) return ownership.activate(id, open)
    return ownership.resolve(id, suspect)
  }
}

/** The calls that a node answers on its data port. `src/wire/rpc.ts` documents each of them. */
export function rpcHandlers(deps: RpcDeps): RpcHandlers {
  return {
    ...jobHandlers(deps.jobs),
    ...commandHandlers(deps),
    ping: async () => ({ incarnation: deps.lease.incarnation }),
    join: async (params) => {
      // Needs the schema of the map, which most nodes never use.
      const { welcome } = await import('./welcome.ts')
      return welcome(deps, deps.config().map, params)
    },
    workers: async (params) => openWorkers(deps, params),
    recall: async (params) => recall(deps, workerId(params)),
    // The code that decodes states is loaded when it is first needed.
    stored: async (params) => (await import('./stored.ts')).storedWorkers(deps.store, params),
    state: async (params) => {
      const { storedState } = await import('./stored.ts')
      return storedState(deps.store, workerId(params), params)
    },
    schedules: async () =>
      (await import('./stored.ts')).storedSchedules(deps.store, deps.config().classes),
    printed: async (params) => deps.printed.find(params),
    frontnotes: async ({ known }) => {
      const { changedNotes } = await import('../wire/front-notes.ts')
      return { changed: await changedNotes(deps.store, known) }
    },
    frontnote: async (params) => {
      const { changeNote } = await import('../wire/front-notes.ts')
      return { written: await changeNote(deps.store, params) }
    },
    untaken: async (params) => {
      const why = await deps.placer.untaken(workerId(params))
      return why === undefined ? {} : { why }
    },
    move: async (params) => move(deps, workerId(params), String(params.to)),
    forget: async (params) => {
      await deps.recovery.forget(workerId(params), Number(params.epoch))
      return {}
    },
    berth: async (params) => {
      const id = workerId(params)
      // A worker that is not isolated needs a process of its own only in quarantine.
      if (params.shared !== true && !deps.children.hosts.isIsolated(id))
        deps.children.hosts.quarantine.hold(id)
      const host = await deps.children.hosts.hostFor(id)
      if (!host) throw noTarget(`${deps.node.id} has no host process now`)
      return { port: host.port }
    },
    drain: async () => deps.node.drain(),
    deploy: async ({ generation }) => {
      if (!Number.isSafeInteger(generation)) {
        throw new AriesError('ARIES_E_BAD_REQUEST', 'generation must be an integer')
      }
      return deps.node.deploy(generation)
    },
    restart: async () => {
      await deps.restart()
      return {}
    },
    undrain: async () => {
      deps.node.setFlags({ draining: false, cordoned: false })
      return {}
    },
    cordon: async () => {
      deps.node.setFlags({ cordoned: true })
      return {}
    },
    status: async () => deps.node.status(),
  }
}

function openWorkers(deps: RpcDeps, query: WorkersQuery): WorkerInfo[] {
  const { order, limit, after, contains } = query
  if (!Object.hasOwn(COMPARE, order) || !(limit > 0 && limit <= WORKERS_LIMIT_MAX)) {
    throw new AriesError('ARIES_E_BAD_REQUEST', 'order and limit are required')
  }
  if (contains !== undefined && !(String(contains).length <= CONTAINS_MAX)) {
    throw new AriesError('ARIES_E_BAD_REQUEST', `contains is limited to ${CONTAINS_MAX} characters`)
  }
  const part = contains === undefined ? '' : String(contains).toLowerCase()
  return firstOf(matching(deps, after && workerId(after), part), limit, COMPARE[order])
}

function* matching(deps: RpcDeps, after: WorkerId | undefined, part: string): Iterable<WorkerInfo> {
  for (const entry of deps.open.all()) {
    if (part !== '' && !formatWorkerId(entry.id).toLowerCase().includes(part)) continue
    const worker = info(deps, entry)
    if (!after || isAfter(worker, after)) yield worker
  }
}

function info(deps: RpcDeps, { id, epoch, host }: OpenEntry): WorkerInfo {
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
    ...held,
  }
}

function recall(deps: RpcDeps, id: WorkerId): Rpc['recall']['result'] {
  const entry = deps.open.get(id)
  const recalled = deps.placer.recall(id)
  if (!entry) return recalled
  const { caution } = deps.balancer
  return { ...recalled, info: info(deps, entry), ...(caution && { caution }) }
}

/** Returns the node that owns the worker, after that node has opened it. */
async function ownerOf(deps: RpcDeps, id: WorkerId): Promise<string> {
  if (deps.open.has(id)) return deps.node.id
  if (!deps.config().classes.has(id.class)) {
    const known = [...deps.config().classes.keys()].join(', ')
    throw new AriesError(
      'ARIES_E_CLASS_UNKNOWN',
      `no route declares the worker class "${id.class}"; known classes: ${known}`,
    )
  }
  if (!(await deps.store.owner(id))) {
    throw new AriesError(
      'ARIES_E_WORKER_UNKNOWN',
      `there is no worker ${formatWorkerId(id)}; its first request creates it`,
    )
  }
  return (await deps.ownership.resolve(id)).node
}

function commandHandlers(deps: RpcDeps): Pick<RpcHandlers, CommandCall> {
  const calls = Object.values(WORKER_COMMANDS).map(({ call }) => [
    call,
    (params: CommandParams) => atOwner(deps, call, params),
  ])
  return Object.fromEntries(calls)
}

/** Forwards the command to the owner, from any node, and follows a worker that moves meanwhile. */
async function atOwner(
  deps: RpcDeps,
  name: CommandCall,
  params: CommandParams,
  triesLeft = FOLLOW_TRIES_MAX,
): Promise<Record<string, never>> {
  const id = workerId(params)
  const owner = await ownerOf(deps, id)
  if (owner !== deps.node.id) return deps.peers.call(owner, name, params)
  try {
    const entry = deps.open.get(id)
    if (!entry) throw notOwner(id, undefined)
    await entry.host.command(name, params)
    return {}
  } catch (error) {
    if (toAriesError(error).code !== 'ARIES_E_NOT_OWNER' || triesLeft <= 1) throw error
    return atOwner(deps, name, params, triesLeft - 1)
  }
}

/** Any node accepts the call and forwards it to the owner. */
async function move(deps: RpcDeps, id: WorkerId, to: string): Promise<MoveReport> {
  const owner = await ownerOf(deps, id)
  if (owner !== deps.node.id) {
    return deps.peers.call(owner, 'move', { ...id, to }, { timeoutMs: MOVE_TIMEOUT_MS })
  }
  await deps.placer.prepare(id)
  return deps.mover.move(id, to, deps.placer.decided(id, to, 'operator'))
}

/** Validates the worker name that a peer sent, which may be anything. */
function workerId(params: WorkerId): WorkerId {
  const { class: className, key } = params as { class: unknown; key: unknown }
  if (typeof className === 'string' && isClassName(className)) {
    if (typeof key === 'string' && isWorkerKey(key)) return { class: className, key }
  }
  throw new AriesError('ARIES_E_BAD_REQUEST', 'a worker needs a valid class and key')
}
