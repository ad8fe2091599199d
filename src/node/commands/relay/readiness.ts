/** Finds a port for a copy, and finds out whether and where the copy listens. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatAddress } from '../../../base/address.ts'
import { isExpected } from '../../../front/health/http-check.ts'
import { ownProxyHeader } from '../../../net/proxy-protocol.ts'
import { connectionsAt, type Door, knock } from '../../../programs/knocking.ts'
import { listeningPortsOf } from '../../../programs/listeners.ts'
import { ProcessTree } from '../../../programs/process-tree.ts'
import type { CopyStart } from './relay-ipc.ts'

/** For some programs, `localhost` is the second address. */
const LOOPBACK = ['127.0.0.1', '::1']
const CONNECT_TIMEOUT_MS = 1_000
const USER_AGENT = { 'user-agent': 'aries-ready' }

/** It is cheap for the program, whatever its pages do. */
const PROBE = { method: 'OPTIONS', path: '/.well-known/aries-ready', headers: {} }
/** A program that has not answered by then is also asked below the path of its route. */
const PREFIX_MS = 100
/** A program may hold requests back while it loads. */
const HANDLER_MS = 5_000
const LENIENT_MS = 10_000

type Check = Pick<CopyStart, 'config' | 'probe' | 'isNew'>
type Request = typeof PROBE & { readonly host: string }
/** `host`: the copy is ready there. `problem`: it listens, but is not ready. */
type Verdict = { host?: string; problem?: string }

export async function freePort(): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0)
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}

/** Returns the check of one copy. The first response may take all the time that is left. */
export function readinessOf(check: Check, port: number): (leftMs: number) => Promise<Verdict> {
  const { probe, isNew, config } = check
  let lenientMs: number | undefined
  return async (leftMs) => {
    const host = await listeningHost(port, probe.sendProxy)
    if (host === undefined) return {}
    if (probe.onlyAccepts && probe.path === undefined) return { host }
    // Code that is not new has to serve. If it has no `readyPath` and accepts connections, it does so after a while.
    if (!isNew && config.readyPath === undefined)
      lenientMs ??= performance.now() + Math.min(LENIENT_MS, leftMs / 2)
    const waitMs = Math.max(CONNECT_TIMEOUT_MS, lenientMs ? lenientMs - performance.now() : leftMs)
    const problem = await problemOf(check, { host, port, sendProxy: probe.sendProxy }, waitMs)
    const isLenient = performance.now() >= (lenientMs ?? Number.POSITIVE_INFINITY)
    return !problem || (isLenient && !(await connectionsAt(port)).hasQueue) ? { host } : { problem }
  }
}

async function listeningHost(
  port: number,
  sendProxy: Door['sendProxy'],
): Promise<string | undefined> {
  for (const host of LOOPBACK)
    if ((await open({ host, port, sendProxy }).catch(() => undefined))?.destroy()) return host
  return undefined
}

async function problemOf(
  { probe, isNew, config }: Check,
  door: Door,
  waitMs: number,
): Promise<string | undefined> {
  const { path, expect, host, prefix } = probe
  const over = new AbortController()
  const { signal } = over
  const late = setTimeout(() => over.abort(), waitMs)
  const address = formatAddress(door.host, door.port)
  const ask = async (request: Partial<Request>): Promise<number> => {
    const socket = await open(door)
    const status = config.protocol === 'h2c' ? http2Status : http1Status
    return status(socket, { ...PROBE, host: host ?? address, ...request }, signal).finally(() =>
      socket.destroy(),
    )
  }
  try {
    if (path !== undefined) {
      const status = await ask({ method: 'GET', path })
      if (isExpected(status, expect)) return undefined
      // A program may keep that path for its own machine. Code that has to serve may have been accepted that way.
      const mayBeLocal = host !== undefined && (!isNew || (status >= 400 && status < 500))
      if (mayBeLocal && isExpected(await ask({ method: 'GET', path, host: address }), expect))
        return undefined
      return `answers ${path} with status ${status}`
    }
    if (!isNew || config.protocol === 'h2c') {
      if ((await knock(door, signal)) === 'answered') return undefined
    } else {
      const askBelow = async (): Promise<number> => {
        await sleep(PREFIX_MS, undefined, { signal })
        return ask({ path: prefix + PROBE.path })
      }
      const first = Promise.any([ask({}), ...(prefix === undefined ? [] : [askBelow()])])
      const patience = sleep(Math.min(HANDLER_MS, waitMs / 2), 0, { signal })
      // A server without a handler for the request still refuses an unknown expectation by itself.
      if (!(await Promise.race([first, patience]).catch(() => 0)))
        await Promise.any([first, ask({ headers: { expect: 'aries-ready' } })])
      return undefined
    }
  } catch {
    // The connection has failed, or the time is over.
  } finally {
    clearTimeout(late)
    over.abort()
  }
  return path
    ? `listens, but does not answer ${path} in ${config.protocol}`
    : `listens, but does not answer a request; write \`probes: false\` beside \`command\` if an open port is enough`
}

/** A busy program does not refuse connections. This waits until the program takes the connection, so that no second one joins the queue. */
export function isRefusing(address: Door, signal: AbortSignal): Promise<boolean> {
  return open(address).then(
    async (socket) => {
      socket.end().on('data', () => socket.destroy())
      // A program need not close a connection whose client has nothing more to say.
      do {
        const soon = AbortSignal.timeout(CONNECT_TIMEOUT_MS)
        await once(socket, 'close', { signal: soon }).catch(() => {})
      } while (!socket.destroyed && !signal.aborted && (await connectionsAt(address.port)).hasQueue)
      socket.destroy()
      return false
    },
    (error: NodeJS.ErrnoException) => error.code === 'ECONNREFUSED',
  )
}

/** Completes "it", for a copy that accepts no connection. */
export async function whyNotListening(group: number, port: number): Promise<string> {
  const ports = await listeningPortsOf(new ProcessTree(group).find().map(({ pid }) => pid))
  if (ports.includes(port))
    return 'listens on $PORT, but not on a loopback address; make it listen on 127.0.0.1 or on all addresses'
  if (ports.length === 0) return `does not listen on $PORT (${port})`
  return `listens on port ${ports.join(' and ')}, and not on $PORT (${port}); make it use the variable PORT`
}

async function open(address: Door): Promise<Socket> {
  const socket = connect(address).on('error', () => {})
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
    // A connection to a free port of the own machine may get that same port, and then reaches itself.
    if (socket.localPort === address.port) throw new Error('nothing listens')
    socket.write(ownProxyHeader(address.sendProxy, socket))
    return socket
  } catch (error) {
    socket.destroy()
    throw error
  }
}

async function http1Status(
  socket: Socket,
  { host, path, method, headers: more }: Request,
  signal: AbortSignal,
): Promise<number> {
  const { get } = await import('node:http')
  const headers = { host, connection: 'close', ...USER_AGENT, ...more }
  const request = get({
    createConnection: () => socket,
    method,
    path,
    headers,
    insecureHTTPParser: true,
  })
  request.on('error', () => {})
  const [response] = await once(request, 'response', { signal })
  // A server may log a reset as an error.
  const soon = AbortSignal.timeout(CONNECT_TIMEOUT_MS)
  await once(response.on('error', () => {}).resume(), 'close', { signal: soon }).catch(() => {})
  return response.statusCode
}

async function http2Status(
  socket: Socket,
  { host, path }: Request,
  signal: AbortSignal,
): Promise<number> {
  const http2 = await import('node:http2')
  const session = http2.connect(`http://${host}`, { createConnection: () => socket })
  session.on('error', () => {})
  try {
    const stream = session.request({ ':path': path, ...USER_AGENT }).on('error', () => {})
    return (await once(stream, 'response', { signal }))[0][':status']
  } finally {
    session.destroy()
  }
}
