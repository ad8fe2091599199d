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
    .describe('The service that a `grpc` check asks about. Default: the whole server.'),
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
    'Interval between checks, in milliseconds. Absent: 1 s. An upstream that refuses connections is checked every 200 ms for the first 30 s.',
  ),
  idleIntervalMs: ms.describe(
    'Interval for a healthy upstream without a request since its last check. Absent: `intervalMs`; if a TCP listener only checks by connecting, it grows fourfold with each check, because MySQL blocks an address that keeps connecting without a login.',
  ),
  jitter: fraction.describe('Fraction by which the interval varies at random.'),
  timeoutMs: ms.describe('Time limit of a check, in milliseconds.'),
  rise: integer(1).describe('Successful checks in a row that make an upstream healthy again.'),
  fall: integer(1).describe('Failed checks in a row that make an upstream unhealthy.'),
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
  .describe('Health checks of upstreams. Backends, routes and TCP listeners can override them.')

/** The check of a backend or of one of its entries. */
export const ownHealthSchema = z
  .strictObject({
    ...check,
    kind: check.kind.describe(
      'As the top-level `health.kind`, with the same default. `tcp` also uses `send` and `expectText`. `grpc` needs `port` for `http://` and `https://`.',
    ),
    tls: z
      .union([z.boolean(), upstreamTls])
      .describe(
        'Whether the check uses TLS, or its own TLS options, such as `{ verify: false }`. Absent: the same as for requests.',
      ),
    port: port.describe(
      'Another port for the check, which then sends no PROXY header, and uses HTTP/1.1 for `http`. Default: that of the server.',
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
    'Consecutive 5xx responses or failed requests at one shard that eject an upstream. 0: disabled.',
  ),
  consecutiveGateway: integer(0).describe(
    'Like `consecutive5xx`, but counts only 502, 503, 504 and failed requests. 0: disabled.',
  ),
  intervalMs: ms.describe('Interval in milliseconds over which success rates are measured.'),
  ejectionMs: ms.describe(
    'Ejection time, multiplied by the number of ejections, in milliseconds. Absent: the upstream gets a test request about every two seconds, and returns after three successes in a row, or as with `30s`.',
  ),
  ejectionMsMax: ms.describe('Maximum ejection time in milliseconds.'),
  ejectedMax: fraction.describe(
    "Maximum fraction of a route's upstreams that are ejected at once, rounded down. Default: a tenth, but at least one. If a command runs on several nodes, the copies of one node may count as one upstream.",
  ),
  upstreamsMin: integer(2).describe(
    'Success rates are compared only if this many upstreams have `requestsMin` requests.',
  ),
  requestsMin: integer(1).describe(
    'Requests that an upstream needs in the interval for its success rate to count.',
  ),
  deviations: z
    .number()
    .min(0)
    .max(100)
    .describe(
      'Ejects an upstream whose success rate is this many standard deviations below the mean. 0: disabled.',
    ),
  failureRate: fraction.describe(
    'Ejects an upstream when this fraction of its requests in the interval fails. 0: disabled.',
  ),
  endedByCheck: z
    .boolean()
    .describe(
      'Ends an ejection when a health check succeeds, as Envoy does. Use it only if checks request what clients do.',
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
    'Ejects an upstream for a while if its responses are worse than those of the others. Routes can override it.',
  )

export const routeOutliersSchema = z
  .strictObject(rules)
  .partial()
  .describe('Overrides `outliers` for these servers. Only for HTTP.')
