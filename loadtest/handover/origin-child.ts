/** The server behind the fronts: it answers `/number/N` with `N;`, `?events` with an event stream, and sends the messages of WebSockets back. */
import { createServer } from 'node:http'
import { WebSocketServer } from 'ws'
import { PORTS } from '../../test/addresses/rig.ts'

const server = createServer({ keepAliveTimeout: 600_000 }, ({ url = '' }, response) => {
  if (url.endsWith('?events')) {
    response.setHeader('content-type', 'text/event-stream')
    const timer = setInterval(() => response.write('data: 1\n\n'), 200)
    response.on('close', () => clearInterval(timer))
  } else response.end(`${url.slice(url.lastIndexOf('/') + 1)};`)
})
new WebSocketServer({ server }).on('connection', (ws) => {
  ws.on('message', (data, isBinary) => ws.send(data, { binary: isBinary })).on('error', () => {})
})
server.listen({ port: PORTS.upstream, backlog: 4_096 }, () => console.log('listening'))
