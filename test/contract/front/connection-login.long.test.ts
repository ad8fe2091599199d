import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, serveHttp2, session } from '../../helpers/http2.ts'
import { dial, rawOrigin } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'

/** A server that logs a connection in with two requests on it, as NTLM does. */
async function windowsServer(t: Test) {
  const states = new Map<number, { isGreeted?: boolean; user?: string }>()
  /** Path and user of each request. */
  const seen: string[] = []
  const origin = await rawOrigin(t, (connection, index) => {
    const { text } = connection
    if (!text.includes('HTTP/1.1\r\n') || !text.endsWith('\r\n\r\n')) return
    connection.text = ''
    const state = states.get(index) ?? {}
    states.set(index, state)
    const token = /authorization: (?:ntlm|negotiate) (\S+)/i.exec(text)?.[1]
    if (token === 'hello') state.isGreeted = true
    else if (token?.startsWith('ticket-') || (token && state.isGreeted)) state.user = token
    const { user = '' } = state
    seen.push(`${/GET (\S+)/.exec(text)![1]} ${user}`)
    const status = user === '' ? '401 No\r\nWWW-Authenticate: NTLM' : `200 OK\r\nX-User: ${user}`
    connection.write(`HTTP/1.1 ${status}\r\nContent-Length: ${user.length}\r\n\r\n${user}`)
  })
  const open = () => [...states].filter(([i, { user }]) => user && !origin.connections[i]!.closed)
  return { url: origin.url, seen, loggedIn: () => open().length }
}

async function start(route: object, more: object = {}): Promise<number> {
  return (await sharedFront({ routes: [{ path: '/*', ...route }], ...more })).port
}

/** A client on one connection. Its requests resolve with the user that the server saw, or else the status. */
function clientOf(t: Test, port: number, path = '/') {
  const dialled = dial(t, port)
  return async (lines = ''): Promise<string> => {
    const connection = await dialled
    connection.write(`GET ${path} HTTP/1.1\r\nHost: a\r\n${lines && `${lines}\r\n`}\r\n`)
    const { status, body } = await connection.answer()
    return status === 200 ? body : String(status)
  }
}

async function checkLogin(t: Test, port: number, path = '/', header = 'Authorization: NTLM') {
  const [ann, bob] = [clientOf(t, port, path), clientOf(t, port, path)]
  t.same([await ann(), await ann(`${header} hello`), await bob()], ['401', '401', '401'])
  t.equal(await ann(`${header} ann`), 'ann')
  for (let i = 0; i < 8; i++) t.same([await bob(), await ann()], ['401', 'ann'])
}

t.test('a connection that is logged in serves only its client', async (t) => {
  const { url } = await windowsServer(t)
  const upstreams = [url]
  const requestHeaders = { set: { Authorization: '{header:x-login}' } }
  const routes = [
    { path: '/library', upstreams, forwarder: 'http-proxy' },
    { path: '/edited', upstreams, requestHeaders },
    { path: '/*', upstreams },
  ]
  const port = await start({}, { routes })
  await checkLogin(t, port)
  await checkLogin(t, port, '/', 'authorization: negotiate')
  await checkLogin(t, port, '/', 'Authorization: Basic eA==\r\nAuthorization: NTLM')
  await checkLogin(t, port, '/library')
  await checkLogin(t, port, '/edited', 'X-Login: NTLM')
  const ann = clientOf(t, port)
  const upgrade = 'Connection: Upgrade\r\nUpgrade: websocket\r\nAuthorization: NTLM'
  t.same([await ann(`${upgrade} hello`), await ann(`${upgrade} ann`)], ['401', 'ann'], 'WebSocket')
})

t.test('a client stays with the server that knows it, and is not hedged', async (t) => {
  const servers = await Promise.all([1, 2, 3].map(() => windowsServer(t)))
  const upstreams = servers.map(({ url }) => ({ url, weight: 1 }))
  await checkLogin(t, await start({ upstreams, hedge: { afterMs: 1 } }))
})

t.test('a login service has a connection for each client that logs in', async (t) => {
  const service = await windowsServer(t)
  const app = await rawOrigin(t, (connection) => {
    const user = /x-user: (\w+)/i.exec(connection.text)?.[1] ?? ''
    connection.text = ''
    connection.write(`HTTP/1.1 200 OK\r\nContent-Length: ${user.length}\r\n\r\n${user}`)
  })
  const auth = { forward: { url: service.url, headers: ['X-User'] } }
  const port = await start({ upstreams: [app.url], auth })
  await t.test('while they are connected', (t) => checkLogin(t, port))
  await until('the login ends with its client', () => service.loggedIn() === 0)
})

t.test('the copies of other clients are not logged in at a mirror', async (t) => {
  const [server, mirror] = [await windowsServer(t), await windowsServer(t)]
  const port = await start({ upstreams: [server.url], mirror: { upstreams: [mirror.url] } })
  await clientOf(t, port, '/ann')('Authorization: Negotiate ticket-ann')
  await until('the first copy', () => mirror.seen.length === 1)
  await until('its connection ends', () => mirror.loggedIn() === 0)
  await clientOf(t, port, '/bob')()
  await until('the second copy', () => mirror.seen.length === 2)
  t.same(mirror.seen, ['/ann ticket-ann', '/bob '])
})

t.test('the clients of a trusted proxy do not share a login', async (t) => {
  const { url } = await windowsServer(t)
  const port = await start({ upstreams: [url] }, { front: { trustedProxies: ['127.0.0.1'] } })
  const proxy = clientOf(t, port)
  const [ann, bob] = ['X-Forwarded-For: 192.0.2.1', 'X-Forwarded-For: 192.0.2.2']
  await proxy(`${ann}\r\nAuthorization: Negotiate ticket-ann`)
  t.same([await proxy(bob), await proxy(ann)], ['401', 'ticket-ann'])
})

t.test('clients and upstreams with HTTP/2 keep logins apart, too', async (t) => {
  const users = new WeakMap<object, string>()
  const modern = await serveHttp2(t, (stream, { authorization }) => {
    if (authorization !== undefined) users.set(stream.session!, 'ann')
    stream.respond({ ':status': users.has(stream.session!) ? 200 : 401 }, { endStream: true })
  })
  const windows = await windowsServer(t)
  for (const url of [modern.url, windows.url]) {
    const port = await start({ upstreams: [url] })
    const [ann, bob] = [session(t, port), session(t, port)]
    await askHttp2(ann, { ':path': '/', authorization: 'Negotiate ticket-ann' })
    t.equal((await askHttp2(bob, { ':path': '/' })).status, 401)
    t.equal((await askHttp2(ann, { ':path': '/' })).status, 200)
    ann.destroy()
    bob.destroy()
  }
  await until('the login ends with its client', () => windows.loggedIn() === 0)
})
