import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterMember } from '../../admin/api.ts'
import { copiesText, count, harmless, milliseconds } from '../../admin/text.ts'
import { DEPLOYING, type DeployReport } from '../../wire/rpc.ts'
import { type AdminCalls, withClient } from '../admin/client.ts'
import { withDeadline } from '../admin/deadline.ts'
import { nodesInOrder } from '../admin/node-order.ts'
import { printReports } from '../admin/reports.ts'
import { delayText, waitText } from '../admin/running-work.ts'
import type { FinishOptions } from '../terminal/options.ts'
import { EXIT, remark } from '../terminal/output.ts'
import { withProgress } from '../terminal/progress.ts'
import { runCancellable } from '../terminal/signals.ts'
import { buildHere } from './build-project.ts'
import { cancelTrial, deployOnTrial } from './trial.ts'

const WAIT_POLL_MS = 500

export interface DeployOptions extends FinishOptions {
  readonly node?: readonly string[]
  readonly trial?: number
  readonly cancel?: boolean
}

interface DeployOrder {
  readonly id: string
  readonly generation: number
}

interface RollOutOptions {
  readonly cancelSignal?: AbortSignal
  readonly skipsWait?: true
  /** Asked when the deploy of a node has failed. True: the node is left out, and the other nodes go on. */
  readonly goesOnWithout?: (id: string) => Promise<boolean>
}

interface ComparedReport extends DeployReport {
  /** Set if the node runs other code than another node, which may be intended. */
  readonly warning?: string
}

/** `aries deploy`. Resolves with the exit code: 1 when a node failed. */
export async function deploy(options: DeployOptions): Promise<number> {
  if (!options.cancel) await buildHere(options.admin)
  const isAddressed = ({ id, role }: ClusterMember): boolean =>
    role === 'node' && (options.node?.includes(id) ?? true)
  return withDeadline(options, { isAddressed }, () =>
    options.cancel ? cancelTrial(options) : deployBuilt(options),
  )
}

async function deployBuilt(options: DeployOptions): Promise<number> {
  let durationMs = options.trial
  const code = await runCancellable(
    'cancelled: the current node finishes its deploy, and no other node starts deploying; run `aries deploy` again to complete the deploy',
    async (cancelSignal) => {
      const cluster = await withClient(options, (client) => client.call('cluster'))
      if (cluster.release !== undefined) remark(pushedText(cluster.release))
      const hasNodes = cluster.members.some(({ role }) => role === 'node')
      durationMs ??= hasNodes ? (cluster.trialMs ?? 0) : 0
      if (durationMs > 0 && !cancelSignal.aborted) return EXIT.ok
      return printReports(
        options,
        (client) => rollOut(client, options.node, { cancelSignal }),
        reportText,
      )
    },
  )
  if (!durationMs || code !== EXIT.ok) return code
  return deployOnTrial(options, { nodes: options.node, durationMs, generation: nextGeneration })
}

function pushedText(release: string): string {
  return `warning: this cluster runs the pushed release ${harmless(release)}, and a deploy only loads that release again; to send your changes, run \`aries push\``
}

/**
 * Deploys one node after another, until one fails or it is cancelled. A node that only waits for running work does not hold
 * up the next. `wanted` absent: all live nodes.
 */
export async function* rollOut(
  client: AdminCalls,
  wanted: readonly string[] | undefined,
  { cancelSignal, skipsWait, goesOnWithout }: RollOutOptions = {},
): AsyncGenerator<ComparedReport> {
  const nodes = await nodesInOrder(client, wanted)
  if (nodes.length === 0) {
    remark(
      'nothing to deploy: the cluster has no nodes, and fronts reload a saved configuration by themselves',
    )
  }
  const generation = await nextGeneration(client)
  /** The first report with changed code. */
  let newest: DeployReport | undefined
  /** Whether unchanged code is the new or a stale one shows only at a node that has changed. */
  const unjudged: DeployReport[] = []
  const holding: string[] = []
  let switched: string | undefined
  /** The deploys whose reports have not been read yet, in the order of the nodes. */
  const begun: NodeDeploy[] = []
  const hasFailed = (): boolean => begun.some((each) => each.hasFailed)
  async function* read({ report: answer }: NodeDeploy): AsyncGenerator<ComparedReport> {
    const given = await answer
    if (given === undefined) return
    const { holdsTasks, ...report } = given
    if (holdsTasks) holding.push(report.node)
    else if (report.failure === null) switched = report.node
    unjudged.push(report)
    if (report.failure !== null) return
    const isKnown = report.fingerprint !== undefined
    if (isKnown && !isUnchanged(report)) newest ??= report
    if (newest || !isKnown) yield* unjudged.splice(0).map((each) => compared(each, newest))
  }
  /** Whether a node has tried the code on the stored states of all nodes. */
  let areStatesTried = false
  try {
    for (const id of nodes) {
      if (cancelSignal?.aborted || hasFailed()) break
      const how = {
        ...(areStatesTried && { ownStatesOnly: true }),
        ...((id !== nodes.at(-1) || begun.length > 0) && { holdsTasks: true }),
        ...(skipsWait && { skipsWait }),
      }
      const own = new NodeDeploy(client, { id, generation, ...how }, goesOnWithout)
      begun.push(own)
      await own.untilOverOrWaiting()
      areStatesTried ||= !own.isLeftOut
      while (begun[0]?.isOver && !hasFailed()) yield* read(begun.shift()!)
    }
    for (const each of begun) yield* read(each)
  } finally {
    // One by one, because the warm pools take the requests that a cold one cannot. A node that is not told goes on by itself.
    if (switched !== undefined && holding.length > 0) holding.unshift(switched)
    for (const id of holding) await client.call('deploytasks', { id }).catch(() => undefined)
    // Also if a later node cannot be reached.
    yield* unjudged.map((each) => compared(each, newest ?? unjudged[0]))
  }
}

/** The deploy of one node, which may go on beside those of the next nodes. */
class NodeDeploy {
  /** Undefined: the node is left out. */
  readonly report: Promise<DeployReport | undefined>
  isLeftOut = false
  isOver = false
  hasFailed = false
  readonly #client: AdminCalls
  readonly #order: DeployOrder
  readonly #over: Promise<void>

  constructor(
    client: AdminCalls,
    order: DeployOrder,
    goesOnWithout: RollOutOptions['goesOnWithout'],
  ) {
    this.#client = client
    this.#order = order
    this.report = this.#deploy(goesOnWithout)
    this.#over = this.report
      .then(
        (report) => report !== undefined && report.failure !== null,
        () => true,
      )
      .then((hasFailed) => {
        this.hasFailed = hasFailed
        this.isOver = true
      })
  }

  async #deploy(goesOnWithout: RollOutOptions['goesOnWithout']): Promise<DeployReport | undefined> {
    const report = deployOn(this.#client, this.#order)
    const isDone = await report.then(
      ({ failure }) => failure === null,
      () => false,
    )
    this.isLeftOut = !isDone && (await goesOnWithout?.(this.#order.id)) === true
    return this.isLeftOut ? undefined : report
  }

  async untilOverOrWaiting(): Promise<void> {
    const { id, generation } = this.#order
    while (!this.isOver) {
      const asking = sleep(WAIT_POLL_MS, undefined, { ref: false })
        .then(() => (this.isOver ? [] : this.#client.call('status')))
        .catch(() => [])
      const statuses = await Promise.race([asking, this.#over.then(() => [])])
      if ((statuses.find((each) => each.id === id)?.waitingDeploy ?? 0) >= generation) return
    }
  }
}

/** Deploys on one node, and prints what the node waits for. */
export function deployOn(client: AdminCalls, order: DeployOrder): Promise<DeployReport> {
  return withProgress(
    () => noteOf(client, order.id),
    () => client.call('deploy', order),
  )
}

export async function nextGeneration(client: AdminCalls): Promise<number> {
  const processes = (await client.call('status')).flatMap((status) => status.processes)
  return Math.max(1, ...processes.map((each) => each.generation)) + 1
}

function isUnchanged({ fingerprint, oldFingerprint }: DeployReport): boolean {
  return fingerprint !== undefined && fingerprint === oldFingerprint
}

/** A difference is only a warning: each machine may have a module of its own, or get its files later on purpose. */
function compared(report: DeployReport, newest: DeployReport | undefined): ComparedReport {
  const { failure, fingerprint } = report
  const wanted = newest?.fingerprint ?? fingerprint
  if (failure !== null || fingerprint === undefined || fingerprint === wanted) return report
  const why = isUnchanged(report) ? 'its files have not changed' : 'its files differ'
  const todo = 'give all machines the same files, then deploy again'
  return { ...report, warning: `runs other code than ${newest!.node}: ${why}; ${todo}` }
}

async function noteOf(client: AdminCalls, id: string): Promise<string | undefined> {
  const statuses = await client.call('status')
  const status = statuses.find((each) => each.id === id)
  const note = status?.notes.find((each) => each.startsWith(DEPLOYING))
  return waitText(status) ?? delayText(status) ?? (note && `${id}: ${note}`)
}

/** Report of one node as text. `before`: the reports of the nodes before it. */
export function reportText(report: ComparedReport, before: readonly DeployReport[]): string {
  const { node, generation, moved, copies, left, failure, ms, warning } = report
  if (failure === null) {
    const done = [
      ...(copies ? [`${copiesText(copies)} started`] : []),
      ...(copies && moved === 0 ? [] : [`${count(moved, 'worker')} moved`]),
    ]
    const figures = `(generation ${generation}): ${done.join(' and ')} in ${milliseconds(ms)}`
    if (warning) return `${node} runs the code on its disk ${figures}\nwarning: ${node} ${warning}`
    const same =
      isUnchanged(report) && copies === undefined ? '; its modules are the same as before' : ''
    return `${node} runs the new code ${figures}${same}`
  }
  const stays =
    moved === 0
      ? 'with all workers'
      : `with ${count(left, 'worker')} (${moved} already moved to the new code)`
  const summary = `${node} stays on the old code ${stays}: ${harmless(failure)}`
  const done = before.filter((each) => each.failure === null && !isUnchanged(each))
  if (done.length === 0) return summary
  const ahead = done.map((each) => each.node).join(', ')
  return `${summary}\nthe new code is already on ${ahead}: fix the code or restore the old files, then deploy again`
}
