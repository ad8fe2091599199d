/** Servers of a test, on loopback. Each ends with the test, and cuts its connections then. */
import { once } from 'node:events'
import { createServer, type Server as HttpServer, type RequestListener } from 'node:http'
import { isIPv6, type Server, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { freePort } from './ports.ts'
import type { Teardown } from './teardown.ts'

/** Nobody listens there, and no test gets the port. */
export const CLOSED_URL = 'http://127.0.0.1:1'

export const hasIpv6 = (): boolean =>
  Object.values(networkInterfaces())
    .flat()
    .some((each) => each?.address === '::1')

/** The host as it is written before a port. */
export const bracketed = (host: string): string => (isIPv6(host) ? `[${host}]` : host)

export interface Listening<S extends Server = Server> {
  readonly server: S
  readonly port: number
  readonly url: string
  /** Every connection so far. */
  readonly sockets: Socket[]
  /** Cuts everything, as a killed process does. */
  readonly kill: () => Promise<void>
}

interface Place {
  /** Of its `url`. */
  readonly scheme?: string
  readonly host?: string
  readonly port?: number | undefined
}

export async function listen<S extends Server>(
  t: Teardown,
  server: S,
  { scheme = 'http', host = '127.0.0.1', port: wanted }: Place = {},
): Promise<Listening<S>> {
  const port = wanted ?? (await freePort())
  const sockets: Socket[] = []
  server.on('connection', (socket: Socket) => sockets.push(socket.on('error', () => {})))
  await once(server.listen(port, host), 'listening')
  const kill = async (): Promise<void> => {
    const closed = new Promise((done) => server.close(done))
    for (const socket of sockets) socket.destroy()
    await closed
  }
  t.teardown(kill)
  return { server, port, url: `${scheme}://${bracketed(host)}:${port}`, sockets, kill }
}

/** A server of HTTP/1. It keeps idle connections, so that no request meets one as it closes. */
export function serve(
  t: Teardown,
  handle: RequestListener,
  port?: number,
): Promise<Listening<HttpServer>> {
  return listen(t, createServer({ keepAliveTimeout: 0 }, handle), { port })
}
