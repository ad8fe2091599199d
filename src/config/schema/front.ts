/** Configuration of the fronts: limits and the access log. */
import { z } from 'zod'
import { isConnectPlace } from '../../base/address.ts'
import { fraction, integer, ms, msOrNone, quantity, text, trustable } from './values.ts'

export const frontSchema = z
  .strictObject({
    shards: integer(1, 64)
      .optional()
      .describe(
        'Event loops per front. More than one needs Linux. Default: one for every two cores, and at most one per 128 MiB of memory. With `aries dev`: one.',
      ),
    sockets: z
      .enum(['node', 'io_uring', 'auto'])
      .default('auto')
      .describe(
        'The I/O of connections. `io_uring` uses less CPU for small requests, and needs Linux 6.0. Without it, the front uses `node`, and `aries status` says so. HTTP/2 always uses `node`.',
      ),
    headBytesMax: quantity('B', 1_024, 1_048_576)
      .default(32_768)
      .describe('Maximum size of a request head, in bytes.'),
    uriBytesMax: quantity('B', 1_024, 65_536)
      .default(8_192)
      .describe(
        'Maximum length of path and query, in bytes. They also count towards `headBytesMax`.',
      ),
    mixedLineEnds: z
      .boolean()
      .default(false)
      .describe(
        'Accepts heads that mix CR LF and LF, and chunked bodies with LF. Behind a proxy that passes these on unchanged, it allows request smuggling. Heads with only LF are always accepted.',
      ),
    bodyBytesMax: quantity('B', 0)
      .default(104_857_600)
      .describe('Maximum size of a request body, in bytes. Bodies are streamed.'),
    replayBytesMax: quantity('B', 0)
      .default(65_536)
      .describe('Request bodies up to this size in bytes are buffered for retries.'),
    keptBytesMax: quantity('B', 0)
      .default(67_108_864)
      .describe(
        'Total size per shard of the bodies of requests that wait or may be retried, in bytes. Beyond it, waiting requests get 503.',
      ),
    connectionsMax: integer(1)
      .default(20_000)
      .describe(
        'Maximum client connections per shard, including tunnels and WebSockets to upstreams. Further connections are closed at once.',
      ),
    waitingMax: integer(1)
      .default(10_000)
      .describe(
        'Maximum requests per shard that wait for their worker to have an owner. Further requests get 503.',
      ),
    headTimeoutMs: ms
      .default(15_000)
      .describe(
        'Maximum time in milliseconds from the first to the last byte of a request head, and for a TLS handshake.',
      ),
    idleTimeoutMs: ms
      .default(75_000)
      .describe(
        'How long a client connection stays open without a request, in milliseconds. Keep it above the keep-alive time of a load balancer in front.',
      ),
    bodyIdleTimeoutMs: ms
      .default(30_000)
      .describe(
        'Maximum time in milliseconds between two chunks of a request body, or of a response body of known length.',
      ),
    streamIdleTimeoutMs: msOrNone
      .default(3_600_000)
      .describe(
        'Maximum time in milliseconds between two chunks of a response of unknown length, such as an event stream. 0: no limit.',
      ),
    connectTimeoutMs: ms
      .optional()
      .describe(
        'Maximum time in milliseconds to connect to a target, with its TLS handshake. Absent: 1 s, or 20 s if no other upstream could take the request or TCP connection.',
      ),
    responseTimeoutMs: ms
      .default(60_000)
      .describe(
        'Maximum time in milliseconds from sending the request to receiving the response head.',
      ),
    requestTimeoutMs: msOrNone
      .default(21_600_000)
      .describe(
        'Maximum total time of a request in milliseconds, including both bodies. Does not apply to tunnels, or to the wait for authentication. 0: no limit.',
      ),
    ownerTimeoutMs: ms
      .default(10_000)
      .describe(
        'Maximum wait for the owner of a worker, or for a node that takes a task, in milliseconds.',
      ),
    tunnelIdleTimeoutMs: msOrNone
      .default(3_600_000)
      .describe(
        'Maximum time in milliseconds without data on an upgraded connection. 0: no limit.',
      ),
    shedLagMs: ms
      .default(500)
      .describe(
        'Average event loop delay in milliseconds above which a shard rejects a growing share of low-priority requests with 503. Above twice the delay, it also rejects normal ones.',
      ),
    http2: z
      .strictObject({
        streamsMax: integer(1, 10_000)
          .default(100)
          .describe('Maximum concurrent streams per connection. RFC 9113 recommends at least 100.'),
        windowBytes: quantity('B', 65_535, 16_777_216)
          .default(65_535)
          .describe(
            'Initial flow-control window of a stream, in bytes. It grows up to 4 MiB while the target reads as fast as the client sends, within `sessionMemoryMb` for all streams. Each stream may buffer its window.',
          ),
        sessionMemoryMb: quantity('MB', 1, 1_024)
          .default(10)
          .describe(
            'Maximum unread responses of one client, in MB; above it, new streams are refused. Above as much of waiting request bodies, the window of the connection shrinks.',
          ),
        resetsPerSecond: integer(1)
          .default(33)
          .describe(
            'How many streams a second one connection may cancel right after opening them. Each answered request allows one more. A faster connection is closed after its running streams (rapid reset, CVE-2023-44487).',
          ),
        resetsBurst: integer(1)
          .default(1_000)
          .describe('Streams that one connection may cancel at once.'),
      })
      .prefault({})
      .describe('Limits per HTTP/2 client connection.'),
    trustedProxies: z
      .array(trustable)
      .default([])
      .describe(
        'Addresses and subnets of proxies whose `X-Forwarded-…` and `Forwarded` headers are used and passed on; `unix`: clients on a Unix socket. Other clients lose these headers.',
      ),
    connectTo: z
      .array(z.string().refine(isConnectPlace, 'must be a host and a port, as in example.com:443'))
      .max(1_000)
      .default([])
      .describe(
        'Destinations that clients may reach with `CONNECT`, as `host:port`. `*.example.com:443` allows every name below `example.com`. Empty: `CONNECT` is disabled. Any client can reach them, from the address of the front.',
      ),
    forwarded: z
      .boolean()
      .default(false)
      .describe('Sends `Forwarded` (RFC 7239) to targets, in addition to `X-Forwarded-…`.'),
    via: z
      .string()
      .regex(/^[\w!#$%&'*+.^`|~-]{1,64}$/, 'must be a name without spaces, as in `aries`')
      .optional()
      .describe(
        'Name of the front in a `Via` header for targets. Default: none, because with it some servers, such as nginx, do not compress.',
      ),
    requestId: z
      .union([z.boolean(), z.literal('keep')])
      .default('keep')
      .describe(
        "Gives each request an `X-Request-Id`, for targets, logs and error responses. `keep`: uses that of the client, if any. `true`: accepts an id only from trusted proxies. `false`: assigns no id and passes the client's header through unchanged.",
      ),
    trace: z
      .strictObject({
        sample: fraction
          .default(0.01)
          .describe('Fraction of the traces started by Aries that are marked as sampled.'),
        export: z
          .strictObject({
            url: z
              .url({ protocol: /^https?$/ })
              .describe('URL of the OTLP collector, usually with the path `/v1/traces`.'),
            headers: z
              .record(z.string(), z.string())
              .default({})
              .describe('Headers sent with each batch, for example a token.'),
            batchMax: integer(1, 2_000).default(200).describe('Maximum requests per batch.'),
            queueMax: integer(1, 50_000)
              .default(2_000)
              .describe(
                'Maximum traced requests that wait for export, and that each shard traces per second. Further spans are dropped.',
              ),
            timeoutMs: ms.default(10_000).describe('Maximum time in milliseconds to send a batch.'),
          })
          .optional()
          .describe(
            'Exports an OpenTelemetry span for each sampled request and each attempt, by OTLP over HTTP with JSON. Absent: no export.',
          ),
      })
      .optional()
      .describe(
        'W3C trace context. Continues a valid `traceparent`, or starts a trace. Absent: trace headers pass through unchanged.',
      ),
    explain: z
      .strictObject({
        sample: fraction
          .default(0.001)
          .describe(
            'Fraction of requests that are recorded. A trusted proxy can request a recording with the header `aries-explain: 1`.',
          ),
        keep: integer(1, 1_000)
          .default(100)
          .describe('Recordings that each shard keeps, and the most that start per second.'),
      })
      .optional()
      .describe(
        'Records the route, candidates, attempts and times of requests, for `aries explain --requests`. Default: off.',
      ),
    drainTimeoutMs: ms
      .default(25_000)
      .describe(
        'Time in milliseconds for requests in flight to finish when the front stops, unless `finishTimeoutMs` gives them more (docs/reference/front-restart.md). Tunnels and event streams of a GET get 3 s. Keep both settings below the kill timeout of your service manager.',
      ),
    handoverTimeoutMs: ms
      .default(60_000)
      .describe(
        'How long a replaced front keeps its tunnels, raw connections and long responses, in milliseconds. `finishTimeoutMs` gives running requests more time.',
      ),
    handoverSpreadMs: ms
      .default(10_000)
      .describe(
        'Time in milliseconds over which a replaced process closes the WebSockets of workers (code 1012), so that clients do not all reconnect at once. So do old copies of a command, unless their clients come back slowly.',
      ),
    moveTimeoutMs: ms
      .default(3_000)
      .describe(
        'Maximum wait in milliseconds of new clients before a virtual IP moves, so that running responses and HTTP/2 connections can end. After recent slower responses, they may wait for `drainTimeoutMs`.',
      ),
    passOn: z
      .union([z.boolean(), z.literal('auto')])
      .default('auto')
      .describe(
        'A virtual IP moves at once in a drain, stop, restart or failback. Its new holder passes the packets of running connections on to the old holder, which finishes them. `auto`: wherever that works; it needs nftables. `true`: the same, and `aries status` warns where it does not work. See docs/reference/high-availability.md.',
      ),
    moveTls: z
      .boolean()
      .default(false)
      .describe(
        'Connections with TLS 1.3 that carry HTTP/1.1, or raw TCP to a worker, move with their virtual IP. Aries then encrypts their records itself, and sends their secrets to the next front. See docs/reference/high-availability.md.',
      ),
  })
  .prefault({})
  .describe('Limits and timeouts of the fronts.')

export const accessLogSchema = z
  .strictObject({
    file: text.describe(
      'Destination: a file, relative to the configuration, or `stdout`. After log rotation, a new file is created.',
    ),
    format: z
      .enum(['json', 'common', 'combined'])
      .default('json')
      .describe(
        '`json`: one object per line. `common`: the Common Log Format. `combined`: the same with referer and user agent, as nginx writes it.',
      ),
    sample: fraction
      .default(1)
      .describe('Fraction of requests that are logged. Failed requests are always logged.'),
    query: z
      .boolean()
      .default(false)
      .describe('Includes the query in logged paths and referers. Queries may hold secrets.'),
    tcp: z
      .boolean()
      .optional()
      .describe('Also logs each connection of a TCP listener, when it ends. Absent: `false`.'),
  })
  .optional()
  .describe('Logs one line for each HTTP request. Default: off.')
