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
    .describe('One upstream, or several that share these settings.'),
  tls: upstreamTls
    .optional()
    .describe('TLS options for `https://` and `h2://`. Changed files are reloaded.'),
  health: ownHealthSchema.optional().describe('Overrides the check for these servers.'),
  weight: weight.describe(
    'Relative share of requests or TCP connections; 0: none. Default: 1 when another entry has a weight. Without any weights, requests go by expected response time, and connections by their number.',
  ),
  priority: integer(0, 15)
    .default(0)
    .describe(
      'Lower numbers are used first. Higher ones are backups, which get some requests when fewer than 72% of the preferred upstreams are healthy, and all requests when none is.',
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
    .describe('Sends the upstream no new clients. Those that a cookie binds to it stay.'),
  capacity: integer(1, 1_000_000)
    .optional()
    .describe(
      'Maximum requests in flight, or TCP connections, at each server of the entry, from all shards and routes of a front. Further requests wait at the front, in order. Larger servers get larger shares. A response counts until it ends, and a WebSocket only during its handshake. If several routes share an upstream, the lowest capacity applies. Default: no limit.',
    ),
  inFlightMax: integer(1, 1_000_000)
    .optional()
    .describe(
      'Overrides `balance.inFlightMax`. Routes that share an upstream count together, and their lowest limit applies, as with `tunnelsMax` and `connectionsMax`.',
    ),
  tunnelsMax: integer(1, 1_000_000)
    .optional()
    .describe(
      'Maximum WebSockets from one shard to each upstream. When all are full, a new one gets 503. Absent: limited only by `front.connectionsMax`.',
    ),
  sendProxyProtocol: proxyVersion.describe(
    'Sends the client address in a PROXY header, before TLS. Each upstream connection then serves one client connection. Default: none.',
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
      'The servers, as URLs or objects. A request goes to the healthy one that is expected to respond first (`balance`), and a TCP connection to the one with the fewest connections.',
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
      'Sends all clients to the first server that is healthy and not drained. Absent: `false`.',
    ),
  panicBelow: fraction.optional().describe('Overrides `balance.panicBelow`. Default for TCP: 0.'),
  sendProxyProtocol: proxyVersion.describe(
    'Sends the client address in a PROXY header. Default: as in each entry of `upstreams`.',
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
    .describe('Sends all connections of a client to one server. Default: off.'),
}
