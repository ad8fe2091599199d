/**
 * The server behind the proxies of the benchmark `front`. It is as cheap as possible, because it shares a
 * core with the load: io_uring carries its connections where it can. It serves HTTP with prepared
 * bodies, WebSocket echo, and a byte echo on another port.
 */
import { createHash } from 'node:crypto'
import { type AddressInfo, createServer } from 'node:net'
import type { Connection } from '../../src/net/connection.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { openRing } from '../../src/net/ring/ring-transport.ts'
import { attachReader, DirectWriter } from '../../src/net/sockets.ts'
import { SMALL_BYTES } from './cases.ts'

const transport = openRing() ?? nodeTransport

const ANSWERS: readonly (readonly [string, Buffer])[] = [
  ['/small', answer(SMALL_BYTES)],
  ['/large', answer(65_536)],
  ['/huge', answer(1_048_576)],
  ['/upload', answer(SMALL_BYTES)],
]
const WEBSOCKET_GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'

function answer(bytes: number): Buffer {
  const head = `HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Length: ${bytes}\r\n\r\n`
  return Buffer.from(head + 'x'.repeat(bytes), 'latin1')
}

function serveHttp(socket: Connection): void {
  const out = new DirectWriter(socket)
  let bodyLeft = 0
  let isEcho = false
  let reply = ANSWERS[0]![1]
  let closes = false
  let pending: Buffer | undefined
  attachReader(socket, (read) => {
    let chunk = read
    if (isEcho) {
      echoFrame(out, chunk)
      return
    }
    if (bodyLeft > 0) bodyLeft -= chunk.length
    else {
      if (pending !== undefined) chunk = Buffer.concat([pending, chunk])
      const end = chunk.indexOf('\r\n\r\n')
      pending = end < 0 ? chunk : undefined
      if (end < 0) return
      const head = chunk.toString('latin1', 0, end).toLowerCase()
      if (head.includes('upgrade: websocket')) {
        isEcho = true
        const key = /\r\nsec-websocket-key: *(\S+)/i.exec(chunk.toString('latin1', 0, end))![1]!
        const accept = createHash('sha1')
          .update(key + WEBSOCKET_GUID)
          .digest('base64')
        out.write(
          `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}\r\n\r\n`,
        )
        return
      }
      reply = (ANSWERS.find(([path]) => head.startsWith(path, head.indexOf(' ') + 1)) ??
        ANSWERS[0]!)[1]
      closes = head.includes('\r\nconnection: close')
      const length = /\r\ncontent-length: *(\d+)/.exec(head)
      bodyLeft = Number(length?.[1] ?? 0) - (chunk.length - end - 4)
    }
    if (bodyLeft > 0) return
    out.write(reply)
    if (closes) out.end()
  })
}

/** Returns a short, complete, masked frame of a client as a server's frame. */
function echoFrame(out: DirectWriter, frame: Buffer): void {
  const length = frame[1]! & 0x7f
  const echo = Buffer.allocUnsafe(2 + length)
  echo[0] = frame[0]!
  echo[1] = length
  for (let i = 0; i < length; i++) echo[2 + i] = frame[6 + i]! ^ frame[2 + (i & 3)]!
  out.write(echo)
}

function serveEcho(socket: Connection): void {
  const out = new DirectWriter(socket)
  attachReader(socket, (chunk) => out.write(chunk))
}

function listen(serve: (socket: Connection) => void): Promise<number> {
  const server = createServer({ noDelay: true, allowHalfOpen: true })
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', 1_024, () => {
      const { port } = server.address() as AddressInfo
      const accepted = (socket: Connection): void => {
        socket.on('error', () => socket.destroy())
        socket.on('end', () => socket.end())
        serve(socket)
      }
      transport.accept(server, accepted, (error) => {
        throw error
      })
      resolve(port)
    })
  })
}

/** Two ports for two upstreams, so that load balancers have a choice. */
const http = [await listen(serveHttp), await listen(serveHttp)]
const echo = [await listen(serveEcho), await listen(serveEcho)]
process.send!({ http, echo })
process.on('disconnect', () => process.exit(0))
