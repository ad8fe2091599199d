/** The `WebSocket` of Node, which uses HTTP/2 where a listener with TLS offers it. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setDefaultCACertificates } from 'node:tls'
import t from 'tap'
import { WebSocketServer } from 'ws'
import { connect } from '../../../src/worker/client.ts'
import { Authority } from '../../helpers/authority.ts'
import { until } from '../../helpers/until.ts'
import { accepting } from '../room-client.ts'
import { startFront } from '../start.ts'
import { node, StubHost, StubMembership, serveData, testConfig } from '../stubs.ts'

t.test('reaches workers and upstreams by HTTPS, and learns of a refusal', async (t) => {
  const folder = t.testdir()
  const authority = new Authority(folder)
  const files = { cert: join(folder, 'cert'), key: join(folder, 'key') }
  const { cert, key } = authority.issue('IP:127.0.0.1')
  writeFileSync(files.cert, cert)
  writeFileSync(files.key, key)
  setDefaultCACertificates([authority.ca])
  const host = accepting(await StubHost.open(t, 'n1'))
  const { port: dataPort } = await serveData(t, () => host.owner(1))
  const echo = new WebSocketServer({ port: 0, host: '127.0.0.1' })
  t.teardown(() => echo.close())
  echo.on('connection', (socket) =>
    socket.on('message', (data: Buffer) => {
      socket.send(Buffer.alloc(3_000_000))
      socket.close(4000, String(data))
    }),
  )
  await once(echo, 'listening')
  const config = testConfig({
    listeners: [{ http: '127.0.0.1:0', tls: { certificates: [files] } }],
    routes: [
      { path: '/room/:key', worker: './room.ts' },
      { path: '/closed/:key', worker: './room.ts', deny: ['127.0.0.1'] },
      { path: '/*', upstreams: [`http://127.0.0.1:${(echo.address() as AddressInfo).port}`] },
    ],
  })
  const { port } = await startFront(t, new StubMembership([node('n1', { dataPort })]), config)
  const url = `wss://127.0.0.1:${port}`

  const socket = new WebSocket(url)
  socket.onopen = () => socket.send('bye')
  const [[last], [closed]] = await Promise.all([once(socket, 'message'), once(socket, 'close')])
  t.same([last.data.size, closed.code, closed.reason], [3_000_000, 4000, 'bye'])

  const states: boolean[] = []
  const room = connect(`${url}/room/a`, { onOnline: (isOnline) => states.push(isOnline) })
  t.teardown(() => room.close())
  await until('it has tried', () => states.length > 0)
  t.same(states, [true])

  t.equal(await new Promise((onClose) => connect(`${url}/closed/a`, { onClose })), 4403)
})
