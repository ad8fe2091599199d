/** Clients and servers of node:http2, without TLS. */
import {
  type ClientHttp2Session,
  connect,
  createServer,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type ServerOptions,
} from 'node:http2'
import { listen } from './servers.ts'
import type { Teardown } from './teardown.ts'

export function session(t: Teardown, port: number, options = {}): ClientHttp2Session {
  const client = connect(`http://127.0.0.1:${port}`, {
    strictSingleValueFields: false,
    ...options,
  } as object)
  client.on('error', () => {})
  t.teardown(() => client.destroy())
  return client
}

export interface Http2Answer {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly interims: IncomingHttpHeaders[]
  readonly body: string
  readonly trailers: IncomingHttpHeaders
  /** Why the stream was closed. */
  readonly code: number
}

/** One request, and all of its response. */
export async function askHttp2(
  client: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body?: string,
): Promise<Http2Answer> {
  const stream = client.request(headers, { endStream: body === undefined })
  if (body !== undefined) stream.end(body)
  let got: IncomingHttpHeaders = {}
  let trailers: IncomingHttpHeaders = {}
  let text = ''
  const interims: IncomingHttpHeaders[] = []
  stream.on('response', (all) => {
    got = all
  })
  stream.on('headers', (all) => interims.push(all))
  stream.on('trailers', (all) => {
    trailers = all
  })
  stream.on('data', (chunk) => {
    text += String(chunk)
  })
  stream.on('error', () => {})
  await new Promise((done) => stream.once('close', done))
  return {
    status: Number(got[':status']),
    headers: got,
    interims,
    body: text,
    trailers,
    code: stream.rstCode ?? 0,
  }
}

/** Its `url` begins with `h2c`. */
export async function serveHttp2(
  t: Teardown,
  handle: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => unknown,
  options: ServerOptions = {},
) {
  const sessions: ServerHttp2Session[] = []
  const server = createServer({ maxSendHeaderBlockLength: 1_000_000, ...options })
  server.on('session', (one) => sessions.push(one.on('error', () => {})))
  server.on(
    'stream',
    (stream: ServerHttp2Stream, headers) =>
      void handle(
        stream.on('error', () => {}),
        headers,
      ),
  )
  return { ...(await listen(t, server, { scheme: 'h2c' })), sessions }
}
