/** The time in which a request to an admin port has to arrive. Node's own limit cannot be lifted for a single request. */
import type { IncomingMessage, RequestListener, Server } from 'node:http'
import { createServer } from '../base/node-http.ts'

/** Node's defaults. */
const HEAD_MS = 60_000
const BODY_MS = 300_000

const timers = new WeakMap<IncomingMessage, NodeJS.Timeout>()

export function createLimitedServer(serve: RequestListener, bodyMs = BODY_MS): Server {
  return createServer({ requestTimeout: 0, headersTimeout: HEAD_MS }, (request, response) => {
    const { socket } = request
    const timer = setTimeout(() => {
      if (request.complete) return
      if (!response.headersSent)
        socket.write('HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n')
      socket.destroy()
    }, bodyMs).unref()
    const stop = (): void => {
      clearTimeout(timer)
      socket.off('close', stop)
    }
    timers.set(request, timer)
    request.once('end', stop)
    // A client may send many requests at once, and each of them listens.
    socket.setMaxListeners(0).once('close', stop)
    serve(request, response)
  })
}

/** For an upload whose sender has shown the cluster key. The caller has to end it when that sender falls silent. */
export function liftTimeLimit(request: IncomingMessage): void {
  clearTimeout(timers.get(request))
}
