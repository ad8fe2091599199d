/** Requests, WebSockets, event streams, gRPC calls and TCP connections avoid a broken server alike. */
import { createServer } from 'node:net'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, serveHttp2, session } from '../../helpers/http2.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

const CLIENTS = 60
const SHARE = CLIENTS / 4
const WORK_MS = 150
const health = { kind: 'none' }

/** Starts four servers, of which the first is the odd one. */
function fourOf(start: (isOdd: boolean) => Promise<{ url: string }>): Promise<string[]> {
  return Promise.all([true, false, false, false].map(async (isOdd) => (await start(isOdd)).url))
}

function frontOf(upstreams: string[]) {
  return sharedFront({ routes: [{ path: '/*', upstreams }], health })
}

t.test('a server that hangs gets at most its share of new WebSockets', async (t) => {
  let [arrived, hung] = [0, 0]
  const upstreams = await fourOf(async (isOdd) => {
    const origin = await serve(t, (_, res) => res.end())
    origin.server.on('upgrade', (_, socket) => {
      arrived++
      socket.on('error', () => {}).resume()
      if (isOdd) hung++
      else socket.write('HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
    })
    return origin
  })
  const { port } = await frontOf(upstreams)
  for (let i = 1; i <= CLIENTS; i++) {
    const hungBefore = hung
    const client = await dial(t, port)
    client.write(get('/', 'Connection: Upgrade', 'Upgrade: websocket'))
    await until('the handshake has arrived', () => arrived >= i)
    if (hung === hungBefore) await client.has(' 101 ')
  }
  t.ok(hung <= SHARE, `${hung} hang`)
})

for (const place of ['head', 'trailers']) {
  t.test(`a gRPC server with errors in the ${place} gets few calls`, async (t) => {
    const type = { 'content-type': 'application/grpc' }
    let failed = 0
    const upstreams = await fourOf((isOdd) =>
      serveHttp2(t, (stream) => {
        failed += Number(isOdd)
        const status = { 'grpc-status': isOdd ? 14 : 0 }
        stream.resume().on('end', () => {
          if (isOdd && place === 'head') stream.respond({ ...type, ...status }, { endStream: true })
          else {
            stream.respond(type, { waitForTrailers: true })
            stream.on('wantTrailers', () => stream.sendTrailers(status)).end()
          }
        })
      }),
    )
    const client = session(t, (await frontOf(upstreams)).port)
    for (let i = 0; i < CLIENTS; i++) {
      await askHttp2(client, { ':method': 'POST', ':path': '/shop.Cart/Get', ...type }, 'call')
    }
    t.ok(failed < SHARE - 4, `${failed} failed`)
  })
}

t.test('a server that alone redirects gets few requests', async (t) => {
  const upstreams = await fourOf((isOdd) =>
    serve(t, (_, res) => res.writeHead(isOdd ? 302 : 200, { location: '/setup' }).end()),
  )
  const front = await frontOf(upstreams)
  let redirected = 0
  for (let i = 0; i < CLIENTS; i++) redirected += Number((await front.ask('/')).status === 302)
  t.ok(redirected < SHARE - 4, `${redirected} were redirected`)
})

t.test('event streams spread evenly although one server is nearer', async (t) => {
  let near = 0
  const upstreams = await fourOf((isOdd) =>
    serve(t, (_, res) => {
      near += Number(isOdd)
      const begin = () =>
        res.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: hi\n\n')
      setTimeout(begin, isOdd ? 0 : WORK_MS)
    }),
  )
  const { port } = await frontOf(upstreams)
  for (let i = 0; i < CLIENTS; i++) {
    const client = await dial(t, port)
    client.write(get('/events'))
    await client.has('data: hi')
  }
  t.ok(Math.abs(near - SHARE) <= 3, `the near one has ${near}`)
})

t.test('a TCP server that drops its clients gets few of them', async (t) => {
  let dropped = 0
  const upstreams = await fourOf((isOdd) => {
    const server = createServer((socket) => {
      dropped += Number(isOdd)
      socket.on('error', () => {}).resume()
      if (isOdd) socket.end()
      else socket.write('hello')
    })
    return listen(t, server, { scheme: 'tcp' })
  })
  const { port } = await sharedFront({ listeners: [{ tcp: '127.0.0.1:0', upstreams }], health })
  for (let i = 0; i < CLIENTS; i++) {
    const client = await dial(t, port)
    await until('it is greeted or dropped', () => client.text !== '' || client.socket.destroyed)
  }
  t.ok(dropped < SHARE, `${dropped} were dropped`)
})
