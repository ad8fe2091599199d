/** The nodes as a shard knows them: their addresses, and their state from the board. */

import { rendezvous } from '../../base/rendezvous.ts'
import { type Random, sample } from '../../base/world.ts'
import type { DeadHosts } from '../../wire/owners.ts'
import type { Board, NodeView } from './board.ts'

/** Ports of former host processes that are remembered of each node. */
const RETIRED_MAX = 64

export class Nodes {
  readonly #board: Board
  readonly #random: Random
  readonly bySlot: (NodeView | undefined)[] = []
  readonly #byId = new Map<string, NodeView>()
  /** By node: the ports of its host processes that are shutting down or have ended. */
  readonly #retired = new Map<string, readonly number[]>()

  constructor(deps: { board: Board; random: Random }) {
    this.#board = deps.board
    this.#random = deps.random
  }

  set(views: readonly NodeView[]): void {
    for (const view of views) {
      this.#retire(view)
      this.#byId.set(view.id, view)
      this.bySlot[view.slot] = view
    }
  }

  slotOf(id: string): number | undefined {
    return this.#byId.get(id)?.slot
  }

  /** The host processes that are shutting down, or `all` if gossip has found the node dead or gone. */
  goneHosts(node: NodeView): DeadHosts {
    return this.#isReachable(node) && !node.isVacated ? this.#retired.get(node.id)! : 'all'
  }

  /**
   * Returns nodes to ask, in random order: those that may be alive and are not sick, or any if there are none. With `worker`, the node of
   * its last owner comes first, and then one that all shards choose for this worker, so that they share its answer.
   */
  toAsk(count: number, worker?: string, lastOwner?: string): NodeView[] {
    const all = [...this.#byId.values()].filter((node) => node.dataPort > 0)
    const seen = all.filter((node) => this.#isReachable(node))
    const reachable = seen.some(({ isSick }) => !isSick)
      ? seen.filter(({ isSick }) => !isSick)
      : seen
    // A node that still waits for the store has no host, and knows no owner.
    const started = reachable.filter(({ hostPorts }) => hostPorts.length > 0)
    const nodes = [started, reachable].find(({ length }) => length > 0) ?? all
    const sampled = sample(this.#random, nodes, count)
    if (worker === undefined) return sampled
    const last = reachable.find(({ id }) => id === lastOwner)
    const shared = rendezvous(worker, nodes, ({ id }) => id)
    return [...new Set([last, shared, ...sampled])]
      .filter((node) => node !== undefined)
      .slice(0, count)
  }

  #retire({ id, hostPorts }: NodeView): void {
    const before = this.#byId.get(id)?.hostPorts ?? []
    const ports = [...(this.#retired.get(id) ?? []), ...before]
    const retired = ports.filter((port) => !hostPorts.includes(port))
    this.#retired.set(id, retired.slice(-RETIRED_MAX))
  }

  #isReachable(node: NodeView): boolean {
    const state = this.#board.state(node.slot)
    return state === 'alive' || state === 'suspect'
  }
}
