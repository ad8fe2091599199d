import { createServer as createHttpsServer } from 'node:https'
import { createServer } from 'node:net'
import t from 'tap'
import { dial } from '../../helpers/raw-socket.ts'
import { listen } from '../../helpers/servers.ts'
import { pair } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'
import { frontOf, get } from './forwarding.ts'

t.test('never sends a request whose client left while it waited for a connection', async (t) => {
  const paths: unknown[] = []
  const secure = createHttpsServer(pair('shop'), (request, response) => {
    paths.push(request.url)
    response.end()
  })
  // The handshake waits until the test passes the connection on.
  const { server, sockets, url } = await listen(t, createServer({ pauseOnConnect: true }), {
    scheme: 'https',
  })
  const upstreams = [{ url, connectionsMax: 1, tls: { verify: false } }]
  const front = await frontOf([{ path: '/*', upstreams }], { connectTimeoutMs: '10m' })
  const leaving = await dial(t, front.port)
  leaving.write(get('/abandoned'))
  await until('the front connects', () => sockets.length === 1)
  await front.counts({ aries_front_requests_in_flight: 1 })
  leaving.socket.resetAndDestroy()
  await front.counts({ aries_front_requests_in_flight: 0 })

  server.on('connection', (socket) => secure.emit('connection', socket))
  secure.emit('connection', sockets[0]!)
  t.equal((await front.ask('/next')).status, 200)
  t.same(paths, ['/next'])
})
