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
        "How the front reads and writes connections: with Node's sockets, or with io_uring, which uses less CPU for small requests and needs Linux 6.0. HTTP/2 always uses Node's sockets. Where io_uring is not available, the front uses Node's sockets, and `aries status` says so.",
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
        'Accepts request heads in which some lines end with CR LF and others with LF, and chunked bodies whose lines end with LF. Leave it off behind a proxy that passes such requests on unchanged, because the proxy and Aries could disagree about where a request ends (request smuggling). Heads in which all lines end with LF are always accepted.',
      ),
    bodyBytesMax: quantity('B', 0)
      .default(104_857_600)
      .describe(
        'Maximum size of a request body, in bytes. Bodies are streamed, so memory is not the limit.',
      ),
    replayBytesMax: quantity('B', 0)
      .default(65_536)
      .describe(
        'Request bodies up to this size in bytes are buffered, so that their requests can be retried.',
      ),
    keptBytesMax: quantity('B', 0)
      .default(67_108_864)
      .describe(
        'Maximum total size of buffered request bodies per shard, in bytes. Bodies are buffered while their requests wait for a target or may be retried. Beyond the limit, waiting requests get 503.',
      ),
    connectionsMax: integer(1)
      .default(20_000)
      .describe(
        'Maximum client connections per shard, including tunnels and WebSockets to upstreams. Further connections are closed at once.',
      ),
    waitingMax: integer(1)
      .default(10_000)
      .describe(
        'Maximum requests per shard that wait for their worker to have an owner, for example during a failover. Further requests get 503.',
      ),
    headTimeoutMs: ms
      .default(15_000)
      .describe(
        'Maximum time in milliseconds from the first to the last byte of a request head, and for a TLS handshake.',
      ),
    idleTimeoutMs: ms
      .default(75_000)
      .describe(
        'Maximum time in milliseconds that a client connection stays open without a request. Keep it longer than the keep-alive time of a load balancer in front of Aries.',
      ),
    bodyIdleTimeoutMs: ms
      .default(30_000)
      .describe(
        'Maximum time in milliseconds between two chunks of a request body, or of a response body of known length.',
      ),
    streamIdleTimeoutMs: msOrNone
      .default(3_600_000)
      .describe(
        'Maximum time in milliseconds between two chunks of a response of unknown length, such as an event stream, a watch or a long poll. 0: no limit.',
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
        'Maximum time in milliseconds that a request waits until its worker has an owner, or until a node can take its task.',
      ),
    tunnelIdleTimeoutMs: msOrNone
      .default(3_600_000)
      .describe(
        'Maximum time in milliseconds without data on an upgraded connection. 0: no limit.',
      ),
    shedLagMs: ms
      .default(500)
      .describe(
        'Average event loop delay of a shard, in milliseconds, above which it rejects requests of low priority with 503. Above twice the delay it also rejects requests of normal priority. The share of rejected requests grows with the delay.',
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
            'Maximum size of the responses that wait for one client to read them, in MB. Above it, new streams are refused. Request bodies that wait for their targets have a limit of the same size, above which the window of the connection shrinks.',
          ),
        resetsPerSecond: integer(1)
          .default(33)
          .describe(
            'How many streams a second one connection may cancel right after opening them. Each answered request allows one more. A connection above this rate is closed when its running streams have ended (rapid reset, CVE-2023-44487).',
          ),
        resetsBurst: integer(1)
          .default(1_000)
          .describe(
            'Number of streams that one connection may cancel at once, for example when the user leaves a page.',
          ),
      })
      .prefault({})
      .describe('Limits per HTTP/2 client connection.'),
    trustedProxies: z
      .array(trustable)
      .default([])
      .describe(
        'Addresses and subnets of trusted proxies in front of Aries; `unix`: every client on a Unix socket. `X-Forwarded-…` and `Forwarded` headers from trusted proxies are used and passed on; those from other clients are removed.',
      ),
    connectTo: z
      .array(z.string().refine(isConnectPlace, 'must be a host and a port, as in example.com:443'))
      .max(1_000)
      .default([])
      .describe(
        'Destinations that clients may reach with `CONNECT`, as `host:port`. `*.example.com:443` allows every name below `example.com`. Empty: `CONNECT` is disabled. Every client that can reach a listener can reach these destinations from the address of the front.',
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
        'Name of the front in the `Via` header that targets receive. Absent: no `Via` header, because some servers, such as nginx, do not compress responses to requests that have one.',
      ),
    requestId: z
      .union([z.boolean(), z.literal('keep')])
      .default('keep')
      .describe(
        "Assigns an `X-Request-Id` to each request. It is sent to targets and workers, written to the logs, and returned to clients with errors. `keep`: uses the id from the client, or a new one if there is none. `true`: accepts an id only from trusted proxies. `false`: assigns no id and passes the client's header through unchanged.",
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
              .describe('URL of the OTLP collector, such as `http://127.0.0.1:4318/v1/traces`.'),
            headers: z
              .record(z.string(), z.string())
              .default({})
              .describe('Headers sent with each batch, for example a token.'),
            batchMax: integer(1, 2_000).default(200).describe('Maximum requests per batch.'),
            queueMax: integer(1, 50_000)
              .default(2_000)
              .describe(
                'Maximum number of traced requests that wait for export, and that each shard traces per second. Further spans are dropped.',
              ),
            timeoutMs: ms.default(10_000).describe('Maximum time in milliseconds to send a batch.'),
          })
          .optional()
          .describe(
            'Exports sampled requests as OpenTelemetry spans, by OTLP over HTTP with JSON: one span for the request and one for each attempt. Absent: no export.',
          ),
      })
      .optional()
      .describe(
        'W3C trace context. A valid `traceparent` from the client is continued; otherwise a new trace starts. Absent: trace headers pass through unchanged.',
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
          .describe(
            'Number of recorded requests that each shard keeps, newest first. Also the maximum number of recordings that start per second.',
          ),
      })
      .optional()
      .describe(
        'Records requests for `aries explain --requests`: the route, the candidates with their costs, the attempts and the times. Absent: no recording.',
      ),
    drainTimeoutMs: ms
      .default(25_000)
      .describe(
        'Time in milliseconds for requests in flight to finish when the front stops, unless `finishTimeoutMs` gives them more (docs/reference/front-restart.md). Tunnels and event streams of a GET, which may never finish, get 3 s. Keep both settings below the time after which your service manager kills the front.',
      ),
    handoverTimeoutMs: ms
      .default(60_000)
      .describe(
        'Maximum time in milliseconds that the connections of a front stay open after a new process has replaced it: tunnels, raw connections and long responses continue until then. `finishTimeoutMs` gives running requests more time.',
      ),
    handoverSpreadMs: ms
      .default(10_000)
      .describe(
        'Time in milliseconds over which a replaced process closes the WebSockets of workers (code 1012), so that their clients do not all reconnect at once. Those of the old copies of a command close within this time, too, unless their clients come back slowly.',
      ),
    moveTimeoutMs: ms
      .default(3_000)
      .describe(
        'Maximum time in milliseconds for which new clients wait before a virtual IP moves, so that running responses and HTTP/2 connections can end. If the front has recently served slower responses, clients may wait until `drainTimeoutMs` is over.',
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
      'Destination: a file, relative to the configuration, or `stdout`. When the file is moved away, for example by log rotation, a new file is created.',
    ),
    format: z
      .enum(['json', 'common', 'combined'])
      .default('json')
      .describe(
        '`json`: one object per line. `common`: the Common Log Format of web servers. `combined`: the same with referer and user agent, as nginx writes it.',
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
  .describe('Access log: one line for each HTTP request. Absent: no access log.')
