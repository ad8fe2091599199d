/** What a shard counts its requests with. A request adds to plain numbers and allocates nothing. */
import type { RouteKind } from '../../admin/request-detail.ts'
import { nameOfRow, OTHERS, UNROUTED } from '../../admin/traffic-info.ts'
import { cachedNowMs } from '../../net/time.ts'
import type { OptionField } from '../../route/options/list.ts'
import { type Outcome, SAMPLES_PER_ROUND, Sampler } from '../../sickness/sampler.ts'
import {
  BUCKETS,
  LATENCY_BOUNDS_MS,
  METERED_ROUTES_MAX,
  METERED_TARGETS_MAX,
  type MeterRows,
  ROUTE,
  ROUTES,
  type ShardStats,
  STATUS_CLASSES,
  TARGET,
  TARGETS,
  type Traffic,
} from './metrics.ts'
import { UsualWaits } from './usual-waits.ts'

/** With many targets and shards, each has fewer samples in a round, so that the effort of the main thread stays small. */
const SAMPLES_IN_ALL = 1_000
const SAMPLES_MIN = 1

/** Counts one answered request. */
export function countAnswer({ requests }: ShardStats, kind: RouteKind, status: number): void {
  const statusClass = STATUS_CLASSES[Math.min(5, Math.floor(status / 100)) - 1]
  if (statusClass !== undefined) requests[kind][statusClass] += 1
}

/** Counts one answered request and its duration. */
export function countRequest(stats: ShardStats, kind: RouteKind, status: number, ms: number): void {
  countAnswer(stats, kind, status)
  let bucket = 0
  while (bucket < LATENCY_BOUNDS_MS.length && ms > LATENCY_BOUNDS_MS[bucket]!) bucket += 1
  stats.latency.counts[bucket]! += 1
  stats.latency.sumMs += ms
}

export class RouteMeter {
  readonly values = new Float64Array(ROUTES.length)
  readonly #waits = new UsualWaits()

  /** A request has matched the route. */
  began(): void {
    this.values[ROUTE.inFlight]! += 1
  }

  /** The request is over. `status`: 499 when the client left, 0 when the response was aborted. */
  ended(status: number, bytesIn: number, bytesOut: number, ms: number): void {
    const { values } = this
    values[ROUTE.inFlight]! -= 1
    values[ROUTE.bytesIn]! += bytesIn
    values[ROUTE.bytesOut]! += bytesOut
    if (status === 499) values[ROUTE.clientAborts]! += 1
    else if (status === 0) values[ROUTE.targetAborts]! += 1
    else countClass(values, ROUTE['1xx'], status)
    // The duration of a tunnel says nothing about the route.
    if (status !== 101) observe(values, ROUTE.duration, ms)
  }

  /** The request waits because every target is full. */
  queued(): void {
    this.values[ROUTE.queued]! += 1
  }

  unqueued(ms: number): void {
    this.values[ROUTE.queued]! -= 1
    observe(this.values, ROUTE.queueTime, ms)
  }

  /** A response or a tunnel begins, `ms` after its request. */
  responded(status: number, path: string, ms: number, nowMs: number): void {
    this.values[ROUTE.begun]! += 1
    if (status < 500) this.#waits.responded(path, ms, nowMs)
  }

  /** The client has left before the response began. Returns whether it has given up. `waitedMs`: undefined if it was still sending. */
  leftWaiting(
    path: string,
    waitedMs: number | undefined,
    nowMs: number,
    target?: Pick<TargetMeter, 'answeredMs'>,
  ): boolean {
    this.values[ROUTE.leftWaiting]! += 1
    const targetMs = target?.answeredMs ?? -Infinity
    if (waitedMs === undefined || !this.#waits.left(path, waitedMs, nowMs, targetMs)) return false
    this.values[ROUTE.gaveUp]! += 1
    return true
  }

  refusedAsLate(): void {
    this.values[ROUTE.refusedAsLate]! += 1
  }

  retried(): void {
    this.values[ROUTE.retries]! += 1
  }

  redispatched(): void {
    this.values[ROUTE.redispatches]! += 1
  }

  /** Counts for an option of the route, if it has that field in its `routeCounters`. */
  count(field: OptionField): void {
    if (field in ROUTE) this.values[ROUTE[field]]! += 1
  }
}

export class TargetMeter {
  readonly values = new Float64Array(TARGETS.length)
  readonly sampler = new Sampler()
  answeredMs = -Infinity

  /** An attempt to send a request or a raw connection begins. `attemptEnded` always follows. */
  attemptStarted(): void {
    this.values[TARGET.attempts]! += 1
    this.values[TARGET.inFlight]! += 1
  }

  attemptEnded(): void {
    this.values[TARGET.inFlight]! -= 1
  }

  /** A response head arrived, `ms` after the request was sent. */
  answered(status: number, ms: number): void {
    this.answeredMs = cachedNowMs()
    countClass(this.values, TARGET['1xx'], status)
    observe(this.values, TARGET.responseTime, ms)
  }

  /** An attempt got no connection. */
  connectFailed(): void {
    this.values[TARGET.connectErrors]! += 1
  }

  /** An attempt was at least partly sent and got no complete response. */
  unanswered(): void {
    this.values[TARGET.responseErrors]! += 1
  }

  gaveUp(): void {
    this.values[TARGET.gaveUp]! += 1
  }

  /** Bytes of request bodies and of raw connections. */
  sent(bytes: number): void {
    this.values[TARGET.bytesSent]! += bytes
  }

  received(bytes: number): void {
    this.values[TARGET.bytesReceived]! += bytes
  }

  /** A connection is being opened. `closed` always follows. */
  opening(): void {
    this.values[TARGET.connections]! += 1
  }

  /** The connection is open after `ms`. */
  opened(ms: number): void {
    observe(this.values, TARGET.connectTime, ms)
  }

  closed(): void {
    this.values[TARGET.connections]! -= 1
  }
}

export class Meters {
  /** By node. They are apart from those of requests, which many messages would crowd out. */
  readonly #messageSamplers = new Map<string, Sampler>()
  readonly unrouted = new RouteMeter()
  readonly #routes = new Map<string, RouteMeter>()
  /** By row: the further routes of a name. */
  readonly #namesakes = new Map<string, RouteMeter>()
  readonly #targets = new Map<string, TargetMeter>()

  /** `row`: see `rowsOfRoutes`. */
  route(row: string): RouteMeter {
    const name = nameOfRow(row)
    const first = meterFor(this.#routes, name, METERED_ROUTES_MAX, () => new RouteMeter())
    if (row === name || !this.#routes.has(name)) return first
    return this.#namesakes.getOrInsertComputed(row, () => new RouteMeter())
  }

  /** `id`: that of a `Target`. */
  target(id: string): TargetMeter {
    return (
      this.#targets.get(id) ??
      meterFor(this.#targets, id, METERED_TARGETS_MAX, () => new TargetMeter())
    )
  }

  /** Drops the meters of routes that are no longer configured. */
  keepRoutes(names: ReadonlySet<string>): void {
    // A namesake stays as long as its name, whose counters must not fall.
    for (const meters of [this.#routes, this.#namesakes]) {
      for (const row of meters.keys()) {
        if (!names.has(nameOfRow(row)) && row !== OTHERS) meters.delete(row)
      }
    }
  }

  forgetTarget(id: string): void {
    this.#targets.delete(id)
    this.#messageSamplers.delete(id)
  }

  /** For the messages of WebSocket and TCP clients to the workers of the node. */
  messageSampler(node: string): Sampler {
    const sampler = this.#messageSamplers.get(node) ?? new Sampler()
    this.#messageSamplers.set(node, sampler)
    return sampler
  }

  /** Ends a round of the samples of all targets. */
  takeOutcomes(nowMs: number, shardCount: number): [target: string, outcomes: Outcome[]][] {
    const ofRequests = Array.from(this.#targets, ([id, { sampler }]) => [id, sampler] as const)
    const used = [...ofRequests, ...this.#messageSamplers].filter(([, { isIdle }]) => !isIdle)
    const share = Math.min(
      SAMPLES_PER_ROUND,
      Math.max(SAMPLES_MIN, SAMPLES_IN_ALL / shardCount / used.length),
    )
    return used.map(([id, sampler]) => [id, sampler.take(nowMs, share)])
  }

  rows(): Traffic {
    return {
      routes: rowsOf(
        new Map([...this.#routes, ...this.#namesakes, [UNROUTED, this.unrouted]]),
        ROUTES.length,
      ),
      targets: rowsOf(this.#targets, TARGETS.length),
    }
  }
}

/** `first`: index of the field for 1xx. */
function countClass(values: Float64Array, first: number, status: number): void {
  const statusClass = Math.min(5, Math.trunc(status / 100))
  if (statusClass > 0) values[first + statusClass - 1]! += 1
}

function observe(values: Float64Array, at: number, ms: number): void {
  values[at + bucketOf(ms)]! += 1
  values[at + BUCKETS]! += ms
}

/** The bounds are 2^i/4 milliseconds, so counting leading zeros gives the bucket. */
export function bucketOf(ms: number): number {
  if (ms <= 0.25) return 0
  return Math.min(BUCKETS - 1, 32 - Math.clz32(Math.ceil(ms * 4) - 1))
}

function meterFor<M>(meters: Map<string, M>, name: string, most: number, create: () => M): M {
  const key = meters.has(name) || meters.size < most ? name : OTHERS
  let meter = meters.get(key)
  if (meter === undefined) {
    meter = create()
    meters.set(key, meter)
  }
  return meter
}

function rowsOf(
  meters: ReadonlyMap<string, { readonly values: Float64Array }>,
  fields: number,
): MeterRows {
  const values = new Float64Array(meters.size * fields)
  let at = 0
  for (const meter of meters.values()) {
    values.set(meter.values, at)
    at += fields
  }
  return { names: [...meters.keys()], values }
}
