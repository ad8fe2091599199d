import { once } from 'node:events'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { createLimitedServer, liftTimeLimit } from '../../src/admin/request-limit.ts'

t.test('only a request whose limit is lifted may take any time to arrive', async (t) => {
  const server = createLimitedServer((request, response) => {
    if (request.url === '/lifted') liftTimeLimit(request)
    if (request.url === '/answered') response.end('early')
    else request.resume().on('end', () => response.end('whole'))
  }, 50)
  t.teardown(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  // Otherwise Node would close the connection of the answered request.
  server.keepAliveTimeout = 0
  const begin = async (path: string): Promise<Socket> => {
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
    socket.write(`POST ${path} HTTP/1.1\r\nhost: a\r\ncontent-length: 2\r\n\r\n1`)
    await once(server, 'request')
    return socket
  }
  const lifted = await begin('/lifted')
  t.match(await text(await begin('/other')), /^HTTP\/1.1 408 /)
  t.match(await text(await begin('/answered')), /early$/)
  t.match(await text(lifted.end('2')), /whole$/)
  t.equal(server.headersTimeout, 60_000, 'the head keeps its limit')
})
