/** Listens in a thread, which is terminated. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { parentPort, workerData } from 'node:worker_threads'
import { asSocket, type Connection } from '../../../src/net/connection.ts'
import { openTransport } from '../../../src/net/ring/transport.ts'
import { SERVER } from './tls.ts'

const transport = await openTransport('io_uring', workerData as SharedArrayBuffer)

async function serve(take: (connection: Connection) => void): Promise<number> {
  const server = createServer({ allowHalfOpen: true })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  transport.accept(server, take, () => {})
  return port
}

const echo = (connection: Duplex): void =>
  void connection.on('data', (data) => connection.write(data))
const port = await serve(echo)
const tlsPort = await serve((connection) =>
  asSocket(connection, (socket) => {
    const secured = new TLSSocket(socket, SERVER)
    secured.once('secure', () => {
      transport.readFor(secured)
      echo(secured)
    })
  }),
)
const crashPort = await serve((connection) =>
  connection.on('data', () => {
    connection.write('last words')
    connection.destroy()
    throw new Error('a fault')
  }),
)
const hangPort = await serve((connection) =>
  connection.on('data', () => {
    connection.destroy()
    block()
  }),
)
parentPort!.postMessage([port, tlsPort, crashPort, hangPort])
// Clients that connect then are accepted by the kernel, and never seen by the thread.
parentPort!.on('message', block)

function block(): void {
  const cell = new Int32Array(new SharedArrayBuffer(4))
  parentPort!.postMessage('blocked')
  Atomics.wait(cell, 0, 0)
}
