/** Finds a port for a copy, and finds out whether and where the copy listens. */
import { once } from 'node:events'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type Address, formatAddress } from '../../../base/address.ts'
import type { CommandConfig } from '../../../config/schema/command.ts'
import { LISTEN } from '../../../programs/listeners.ts'
import { ProcessTree } from '../../../programs/process-tree.ts'

/** For some programs, `localhost` is the second address. */
const LOOPBACK = ['127.0.0.1', '::1']
const CONNECT_TIMEOUT_MS = 1_000
const USER_AGENT = { 'user-agent': 'aries-ready' }

type Check = Pick<CommandConfig, 'readyPath' | 'protocol'>

export async function freePort(): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0)
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}

/** `host`: the copy is ready there. `problem`: it listens, but is not ready. The first response may take all the time that is left. */
export async function readiness(
  { readyPath, protocol }: Check,
  port: number,
  leftMs: number,
): Promise<{ host?: string; problem?: string }> {
  for (const host of LOOPBACK) {
    const socket = await open({ host, port }).catch(() => undefined)
    if (!socket) continue
    try {
      if (readyPath === undefined) return { host }
      const ask = protocol === 'h2c' ? http2Status : http1Status
      const signal = AbortSignal.timeout(Math.max(CONNECT_TIMEOUT_MS, leftMs))
      const status = await ask(socket, formatAddress(host, port), readyPath, signal)
      return status < 400 ? { host } : { problem: `answers ${readyPath} with status ${status}` }
    } catch {
      return { problem: `listens, but does not answer ${readyPath} in ${protocol}` }
    } finally {
      socket.destroy()
    }
  }
  return {}
}

/** A busy program, whose connections only wait, does not refuse them. */
export function isRefusing(address: Address): Promise<boolean> {
  return open(address).then(
    (socket) => socket.destroy() && false,
    (error: NodeJS.ErrnoException) => error.code === 'ECONNREFUSED',
  )
}

/** Completes "it", for a copy that accepts no connection. */
export function whyNotListening(group: number, port: number): string {
  const ports = listeningPortsOf(group)
  if (ports.includes(port))
    return 'listens on $PORT, but not on a loopback address; make it listen on 127.0.0.1 or on all addresses'
  if (ports.length === 0) return `does not listen on $PORT (${port})`
  return `listens on port ${ports.join(' and ')}, and not on $PORT (${port}); make it use the variable PORT`
}

async function open(address: Address): Promise<Socket> {
  const socket = connect(address).on('error', () => {})
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
    // A connection to a free port of the own machine may get that same port, and then reaches itself.
    if (socket.localPort !== address.port) return socket
    throw new Error('nothing listens')
  } catch (error) {
    socket.destroy()
    throw error
  }
}

async function http1Status(
  socket: Socket,
  host: string,
  path: string,
  signal: AbortSignal,
): Promise<number> {
  const { get } = await import('node:http')
  const headers = { host, connection: 'close', ...USER_AGENT }
  const request = get({ createConnection: () => socket, path, headers })
  request.on('error', () => {})
  const [response] = await once(request, 'response', { signal })
  // A server may log a reset as an error.
  const soon = AbortSignal.timeout(CONNECT_TIMEOUT_MS)
  await once(response.on('error', () => {}).resume(), 'close', { signal: soon }).catch(() => {})
  return response.statusCode
}

async function http2Status(
  socket: Socket,
  host: string,
  path: string,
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

/** Empty outside Linux. */
function listeningPortsOf(group: number): number[] {
  const files = new Set(
    new ProcessTree(group)
      .find()
      .flatMap(({ pid }) =>
        orNone(() => readdirSync(`/proc/${pid}/fd`)).flatMap((fd) =>
          orNone(() => [readlinkSync(`/proc/${pid}/fd/${fd}`)]),
        ),
      ),
  )
  const ports = ['tcp', 'tcp6']
    .flatMap((table) => orNone(() => readFileSync(`/proc/net/${table}`, 'latin1').split('\n')))
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => fields[3] === LISTEN && files.has(`socket:[${fields[9]}]`))
    .map((fields) => Number.parseInt(fields[1]!.split(':')[1]!, 16))
  return [...new Set(ports)].sort((a, b) => a - b)
}

function orNone(read: () => string[]): string[] {
  try {
    return read()
  } catch {
    return []
  }
}
