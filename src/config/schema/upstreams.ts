/** A backend: a group of servers for routes or TCP listeners. */

import { z } from 'zod'
import { commandSchema } from './command.ts'
import { ownHealthSchema, routeOutliersSchema } from './health.ts'
import { optionKeys } from './option-keys.ts'
import { fraction, integer, label, proxyVersion, upstreamTls, weight } from './values.ts'

const url = z
  .string()
  .describe(
    '`http://host:port`, `https://` for TLS, `h2://` for HTTP/2 over TLS, `h2c://` for HTTP/2 without TLS, `tcp://` for TCP listeners, or `unix:/path`. With `_service._tcp.domain` in place of `host:port`, SRV records name the servers.',
  )

const entrySchema = z.strictObject({
  url: z
    .union([url, z.array(url).min(1)])
    .describe(
      'An upstream, or a list of upstreams; each request goes to the one with the lowest cost.',
    ),
  tls: upstreamTls
    .optional()
    .describe(
      'TLS options for `https://` and `h2://`. Files that change are reloaded. Default: each key has its own default.',
    ),
  health: ownHealthSchema
    .optional()
    .describe('Overrides settings of the check for these servers, such as its `port`.'),
  weight: weight.describe(
    'Relative share of requests or TCP connections; 0: none. Default: 1 when another entry has a weight. When no entry has a weight, each request goes to the upstream that is expected to respond first, and each connection to the upstream with the fewest connections.',
  ),
  priority: integer(0, 15)
    .default(0)
    .describe(
      'Upstreams with priority 0 are used first. Higher numbers are backups: they get some requests when fewer than 72% of the preferred upstreams are healthy, and all requests when none is.',
    ),
  backup: z
    .boolean()
    .optional()
    .describe(
      'Uses these servers only when no other is healthy, or all others have failed the request. Default: `false`.',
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
      'Maximum requests in flight, or TCP connections, at each server of the entry, from all shards and routes of a front. Further requests wait at the front, and the oldest gets the next free slot. Larger servers get larger shares. A response counts until it ends, and a WebSocket only during its handshake. If several routes share an upstream, the lowest capacity applies. Default: no limit.',
    ),
  inFlightMax: integer(1, 1_000_000)
    .optional()
    .describe(
      'Maximum requests in flight from one shard to each upstream; at this number the upstream is full. Default: `balance.inFlightMax`. The limit counts requests of all routes. If several routes share an upstream, the lowest of their limits applies. The same is true of `tunnelsMax` and `connectionsMax`.',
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
})

/** A route or listener has these keys itself, or names an entry of `backends` that has them. */
export const backendKeys = {
  upstreams: z
    .array(z.union([url, entrySchema]))
    .min(1)
    .describe(
      'The servers. A request goes to the healthy server that is expected to respond first (`balance`), and a TCP connection to the server with the fewest connections. An entry is a URL, or an object with the keys below.',
    ),
  health: ownHealthSchema
    .optional()
    .describe(
      'Overrides `health` for these servers. A TCP listener sends no clients to a server that fails `expect` or `expectText`, even when all servers fail.',
    ),
  outliers: routeOutliersSchema.optional(),
  ...optionKeys('backend'),
  closeWhenDown: z
    .boolean()
    .optional()
    .describe(
      'When a server fails its health checks, closes its TCP connections, WebSockets and requests, and sends it no clients even if all servers are down. With `activeStandby`, also closes the connections of a standby when an earlier server is back. Absent: `false`.',
    ),
  activeStandby: z
    .boolean()
    .optional()
    .describe(
      'Sends all clients to one server: the first of the list that is healthy and not drained. Absent: `false`.',
    ),
  panicBelow: fraction.optional().describe('Overrides `balance.panicBelow`. Default for TCP: 0.'),
  sendProxyProtocol: proxyVersion.describe(
    'Sends the client address to the servers in a PROXY header of this version. Absent: as set in each entry of `upstreams`.',
  ),
}

export const backendSchema = z.strictObject(backendKeys)

export type BackendSettings = z.output<typeof backendSchema>

/** The keys of a backend that also apply to the copies of a command. */
export const copyKeys = {
  ...backendSchema.omit({ upstreams: true, activeStandby: true }).shape,
  capacity: integer(1, 1_000_000)
    .optional()
    .describe(
      'Maximum requests in flight, or TCP connections, at each copy, from one front. Further requests wait at the front. Default: no limit.',
    ),
}

export const commandBackendSchema = z.strictObject({ ...commandSchema.shape, ...copyKeys })

export type CommandBackendSettings = z.output<typeof commandBackendSchema>

export const backendsSchema = z
  .record(
    label,
    z.union([
      backendSchema.describe(
        'Servers that Aries does not manage. A backend can have a `command` instead.',
      ),
      commandBackendSchema.describe('A program that the nodes run.'),
    ]),
  )
  .optional()
  .describe(
    'Groups of servers by name, for the `backend` of routes and TCP listeners. A server that two backends check differently is listed twice, with names like `tcp://10.0.0.5:5432#primary`.',
  )

export const backendName = label.describe(
  'Name of an entry of `backends`, in place of `upstreams` and their settings.',
)

/** The entries and keys without those that only HTTP has. */
export const tcpUpstreams = z.array(
  z.union([
    url,
    entrySchema.omit({ tls: true, inFlightMax: true, tunnelsMax: true, connectionsMax: true }),
  ]),
)

export const tcpBackendKeys = {
  ...backendSchema.omit({ outliers: true }).shape,
  upstreams: tcpUpstreams.min(1).describe('The servers that receive the connections.'),
  sticky: z
    .strictObject({
      by: z.enum(['address']).describe('Hashes the address of the client; for IPv6, its /64.'),
    })
    .optional()
    .describe(
      'Sends the connections of a client to the same server. Absent: each goes to the server with the fewest connections.',
    ),
}
