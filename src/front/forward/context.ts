import type { Duplex } from 'node:stream'
import type { Logger } from '../../base/log.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import type { ReaderContext } from '../../wire/http1/request-reader.ts'
import type { Admission } from '../listeners/listeners.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { RequestIds } from '../plan/client-request.ts'
import type { EngineHooks } from '../plan/exchange-record.ts'
import type { Forwarding } from '../plan/forwarding.ts'
import type { Planner } from '../plan/plan.ts'
import type { BodyLimit } from '../plan/target.ts'
import type { ForwardTimes } from '../plan/time-limits.ts'
import type { Recorder } from '../telemetry/recorder.ts'
import type { TruncationLog } from './truncation-log.ts'
import type { UpstreamPools } from './upstream-pools.ts'

/** A client connection of any HTTP version. */
export interface ClientConnection {
  readonly peer: { readonly admission: Admission; renew(): void }
  readonly exchanges: readonly RunningResponse[]
  /** Like `shutDown`, while the front goes on serving other connections. */
  dismiss(isGraceful: boolean): void
  /** Lets running exchanges finish. `isGraceful`: and one that the client may be sending now. */
  shutDown(isGraceful?: boolean): void
  /** Closes the connection and aborts running exchanges. `why`: for the logs. */
  destroy(why: string): void
}

export interface OpenTunnel {
  readonly client: Duplex
  /** Closes a WebSocket with code 1012. Returns false if it is none, or was dismissed before. */
  dismiss(): boolean
  destroy(): void
}

export interface LastingResponse {
  /** Its client reconnects by itself, so it does not have to finish. */
  readonly isEventStreamOfGet: boolean
  abort(why: string): void
}

export interface RunningResponse extends LastingResponse {
  readonly isOver: boolean
}

/** Tracks the open client connections and tunnels. The engine implements it. */
export interface ClientTracker {
  /** Removes a connection that was closed, handed over or turned into a tunnel. */
  left(connection: ClientConnection): void
  tunnelBegan(tunnel: OpenTunnel): void
  tunnelEnded(tunnel: OpenTunnel): void
}

/** Shared by the parts of one engine. */
export interface EngineContext extends ReaderContext {
  readonly clients: ClientTracker
  readonly planner: Planner
  readonly log: Logger
  readonly truncationLog: TruncationLog
  readonly hooks?: EngineHooks | undefined
  readonly init: ConfigFile['front']
  /** The header line `aries-node` for responses that come from no node. Empty: no header. */
  readonly nodeLine: string
  /** The same for HTTP/2. */
  readonly nodePairs: HeaderPairs
  /** Limit for request bodies on any route. */
  readonly bodyLimit: BodyLimit
  /** Time limits for routes that set none. */
  readonly times: ForwardTimes
  readonly forwarding: Forwarding
  /** Assigns ids and traces to requests. Undefined when both are off. */
  readonly requestIds: RequestIds | undefined
  /** Chooses the requests to record. */
  readonly recorder?: Recorder | undefined
  readonly pools: UpstreamPools
  readonly stats: ShardStats
  /** Exchanges with streamed responses, which may never end: event streams, gRPC calls. */
  readonly lasting: Set<LastingResponse>
  /** Total size of the request bodies that are buffered for retries. */
  bufferedBytes: number
  /** The engine is shutting down: each response is the last on its connection. */
  closing: boolean
}
