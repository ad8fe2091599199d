/** Orders of events that have shown bugs, and that random faults meet too rarely. A seed draws only their delays. */
import type { Checks } from './checks.ts'
import { CLASS, type Cluster, TURN_TIMEOUT_MS } from './cluster.ts'
import { LARGE_KEY, MORTAL_KEY } from './ledger.ts'
import { leasesOfNodes } from './programs.ts'
import type { Requests } from './requests.ts'
import type { Runs } from './runs.ts'
import type { Sessions } from './sessions.ts'
import { STORE_MACHINE } from './store.ts'

/** A cluster whose workers have durable sessions. A wait in vain throws, so no script passes by missing its aim. */
export interface Stage {
  readonly cluster: Cluster
  readonly checks: Checks
  readonly requests: Requests
  readonly runs: Runs
  readonly sessions: Sessions
  until(what: string, holds: () => boolean): Promise<void>
  /** Waits for the next such line of the trace. */
  untilTraced(line: RegExp): Promise<void>
  /** Advances the time until the promise is settled. */
  finish(what: string, promise: Promise<unknown>): Promise<void>
}

export type Script = (stage: Stage) => Promise<void>

async function untilAsleep(stage: Stage, key: string): Promise<void> {
  const { cluster } = stage
  const owner = cluster.store.owner({ class: CLASS, key })!.node
  let isAsleep = false
  const watching = cluster.call(owner, async ({ peers }) => {
    while (!isAsleep) {
      await new Promise((resolve) => setTimeout(resolve, 10))
      const workers = await peers.call(owner, 'workers', { order: 'name', limit: 10 })
      isAsleep = workers.some((worker) => worker.key === key && worker.asleep)
    }
  })
  await stage.finish(`${key} sleeps`, watching)
}

/** The sessions of a sleeper outlive a wake that fails for the store. */
async function failedWake(stage: Stage): Promise<void> {
  const { cluster, sessions } = stage
  // A host keeps the state of a small sleeper, and needs no store to wake it.
  await untilAsleep(stage, LARGE_KEY)
  cluster.store.crash()
  sessions.sendAll()
  await stage.untilTraced(/failed to wake the worker/)
  cluster.store.up()
}

/** The last message of a move arrives when its target has taken the worker over, and it sleeps there. */
async function lateMove(stage: Stage): Promise<void> {
  const { cluster, requests } = stage
  const { tcp, store, nodes, fronts } = cluster
  const id = { class: CLASS, key: 'small' }
  const source = store.owner(id)!.node
  const [target, third] = nodes.filter((node) => node !== source) as [string, string]
  const move = (to: string) =>
    cluster.call(source, ({ peers }) => peers.call(source, 'move', { ...id, to }))
  await stage.finish(
    'the cordon',
    cluster.call(third, ({ peers }) => peers.call(third, 'cordon', {})),
  )
  // Afterwards the hosts are connected, so the target's next bytes accept the next move.
  for (const to of [target, source]) await stage.finish(`the move to ${to}`, move(to))
  await untilAsleep(stage, id.key)
  void move(target)
  await stage.untilTraced(new RegExp(`${target}/host > ${source}/host`))
  for (const other of [target, third, ...fronts, STORE_MACHINE]) tcp.cut(source, other)
  await stage.until('the source is evicted', () => !store.owner(id)!.ownerActive)
  requests.change(id.key, true, {})
  await stage.until(
    'the target has changed the worker',
    () => requests.pending === 0 && store.owner(id)!.node === target,
  )
  await untilAsleep(stage, id.key)
  tcp.heal()
  await stage.untilTraced(new RegExp(`${target}/host asks claim \\(handover\\)`))
}

/** A node that is drained by force hears nothing of it. */
function unheardDrain(stage: Stage): Promise<void> {
  const { cluster } = stage
  return readWhileOwnerEnds(stage, (sick, by) => {
    cluster.tcp.cut(sick, STORE_MACHINE)
    cluster.tcp.cut(by, sick)
    void cluster.call(by, ({ peers }) => peers.call(by, 'forcedrain', { node: sick }))
  })
}

/** A sick node gives up its lease. */
function resignedNode(stage: Stage): Promise<void> {
  return readWhileOwnerEnds(stage, (sick) => {
    const process = stage.cluster.process(sick)
    process.run(() => leasesOfNodes.get(process)!.resign('the script says so'))
  })
}

/** One front goes on reading from a node whose incarnation is ended by `end`, while another node deletes the worker. */
async function readWhileOwnerEnds(
  stage: Stage,
  end: (sick: string, by: string) => void,
): Promise<void> {
  const { cluster, requests } = stage
  const { store, nodes } = cluster
  const id = { class: CLASS, key: MORTAL_KEY }
  requests.change(id.key, true, {})
  await stage.until('the worker has a state', () => requests.pending === 0)
  await stage.finish('the first read', requests.read(id.key, 1))
  const sick = store.owner(id)!.node
  const by = nodes.find((node) => node !== sick)!
  let isReading = true
  const read = async (): Promise<void> => {
    while (isReading) await requests.read(id.key, 1)
  }
  const reading = read()
  end(sick, by)
  await stage.until('the node is evicted', () => !store.owner(id)!.ownerActive)
  // Through another node, because a write through the reading front would show the sick node its eviction.
  const deleted = stage.checks.deleting(id.key)
  await stage.finish(
    'the deletion',
    cluster.call(by, ({ peers }) => peers.call(by, 'delete', id).then(deleted)),
  )
  isReading = false
  await stage.finish('the last reads', Promise.all([reading, requests.read(id.key, 1)]))
}

/** Several messages of a session wait too long behind slow turns, and their retry meets another slow turn. */
async function lateMessages(stage: Stage): Promise<void> {
  const { cluster, requests, runs, sessions } = stage
  const [key] = sessions.openKeys as [string]
  const beginTurn = (): void => requests.change(key, false, { slowMs: 0.8 * TURN_TIMEOUT_MS })
  const pause = () => new Promise<void>((resolve) => setTimeout(resolve, 0.2 * TURN_TIMEOUT_MS))
  const ranBefore = runs.counts['request runs']
  beginTurn()
  beginTurn()
  await stage.until('the first turn runs', () => runs.counts['request runs'] !== ranBefore)
  await stage.finish('the second request arrives', cluster.call(cluster.nodes[0]!, pause))
  for (let i = 0; i < 3; i++) sessions.sendAll()
  for (let i = 0; i < 3; i++) {
    await stage.until('the turns end', () => requests.pending === 0)
    beginTurn()
  }
}

export const SCRIPTS = {
  'failed-wake': failedWake,
  'late-messages': lateMessages,
  'late-move': lateMove,
  'resigned-node': resignedNode,
  'unheard-drain': unheardDrain,
} satisfies Record<string, Script>
