import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type AddressMove, addressMoveText } from '../admin/address-info.ts'
import type { ClusterInfo, ClusterMember } from '../admin/api.ts'
import { replacedText } from '../admin/finishing-text.ts'
import { byRoleAndId, count, harmless, milliseconds } from '../admin/text.ts'
import { delayText, waitText } from '../admin/waits.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { VERSION } from '../base/version.ts'
import { isTunnelled } from '../wire/admin-connector.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { type AdminClient, changing, withMember } from './admin/client.ts'
import { localKeys, localOrMemberKeys } from './admin/cluster-keys.ts'
import { withDeadline } from './admin/deadline.ts'
import { nodesInOrder } from './admin/node-order.ts'
import { watchResponses } from './admin/running-work.ts'
import { drainFront, sharingFronts, undrainFront } from './front-commands.ts'
import { releasesCode } from './members/releases.ts'
import { downText, drainNode, undoDrain } from './node-commands.ts'
import { restartCommand } from './restart-command.ts'
import type { FinishOptions } from './terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson, remark } from './terminal/output.ts'
import { withProgress } from './terminal/progress.ts'
import { runCancellable } from './terminal/signals.ts'

const FRONT_POLL_MS = 50
/** From the start of the new process until it has the admin port and is ready. */
const FRONT_TIMEOUT_MS = 30_000
const NODE_POLL_MS = 100
/** From the restart request until the node is ready again. It may load its modules for half of this time. */
const NODE_TIMEOUT_MS = 120_000
const COPIES_ARE_STARTING = 'the copies of its commands are starting'

/** Resolves with the pid of the new process when it is ready. Throws `ARIES_E_NOT_REPLACED`. */
export function restartFront(front: ClusterMember): Promise<number> {
  const { id } = front
  return withMember(front, async (client) => {
    const { pid } = await withProgress(
      async () => `${id} is being replaced`,
      () => client.call('restartFront', { id }),
    )
    await untilReady(client, id, pid)
    return pid
  })
}

async function untilReady(client: AdminClient, id: string, pid: number): Promise<void> {
  const untilMs = performance.now() + FRONT_TIMEOUT_MS
  while (performance.now() < untilMs) {
    // During the handover, no process listens on the admin port for a moment.
    const statuses = await client.call('status').catch(() => [])
    const self = statuses.find((status) => status.id === id)
    if (self?.pid === pid && self.ready) {
      remarkOnReplaced(self)
      return remarkOnVersion(self)
    }
    const failure = self?.notes.find((note) => note.startsWith('the front was not replaced'))
    if (failure !== undefined) throw new AriesError('ARIES_E_NOT_REPLACED', failure)
    await sleep(FRONT_POLL_MS)
  }
  throw new AriesError(
    'ARIES_E_NOT_REPLACED',
    `the new process ${pid} serves, but was not ready after ${FRONT_TIMEOUT_MS / 1_000} s; see the log of the front`,
  )
}

function remarkOnReplaced({ id, replaced = [] }: NodeStatusInfo): void {
  const busy = replaced.filter(({ responses }) => responses > 0)
  if (busy.length > 0)
    remark(`${id} still runs ${busy.map(replacedText).join(', ')}; --finish-timeout shortens that`)
}

/** The upgrade may have missed a machine. */
function remarkOnVersion({ id, version }: NodeStatusInfo): void {
  if (version === VERSION) return
  remark(
    `${id} runs Aries ${harmless(version)}, but this command is ${VERSION}; if you meant to upgrade the member, check its installation, then stop and start it`,
  )
}

export interface RestartReport {
  /** Id of the node or front. */
  readonly node: string
  /** Workers that were moved off before the restart. 0 for a front. */
  readonly moved: number
  /** Workers that no other node can take. Their clients waited for this node. */
  readonly waited?: number
  /** A process of the node did not answer until the end of the drain, so the restart may have cut its responses. */
  readonly isBlocked?: boolean
  /** Only for a front: pid of the new process. */
  readonly pid?: number
  /** Only for a front with virtual addresses: those that it has handed over first. */
  readonly addresses?: readonly AddressMove[]
  /** Why the restart failed. Null when the member is ready again. */
  readonly failure: string | null
  readonly ms: number
}

interface RestartOptions extends FinishOptions {
  readonly dryRun?: boolean
  readonly command?: string
}

/** `aries restart [member…]`: resolves with the exit code, 1 when a member failed. */
export function restart(named: readonly string[], options: RestartOptions): Promise<number> {
  const isAddressed = (member: ClusterMember, cluster: ClusterInfo): boolean =>
    named.length > 0
      ? named.includes(member.id)
      : member.role === 'node' || sharingFronts(cluster).includes(member)
  const { command } = options
  if (command !== undefined) {
    const restarting = () => restartCommand(command, named, options).then(() => EXIT.ok)
    return withDeadline(options, { isAddressed: ({ role }) => role === 'node' }, restarting)
  }
  return runCancellable(
    'cancelled: the current node stays in use, and no other node restarts',
    (cancelSignal) =>
      withDeadline(options, { isAddressed }, () => restartAndReport(named, options, cancelSignal)),
  )
}

/** Prints each report as it arrives, or with `--json` all at the end. Resolves with the exit code. */
async function restartAndReport(
  named: readonly string[],
  options: RestartOptions,
  cancelSignal: AbortSignal,
): Promise<number> {
  ignoreClosedOutput()
  const reports = await changing(options, async (client) => {
    const done: RestartReport[] = []
    const remarkOnResponses = await watchResponses(client)
    for await (const report of restartAll(client, options, named, cancelSignal)) {
      if (!options.json) print(reportText(report))
      done.push(report)
    }
    await remarkOnResponses()
    return done
  })
  if (options.json) printJson(reports)
  return reports.some(({ failure }) => failure !== null) ? EXIT.failed : EXIT.ok
}

async function* restartAll(
  client: AdminClient,
  { admin, dryRun }: RestartOptions,
  named: readonly string[],
  cancelSignal: AbortSignal,
): AsyncGenerator<RestartReport> {
  const cluster = await client.call('cluster')
  client.follow(cluster.members)
  const fronts = frontsAmong(cluster, named)
  const sharing = sharingFronts(cluster)
  const nodes = named.filter((id) => !fronts.has(id))
  const isNodes = named.length === 0 || nodes.length > 0
  const valid = new Set(isNodes ? await nodesInOrder(client, nodes) : [])
  if (valid.size + fronts.size === 0) {
    const others = cluster.members.filter(({ role }) => role === 'front').map(({ id }) => id)
    remark(`nothing was restarted; to replace fronts, name them: aries restart ${others.join(' ')}`)
  }
  const ids = named.length === 0 ? [...valid, ...fronts.keys()] : named
  if (cluster.release === undefined) await mustStartAgain(client, ids, fronts)
  else await mustKeepWorkingDirectory(client, admin, cluster.release, valid)
  if (dryRun) return remark(`nothing speaks against a restart of ${ids.join(', ')}`)
  // A member that a broken restart has left drained could not take the workers or addresses of the others.
  const leftOver = (await leftDrained(client, cluster)).filter((id) => ids.includes(id))
  for (const id of new Set([...leftOver, ...ids])) {
    if (cancelSignal.aborted) return
    const front = fronts.get(id)
    const report = front
      ? await replaceFront(front, sharing.includes(front))
      : await new NodeRestart(client, id, cancelSignal).run()
    yield report
    if (report.failure !== null) return
  }
}

/** The members among `ids` that run 0.9.0. */
async function oldMembers(client: AdminClient, ids: readonly string[]): Promise<NodeStatusInfo[]> {
  const statuses = await client.call('status')
  return statuses.filter(({ id, release }) => ids.includes(id) && release === undefined)
}

/** Throws if the installed version would refuse the files of one of the members. */
async function mustStartAgain(
  client: AdminClient,
  ids: readonly string[],
  fronts: ReadonlyMap<string, ClusterMember>,
): Promise<void> {
  const old = await oldMembers(client, ids)
  if (old.length > 0) await (await import('./old-member-check.ts')).checkOldMembers(old)
  const refusals = ids.map(async (id) => {
    const front = fronts.get(id)
    try {
      if (front) await withMember(front, (own) => own.call('checkFrontRestart', { id }))
      else await client.call('checkRestart', { id })
      return []
    } catch (thrown) {
      // A member that gives no verdict fails later, at its turn, or is of 0.9.0.
      const { code, message } = toAriesError(thrown)
      return code === 'ARIES_E_CONFIG' ? [{ id, message }] : []
    }
  })
  const byMessage = Map.groupBy((await Promise.all(refusals)).flat(), ({ message }) => message)
  const lines = Array.from(byMessage, ([message, members]) => {
    return `${members.map(({ id }) => id).join(', ')} would not start again: ${message}`
  })
  if (lines.length > 0)
    throw new AriesError('ARIES_E_CONFIG', `nothing was restarted, because ${lines.join('\n')}`)
}

/** Throws if one of the nodes is a running 0.9.0 whose tasks or workers would get another working directory. */
async function mustKeepWorkingDirectory(
  client: AdminClient,
  admin: string,
  release: string,
  nodes: ReadonlySet<string>,
): Promise<void> {
  if (nodes.size === 0) return
  const oldNodes = (await oldMembers(client, [...nodes])).map(({ id }) => id)
  if (oldNodes.length === 0) return
  const { keys } = await localOrMemberKeys(admin, localKeys())()
  if (keys.length === 0 && !isTunnelled())
    throw new AriesError(
      'ARIES_E_UNAUTHORIZED',
      'nothing was restarted, because the upgrade from 0.9.0 needs the cluster key to check the pushed release; set ARIES_CLUSTER_KEY, or run the command as a user who can read the key',
    )
  const { checkUpgrade } = await (await releasesCode()).upgradeCheck()
  await checkUpgrade({ admin, keys }, release, oldNodes)
}

async function leftDrained(client: AdminClient, cluster: ClusterInfo): Promise<string[]> {
  const ofNodes = cluster.members.some(({ draining }) => draining) ? [client.call('status')] : []
  const ofFronts = sharingFronts(cluster)
    .filter(({ state }) => state === 'alive')
    .map((front) => withMember(front, async (own) => [(await own.call('front')).status]))
  const statuses = await Promise.all([...ofNodes, ...ofFronts].map((each) => each.catch(() => [])))
  return statuses.flat().flatMap(({ id, isDrainedForRestart }) => (isDrainedForRestart ? [id] : []))
}

function frontsAmong(cluster: ClusterInfo, named: readonly string[]): Map<string, ClusterMember> {
  const { members } = cluster
  const unknown = named.find((name) => !members.some(({ id }) => id === name))
  if (unknown !== undefined) {
    const known = members.map(({ id }) => id).sort()
    const why = `there is no member "${unknown}"; the members are ${known.join(', ')}`
    throw new AriesError('ARIES_E_NODE_UNKNOWN', why)
  }
  const fronts =
    named.length === 0
      ? sharingFronts(cluster)
          .filter(({ state }) => state === 'alive')
          .toSorted(byRoleAndId)
      : members.filter(({ id, role }) => role === 'front' && named.includes(id))
  return new Map(fronts.map((front) => [front.id, front]))
}

async function replaceFront(
  front: ClusterMember,
  sharesAddresses: boolean,
): Promise<RestartReport> {
  const beganMs = performance.now()
  const report = (rest: Pick<RestartReport, 'pid' | 'addresses' | 'failure'>): RestartReport => ({
    node: front.id,
    moved: 0,
    ms: Math.round(performance.now() - beganMs),
    ...rest,
  })
  try {
    const done = sharesAddresses ? await drainAndRestart(front) : { pid: await restartFront(front) }
    return report({ ...done, failure: null })
  } catch (error) {
    return report({ failure: toAriesError(error).message })
  }
}

/** An address that no other front can take, or that has slow responses, stays and goes to the new process. */
async function drainAndRestart(
  front: ClusterMember,
): Promise<Pick<RestartReport, 'pid' | 'addresses'>> {
  const { status } = await withMember(front, (client) => client.call('front'))
  const forRestart = !status.isDrained || status.isDrainedForRestart === true
  const { addresses } = await drainFront(front, { optional: true, forRestart })
  try {
    const failed = addresses.find(({ to, failure }) => to !== null && failure !== null)
    if (failed) throw new AriesError('ARIES_E_MOVE_ABORTED', `${failed.address}: ${failed.failure}`)
    return { pid: await restartFront(front), addresses: addresses.filter(({ to }) => to !== null) }
  } finally {
    if (forRestart) await undrainFront(front)
  }
}

function reportText(report: RestartReport): string {
  const { node, moved, waited = 0, pid, addresses = [], isBlocked, failure, ms } = report
  if (failure !== null) return `${node} was not restarted: ${harmless(failure)}`
  if (pid !== undefined) {
    const first = `${node} now runs as process ${pid} after ${milliseconds(ms)}`
    return [first, ...addresses.map(addressMoveText)].join('\n')
  }
  const left = `${count(moved, 'worker')} moved off first`
  const waitedText = `the clients of ${count(waited, 'worker')} waited, because no other node can take them`
  const how = waited === 0 ? left : moved === 0 ? waitedText : `${left}; ${waitedText}`
  const back = `${node} is back after ${milliseconds(ms)}: ${how}`
  return isBlocked
    ? `${back}\n  one of its processes did not answer, so the restart may have cut the responses of that process`
    : back
}

class NodeRestart {
  readonly #client: AdminClient
  readonly #id: string
  readonly #cancelled: AbortSignal
  #isBlocked = false
  /** Those that no other node serves. */
  #commands: readonly string[] = []

  constructor(client: AdminClient, id: string, cancelSignal: AbortSignal) {
    this.#client = client
    this.#id = id
    this.#cancelled = cancelSignal
  }

  async run(): Promise<RestartReport> {
    const id = this.#id
    const beganMs = performance.now()
    let moved = 0
    let waited = 0
    let failure: string | null = null
    try {
      const before = await this.#asOperatorLeftIt()
      if (await this.#isAlone()) {
        await this.#mustHaveNoJob()
        this.#mustNotBeCancelled()
        waited = before.workers
        this.#commands = (await this.#status())?.copies?.map(({ command }) => command) ?? []
      } else ({ moved, waited } = await this.#drain(before))
      for (const name of new Set(this.#commands)) remark(downText(name, `${id} restarts`))
      const requestedMs = performance.now()
      await this.#requestRestart(before)
      await withProgress(
        async () => {
          const status = await this.#status()
          return waitText(status) ?? delayText(status) ?? `${id} is restarting`
        },
        () => this.#waitUntilReady(before, requestedMs),
      )
    } catch (error) {
      failure = toAriesError(error).message
    }
    const ms = Math.round(performance.now() - beganMs)
    return {
      node: id,
      moved,
      ...(waited > 0 && { waited }),
      ...(this.#isBlocked && { isBlocked: true }),
      failure,
      ms,
    }
  }

  /** The drain of an earlier restart that broke off is not a wish of the operator. */
  async #asOperatorLeftIt(): Promise<ClusterMember> {
    const member = await this.#member()
    const isLeftOver = member.draining && (await this.#status())?.isDrainedForRestart
    return isLeftOver ? { ...member, draining: false } : member
  }

  /** Whether no other node accepts workers. Draining this node would then only refuse new ones. */
  async #isAlone(): Promise<boolean> {
    const { members } = await this.#client.call('cluster')
    return !members.some(
      ({ id, role, state, incarnation, draining, cordoned }) =>
        id !== this.#id &&
        role === 'node' &&
        state === 'alive' &&
        incarnation > 0 &&
        !draining &&
        !cordoned,
    )
  }

  /** Throws if a job runs on the node. Only a drain would wait for jobs or move them. A stop waits for runs itself. */
  async #mustHaveNoJob(): Promise<void> {
    const job = await this.#runningJob()
    if (job)
      throw new AriesError(
        'ARIES_E_MOVE_REFUSED',
        `${job} still runs there; wait for its end, or end it with \`aries kill\``,
      )
  }

  async #runningJob(): Promise<string | undefined> {
    try {
      const jobs = await this.#client.call('jobs')
      const job = jobs.find(
        ({ node, state, kind }) => node === this.#id && state === 'running' && !kind,
      )
      return job && `job ${job.id}`
    } catch (error) {
      if ((error as AriesError).code !== 'ARIES_E_STORE') throw error
      // The restart may be meant to reconnect the node to the store, so the node itself is asked for its jobs.
      const { processes = [], runningJobs } = (await this.#status()) ?? {}
      const mayRun = runningJobs ?? processes.filter(({ role }) => role === 'keeper').length
      return mayRun > 0 ? 'a job' : undefined
    }
  }

  #mustNotBeCancelled(): void {
    if (this.#cancelled.aborted) throw new AriesError('ARIES_E_MOVE_REFUSED', 'it was cancelled')
  }

  /** `waited`: workers that can only run here. Throws when the node must not be restarted. */
  async #drain(before: ClusterMember): Promise<{ moved: number; waited: number }> {
    const cancelSignal = before.draining ? undefined : this.#cancelled
    const report = await drainNode(
      this.#client,
      before,
      cancelSignal,
      before.draining ? undefined : true,
    ).catch((error) => this.#giveUp(before, error))
    this.#mustNotBeCancelled()
    if (report.isCancelled)
      throw new AriesError('ARIES_E_MOVE_REFUSED', 'it was put back into use during its drain')
    this.#isBlocked = report.isBlocked === true
    this.#commands = report.commands ?? []
    const stayed = report.left.find(({ isOnlyHere }) => isOnlyHere !== true)
    const [job] = report.jobs
    if (!stayed && !job) return { moved: report.moved, waited: report.left.length }
    const why = stayed ? `${stayed.worker} stayed: ${stayed.why}` : `job ${job} still runs there`
    return this.#giveUp(before, new AriesError('ARIES_E_MOVE_REFUSED', why))
  }

  /** Requests the restart. If the node refuses because its configuration is invalid, it stays in use. */
  async #requestRestart(before: ClusterMember): Promise<void> {
    const id = this.#id
    try {
      await this.#client.call('restart', { id })
    } catch (error) {
      await this.#giveUp(before, error)
    }
    // The stop would wait for the blocked process a second time.
    const order = { id, command: randomUUID(), leftMs: 0 }
    if (this.#isBlocked) await this.#client.call('deadline', order).catch(() => undefined)
  }

  /** Undoes the drain and throws `error`. A node that was drained before the command stays drained. */
  async #giveUp(before: ClusterMember, error: unknown): Promise<never> {
    if (before.draining) throw error
    await undoDrain(this.#client, before).catch(() => {
      const { code, message } = toAriesError(error)
      const todo = `if it is still drained, \`aries undrain ${this.#id}\` puts it back into use`
      throw new AriesError(code, `${message}; ${todo}`)
    })
    throw error
  }

  /** Resolves when the node is back and ready. Drains or cordons it again if an operator had done so before. */
  async #waitUntilReady(before: ClusterMember, requestedMs: number): Promise<void> {
    const id = this.#id
    let untilMs = performance.now() + NODE_TIMEOUT_MS
    while (performance.now() < untilMs) {
      await sleep(NODE_POLL_MS)
      // Requests fail while the member that answers them restarts.
      const now = await this.#member().catch(() => undefined)
      if (now?.state !== 'alive') continue
      if (now.incarnation <= before.incarnation) {
        const elapsedMs = performance.now() - requestedMs
        const own = await this.#status()
        // A node that could not be drained serves until its responses have ended.
        if (waitText(own)) untilMs = performance.now() + NODE_TIMEOUT_MS
        // Another store counts the incarnations anew.
        if (now.incarnation === 0 || own === undefined || own.uptimeMs >= elapsedMs) continue
      }
      if (before.draining) await this.#client.call('drain', { id })
      else if (before.cordoned) await this.#client.call('cordon', { id })
      const status = await this.#status()
      // Each copy has its own `startTimeoutMs`, and other commands and workers may serve meanwhile.
      if (status?.notes.includes(COPIES_ARE_STARTING)) untilMs = performance.now() + NODE_TIMEOUT_MS
      if (!before.draining && !status?.ready) continue
      if (status) remarkOnVersion(status)
      return
    }
    const { notes = [] } = (await this.#status()) ?? {}
    throw new AriesError(
      'ARIES_E_NODE_UNREACHABLE',
      `the node was not ready again after ${NODE_TIMEOUT_MS / 1_000} s: ${notes.join('; ') || 'see its log'}`,
    )
  }

  async #status(): Promise<NodeStatusInfo | undefined> {
    const statuses = await this.#client.call('status').catch(() => [])
    return statuses.find((status) => status.id === this.#id)
  }

  async #member(): Promise<ClusterMember> {
    const id = this.#id
    const { members } = await this.#client.call('cluster')
    const member = members.find((each) => each.id === id)
    if (member) return member
    throw new AriesError('ARIES_E_NODE_UNKNOWN', `there is no node "${id}" any more`)
  }
}
