/** Requests and targets, as shared by the engine and the routes. */
import type { LookupFunction } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Spelling } from '../../config/text/path-spelling.ts'
import type { ProxyVersion } from '../../net/proxy-protocol.ts'
import type { Fields } from '../../wire/http1/fields.ts'
import type { TargetMeter } from '../metrics/meters.ts'
import type { ConnectionLogin } from './connection-login.ts'
import type { ServedFolder } from './file-answer.ts'

/** Result of checking a client's certificate. */
export interface ClientIdentity {
  /** Set if the certificate is valid. */
  readonly login?: Login
  /** The name and the value of `subjectHeader`. */
  readonly header?: readonly [name: string, subject: string]
  /** Why the client may not send requests. */
  readonly fault?: string
  /** The time at which the check may have another result, by `Date.now()`. Undefined: never. */
  readonly untilMs?: number
}

/** What a login has found out about the sender of a request: see `KeyHolder`. */
export interface Login {
  /** Stays the same when the user logs in again. Undefined: the login has no name for them. */
  readonly user: string | undefined
  /** What else may tell users apart. */
  readonly credentials: string
}

/** A parsed and validated request head. Header names are as sent; look-ups ignore case. */
export interface RequestHead {
  readonly method: string
  /**
   * Origin-form: path and query as sent, except for parts that servers read differently.
   * Absolute-form is reduced, segments `..` are resolved, and a backslash becomes `%5C`.
   */
  readonly target: string
  /** `target` up to the first `?`. */
  readonly path: string
  /** Undefined when `path` has no other spelling. */
  readonly spelling: Spelling | undefined
  readonly minorVersion: 0 | 1
  /** First value of a header; undefined when absent. `name` in lower case. */
  header(name: string): string | undefined
  /** Whether one of the lines of a header has that value. `name` in lower case. */
  hasHeader(name: string, value: string): boolean
  /** Name and value pairs in order, as sent. */
  readonly headers: readonly (readonly [string, string])[]
  /** Replaces all lines of a header. Undefined: removes them. `value`: valid, as on the wire. */
  setHeader(name: string, value: string | undefined): void
  /** The headers as a target gets them: without those of the connection, with the front's lines about the client. */
  readonly passedHeaders: readonly (readonly [string, string])[]
  /** For the edits of a route. */
  readonly fields: Fields
  readonly hasBody: boolean
  /** The protocol that the client offers in `Upgrade`. The planner removes an offer that its route cannot take. */
  upgrade: string | undefined
  readonly remoteAddress: string
  /** Undefined if the listener requests no certificates. */
  readonly identity?: ClientIdentity | undefined
  /** The login of the route sets it. */
  login?: Login | undefined
  /** Set if this request or an earlier one of its client logs connections in. `findConnectionLogin` sets it. */
  readonly connectionLogin: ConnectionLogin | undefined
  /** Call it before the request is sent anywhere, after the last change of its headers. */
  findConnectionLogin(): ConnectionLogin | undefined
  /** Length of the whole head. */
  readonly bytes: number
  /** Scheme of the client's connection, or the one that a trusted proxy reports. */
  readonly scheme: 'http' | 'https'
  /** Host that the client asked for, or the one that a trusted proxy reports if `route` accepts it. */
  readonly publicHost: string
  /** Identifies the request in logs and to clients; undefined when requests get no ids. */
  readonly requestId?: string | undefined
  /** Headers that only the front may set, in lower case. The planner sets it. */
  guarded?: readonly string[]
  /** The matching route. The planner sets it. */
  route?:
    | { readonly name: string; readonly kind: string; readonly host?: string | undefined }
    | undefined
}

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
  /** Called when an attempt begins. `onLost`: to call if the target will not apply the request. */
  readonly watch?: (onLost: () => void) => void
  readonly meter?: TargetMeter | undefined
}

/** The largest allowed body, and the setting that defines it. */
export interface BodyLimit {
  readonly bytesMax: number
  /** For example `pool.bodyBytesMax`. */
  readonly setting: string
}
