/** Runs a situation in virtual time. The result depends only on the situation, the policy and the seed. */
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { seededRandom } from '../../../src/base/world.ts'
import { type Figures, figuresOf } from '../figures.ts'
import { Server } from '../server.ts'
import { counts, type PlannedRequest, planRequests, type Situation } from '../situation.ts'
import type { Call, Policy } from './policy.ts'

/** The time from a balancer to a server, or back. */
const WIRE_MS = 0.2

/** The figures of all requests of `seeds`. `onSent`: called for each attempt that reaches a server. */
export function simulate(
  situation: Situation,
  policy: Policy,
  seeds: readonly number[],
  onSent?: (server: number, request: PlannedRequest) => void,
): Figures {
  const latenciesMs = seeds.flatMap((seed) => {
    const clock = new VirtualClock()
    // The pickers of a front read this clock, which costs them less than one that is passed in.
    performance.now = () => clock.nowMs()
    try {
      return new Simulation({ clock, situation, policy, seed, onSent }).run()
    } finally {
      Reflect.deleteProperty(performance, 'now')
    }
  })
  return figuresOf(latenciesMs, situation.deadlineMs)
}

interface SimulationInit {
  readonly clock: VirtualClock
  readonly situation: Situation
  readonly policy: Policy
  readonly seed: number
  readonly onSent: ((server: number, request: PlannedRequest) => void) | undefined
}

interface Exchange {
  readonly request: PlannedRequest
  readonly call: Call
  latencyMs: number
  hasHead: boolean
  isOver: boolean
}

class Simulation {
  readonly #init: SimulationInit
  readonly #servers: readonly Server[]

  constructor(init: SimulationInit) {
    const { clock, situation } = init
    this.#init = init
    this.#servers = situation.servers.map((_, index) => new Server(clock, situation, index))
  }

  /** Returns the latency of each request that counts; `Infinity` if it failed. */
  run(): number[] {
    const { clock, situation, policy, seed } = this.#init
    const { kinds, deadlineMs, endMs, fronts = 1 } = situation
    const init = {
      servers: this.#servers.length,
      random: seededRandom(seed + 7_919),
      clock,
      isDown: (server: number) => this.#servers[server]!.isDown,
    }
    const balancers = Array.from({ length: fronts }, () => policy(init))
    const exchanges: Exchange[] = []
    let oldest = 0
    for (const [number, request] of planRequests(situation, seed).entries()) {
      clock.runUntil(request.atMs)
      for (; (exchanges[oldest]?.request.atMs ?? endMs) + deadlineMs < request.atMs; oldest++) {
        if (!exchanges[oldest]!.hasHead) this.#end(exchanges[oldest]!)
      }
      const call = balancers[request.front]!(`${kinds[request.kind]!.path}${number}`)
      const latencyMs = Number.POSITIVE_INFINITY
      const exchange = { request, call, latencyMs, hasHead: false, isOver: false }
      exchanges.push(exchange)
      this.#attempt(exchange, false)
    }
    clock.runUntil(endMs + deadlineMs)
    return exchanges
      .filter(({ request }) => counts(situation, request))
      .map(({ latencyMs }) => latencyMs)
  }

  #attempt(exchange: Exchange, isRefused: boolean): void {
    const { clock, situation, onSent } = this.#init
    const { request, call } = exchange
    const index = call.pick(isRefused)
    if (index === undefined) {
      this.#end(exchange)
      return
    }
    const server = this.#servers[index]!
    const reply = (take: () => void): void => {
      clock.after(2 * WIRE_MS, () => exchange.isOver || take())
    }
    if (server.isDown) {
      reply(() => this.#attempt(exchange, true))
      return
    }
    onSent?.(index, request)
    let isDropped = false
    server.serve(request, {
      head: (status, retryAfterSeconds) => {
        const load = situation.reportsLoad ? `${server.requests}/${server.slots}` : undefined
        reply(() => {
          isDropped = !call.answered({ status, retryAfterSeconds, load })
          if (isDropped) this.#attempt(exchange, false)
          else this.#answered(exchange, status)
        })
      },
      end: () => reply(() => isDropped || this.#end(exchange)),
    })
  }

  #answered(exchange: Exchange, status: number): void {
    const { clock, situation } = this.#init
    const { request, call } = exchange
    exchange.hasHead = true
    if (status !== 200) return
    exchange.latencyMs = clock.nowMs() - request.atMs
    if (situation.kinds[request.kind]!.stream !== undefined) call.lasts()
  }

  #end(exchange: Exchange): void {
    exchange.isOver = true
    exchange.call.done()
  }
}
