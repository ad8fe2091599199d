import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import { OwnerCalls, type OwnerCallsInit, type OwnerQuestion } from '../../wire/owner-questions.ts'
import type { Nodes } from '../balance/nodes.ts'

/** The largest number of nodes that one attempt asks. */
const NODES_MAX = 3

/**
 * Asks nodes for the owner of a worker. The node of the last owner comes first: it knows what became of the host
 * process, and if it is gone, too, its port refuses the connection at once. Next comes the node that all shards of all
 * fronts choose for this worker, so that only one node places it.
 */
export class Resolver extends OwnerCalls {
  readonly #nodes: Nodes
  readonly #onRefused: (node: string) => void

  /** `onRefused`: the data port of that node refuses connections. */
  constructor(deps: { nodes: Nodes; onRefused: (node: string) => void }, init: OwnerCallsInit) {
    super(init)
    this.#nodes = deps.nodes
    this.#onRefused = deps.onRefused
  }

  /**
   * Asks a node, and others while connections fail. `isRetry`: begins with a random one. Throws the error that the node
   * answered with, or `ARIES_E_NODE_UNREACHABLE`.
   */
  async resolve(
    id: WorkerId,
    suspect: OwnerAddress | undefined,
    isRetry = false,
  ): Promise<OwnerAddress> {
    let error: AriesError | undefined
    const question: OwnerQuestion = {
      class: id.class,
      key: id.key,
      ...(suspect && { suspect: { node: suspect.node, epoch: suspect.epoch } }),
    }
    const worker = isRetry ? undefined : formatWorkerId(id)
    for (const node of this.#nodes.toAsk(NODES_MAX, worker, suspect?.node)) {
      try {
        return await this.ask(node, question)
      } catch (thrown) {
        if (thrown instanceof AriesError) throw thrown
        const cause = thrown as NodeJS.ErrnoException
        if (cause.code === 'ECONNREFUSED') this.#onRefused(node.id)
        error = new AriesError(
          'ARIES_E_NODE_UNREACHABLE',
          `node ${node.id} cannot be reached: ${cause.code ?? cause.message}`,
        )
      }
    }
    throw (
      error ??
      new AriesError(
        'ARIES_E_NODE_UNREACHABLE',
        'no node is alive, so workers and tasks cannot be reached',
      )
    )
  }
}
