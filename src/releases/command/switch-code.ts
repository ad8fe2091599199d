/**
 * Gives all nodes other code at once, for a rollback or a push without a trial. No node waits for its turn. The
 * newer tasks may call methods that only the newer workers have, so that decides the order.
 */
import type { DeployReport } from '../../wire/rpc.ts'
import { refuse } from '../shared/manifest.ts'
import { type Cluster, type Reached, Veto } from './cluster.ts'

export interface DeployOrder {
  readonly generation: number
  readonly holdsWorkers?: true
  readonly holdsTasks?: true
  readonly isUrgent?: boolean
  readonly isForced?: boolean
  readonly ownStatesOnly?: boolean
}

/** The admin API of the nodes. Each call goes to the node itself. */
export interface NodeAdmin {
  readonly nextGeneration: (node: Reached) => Promise<number>
  readonly deploy: (node: Reached, order: DeployOrder) => Promise<DeployReport>
  readonly deployTasks: (node: Reached) => Promise<unknown>
  /** A rollback or an undo that runs on the node waits for no slow turn any more. */
  readonly force: (node: Reached) => Promise<unknown>
  /** Tells the user that the node has the code. */
  readonly onDeployed: (report: DeployReport) => void
}

export interface CodeSwitch {
  readonly cluster: Pick<Cluster, 'some'>
  readonly nodes: readonly Reached[]
  readonly admin: NodeAdmin
  /** The code is older than the running code. */
  readonly goesBack: boolean
  /** No node waits for the code that it runs. */
  readonly isUrgent: boolean
  /** An urgent switch also aborts the turns of classes that do not hang. */
  readonly isForced?: boolean
  /** Called when all nodes have loaded the code and found that it reads the stored states, and before it serves. */
  readonly onLoaded?: () => Promise<void>
  readonly signal?: AbortSignal
}

/** After a failure or Ctrl-C, the nodes that still hold their workers give the deploy up when the push ends. */
export async function switchCode(plan: CodeSwitch): Promise<void> {
  const { cluster, nodes, admin, goesBack, isUrgent, signal } = plan
  const step = <T>(some: Iterable<Reached>, ask: (node: Reached) => Promise<T>) => {
    signal?.throwIfAborted()
    return cluster.some([...some], ask, { judges: true })
  }
  const deploy = async (node: Reached, order: DeployOrder): Promise<DeployReport> => {
    const report = await admin.deploy(node, order)
    if (report.isOfStates) throw new Veto('ARIES_E_RELEASE_REFUSED', report.failure!)
    if (report.failure !== null) refuse(report.failure)
    if (!report.holdsWorkers) admin.onDeployed(report)
    return report
  }
  /** In two halves, because the warm pools take the requests that the cold pools cannot. */
  const switchTasks = async (some: readonly Reached[], areLight = false): Promise<Reached[]> => {
    const half = areLight ? 0 : Math.floor(some.length / 2)
    const switched: Reached[] = []
    for (const group of [some.slice(0, half), some.slice(half)])
      switched.push(...(await step(group, admin.deployTasks)).keys())
    return switched
  }
  signal?.throwIfAborted()
  // Each node raises the number as far as it must.
  const generation = await admin.nextGeneration(nodes[0]!).catch(() => 0)
  const order = {
    generation,
    holdsWorkers: true,
    isUrgent,
    ...(plan.isForced && { isForced: true }),
  } as const
  const loaded = await step(nodes, (node) =>
    deploy(node, {
      ...order,
      ownStatesOnly: node !== nodes[0],
      ...(!goesBack && { holdsTasks: true }),
    }),
  )
  const staying = [...loaded.keys()]
  // Only the first node tries the code on all stored states.
  if (!isUrgent && staying.length > 0 && !loaded.has(nodes[0]!))
    return switchCode({ ...plan, nodes: staying })
  // A node of 0.7.0 holds its workers only if the code has tasks, too.
  const holding = staying.filter((node) => loaded.get(node)!.holdsWorkers)
  signal?.throwIfAborted()
  await plan.onLoaded?.()
  const moved = await step(goesBack ? await switchTasks(holding) : holding, (node) =>
    deploy(node, { generation: loaded.get(node)!.generation, isUrgent }),
  )
  const withOldTasks = [...moved.keys()].filter((node) => moved.get(node)!.holdsTasks)
  await switchTasks(
    withOldTasks,
    withOldTasks.every((node) => moved.get(node)!.hasLightTasks),
  )
}
