/** Answers clients that speak HTTP without TLS to a port with TLS. */

import { AriesError } from '../../base/errors.ts'
import type { Connection } from '../../net/connection.ts'
import { ParsedRequest, withCrLf } from '../../wire/http1/request-head.ts'

/** Answers that the port needs TLS, and closes the connection. */
export function refusePlain(socket: Connection): void {
  const error = new AriesError('ARIES_E_BAD_REQUEST', 'this port speaks only HTTPS: use https://')
  answer(
    socket,
    '400 Bad Request',
    'Content-Type: application/json',
    JSON.stringify(error.toBody()),
  )
}

/** Sends the client to the same URL with `https`. `head`: of its request. */
export function redirectPlain(socket: Connection, head: string): void {
  const url = secureUrlOf(head)
  if (url === undefined) refusePlain(socket)
  else answer(socket, '308 Permanent Redirect', `Location: ${url}`, '')
}

function secureUrlOf(head: string): string | undefined {
  try {
    const { host, target } = new ParsedRequest(withCrLf(head, true))
    return host !== '' && target.startsWith('/') ? `https://${host}${target}` : undefined
  } catch {
    return undefined
  }
}

function answer(socket: Connection, status: string, line: string, body: string): void {
  const lines = [
    `HTTP/1.1 ${status}`,
    line,
    `Content-Length: ${body.length}`,
    'Connection: close',
    '',
    body,
  ]
  socket.write(lines.join('\r\n'))
  socket.destroySoon()
}
