/** The admin API of the nodes of a push, which depends on no single node, because each may stop. */
import type { OperationName } from '../../admin/operations.ts'
import { toAriesError } from '../../base/errors.ts'
import type { AdminCalls } from '../admin/client.ts'

/** A call that names a node goes to that node. Other calls go to the first node that answers, so they must be repeatable. */
export function anyNode(clients: ReadonlyMap<string, AdminCalls>): AdminCalls {
  const all = [...clients.values()]
  let current = 0
  const call = async (name: OperationName, params?: { id?: string }): Promise<unknown> => {
    const ask = (client: AdminCalls) => client.call(name, params as never)
    if (params?.id !== undefined) return ask(clients.get(params.id)!)
    const first = current
    for (let tries = 1; ; tries++) {
      try {
        return await ask(all[current]!)
      } catch (error) {
        const isAway = toAriesError(error).code === 'ARIES_E_ADMIN_UNREACHABLE'
        if (!isAway || tries === all.length) throw error
        current = (first + tries) % all.length
      }
    }
  }
  return { call } as AdminCalls
}
