/** Members that wait for their release decide without the store. These steps keep the store's variables and theirs the same. */
import { toAriesError } from '../../base/errors.ts'
import { LONG_STEP_MS } from '../shared/steps.ts'
import { withEdits } from '../shared/variables.ts'
import type { Tools } from './change-terms.ts'
import type { Cluster } from './cluster.ts'
import type { Staging } from './staging.ts'

/** A first push takes the variables that its store has, unless they were set again. */
export async function takeStoredVariables(
  { cluster, push }: Staging,
  { remark }: Tools,
): Promise<void> {
  const isFirst =
    cluster.ledger.accepted === undefined &&
    cluster.members.every(({ state }) => state.knowsVariables)
  const node = cluster.members.find(({ role, state }) => role === 'node' && state.isWaiting)
  if (!isFirst || !node) return
  const { sealed, closed } = await node.client.call('storedvariables', push, LONG_STEP_MS)
  const lacking = Object.keys(sealed).filter(
    (name) => !Object.hasOwn(cluster.ledger.variables?.sealed ?? {}, name),
  )
  const { taken = [], lost = [] } = Object.groupBy(lacking, (name) =>
    closed.includes(name) ? 'lost' : 'taken',
  )
  if (lost.length > 0)
    remark(
      `warning: the store has values of ${lost.join(', ')} that are sealed with another cluster key; set them again with \`aries env\``,
    )
  if (taken.length === 0) return
  remark(`variables from the store: ${taken.join(', ')}`)
  const edits = Object.fromEntries(taken.map((name) => [name, sealed[name]!]))
  await cluster.update((ledger) => withEdits(ledger, cluster.token, edits))
  await cluster.spread()
}

/** The members have started, so the next version of the ledger goes to the store, and into its backups. */
export async function storeVariables(cluster: Cluster, { remark }: Tools): Promise<void> {
  if (!cluster.ledger.variables || cluster.members.some(({ state }) => state.hasStore)) return
  await cluster
    .amend((ledger) => ({ ...ledger, version: ledger.version + 1 }))
    .catch((error: unknown) =>
      remark(
        `warning: the store and its backups lack the variables until the next push: ${toAriesError(error).message}`,
      ),
    )
}
