import type { Random } from '../../base/world.ts'
import { balanceSchema } from '../../config/schema/balance.ts'
import { meanLoad } from '../../placement/cost.ts'
import {
  type BalancedRequest,
  balancedRequest,
  RequestChooser,
  RouteHistory,
} from '../../placement/request-chooser.ts'
import { RequestPrices } from '../../placement/request-prices.ts'
import type { PoolLoad } from '../../wire/headers.ts'
import type { LoadBoards } from './load-boards.ts'

/** The defaults of `balance` in the configuration. */
const LIMITS = balanceSchema.parse({})

export interface SentRequest extends BalancedRequest {
  node: number
}

/** One shard of a front: prices from its own board, its own requests in flight, and the production chooser. */
export class SimulatedFront {
  /** Arrival times of the requests in the queue, which wait because every node is full. */
  readonly queue: number[] = []
  readonly #prices: RequestPrices
  readonly #chooser: RequestChooser
  readonly #history = new RouteHistory()
  readonly #boards: LoadBoards
  readonly #member: number
  readonly #nodes: number

  constructor(
    deps: { boards: LoadBoards; random: Random },
    init: { readonly member: number; readonly nodes: number },
  ) {
    this.#boards = deps.boards
    this.#member = init.member
    this.#nodes = init.nodes
    this.#prices = new RequestPrices(
      new ArrayBuffer(Math.ceil(RequestPrices.byteLength(init.nodes) / 8) * 8),
      init.nodes,
    )
    this.#chooser = new RequestChooser(
      { random: deps.random, prices: this.#prices },
      { capacity: init.nodes },
      LIMITS,
    )
  }

  refresh(): void {
    const open: number[] = []
    const loads = []
    for (let node = 0; node < this.#nodes; node++) {
      const load = this.#boards.load(this.#member, node)
      if (load === undefined) continue
      open.push(node)
      loads.push(load)
    }
    const mean = meanLoad(loads)
    for (const [at, node] of open.entries()) {
      this.#prices.write(node, loads[at]!, {
        ageMs: this.#boards.ageMs(this.#member, node),
        mean: mean!,
        nMachines: open.length,
        costFactor: 1,
        reportNumber: this.#boards.number(this.#member, node),
      })
    }
    this.#prices.setOpen(open)
  }

  /** Sends the next request. Undefined: every node is full. */
  send(nowMs: number): SentRequest | undefined {
    const { open, openCount } = this.#prices
    const request = { ...balancedRequest(this.#history), node: 0 }
    request.node = this.#chooser.choose(open, openCount[0]!, request, nowMs)
    if (request.node < 0) return undefined
    this.#chooser.sent(request.node, request, nowMs)
    return request
  }

  /** The request was answered. `load` is the load that the node reported with the response. */
  answered(request: SentRequest, nowMs: number, load: PoolLoad): void {
    this.#chooser.loadReported(request.node, request, load, nowMs)
    this.#chooser.answered(request.node, request, nowMs)
    this.#chooser.done(request.node)
  }

  refused(request: SentRequest, nowMs: number): void {
    this.#chooser.failed(request.node, request, nowMs)
    this.#chooser.done(request.node)
  }
}
