import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import t, { type Test } from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import { WebSocketEnd } from '../../src/front/sessions/websocket-end.ts'

const INTERVAL_MS = 30_000

/** A client that answers no pings, and what its connection counts. */
async function open(t: Test) {
  const server = new WebSocketServer({ port: 0, host: '127.0.0.1' })
  t.teardown(() => server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const client = new WebSocket(`ws://127.0.0.1:${port}`, { autoPong: false })
  t.teardown(() => client.terminate())
  const opened = once(client, 'open')
  const [ws] = (await once(server, 'connection')) as [WebSocket]
  await opened
  const counts = { bytesRead: 0, bytesWritten: 0 }
  const end = new WebSocketEnd(
    ws,
    { data: () => undefined, closed: () => undefined },
    counts as never,
  )
  return { ws, client, counts, end }
}

t.test('a silent client is disconnected after one interval', async (t) => {
  const { ws, end } = await open(t)
  end.checkAlive(INTERVAL_MS)
  t.equal(ws.readyState, WebSocket.OPEN)
  end.checkAlive(INTERVAL_MS)
  t.equal(ws.readyState, WebSocket.CLOSING)
})

t.test('gives a slow client time to receive the data before the ping', async (t) => {
  const { ws, counts, end } = await open(t)
  counts.bytesWritten = 900_000
  end.checkAlive(INTERVAL_MS)
  counts.bytesWritten = 90_000_000
  for (let ms = 0; ms < 210_000; ms += INTERVAL_MS) end.checkAlive(INTERVAL_MS)
  t.equal(ws.readyState, WebSocket.OPEN)
  end.checkAlive(INTERVAL_MS)
  t.equal(ws.readyState, WebSocket.CLOSING)
})

t.test('keeps a client that is still sending a message', async (t) => {
  const { ws, counts, end } = await open(t)
  for (let i = 0; i < 10; i++) {
    counts.bytesRead += 1_000
    end.checkAlive(INTERVAL_MS)
  }
  t.equal(ws.readyState, WebSocket.OPEN)
})

t.test('counts received data only once', async (t) => {
  const { ws, client, counts, end } = await open(t)
  counts.bytesWritten = 900_000
  end.checkAlive(INTERVAL_MS)
  const answered = once(ws, 'pong')
  client.pong()
  await answered
  end.checkAlive(INTERVAL_MS)
  end.checkAlive(INTERVAL_MS)
  t.equal(ws.readyState, WebSocket.CLOSING)
})
