/** The room of the benchmark `rooms` as a program of its own with `ws`: one process, no proxy, and nothing is kept. */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type WebSocket, WebSocketServer } from 'ws'

interface Room {
  seq: number
  readonly clients: Set<WebSocket>
}

const rooms = new Map<string, Room>()
const http = createServer()
const sockets = new WebSocketServer({ server: http, perMessageDeflate: false })

sockets.on('connection', (socket, { url = '/' }) => {
  const { pathname, searchParams } = new URL(url, 'http://localhost')
  const from = searchParams.get('from')
  const room = rooms.get(pathname) ?? { seq: 0, clients: new Set() }
  rooms.set(pathname, room)
  room.clients.add(socket)
  socket.on('close', () => room.clients.delete(socket))
  socket.on('message', (data: Buffer) => {
    const text = JSON.stringify({ seq: ++room.seq, from, text: data.toString() })
    for (const client of room.clients) client.send(text)
  })
})
http.listen(0, '127.0.0.1', () => process.send!((http.address() as AddressInfo).port))
process.on('disconnect', () => process.exit(0))
