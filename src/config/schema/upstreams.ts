/** The upstreams of a route: addresses and weights. */
import { z } from 'zod'
import { integer, proxyVersion, text, weight } from './values.ts'

const url = z
  .string()
  .describe(
    '`http://host:port`, `https://` for TLS, `h2://` for HTTP/2 over TLS, `h2c://` for HTTP/2 without TLS, or `unix:/path`. With `_service._tcp.domain` in place of `host:port`, SRV records name the servers.',
  )

const tlsSchema = z
  .strictObject({
    ca: text
      .optional()
      .describe(
        'File of the certificate authorities (PEM) that are trusted. Absent: those of Node.js.',
      ),
    serverName: z
      .string()
      .min(1)
      .max(253)
      .optional()
      .describe(
        'Server name to request (SNI) and to verify in the certificate. Absent: the host of the URL.',
      ),
    cert: text
      .optional()
      .describe('Client certificate file with its chain (PEM). Absent: no client certificate.'),
    key: text.optional().describe('Private key file of the client certificate (PEM).'),
    verify: z
      .boolean()
      .default(true)
      .describe('`false`: does not verify the server certificate. For tests only.'),
  })
  .optional()
  .describe('TLS options for `https://` and `h2://`. Files that change are reloaded.')

export const upstreamSchema = z.union([
  url,
  z.strictObject({
    url: z
      .union([url, z.array(url).min(1)])
      .describe(
        'An upstream, or a list of upstreams; each request goes to the one with the lowest cost.',
      ),
    tls: tlsSchema,
    weight: weight.describe(
      'Relative share of requests. Default: 1 when another entry has a weight. When no entry has a weight, each request goes to the upstream that is expected to respond first.',
    ),
    priority: integer(0, 15)
      .default(0)
      .describe(
        'Upstreams with priority 0 are used first. Higher numbers are backups: they receive the requests that the healthy upstreams before them cannot carry (when fewer than 72% of those are healthy), or all requests when none of those is healthy.',
      ),
    drain: z
      .boolean()
      .default(false)
      .describe(
        'Drains the upstream: it receives no new clients, and clients that a cookie binds to it stay.',
      ),
    capacity: integer(1, 1_000_000)
      .optional()
      .describe(
        'Maximum requests in flight at each server of the entry, from all shards and routes of a front. Further requests wait at the front, and the oldest gets the next free slot. Larger servers get larger shares. A response counts until it ends, and a WebSocket until it is open. If several routes share an upstream, the lowest capacity applies.',
      ),
    inFlightMax: integer(1, 1_000_000)
      .optional()
      .describe(
        'Maximum requests in flight from one shard to each upstream; at this number it is full. Default: `balance.inFlightMax`. The limit counts requests of all routes. If several routes share an upstream, the lowest of their limits applies. The same is true of `tunnelsMax` and `connectionsMax`.',
      ),
    tunnelsMax: integer(1, 1_000_000)
      .optional()
      .describe(
        'Maximum WebSockets from one shard to each upstream. When all upstreams are at the limit, a new WebSocket gets 503 at once. Absent: limited only by `front.connectionsMax`.',
      ),
    sendProxyProtocol: proxyVersion.describe(
      'Sends the client address to the upstream in a PROXY header of this version, before TLS. Each upstream connection then serves one client connection and closes with it. Absent: no header.',
    ),
    connectionsMax: integer(1, 65_535)
      .optional()
      .describe(
        'Maximum connections from one shard to each upstream, without tunnels. Default: 1024, or `inFlightMax` of this entry if that is higher. With `sendProxyProtocol` the limit is per client.',
      ),
  }),
])
