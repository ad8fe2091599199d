/** Active and passive health checks of upstreams. */
import { z } from 'zod'
import { fraction, integer, ms, port, text, upstreamTls } from './values.ts'

const check = {
  kind: z
    .enum(['http', 'tcp', 'grpc', 'none'])
    .describe(
      '`http`: sends a request for `path`. `tcp`: only opens a connection. `grpc`: calls `grpc.health.v1.Health/Check` of `h2://` and `h2c://` upstreams, and opens a connection to others. `none`: no checks; an upstream that cannot be reached is out for `intervalMs`. Default: `http` if `path`, `host` or `expect` is set, else `tcp`. TCP listeners always use `tcp`, unless the listener or its backend has its own `health`.',
    ),
  service: z
    .string()
    .max(127)
    .describe('Name of the service that a `grpc` check asks about. Default: the whole server.'),
  path: z.string().startsWith('/').describe('Path that the check requests. Default: `/`.'),
  host: z
    .string()
    .regex(
      /^[a-z0-9_.:[\]-]+$/i,
      'is not a valid host; write a name or an address with an optional port, as in example.com:8080',
    )
    .describe('`Host` header of the check. Absent: the address of the upstream.'),
  expect: z
    .array(
      z.string().regex(/^[1-5]\d\d(-[1-5]\d\d)?$/, 'is not a status or a range such as 200-399'),
    )
    .min(1)
    .describe(
      'Statuses that count as healthy, such as `204` or `200-399`. Default: `200-399` with `path`, else `100-499`.',
    ),
  intervalMs: ms.describe(
    'Interval in milliseconds between two checks of an upstream. Absent: 1 s. An upstream that refuses connections is checked every 200 ms for the first 30 s.',
  ),
  idleIntervalMs: ms.describe(
    'Interval for a healthy upstream that received no request since its last check. Absent: `intervalMs`; if the check of a TCP listener only opens a connection, the interval grows fourfold with each check, because MySQL blocks an address that keeps connecting without a login.',
  ),
  jitter: fraction.describe(
    'Random variation of the interval, as a fraction of it, so that checks do not coincide.',
  ),
  timeoutMs: ms.describe('Maximum time in milliseconds for an upstream to answer a check.'),
  rise: integer(1).describe(
    'Successful checks in a row after which an unhealthy upstream is healthy again.',
  ),
  fall: integer(1).describe('Failed checks in a row after which an upstream is unhealthy.'),
}

export const healthSchema = z
  .strictObject({
    kind: check.kind.optional(),
    service: check.service.optional(),
    path: check.path.optional(),
    host: check.host.optional(),
    expect: check.expect.optional(),
    intervalMs: check.intervalMs.optional(),
    idleIntervalMs: check.idleIntervalMs.optional(),
    jitter: check.jitter.default(0.1),
    timeoutMs: check.timeoutMs.default(500),
    rise: check.rise.default(1),
    fall: check.fall.default(2),
  })
  .prefault({})
  .describe(
    'Health checks of the upstreams. A backend, route or TCP listener can override these settings.',
  )

/** The check of a backend or of one of its entries. */
export const ownHealthSchema = z
  .strictObject({
    ...check,
    kind: check.kind.describe(
      '`http`: sends a request for `path`. `tcp`: opens a connection, with `send` and `expectText` if they are set. `grpc`: calls `grpc.health.v1.Health/Check`; for `http://` and `https://` only with `port`. `none`: no checks; a server that cannot be reached is out for `intervalMs`. Default: `http` if `path`, `host` or `expect` is set, else `tcp`.',
    ),
    tls: z
      .union([z.boolean(), upstreamTls])
      .describe(
        'Whether the check uses TLS, or its own TLS options, such as `{ verify: false }`. Absent: the same as for requests.',
      ),
    port: port.describe(
      'Port to which the health check connects. A check at this port sends no PROXY header, and an `http` check uses HTTP/1.1. Absent: the port of the server.',
    ),
    send: text.describe('Text that a `tcp` check sends, such as `"PING\\r\\n"`.'),
    expectBody: text.describe(
      'Text that the first 64 KiB of the body must contain in an `http` check. With it, `kind` defaults to `http`.',
    ),
    expectText: text.describe(
      'Text that the response to a `tcp` check must contain, such as `+PONG`.',
    ),
  })
  .partial()

export type OwnHealth = z.infer<typeof ownHealthSchema>

const rules = {
  consecutive5xx: integer(0).describe(
    'Consecutive 5xx responses or failed requests, as seen by one shard, after which an upstream is ejected. 0: disabled.',
  ),
  consecutiveGateway: integer(0).describe(
    'Like `consecutive5xx`, but counts only 502, 503, 504 and failed requests. 0: disabled.',
  ),
  intervalMs: ms.describe('Interval in milliseconds over which success rates are measured.'),
  ejectionMs: ms.describe(
    'How long an upstream is ejected, in milliseconds, multiplied by the number of its ejections. Absent: the upstream gets a test request about every two seconds, and returns after three successes in a row, or after 30 seconds times the number of its ejections.',
  ),
  ejectionMsMax: ms.describe('Maximum ejection time in milliseconds.'),
  ejectedMax: fraction.describe(
    "Maximum fraction of a route's upstreams that may be ejected at the same time, rounded down: 0.1 of five upstreams is none. Absent: a tenth, but always at least one. If a command runs on several nodes, the copies of one node may count as one upstream.",
  ),
  upstreamsMin: integer(2).describe(
    'Success rates are compared only if at least this many upstreams had `requestsMin` requests in the interval.',
  ),
  requestsMin: integer(1).describe(
    'The success rate of an upstream counts only if the upstream had at least this many requests in the interval.',
  ),
  deviations: z
    .number()
    .min(0)
    .max(100)
    .describe(
      'An upstream is ejected when its success rate is this many standard deviations below the mean. 0: disabled.',
    ),
  failureRate: fraction.describe(
    'An upstream is ejected when this fraction of its requests in the interval failed. 0: disabled.',
  ),
  endedByCheck: z
    .boolean()
    .describe(
      'Ends an ejection when a health check succeeds, as Envoy does. Use it only if the checks request the same things as clients.',
    ),
}

export const outliersSchema = z
  .strictObject({
    consecutive5xx: rules.consecutive5xx.default(5),
    consecutiveGateway: rules.consecutiveGateway.default(0),
    intervalMs: rules.intervalMs.default(10_000),
    ejectionMs: rules.ejectionMs.optional(),
    ejectionMsMax: rules.ejectionMsMax.default(300_000),
    ejectedMax: rules.ejectedMax.optional(),
    upstreamsMin: rules.upstreamsMin.default(5),
    requestsMin: rules.requestsMin.default(100),
    deviations: rules.deviations.default(1.9),
    failureRate: rules.failureRate.default(0),
    endedByCheck: rules.endedByCheck.default(false),
  })
  .prefault({})
  .describe(
    'Outlier detection: an upstream whose responses to clients are worse than those of the others is ejected for a while. A route can override these settings.',
  )

export const routeOutliersSchema = z
  .strictObject(rules)
  .partial()
  .describe('Overrides `outliers` for these servers. Only for HTTP.')
