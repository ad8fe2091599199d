/** A client's request, as routes and their steps see it. */
import type { ConnectionLogin } from './connection-login.ts'
import type { HeaderFields, HeaderPairs } from './headers.ts'
import type { Spelling } from './path-spelling.ts'

/** Result of checking a client's certificate. */
export interface ClientIdentity {
  /** Set if the certificate is valid. */
  readonly login?: Login
  /** The headers that tell targets about the certificate, if the listener has any. */
  readonly headers?: HeaderPairs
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
  /** A service has named the user by the headers of the request, so any of them may be a renewed token. */
  readonly coversHeaders?: true
}

/** Turns a request in another protocol into gRPC for its target. */
export interface GrpcTranslation {
  /** The content type with which the front reports its errors to the client. */
  readonly type: string
  /** Converts a piece of the request body. */
  decoded(piece: Buffer): Buffer
}

export type ValueTest = (value: string) => boolean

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
  hasHeader(name: string, value: string | ValueTest): boolean
  /** Name and value pairs in order, as sent. */
  readonly headers: HeaderPairs
  /** Replaces all lines of a header. Undefined: removes them. `value`: valid, as on the wire. */
  setHeader(name: string, value: string | undefined): void
  /** The headers as a target gets them: without those of the connection, with the front's lines about the client. */
  readonly passedHeaders: HeaderPairs
  /** For the edits of a route. */
  readonly fields: HeaderFields
  readonly hasBody: boolean
  /** The framing of the body for the target. `contentLength`: -1 without one. */
  chunked: boolean
  contentLength: number
  /** A step sets it. */
  translation: GrpcTranslation | undefined
  /** The protocol that the client offers in `Upgrade`. The planner removes an offer that its route cannot take. */
  upgrade: string | undefined
  readonly remoteAddress: string
  /** The headers show that `remoteAddress` is a proxy, which has forwarded the request for somebody else. */
  readonly isOfUnknownClient?: boolean
  /** The `name` of the listener that has accepted the client. */
  readonly listener?: string | undefined
  /** Undefined if the listener requests no certificates. */
  readonly identity?: ClientIdentity | undefined
  /** The headers by which the client may identify itself, as one text. Read it before a login changes them. */
  readonly credentials: string
  /** The values that `idempotency.sender` names. They take the place of the `credentials`. */
  namedCredentials?: string | undefined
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
