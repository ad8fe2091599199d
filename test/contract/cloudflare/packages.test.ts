/** Packages that projects use for WebSockets: partyserver and Hono. */
import { once } from 'node:events'
import t from 'tap'
import { WebSocket } from 'ws'
import { aries } from '../../helpers/aries.ts'
import { ChatClient } from '../../helpers/chat.ts'
import { PATIENT } from '../../helpers/cluster.ts'
import { objects, startProject } from '../../helpers/project-cluster.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const INDEX = `import { Hono } from 'hono'
import { routePartykitRequest, Server } from 'partyserver'

export class Chat extends Server {
  static options = { hibernate: true }
  onConnect(connection, { request }) {
    connection.setState({ name: new URL(request.url).searchParams.get('from') })
  }
  onMessage(connection, text) {
    const seq = (this.ctx.storage.kv.get('seq') ?? 0) + 1
    this.ctx.storage.kv.put('seq', seq)
    this.broadcast(JSON.stringify({ seq, from: connection.state.name, text }))
  }
}
export class Lounge extends Chat {
  static options = { hibernate: false }
}

const app = new Hono()
app.use(async (c, next) => {
  await next()
  c.res.headers.set('x-by', 'hono')
})
app.get('/echo', () => {
  const [client, server] = Object.values(new WebSocketPair())
  server.accept()
  server.addEventListener('message', ({ data }) => server.send('echo ' + data))
  return new Response(null, { status: 101, webSocket: client })
})
app.all('/parties/*', (c) => routePartykitRequest(c.req.raw, c.env))
export default app
`

t.test('packages for WebSockets', async (t) => {
  const cluster = await startProject(
    t,
    { wrangler: objects('Chat', 'Lounge'), files: { 'index.ts': INDEX } },
    { config: { ...PATIENT, classes: { Chat: { sessions: 'durable' } } } },
  )
  const admin = ['--admin', cluster.adminAddress]
  const nodeOf = (name: string): Promise<string> =>
    eventually(`${name} is listed`, async () => {
      const workers = await cluster.get('/api/workers')
      return workers.find((worker) => worker.class === name)?.node
    })
  const moveAway = async (name: string): Promise<void> => {
    const to = (await nodeOf(name)) === 'n1' ? 'n2' : 'n1'
    const moved = await aries(['move', `${name}/room`, to, ...admin])
    t.equal(moved.code, 0, moved.stderr)
  }
  const join = async (party: string): Promise<ChatClient[]> => {
    const names = ['ann', 'bob', 'cid']
    const clients = names.map((name) => {
      return new ChatClient(`${cluster.url}/parties/${party}/room`, name)
    })
    t.teardown(() => {
      for (const client of clients) client.close()
    })
    await Promise.all(clients.map((client) => client.opened()))
    return clients
  }

  await t.test(
    'clients of partyserver talk while their room moves and its node dies',
    async (t) => {
      const clients = await join('chat')
      let said = 0
      const talking = setInterval(() => {
        for (const client of clients) client.say(String(++said))
      }, 10)
      const heardMore = async (): Promise<void> => {
        const { length } = clients[0]!.onMessage
        await until('they hear more', () => clients[0]!.onMessage.length > length + 30)
      }
      await heardMore()
      await moveAway('Chat')
      await heardMore()
      await cluster.kill(await nodeOf('Chat'))
      await heardMore()
      clearInterval(talking)
      await until('all is said', () => clients.every(({ onMessage }) => onMessage.length >= said))
      for (const { faults, onMessage } of clients) {
        t.same(faults, [])
        t.equal(onMessage.length, said)
      }
      const ofBob = clients[0]!.onMessage.filter(({ from }) => from === 'bob')
      t.same(
        ofBob.map(({ text }) => Number(text)),
        ofBob.map((_, i) => 3 * i + 2),
      )
    },
  )

  await t.test('Hono opens WebSockets and adds headers to them', async (t) => {
    const socket = new WebSocket(`${cluster.url.replace('http', 'ws')}/echo`)
    const [[{ headers }]] = await Promise.all([once(socket, 'upgrade'), once(socket, 'open')])
    t.match(headers, { 'x-by': 'hono' })
    socket.send('hello')
    const [data] = await once(socket, 'message')
    t.equal(String(data), 'echo hello')
    socket.close()
  })
})
