/** Ports of loopback for tests whose configurations name their ports. */
import { createSocket, type Socket } from 'node:dgram'
import { connect, createServer } from 'node:net'

/**
 * Below the range that the system takes the ports of outgoing connections from, above the last one
 * that `fetch` refuses to go to (10080; Fetch standard, "bad port").
 */
const PORTS = { from: 10_082, to: 32_000 }

/** Configurations of tests that are only checked name ports from here on. `aries dev` checks that they are free. */
const NAMED = { from: 17_100, to: 17_399 }

/**
 * Ports that are free on loopback, for TCP and for UDP, and that no other test gets while this process runs. They are
 * even, and a socket at the odd port above each is the claim to it, which the system ends with the process.
 */
export async function freePorts(count: number): Promise<number[]> {
  const free: number[] = []
  while (free.length < count) {
    const port = PORTS.from + 2 * Math.floor((Math.random() * (PORTS.to - PORTS.from)) / 2)
    if (port >= NAMED.from && port <= NAMED.to) continue
    const claim = await bindUdp(port + 1)
    claim?.unref()
    if (claim && (await isFreeForTcp(port)) && (await isFreeForUdp(port))) free.push(port)
  }
  return free
}

/** Whether somebody takes connections there. */
export function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port }, () => {
      socket.destroy()
      resolve(true)
    })
    // The server may take the connection and reset it before this process has seen it open.
    socket.on('error', ({ code }: NodeJS.ErrnoException) => resolve(code === 'ECONNRESET'))
  })
}

/** One of them. */
export async function freePort(): Promise<number> {
  const [port] = await freePorts(1)
  return port!
}

function isFreeForTcp(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}

async function isFreeForUdp(port: number): Promise<boolean> {
  const socket = await bindUdp(port)
  await socket?.[Symbol.asyncDispose]()
  return socket !== undefined
}

/** Undefined: the port is taken. */
function bindUdp(port: number): Promise<Socket | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    socket.once('error', () => socket.close(() => resolve(undefined)))
    socket.bind(port, '127.0.0.1', () => resolve(socket))
  })
}
