import type { AriesError } from '../../base/errors.ts'
import { limitError } from '../../base/limits.ts'
import type { FileData } from '../../net/connection.ts'
import type { Reply } from '../../route/reply.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import type { ExchangeRecord } from '../plan/exchange-record.ts'
import type { ParsedResponse } from '../plan/response-head.ts'
import type { EngineContext } from './context.ts'
import type { Peer } from './peer.ts'

const JSON_TYPE = ['Content-Type', 'application/json'] as const
const ERROR_HEADERS = [JSON_TYPE]
const RETRY_HEADERS = [JSON_TYPE, ['Retry-After', '1'] as const]

export function errorReply(error: AriesError): Reply {
  return {
    status: error.status,
    headers: error.status === 503 ? RETRY_HEADERS : ERROR_HEADERS,
    body: `${JSON.stringify(error.toBody())}\n`,
    error,
  }
}

/** Adds the request id to a response that reports an error, so that its cause can be found in the logs. */
export function withRequestId(reply: Reply, requestId: string | undefined): Reply {
  const { error, headers } = reply
  if (error === undefined || requestId === undefined) return reply
  return {
    ...reply,
    headers: [...headers, ['X-Request-Id', requestId]],
    body: `${JSON.stringify(error.toBody(requestId))}\n`,
  }
}

/** Max-Forwards is used up, so the engine answers itself (RFC 9110 §7.6.2). */
export function finalRecipientReply(method: string): Reply {
  return { status: method === 'TRACE' ? 405 : 204, headers: [['Allow', 'OPTIONS']], body: '' }
}

// Requests that are invalid or too slow.

/** Answers with `error`, and logs it like an exchange. */
export function refuse(
  engine: EngineContext,
  { writer, peer }: { readonly writer: ResponseWriter; readonly peer: Peer },
  error: AriesError,
  version: ExchangeRecord['version'],
): void {
  const requestId = engine.requestIds?.newId()
  const bytesOut = writer.reply(undefined, withRequestId(errorReply(error), requestId))
  const { address, scheme } = peer
  const record: ExchangeRecord = {
    method: '',
    target: '',
    version,
    remoteAddress: address,
    requestId,
    status: error.status,
    targetId: '',
    attempts: 0,
    bytesIn: 0,
    bytesOut,
    ms: 0,
    error: error.code,
    why: error.message,
  }
  const head = { requestId, traceId: undefined, method: '', path: '', version, scheme }
  engine.recorder?.failed({ ...head, remoteAddress: address, route: undefined }, record)
  engine.hooks?.exchangeDone?.(record)
}

export function tooManyClients(connectionsMax: number): AriesError {
  return limitError(
    'front.connectionsMax',
    'ARIES_E_OVERLOADED',
    `the front has more connections than front.connectionsMax (${connectionsMax})`,
  )
}

/** Writes responses to a client of any HTTP version. */
export interface ResponseWriter {
  interim(response: ParsedResponse): void
  /** Writes the head of the target's response. `bodiless`: no body follows. */
  begin(request: ClientRequest, response: ParsedResponse, bodiless: boolean): void
  /** The piece may be lent: see `lend`. */
  piece(piece: Buffer): void
  /** See `DirectStream`. Absent: not possible. */
  file?(data: FileData): boolean
  /** The response is complete. `trailers`: lines, each with its CR LF. */
  end(trailers: string): void
  /** Writes a response of the engine. Returns the bytes of its body. `request`: undefined if it was not valid. */
  reply(request: ClientRequest | undefined, reply: Reply): number
}
