/**
 * The configuration of a warm-up: the protocols, kinds of route and harmless options of the real one. It is built from
 * lists of what may be copied, so it names none of the operator's servers, files or limits.
 */
import { devNull } from 'node:os'
import { NO_TOKENS } from '../../base/keys.ts'
import { configSchema, type Route } from '../../config/schema.ts'
import { newTicketKeys } from '../listeners/certificates.ts'
import { type ListenerAddress, parseListener, protocolOf } from '../listeners/listen.ts'
import type { ShardConfig } from './shard-ipc.ts'

const ANY_PORT = '127.0.0.1:0'
/** Each shard replaces the upstreams with its own stand-in. No module is loaded. */
const TARGETS = {
  upstreams: { upstreams: ['http://127.0.0.1:1'] },
  task: { task: 'warm-up.js' },
  worker: { worker: 'warm-up.js', key: 'warm-up' },
} as const
const ROUTE_OPTIONS = ['compress', 'cors', 'requestHeaders', 'responseHeaders', 'retry'] as const
const FRONT_OPTIONS = [
  'trustedProxies',
  'forwarded',
  'via',
  'requestId',
  'trace',
  'explain',
] as const
/** More kinds of route would each get too few requests. */
const ROUTES_MAX = 8
/** The warm-up itself delays the event loop. */
const SHED_LAG_MS = 60_000

function picked(from: object, keys: readonly string[]): object {
  return Object.fromEntries(Object.entries(from).filter(([key]) => keys.includes(key)))
}

function firstOfEach<T>(all: readonly T[], kindOf: (one: T) => unknown): T[] {
  return Array.from(
    Map.groupBy(all, (one) => JSON.stringify(kindOf(one))).values(),
    ([first]) => first!,
  )
}

function targetOf(route: Route): object {
  if ('task' in route) return TARGETS.task
  return 'worker' in route ? TARGETS.worker : TARGETS.upstreams
}

function standInListener({ tls, http2 }: ListenerAddress): ListenerAddress {
  // Its sessions must not be resumed at a listener that asks for client certificates.
  const terms = tls && { ...tls, clientAuth: undefined, ticketKeys: newTicketKeys() }
  return { ...parseListener({ http: ANY_PORT }), http2, tls: terms }
}

/** Route `i` has the path `/i/*`. Undefined: the front serves no HTTP. */
export function standInConfig(config: ShardConfig): ShardConfig | undefined {
  const http = config.listeners.filter(
    (each) => protocolOf(each) === 'http' && each.tls?.certificates.length !== 0,
  )
  const kinds = firstOfEach(config.routes, (route) => [
    targetOf(route),
    Object.keys(picked(route, ROUTE_OPTIONS)),
  ]).slice(0, ROUTES_MAX)
  if (http.length === 0 || kinds.length === 0) return undefined
  const { routes, front, balance, outliers } = configSchema.parse({
    listeners: [{ http: '127.0.0.1:1' }],
    routes: kinds.map((route, i) => ({ path: `/${i}/*`, ...targetOf(route) })),
    front: { shedLagMs: SHED_LAG_MS },
  })
  const bodyLimit = { bytesMax: front.bodyBytesMax, setting: 'front.bodyBytesMax' }
  return {
    listeners: firstOfEach(http, ({ tls, http2 }) => [tls !== undefined, http2]).map(
      standInListener,
    ),
    routes: routes.map((route, i) =>
      Object.assign(route as Route, picked(kinds[i]!, ROUTE_OPTIONS)),
    ),
    upstreamTls: new Map(),
    front: { ...front, ...picked(config.front, FRONT_OPTIONS) },
    accessLog: config.accessLog && { ...config.accessLog, file: devNull },
    bodyLimits: { task: bodyLimit, worker: bodyLimit },
    messageBytesMax: config.messageBytesMax,
    balance,
    outliers,
    placementCandidates: config.placementCandidates,
    tokens: NO_TOKENS,
    logLevel: 'silent',
  }
}
