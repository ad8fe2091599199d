import type { AdminCalls } from '../../admin/operations.ts'
import { AriesError } from '../../base/errors.ts'
import { compareNaturally } from '../../base/natural-order.ts'
import { remark } from '../terminal/output.ts'

/** The named nodes in the given order, or all live nodes. Throws when a named node or all nodes are not alive. */
export async function nodesInOrder(
  client: AdminCalls,
  named: readonly string[] | undefined,
): Promise<readonly string[]> {
  const { members } = await client.call('cluster')
  const nodes = members
    .filter(({ role }) => role === 'node')
    .toSorted((a, b) => compareNaturally(a.id, b.id))
  if (!named || named.length === 0) {
    for (const { id, state } of nodes) {
      if (state !== 'alive') remark(`${id} is ${state}: skipped`)
    }
    const alive = nodes.filter(({ state }) => state === 'alive').map(({ id }) => id)
    if (nodes.length > 0 && alive.length === 0) {
      throw new AriesError(
        'ARIES_E_NO_TARGET',
        'no node is alive; `aries status` shows the members',
      )
    }
    return alive
  }
  for (const id of named) {
    const node = nodes.find((each) => each.id === id)
    if (!node) {
      const known = nodes.map((each) => each.id).join(', ')
      throw new AriesError(
        'ARIES_E_NODE_UNKNOWN',
        `there is no node "${id}"; the nodes are ${known}`,
      )
    }
    if (node.state !== 'alive') {
      throw new AriesError('ARIES_E_NODE_UNREACHABLE', `node ${id} is ${node.state}`)
    }
  }
  return [...new Set(named)]
}
