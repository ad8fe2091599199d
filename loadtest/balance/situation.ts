/**
 * A situation that a load balancer meets: its servers, their troubles, and the requests. It is
 * plain data, so the simulator and the benchmark with real sockets run the same one.
 */
import { type Random, seededRandom } from '../../src/base/world.ts'

export interface ServerKind {
  /** Requests served at a time. More wait in a queue. */
  readonly slots: number
  /** The number that it reports instead, as a pool does whose tasks wait for a database. */
  readonly reportedSlots?: number
  /** Work done per millisecond in each slot. */
  readonly speed: number
  /** All requests run at once and share the slots, as threads share cores. */
  readonly isShared?: boolean
  /** With this many requests waiting, it answers 503 at once. */
  readonly queueMax?: number
}

export interface RequestKind {
  /** A request's path is this with a number appended. */
  readonly path: string
  /** Its share of all requests, relative to the other kinds. */
  readonly weight: number
  /** The mean of its work, in milliseconds at speed 1. */
  readonly workMs: number
  /** The work is log-normal with this σ. */
  readonly sigma: number
  /** Requests of this kind arrive so many at a time. */
  readonly burst?: number
  /** They arrive only in this period. */
  readonly duringMs?: readonly [from: number, to: number]
  /** Every server answers it at once with this status, so it does not count in the figures. */
  readonly refusedWith?: number
  /**
   * The head of the response leaves first, and an event stream follows for the time of the work. A
   * `busy` one has a slot meanwhile. The latency of a stream is that of its head.
   */
  readonly stream?: 'idle' | 'busy'
}

export type Trouble = {
  readonly server: number
  readonly fromMs: number
  readonly forMs: number
} & (
  | {
      readonly kind: 'fails'
      readonly status: number
      /** The fraction of the requests that fail. Default: all. */
      readonly share?: number
      /** Only requests of the kind with this path fail. */
      readonly path?: string
      readonly afterMs?: number
      readonly retryAfterSeconds?: number
    }
  /** `share`: the fraction of its speed that is left. 0: a pause. */
  | { readonly kind: 'slow'; readonly share: number }
  /** It refuses connections, and finishes the requests that it has. */
  | { readonly kind: 'down' }
)

export interface Situation {
  readonly name: string
  /** One line for a table. */
  readonly title: string
  readonly servers: readonly ServerKind[]
  readonly kinds: readonly RequestKind[]
  /** The offered work as a fraction of what all servers can do without troubles. */
  readonly load: number
  readonly troubles: readonly Trouble[]
  /** Requests that arrive before this time do not count. All times begin with the warm-up. */
  readonly warmUpMs: number
  readonly endMs: number
  /** A client leaves after this time, and its request has failed. */
  readonly deadlineMs: number
  /** Balancers that share the servers and know nothing of each other. Default: 1. */
  readonly fronts?: number
  /** Threads of each balancer, with real sockets. Default: what `--shards` says. */
  readonly shards?: number
  /** The servers report their load with each response (`aries-load`), as the pools of tasks do. */
  readonly reportsLoad?: boolean
}

export interface PlannedRequest {
  readonly atMs: number
  readonly front: number
  /** Index in `Situation.kinds`. */
  readonly kind: number
  readonly workMs: number
  /** From 0 to 1. The request fails at a server that fails a larger share than this. */
  readonly luck: number
}

export function requestsPerSecond({ servers, kinds, load }: Situation): number {
  const capacity = sum(servers.map(({ slots, speed }) => slots * speed))
  const working = kinds.filter((kind) => kind.refusedWith === undefined && kind.stream !== 'idle')
  const workMs = sum(working.map((kind) => kind.weight * kind.workMs))
  return (1_000 * load * capacity * sum(kinds.map(({ weight }) => weight))) / workMs
}

/** The requests of a run, in their order. Each kind arrives as a Poisson process. */
export function planRequests(situation: Situation, seed: number): PlannedRequest[] {
  const { kinds, endMs, fronts = 1 } = situation
  const random = seededRandom(seed)
  const perWeightMs = requestsPerSecond(situation) / 1_000 / sum(kinds.map(({ weight }) => weight))
  const requests: PlannedRequest[] = []
  for (const [kind, { weight, workMs, sigma, burst = 1, duringMs }] of kinds.entries()) {
    const [fromMs, toMs] = duringMs ?? [0, endMs]
    const gapMs = (): number => (-Math.log(1 - random.next()) * burst) / (perWeightMs * weight)
    for (let atMs = fromMs + gapMs(); atMs < toMs; atMs += gapMs()) {
      for (let i = 0; i < burst; i++) {
        requests.push({
          atMs: atMs + i / 10,
          front: Math.floor(random.next() * fronts),
          kind,
          workMs: workMs * Math.exp(sigma * normal(random) - (sigma * sigma) / 2),
          luck: random.next(),
        })
      }
    }
  }
  return requests.sort((a, b) => a.atMs - b.atMs)
}

/** Whether the request counts in the figures. */
export function counts({ kinds, warmUpMs }: Situation, request: PlannedRequest): boolean {
  return request.atMs >= warmUpMs && kinds[request.kind]!.refusedWith === undefined
}

export function normal(random: Random): number {
  return Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next())
}

function sum(values: readonly number[]): number {
  return values.reduce((a, b) => a + b, 0)
}
