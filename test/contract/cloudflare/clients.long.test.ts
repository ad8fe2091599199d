/** WebSockets of a project's clients, and those that its own code opens. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import t from 'tap'
import { WebSocket, WebSocketServer } from 'ws'
import { aries } from '../../helpers/aries.ts'
import { PATIENT } from '../../helpers/cluster.ts'
import { objects, startProject } from '../../helpers/project-cluster.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const INDEX = `import { DurableObject } from 'cloudflare:workers'

const pair = () => Object.values(new WebSocketPair())
const opened = (webSocket, headers) => new Response(null, { status: 101, webSocket, headers })

export class Room extends DurableObject {
  closed = []
  async fetch(request) {
    const { pathname, searchParams } = new URL(request.url)
    if (pathname === '/secret') return new Response('members only', { status: 403, headers: { 'x-why': 'key' } })
    if (pathname === '/lobby') return this.env.ROOM.getByName('hall').fetch('http://room/hall', request)
    if (pathname === '/fails') throw new Error('the room is on fire')
    const [client, server] = pair()
    this.ctx.setWebSocketAutoResponse(new WebSocketRequestResponsePair('ping', 'pong'))
    this.ctx.acceptWebSocket(server)
    server.send('welcome to ' + this.ctx.id.name)
    if (searchParams.has('full')) server.close(4008, 'full')
    const headers = new Headers({ 'set-cookie': 'a=1' })
    headers.append('set-cookie', 'b=2')
    const offered = request.headers.get('sec-websocket-protocol')
    if (offered) headers.set('sec-websocket-protocol', offered.split(/, */).at(-1))
    return opened(client, headers)
  }
  webSocketMessage(socket, message) {
    if (message === 'throw') throw new Error('an error of the project')
    socket.send(typeof message === 'string' ? 'heard ' + message : message)
  }
  webSocketClose(socket, code, reason, wasClean) {
    this.closed.push([code, reason, wasClean, socket.readyState])
  }
  ends() {
    return this.closed
  }
}

export class Table extends DurableObject {
  async fetch() {
    const [client, server] = pair()
    server.accept()
    server.addEventListener('message', ({ data }) => server.send('plain ' + data))
    return opened(client)
  }
}

/** Talks to a WebSocket as a client. */
async function ask(socket, text) {
  const heard = []
  if (socket.readyState === 1) socket.accept()
  socket.addEventListener('message', ({ data }) => {
    heard.push(data)
    if (data === 'heard ' + text) socket.close(3000, 'thanks')
  })
  if (socket.readyState === 0) await new Promise((resolve) => socket.addEventListener('open', resolve))
  socket.send(text)
  const { code, reason } = await new Promise((resolve) => socket.addEventListener('close', resolve))
  return [...heard, code, reason]
}

export default {
  async fetch(request, env) {
    const { pathname, searchParams } = new URL(request.url)
    const room = env.ROOM.getByName(searchParams.get('room') ?? 'hall')
    if (pathname === '/own') {
      const [client, server] = pair()
      server.accept()
      server.addEventListener('message', ({ data }) => server.send('own ' + data))
      return opened(client)
    }
    if (pathname === '/table') return env.TABLE.getByName('one').fetch(request)
    if (pathname === '/wrapped') {
      const response = await room.fetch(new Request('http://room/', request))
      const wrapped = new Response(response.body, response)
      wrapped.headers.set('x-by', 'a middleware')
      wrapped.headers.delete('set-cookie')
      return wrapped
    }
    if (pathname === '/ask') {
      const response = await room.fetch('http://room/', { headers: { Upgrade: 'websocket' } })
      return Response.json([response.status, ...(await ask(response.webSocket, 'a task'))])
    }
    if (pathname === '/ask-outside') {
      const url = searchParams.get('url')
      const { webSocket } = await fetch(url, { headers: { Upgrade: 'websocket', 'x-name': 'ann' } })
      const refused = await fetch(url + 'no', { headers: { Upgrade: 'websocket' } })
      const both = [await ask(webSocket, 'by fetch'), await ask(new WebSocket(url.replace('http', 'ws')), 'by URL')]
      return Response.json([...both, refused.status, await refused.text()])
    }
    if (pathname === '/ends') return Response.json(await room.ends())
    return room.fetch(request)
  },
}
`

t.test('WebSockets of a project', async (t) => {
  const wrangler = objects('Room', 'Table')
  const config = { ...PATIENT, placement: { rebalanceIntervalMs: 3_600_000 } }
  const cluster = await startProject(t, { wrangler, files: { 'index.ts': INDEX } }, { config })
  const admin = ['--admin', cluster.adminAddress]
  const base = cluster.url.replace('http', 'ws')
  /** A client with the messages that it has got. */
  const connect = async (
    path: string,
    protocols: string[] = [],
  ): Promise<{
    socket: WebSocket
    next: () => Promise<string>
    headers: IncomingMessage['headers']
  }> => {
    const socket = new WebSocket(base + path, protocols)
    const messages: string[] = []
    socket.on('message', (data: Buffer) => messages.push(data.toString()))
    const [[{ headers }]] = (await Promise.all([
      once(socket, 'upgrade'),
      once(socket, 'open'),
    ])) as [[IncomingMessage], unknown]
    const next = async (): Promise<string> => {
      if (messages.length === 0) await once(socket, 'message')
      return messages.shift()!
    }
    t.teardown(() => socket.terminate())
    return { socket, next, headers }
  }
  const refusal = async (path: string): Promise<[number, unknown, string]> => {
    const socket = new WebSocket(base + path)
    socket.on('error', () => undefined)
    const [, response] = (await once(socket, 'unexpected-response')) as [unknown, IncomingMessage]
    const body = Buffer.concat(await response.toArray()).toString()
    return [response.statusCode!, response.headers['x-why'], body]
  }
  const moveAway = async (worker: string): Promise<void> => {
    const { node } = await eventually(`${worker} is listed`, async () => {
      const { stdout } = await aries(['ps', '--json', ...admin])
      const workers = JSON.parse(stdout) as { class: string; key: string; node: string }[]
      return workers.find((each) => `${each.class}/${each.key}` === worker)
    })
    const moved = await aries(['move', worker, node === 'n1' ? 'n2' : 'n1', ...admin])
    t.equal(moved.code, 0, moved.stderr)
  }

  await t.test('an object chooses the subprotocol and the headers', async (t) => {
    const { socket, next, headers } = await connect('/', ['v1', 'v2'])
    t.equal(socket.protocol, 'v2')
    t.same(headers['set-cookie'], ['a=1', 'b=2'])
    t.equal(await next(), 'welcome to hall')
    socket.send('ping')
    t.equal(await next(), 'pong')
    socket.send('throw')
    socket.send('hello')
    t.equal(await next(), 'heard hello')
    await moveAway('Room/hall')
    socket.send(Buffer.from([104, 105]))
    t.equal(await next(), 'hi')
    socket.send('ping')
    t.equal(await next(), 'pong')
    socket.close(4000, 'bye')
    await once(socket, 'close')
    const ends = async (): Promise<unknown> => (await fetch(`${cluster.url}/ends`)).json()
    await until('the object has heard it', async () => `${await ends()}` !== '')
    t.same(await ends(), [[4000, 'bye', true, 2]])
  })

  await t.test('chooses no subprotocol if the response has none', async (t) => {
    const socket = new WebSocket(`${base}/own`, ['v1'])
    t.match(await once(socket, 'error'), [{ message: 'Server sent no subprotocol' }])
  })

  await t.test('an object can refuse clients, or greet and close them', async (t) => {
    t.same(await refusal('/secret'), [403, 'key', 'members only'])
    const [status, , text] = await refusal('/fails')
    t.equal(status, 500)
    t.notMatch(text, /on fire/)
    const { socket, next } = await connect('/?full&room=full')
    const closed = once(socket, 'close')
    t.equal(await next(), 'welcome to full')
    const [code, reason] = (await closed) as [number, Buffer]
    t.same([code, String(reason)], [4008, 'full'])
  })

  await t.test('clients reach the object that the code has chosen last', async (t) => {
    const wrapped = await connect('/wrapped')
    t.match(wrapped.headers, { 'x-by': 'a middleware' })
    t.notOk('set-cookie' in wrapped.headers)
    t.equal(await wrapped.next(), 'welcome to hall')
    const passedOn = await connect('/lobby?room=lobby')
    t.equal(await passedOn.next(), 'welcome to hall')
    passedOn.socket.send('hello')
    t.equal(await passedOn.next(), 'heard hello')
  })

  await t.test('listeners in memory serve clients until their object moves', async (t) => {
    for (const [path, worker, name] of [
      ['/table', 'Table/one', 'plain'],
      ['/own', undefined, 'own'],
    ] as const) {
      const { socket, next } = await connect(path)
      socket.send('hello')
      t.equal(await next(), `${name} hello`)
      if (worker === undefined) continue
      const closed = once(socket, 'close')
      await moveAway(worker)
      t.equal((await closed)[0], 1012)
    }
  })

  await t.test('code of the project opens WebSockets to objects and other servers', async (t) => {
    const ask = async (path: string): Promise<unknown> => (await fetch(cluster.url + path)).json()
    t.same(await ask('/ask'), [101, 'welcome to hall', 'heard a task', 3000, 'thanks'])
    const server = new WebSocketServer({
      port: 0,
      host: '127.0.0.1',
      verifyClient: ({ req }, answer) => answer(req.url === '/', 418, 'no tea'),
    })
    t.teardown(() => server.close())
    server.on('connection', (socket, { headers }) => {
      socket.send(`hello ${headers['x-name'] ?? 'you'}`)
      socket.on('message', (text: Buffer) => socket.send(`heard ${text.toString()}`))
    })
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const url = encodeURIComponent(`http://127.0.0.1:${port}/`)
    t.same(await ask(`/ask-outside?url=${url}`), [
      ['hello ann', 'heard by fetch', 3000, 'thanks'],
      ['hello you', 'heard by URL', 3000, 'thanks'],
      418,
      'no tea',
    ])
  })
})
