/** Runs an Express, Fastify or plain Node app as a task: Node's HTTP server and client talk in memory. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { IncomingMessage, RequestListener, Server } from 'node:http'
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import { createServer, request as send } from '../base/node-http.ts'
import { ACCEPT, MemorySocket } from './memory-socket.ts'
import { isReceived, NO_BODY, receivedBody, sentTarget } from './request.ts'
import type { Task, TaskContext } from './task.ts'

/** Above the front's own limit, so that this one never applies. */
const HEAD_BYTES_MAX = 1_114_112

const contexts = new WeakMap<Socket, TaskContext>()
const running = new AsyncLocalStorage<TaskContext>()

/**
 * Creates a task from a `node:http` handler. Express and plain handlers: `export default
 * fromNode(app)`. Fastify: `await app.ready()` first, then `fromNode(app.routing)`.
 */
export function fromNode(handler: RequestListener): Task {
  let server: Server | undefined
  return (request, ctx) => {
    server ??= serverFor(handler)
    return requestServer(server, request, ctx)
  }
}

export function requestServer(
  server: Server,
  request: Request,
  ctx: TaskContext,
): Promise<Response> {
  return runWithContext(ctx, () => sendRequest(request, connectTo(server, request, ctx)))
}

/** Runs `work` with the context that `currentContext` returns. */
export function runWithContext<T>(ctx: TaskContext, work: () => T): T {
  return running.run(ctx, work)
}

export function serverFor(handler: RequestListener): Server {
  const settings = { keepAliveTimeout: 0, requestTimeout: 0, maxHeaderSize: HEAD_BYTES_MAX }
  return createServer(settings, handler)
}

/** Returns the client's side of a connection to the server. */
export function connectTo(server: Server, request: Request, ctx: TaskContext): MemorySocket {
  const from = request.headers.get('x-forwarded-for')?.split(',').at(-1)?.trim()
  const [client, far] = MemorySocket.pair(from, request.url.startsWith('https:'))
  contexts.set(far, ctx)
  const accept = (server as { [ACCEPT]?: (socket: MemorySocket) => void })[ACCEPT]
  if (accept) accept(far)
  else server.emit('connection', far)
  return client
}

/** The context of the task, in a handler that runs by `fromNode`: `contextOf(request).workers`. */
export function contextOf(request: Pick<IncomingMessage, 'socket'>): TaskContext {
  const context = contexts.get(request.socket)
  if (context === undefined)
    throw new TypeError(
      'the request does not belong to a task: `contextOf` works only for a request that `fromNode` handles',
    )
  return context
}

/** The context of the task, for code of an app that has no access to the request. */
export function currentContext(): TaskContext {
  const context = running.getStore()
  if (context) return context
  throw new TypeError(
    'the session store works only during a request that `fromNode` or `workerFromNode` handles',
  )
}

export async function sendRequest(request: Request, client: MemorySocket): Promise<Response> {
  const { method, signal } = request
  const body = receivedBody(request)
  const { host } = new URL(request.url)
  const headers: Record<string, string> = { host, ...Object.fromEntries(request.headers) }
  headers['connection'] = 'close'
  // Drops a length that may be wrong, for which the app would wait: there is no body, or the author has replaced it.
  if (body === null || !isReceived(request)) delete headers['content-length']
  // Node would send the body of a DELETE without any framing.
  if (body !== null && headers['content-length'] === undefined) {
    headers['transfer-encoding'] = 'chunked'
  }
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>()
  const onAbort = (): void => void client.destroy()
  signal.addEventListener('abort', onAbort, { once: true })
  const outgoing = send({
    createConnection: () => client,
    method,
    path: sentTarget(request),
    headers,
    maxHeaderSize: HEAD_BYTES_MAX,
  })
  outgoing.on('error', reject).on('response', (incoming) => {
    client.response = incoming
    resolve(incoming)
  })
  if (body === null) outgoing.end()
  else {
    const chunks = Readable.fromWeb(body as never)
    chunks.on('error', (error) => {
      reject(error)
      onAbort()
    })
    client.once('close', () => chunks.destroy())
    chunks.pipe(outgoing)
  }
  return responseFrom(await promise, method)
}

export function responseFrom(incoming: IncomingMessage, method: string): Response {
  const { statusCode: status = 500, statusMessage: statusText = '' } = incoming
  const isBodiless = method === 'HEAD' || NO_BODY.has(status)
  if (isBodiless) incoming.resume()
  const body = isBodiless ? null : (Readable.toWeb(incoming) as ReadableStream<Uint8Array>)
  return new Response(body, { status, statusText, headers: headersOf(incoming) })
}

export function headersOf({ rawHeaders }: IncomingMessage): Headers {
  const headers = new Headers()
  for (let i = 0; i + 1 < rawHeaders.length; i += 2)
    headers.append(rawHeaders[i]!, rawHeaders[i + 1]!)
  return headers
}
