/** Targets, as shared by the engine and the routes. */
import type { LookupFunction } from 'node:net'
import type { Duplex } from 'node:stream'
import type { ProxyVersion } from '../../net/proxy-protocol.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { ResponseSizes } from '../copies/response-sizes.ts'
import type { TargetMeter } from '../metrics/meters.ts'
import type { ServedFolder } from './file-answer.ts'

/** The destination of an attempt. Targets with the same `poolKey` share keep-alive connections. */
export interface Target {
  /** For logs, metrics and explanations: `n1`, `http://127.0.0.1:9001`. */
  readonly id: string
  /** Key of the connection pool, e.g. `127.0.0.1:9001`. */
  readonly poolKey: string
  readonly host: string
  readonly port: number
  /** Address of the host, when it is a name that was resolved. Undefined: the system resolves it. */
  readonly ip?: string | undefined
  readonly lookup?: LookupFunction | undefined
  /** Header lines to add to the request for this target, e.g. `aries-worker`, each with its CR LF. */
  readonly lines?: string
  /** Token for `aries-auth`; '': none. A link sends it once, not with each request. */
  readonly token?: string
  /** Path of a Unix socket, used instead of TCP to host and port. */
  readonly socketPath?: string
  /** The process of the node `id`. Undefined for an upstream. */
  readonly process?: 'host' | 'pool'
  /** The node that runs the copy of a command. */
  readonly node?: string | undefined
  /** For a copy on another machine, whose id is `poolKey`. */
  readonly relay?: (HostAddress & { readonly sizes: ResponseSizes }) | undefined
  /** Connects by TLS or the `http-proxy` forwarder. `first`: sent before all other data. */
  readonly connect?: (first?: Buffer) => Duplex
  /** Set if the target speaks HTTP/2: opens a connection for it. */
  readonly http2?: (first?: Buffer) => Duplex
  /** Set if the front serves the target's files itself. */
  readonly folder?: ServedFolder | undefined
  /** Connections begin with a PROXY header, so each belongs to one client. */
  readonly sendProxy?: ProxyVersion | undefined
  /** Connections use TLS. */
  readonly secure?: boolean
  /** Most connections to the target at a time, without tunnels. Undefined: the default. */
  readonly connectionsMax?: number | undefined
  /** The default of `connectionsMax` leaves room for this many requests. */
  readonly inFlightMax?: number | undefined
  /** Called when an attempt begins. `onLost`: to call if the target will not apply the request. */
  readonly watch?: (onLost: () => void) => void
  readonly meter?: TargetMeter | undefined
  /** Its last good response was of HTTP/1.0, which has no chunks. So it gets each body with a length. */
  needsLength?: boolean
}

/** The largest allowed body, and the setting that defines it. */
export interface BodyLimit {
  readonly bytesMax: number
  /** For example `pool.bodyBytesMax`. */
  readonly setting: string
  /** What the message to the client calls the setting, if that differs. */
  readonly name?: string
}
