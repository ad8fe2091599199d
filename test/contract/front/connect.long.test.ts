import { once } from 'node:events'
import { constants } from 'node:http2'
import { createServer } from 'node:net'
import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { session } from '../../helpers/http2.ts'
import { freePort, freePorts } from '../../helpers/ports.ts'
import { askRaw, dial } from '../../helpers/raw-socket.ts'
import { listen } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const { NGHTTP2_CONNECT_ERROR: CONNECT_ERROR } = constants

async function allowing(...connectTo: string[]): Promise<number> {
  const routes = [{ path: '/*', respond: { body: 'a route' } }]
  return (await sharedFront({ front: { connectTo }, routes })).port
}

/** Answers each piece with itself, in capitals, and a half-close with the rest. */
async function shouter(t: Test): Promise<number> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on('data', (chunk) => socket.write(String(chunk).toUpperCase()))
    socket.on('end', () => socket.end(' bye'))
    socket.on('error', () => {})
  })
  return (await listen(t, server)).port
}

function ask(place: string, headers = ''): string {
  return `CONNECT ${place} HTTP/1.1\r\nHost: ${place}\r\n${headers}\r\n`
}

t.test('a place that is allowed is tunnelled to, bytes that came early with it', async (t) => {
  const port = await shouter(t)
  const at = await allowing(`127.0.0.1:${port}`)
  const client = await dial(t, at)
  client.write(`${ask(`127.0.0.1:${port}`)}early `)
  await client.has('EARLY ')
  t.match(client.text, /^HTTP\/1\.1 200 Connection established\r\n\r\nEARLY $/, 'no other header')
  client.write('and \xff late')
  await client.has('LATE')
  client.socket.end()
  await client.has(' bye')
  await client.gone()
})

t.test('keeps the connection after a refused or unreachable destination', async (t) => {
  const gone = await freePort()
  const at = await allowing(`*.localhost:${gone}`, `127.0.0.1:${gone}`)
  const client = await dial(t, at)
  for (const place of [
    `127.0.0.1:${gone + 1}`,
    `localhost:${gone}`,
    'a.localhost:1',
    `b.test:${gone}`,
  ]) {
    client.write(ask(place))
    const body = new RegExp(`ARIES_E_CONNECT_REFUSED.*front.connectTo does not allow ${place}`)
    t.match(await client.answer(), { status: 403, body })
  }
  client.write(ask(`127.0.0.1:${gone}`))
  t.match(await client.answer(), { status: 502, body: /ARIES_E_BAD_GATEWAY/ })
  // Whether the name has an address is the system's matter; it is not the front that refuses.
  client.write(ask(`A.LocalHost:${gone}`))
  t.ok((await client.answer()).status >= 500, 'a wildcard allows names below its domain')
  t.match(await client.get('/'), { body: 'a route' })
})

t.test('refuses CONNECT without a list, and in invalid forms', async (t) => {
  const place = `127.0.0.1:${await shouter(t)}`
  const refuses = async (at: number, head: string) => {
    const answer = await askRaw(t, at, `${head}GET / HTTP/1.1\r\nHost: a\r\n\r\n`)
    t.match(answer, /^HTTP\/1\.1 400 /, head)
    t.notMatch(answer, 'a route', 'nothing behind it is read as a request')
  }
  const none = await allowing()
  await refuses(none, ask(place))
  const stream = session(t, none).request({ ':method': 'CONNECT', ':authority': place })
  t.match(await once(stream, 'response'), [{ ':status': 400 }])
  const at = await allowing(place)
  for (const odd of [
    '/',
    '127.0.0.1',
    '127.0.0.1:',
    '127.0.0.1:0',
    ':443',
    `u@${place}`,
    `http://${place}`,
  ]) {
    await refuses(at, `CONNECT ${odd} HTTP/1.1\r\nHost: a\r\n\r\n`)
  }
  await refuses(at, ask(place, 'Content-Length: 1\r\n'))
  await refuses(at, ask(place, 'Transfer-Encoding: chunked\r\n'))
})

t.test('tunnels over HTTP/2 run side by side, and end or break separately', async (t) => {
  const port = await shouter(t)
  const breaker = await listen(
    t,
    createServer({ allowHalfOpen: true }, (socket) => socket.resume()),
  )
  const { sockets } = breaker
  const breaks = `127.0.0.1:${breaker.port}`
  const [gone] = await freePorts(1)
  const places = [`127.0.0.1:${port}`, breaks, `127.0.0.1:${gone}`]
  const at = await allowing(...places)
  const client = session(t, at)
  const connect = async (authority: string, more = {}) => {
    const stream = client.request({ ':method': 'CONNECT', ':authority': authority, ...more })
    stream.on('error', () => {})
    const got = { text: '', status: 0, stream }
    stream.on('data', (chunk: Buffer) => {
      got.text += String(chunk)
    })
    const [headers] = (await once(stream, 'response')) as [Record<string, unknown>]
    got.status = Number(headers[':status'])
    return got
  }
  const first = await connect(places[0]!)
  const second = await connect(places[0]!)
  t.equal(first.status, 200)
  first.stream.write('one')
  second.stream.end('two')
  await once(second.stream, 'close')
  t.equal(second.text, 'TWO bye')
  await until('the echo', () => first.text === 'ONE')

  const broken = [await connect(breaks), await connect(breaks)]
  await until('both are there', () => sockets.length === 2)
  sockets[0]!.resetAndDestroy()
  const isReset = () => broken.findIndex(({ stream }) => stream.rstCode === CONNECT_ERROR)
  await until('the client hears of it', () => isReset() >= 0)
  broken[1 - isReset()]!.stream.close(constants.NGHTTP2_CANCEL)
  await until('the place hears that nobody listens', () => {
    sockets[1]!.write('anyone?')
    return sockets[1]!.destroyed
  })

  t.match(await connect('127.0.0.1:1'), { status: 403 })
  t.match(await connect(places[2]!), { status: 502 })
  t.match(await connect('127.0.0.1'), { status: 400 })
  t.match(await connect(places[0]!, { 'content-length': '1' }), { status: 400 })
  first.stream.end()
  await once(first.stream, 'close')
  t.equal(first.text, 'ONE bye', 'none of it touched the others')
})
