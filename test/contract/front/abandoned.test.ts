import t from 'tap'
import { dial, rawOrigin } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'
import { frontOf, get } from './forwarding.ts'

t.test('never sends a request whose client left while it waited for a connection', async (t) => {
  const origin = await rawOrigin(t)
  const upstreams = [{ url: origin.url, connectionsMax: 1 }]
  const front = await frontOf([{ path: '/*', upstreams, queue: { timeoutMs: '10m' } }])
  const first = front.ask('/first')
  await until('the first has the connection', () => origin.requests() === 1)
  const leaving = await dial(t, front.port)
  leaving.write(get('/abandoned'))
  await front.counts({ aries_front_requests_in_flight: 2 })
  leaving.socket.resetAndDestroy()
  await front.counts({ aries_front_requests_in_flight: 1 })

  origin.connections[0]!.write('HTTP/1.1 204 No Content\r\n\r\n')
  await first
  ;(await dial(t, front.port)).write(get('/last'))
  await until('the next arrives', () => origin.requests() >= 2)
  const received = origin.connections.map(({ text }) => text).join()
  t.same(received.match(/GET \S+/g), ['GET /first', 'GET /last'])
})
