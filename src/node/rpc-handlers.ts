/** What a node answers on its data port: questions for owners, the calls of `Rpc`, and operations. */
import type { WorkerId } from '../base/identity.ts'
import { JOBS_LIMIT_MAX, jobId } from '../wire/job.ts'
import type { Rpc } from '../wire/rpc.ts'
import { commandSpec } from '../wire/runs.ts'
import type { CopyRequests } from './copy-requests.ts'
import {
  type CallDeps,
  operationHandlers,
  releasedInfo,
  workerId,
  workerInfo,
} from './operations.ts'
import { noTarget } from './ownership/search.ts'
import type { NodeParts } from './parts.ts'
import type { OwnerAnswers, RpcHandlers } from './rpc-server.ts'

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

export function rpcHandlers(deps: CallDeps, copyRequests: CopyRequests): RpcHandlers {
  return {
    ...operationHandlers(deps),
    ping: async () => deps.outage.report,
    forcedrain: async ({ node }) => deps.forcedDrain.run(String(node)),
    revoked: async () => {
      deps.node.setFlags({ draining: true })
      void deps.lease.confirm()
      return {}
    },
    join: async (params) => {
      // Needs the schema of the map, which most nodes never use.
      const { welcome } = await import('./welcome.ts')
      return welcome(deps, deps.config().map, params)
    },
    recall: async (params) => recall(deps, workerId(params), params.released === true),
    keep: async (params) => {
      deps.releases.keep(workerId(params))
      return {}
    },
    copies: (question) => {
      copyRequests.add(question)
      return deps.copies.answer(question)
    },
    hanging: async () => deps.deploy.evidence,
    sharedtasks: ({ fingerprint }) => deps.sharedTasks.of(deps.children.pools.current, fingerprint),
    printed: async (params) => deps.printed.find(params),
    frontnotes: async ({ known }) => {
      const { changedNotes } = await import('../wire/front-notes.ts')
      await deps.storeCheck?.confirm()
      return { changed: await changedNotes(deps.store, known) }
    },
    frontnote: async (params) => {
      const { changeNote } = await import('../wire/front-notes.ts')
      await deps.storeCheck?.confirm()
      return { written: await changeNote(deps.store, params) }
    },
    untaken: async (params) => {
      const why = await deps.placer.untaken(workerId(params))
      return why === undefined ? {} : { why }
    },
    applicationload: async (params) => deps.applications.loadOf(workerId(params)),
    forget: async (params) => {
      await deps.recovery.forget(workerId(params), Number(params.epoch))
      return {}
    },
    berth: async (params) => {
      const id = workerId(params)
      // A worker that is not isolated needs a process of its own only in quarantine.
      if (params.shared !== true && !deps.children.hosts.isIsolated(id))
        deps.children.hosts.quarantine.hold(id)
      const newer = params.isAhead === true ? await deps.newerCode.hostFor(id) : undefined
      const host = newer ?? (await deps.children.hosts.hostFor(id))
      if (!host)
        throw noTarget(
          `${deps.node.id} has no host process now, so it cannot run workers; try again`,
        )
      return { port: host.port }
    },
    jobhint: async ({ id }) => ({ started: await deps.jobs.hint(jobId(id)) }),
    startrun: async (order) => {
      const wanted =
        'schedule' in order
          ? { schedule: String(order.schedule) }
          : { command: commandSpec(order.command) }
      await deps.commandRuns.start({ ...wanted, id: jobId(order.id) })
      return {}
    },
    jobs: async ({ past, limit }) => {
      const most = Number.isInteger(limit) && limit > 0 ? limit : JOBS_LIMIT_MAX
      return deps.jobs.list(past === true, Math.min(most, JOBS_LIMIT_MAX))
    },
    trialround: async (order) => {
      const report = deps.runs.follow(order)
      return report ? { report } : {}
    },
    jobusage: async () => deps.jobs.usages,
    status: async () => deps.node.status(),
  }
}

async function recall(
  deps: CallDeps,
  id: WorkerId,
  asksStore: boolean,
): Promise<Rpc['recall']['result']> {
  const released =
    asksStore && deps.lease.trouble === undefined ? await releasedInfo(deps, id) : undefined
  const entry = deps.open.get(id)
  const info = entry ? workerInfo(deps, entry) : released
  return { ...deps.placer.recall(id), ...(info && { info }) }
}
