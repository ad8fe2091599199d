/** Responses of the front itself. An error is an `ErrorBody` in JSON. */
import type { AriesError } from '../base/errors.ts'
import type { HeaderPairs } from './headers.ts'

/** A response that the front creates itself. */
export interface Reply {
  readonly status: number
  readonly headers: HeaderPairs
  readonly body: string | Uint8Array
  /** The error that the response reports. Some protocols report it in another form. */
  readonly error?: AriesError | undefined
  /** The response is the purpose of its route: a redirect or a fixed response. */
  readonly isIntended?: boolean | undefined
}

/** Seconds after which a refused client may try again. */
const RETRY_AFTER_S = '1'

/** `headers` are added to the usual ones. */
export function replyError(error: AriesError, headers: HeaderPairs = []): Reply {
  return {
    status: error.status,
    headers: [...errorHeaders(error), ...headers],
    body: JSON.stringify(error.toBody()),
    error,
  }
}

/** Returns an error response. `status`: of a target, which may differ from that of the error. */
export function errorAnswer(error: AriesError, status: number, requestId?: string): Reply {
  const body = JSON.stringify(error.toBody(requestId))
  return { status, headers: errorHeaders(error), body, error }
}

function errorHeaders(error: AriesError): [string, string][] {
  const headers: [string, string][] = [['content-type', 'application/json']]
  if (error.status === 503) headers.push(['retry-after', RETRY_AFTER_S])
  // RFC 6455 §4.4.
  if (error.status === 426) headers.push(['sec-websocket-version', '13, 8'])
  return headers
}
