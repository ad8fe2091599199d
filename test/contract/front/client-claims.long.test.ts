/** What clients say about themselves does not reach others as the word of the front. */

import { once } from 'node:events'
import { connect } from 'node:net'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { freePort } from '../../helpers/ports.ts'
import { dial, rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

t.test('a redirect and a login get only a host that the route accepts', async (t) => {
  const login = await serve(t, (req, res) =>
    res.writeHead(401).end(req.headers['x-forwarded-host']),
  )
  const auth = { forward: { url: login.url } }
  const { ask } = await sharedFront({
    front: { trustedProxies: ['127.0.0.1'] },
    routes: [
      { path: '/private', host: 'www.shop.example', respond: { status: 200 }, auth },
      { path: '/*', host: '*.shop.example', redirect: 'https://{host}/*' },
    ],
  })
  for (const [name, value, wanted] of [
    ['x-forwarded-host', 'other.example', 'www'],
    ['forwarded', 'host=other.example', 'www'],
    ['x-forwarded-host', 'shop.example', 'www'],
    ['x-forwarded-host', 'othershop.example', 'www'],
    ['x-forwarded-host', 'other.example/.shop.example', 'www'],
    ['x-forwarded-host', 'other.example;.shop.example', 'www'],
    ['x-forwarded-host', 'eu.shop.example:1@other.example', 'www'],
    ['x-forwarded-host', 'EU.shop.example.:80', 'eu'],
    ['x-forwarded-host', 'us.shop.example, eu.shop.example, inner', 'eu'],
    ['forwarded', 'host="eu.shop.example:80"', 'eu'],
  ] as const) {
    const headers = { host: 'www.shop.example', [name]: value }
    const moved = await ask('/cart', { headers })
    t.equal(moved.headers.location, `https://${wanted}.shop.example/cart`, value)
    t.equal((await ask('/private', { headers })).text, 'www.shop.example')
  }
})

t.test('passes on both addresses of a PROXY header, whatever their families', async (t) => {
  const server = await rawOrigin(t)
  const last = await freePort()
  const proxied = (port: number, to: number, sendProxyProtocol: string) => ({
    tcp: `127.0.0.1:${port}`,
    upstreams: [`tcp://127.0.0.1:${to}`],
    proxyProtocol: { from: ['127.0.0.1'] },
    sendProxyProtocol,
  })
  // The second listener of a chain writes out what the first one says in version 2.
  const listeners = [proxied(last, server.port, 'v1'), proxied(0, last, 'v2')]
  const front = await sharedFront({ listeners, health: { kind: 'none' } })
  for (const [said, told] of Object.entries({
    '2001:db8::7 ::ffff:10.0.0.1': '2001:db8::7 ::ffff:10.0.0.1',
    '::ffff:c000:207 2001:db8::1': '::ffff:192.0.2.7 2001:db8::1',
    '0:0:0:0:0:FFFF:192.0.2.7 ::ffff:10.0.0.1': '192.0.2.7 10.0.0.1',
    '64:ff9b::192.0.2.7 fe80::1%eth0': '64:ff9b::c000:207 fe80::1',
  })) {
    for (const to of front.listeners) {
      const count = server.connections.length
      const client = await dial(t, to)
      client.write(`PROXY TCP6 ${said} 50000 25\r\nend`)
      await until('the server has it', () => server.connections[count]!.text.endsWith('end'))
      const family = told.includes(':') ? 6 : 4
      t.equal(server.connections[count]!.text, `PROXY TCP${family} ${told} 50000 25\r\nend`)
    }
  }
})

t.test('a client that resets its connection at once is not taken for the front', async (t) => {
  const server = await rawOrigin(t)
  const at = `127.0.0.1:${server.port}`
  const front = await sharedFront({
    listeners: [
      { tcp: '127.0.0.1:0', upstreams: [`tcp://${at}`], sendProxyProtocol: 'v1' },
      { http: '127.0.0.2:0' },
    ],
    routes: [{ path: '/*', upstreams: [{ url: `http://${at}`, sendProxyProtocol: 'v1' }] }],
  })
  for (const { host, port } of front.listeners) {
    for (let i = 0; i < 100; i++) {
      const client = connect(port, host).on('error', () => {})
      await once(client, 'connect')
      client.write('GET /gone HTTP/1.1\r\nHost: a\r\n\r\n')
      client.resetAndDestroy()
    }
    const last = connect(port, host).on('error', () => {})
    t.teardown(() => last.destroy())
    last.write(`GET /${host} HTTP/1.1\r\nHost: a\r\n\r\n`)
    await until('the last arrives', () =>
      server.connections.some(({ text }) => text.includes(`/${host}`)),
    )
  }
  const unnamed = server.connections.filter(({ text }) => text.startsWith('PROXY UNKNOWN\r\nGET'))
  t.equal(unnamed.length, 0)
})
