/**
 * Chooses a host for the first request of a worker that probably does not exist yet. The host claims the worker and
 * serves the request at once. Asking the nodes first would take several times as long as the request itself. When the
 * guess is wrong, the host refuses the request or sends it on, and the nodes are asked after all.
 */
import { hashText, rendezvousScore } from '../../base/rendezvous.ts'
import type { RequestHead } from '../../route/request.ts'
import type { HostAddress } from '../../wire/headers.ts'
import { hostCount, isBlocked } from '../../wire/keys/host-ports.ts'
import type { Board, NodeView } from './board.ts'
import type { Nodes } from './nodes.ts'

/** Larger bodies go to a known owner only, because the host sends them on if it was guessed wrong. */
const BODY_BYTES_MAX = 16_384
/** Most requests in a row that ask the nodes before another one is a guess. */
const SKIPPED_MAX = 31

/** After a wrong guess for a class, its next requests ask the nodes. */
interface GuessBackoff {
  /** How many requests ask after a guess. A wrong guess doubles the number, a right one halves it. */
  skipped: number
  /** How many of them are still to come. */
  remaining: number
}

/** A new worker whose first requests are under way. */
interface OpeningWorker {
  readonly host: HostAddress
  requests: number
}

/** Whether the owner of a worker may be guessed for the request. */
export function mayGuess(head: Pick<RequestHead, 'header'>): boolean {
  const length = head.header('content-length')
  if (length !== undefined) return Number(length) <= BODY_BYTES_MAX
  return head.header('transfer-encoding') === undefined
}

/** Undefined: the node has no host that may be guessed for this hash. */
function hostPortOf({ hostPorts, hasSiblings }: NodeView, hash: number): number | undefined {
  const count = hostCount(hostPorts)
  if (count === 0) return undefined
  // The low bits of the hash have chosen the node.
  const port = hostPorts[hasSiblings ? (hash >>> 16) % count : 0]!
  return isBlocked(hostPorts, port) ? undefined : port
}

export class NewWorkers {
  /** `placement.candidates`: how many nodes are compared. */
  candidates: number
  readonly #board: Board
  readonly #nodes: Nodes
  readonly #opening = new Map<string, OpeningWorker>()
  /** By class. */
  readonly #backoffs = new Map<string, GuessBackoff>()

  constructor(deps: { readonly board: Board; readonly nodes: Nodes }, candidates: number) {
    this.candidates = candidates
    this.#board = deps.board
    this.#nodes = deps.nodes
  }

  /**
   * Returns the host to which the first request of the worker goes, and others that arrive meanwhile. Call `end` for
   * each of them. Undefined: ask the nodes.
   */
  begin(className: string, worker: string): HostAddress | undefined {
    const opening = this.#opening.get(worker)
    if (opening !== undefined) {
      opening.requests++
      return opening.host
    }
    const backoff = this.#backoffs.get(className)
    if (backoff !== undefined && backoff.remaining > 0) {
      backoff.remaining--
      return undefined
    }
    const host = this.#choose(worker)
    if (host !== undefined) this.#opening.set(worker, { host, requests: 1 })
    return host
  }

  /** The request has been answered. `isRight`: the host has the worker. */
  end(className: string, worker: string, isRight: boolean): void {
    const opening = this.#opening.get(worker)
    if (opening !== undefined && --opening.requests === 0) this.#opening.delete(worker)
    const before = this.#backoffs.get(className)?.skipped ?? 0
    const skipped = isRight ? before >> 1 : Math.min(SKIPPED_MAX, 2 * before + 1)
    this.#backoffs.set(className, { skipped, remaining: skipped })
  }

  /**
   * Draws one of a few nodes by their weights. The cheapest would get all workers, because they cost little until they
   * are used. The draw depends on the name, so that other shards and fronts mostly agree.
   */
  #choose(worker: string): HostAddress | undefined {
    const { open, openCount } = this.#board.prices
    const count = openCount[0]!
    let best: HostAddress | undefined
    let highest = -1
    const hash = hashText(worker)
    for (let i = 0; i < Math.min(this.candidates, count); i++) {
      const slot = open[(hash + i) % count]!
      const node = this.#nodes.bySlot[slot]
      const port = node && hostPortOf(node, hash)
      if (port === undefined) continue
      const score = rendezvousScore(hashText(node!.id, hash), this.#weightOf(slot))
      if (score <= highest) continue
      best = { node: node!.id, host: node!.host, port }
      highest = score
    }
    return best
  }

  /** The weights of equally busy nodes are in proportion to their sizes, and fall steeply with the price of the CPU. */
  #weightOf(slot: number): number {
    const { prices } = this.#board
    const cpuPrice = prices.cpuSlope[slot]! / prices.cpuGrowth[slot]!
    return 1 / (prices.marginalCost(slot, 0) * cpuPrice ** 2)
  }
}
