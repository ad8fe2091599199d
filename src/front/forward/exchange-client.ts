import type { Plan } from '../plan/plan.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { OpenTunnel } from './context.ts'
import type { Peer } from './peer.ts'
import type { ResponseWriter } from './replies.ts'
import type { TunnelEnded } from './tunnel.ts'
import type { UpstreamLink } from './upstream-connection.ts'

/** The client connection or stream of one exchange. */
export interface ExchangeClient {
  readonly writer: ResponseWriter
  readonly peer: Peer
  readonly body: { readonly ended: boolean; readonly trailers: string }
  /** Pauses or resumes reading the request body. Reading begins with the first call. */
  pauseBody(isHeld: boolean): void
  /** Sends the written part of the response. Returns false when the client must read first. */
  flush(): boolean
  /** The response is a stream: the connection may be silent for hours. */
  markStreaming(): void
  /**
   * The exchange is over. `isWhole`: the response is complete. If not, the connection is reset, so that the
   * client does not take a partial response for a complete one.
   */
  exchangeDone(isWhole: boolean): void
  take(take: Extract<Plan, { kind: 'take' }>['take']): void
  /** `response`: the 101 of the target. */
  tunnel(response: ParsedResponse, link: UpstreamLink, ended: TunnelEnded): OpenTunnel
}
