/** The admin API of the nodes of a push, which depends on no single node, because each may stop. */
import type { AdminCalls, OperationName } from '../../admin/operations.ts'
import { toAriesError } from '../../base/errors.ts'
import type { Reached } from './cluster.ts'

/** A call that names a node goes to that node. Other calls go to the first node that answers, so they must be repeatable. */
export function anyNode(nodes: readonly Reached[]): AdminCalls {
  let current = 0
  const call = async (name: OperationName, params?: { id?: string }): Promise<unknown> => {
    const ask = ({ client }: Reached) => client.operate(name, params)
    if (params?.id !== undefined) return ask(nodes.find(({ id }) => id === params.id)!)
    const first = current
    for (let tries = 1; ; tries++) {
      try {
        return await ask(nodes[current]!)
      } catch (error) {
        const isAway = toAriesError(error).code === 'ARIES_E_ADMIN_UNREACHABLE'
        if (!isAway || tries === nodes.length) throw error
        current = (first + tries) % nodes.length
      }
    }
  }
  return { call } as AdminCalls
}
