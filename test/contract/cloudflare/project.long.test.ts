/** A project with Durable Objects runs from its wrangler file. */
import { once } from 'node:events'
import t from 'tap'
import { WebSocket } from 'ws'
import { aries } from '../../helpers/aries.ts'
import { PATIENT } from '../../helpers/cluster.ts'
import { objects, startProject } from '../../helpers/project-cluster.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'

const INDEX = `import { DurableObject } from 'cloudflare:workers'

export class Room extends DurableObject {
  constructor(ctx, env) {
    super(ctx, env)
    ctx.blockConcurrencyWhile(async () => {
      this.visits = (await ctx.storage.get('visits')) ?? 0
      ctx.storage.sql.exec('CREATE TABLE IF NOT EXISTS lines (text TEXT)')
    })
  }
  visit() {
    this.ctx.storage.put('visits', ++this.visits)
    return { name: this.ctx.id.name, visits: this.visits, greeting: this.env.GREETING }
  }
  fetch(request) {
    if (request.headers.get('upgrade') !== 'websocket') return new Response('no WebSocket', { status: 426 })
    const { 0: client, 1: server } = new WebSocketPair()
    this.ctx.acceptWebSocket(server, ['all'])
    server.serializeAttachment({ heard: 0 })
    return new Response(null, { status: 101, webSocket: client })
  }
  webSocketMessage(socket, text) {
    const { heard } = socket.deserializeAttachment()
    socket.serializeAttachment({ heard: heard + 1 })
    this.ctx.storage.sql.exec('INSERT INTO lines VALUES (?)', text)
    const { count } = this.ctx.storage.sql.exec('SELECT count(*) AS count FROM lines').one()
    for (const each of this.ctx.getWebSockets('all')) each.send(JSON.stringify({ text, heard, count }))
  }
}

export default {
  async fetch(request, env) {
    const name = new URL(request.url).pathname.slice(1)
    const room = env.ROOM.get(env.ROOM.idFromName(name))
    return request.method === 'POST' ? Response.json(await room.visit()) : room.fetch(request)
  },
}
`

t.test('a project with Durable Objects', async (t) => {
  const wrangler = { ...objects('Room'), vars: { GREETING: 'hello' } }
  const cluster = await startProject(
    t,
    { wrangler, files: { 'index.ts': INDEX } },
    { config: PATIENT },
  )

  await t.test('an object has storage, a name and the bindings', async (t) => {
    const visit = async (): Promise<unknown> => {
      return (await fetch(`${cluster.url}/lobby`, { method: 'POST' })).json()
    }
    t.same(await visit(), { name: 'lobby', visits: 1, greeting: 'hello' })
    t.same(await visit(), { name: 'lobby', visits: 2, greeting: 'hello' })
    t.equal((await fetch(`${cluster.url}/lobby`)).status, 426)
  })

  await t.test('the WebSocket stays open when its object moves', async (t) => {
    const client = new WebSocket(`${cluster.url.replace('http', 'ws')}/chat`)
    const say = async (text: string): Promise<unknown> => {
      client.send(text)
      const [data] = await once(client, 'message')
      return JSON.parse(String(data))
    }
    await once(client, 'open')
    t.same(await say('a'), { text: 'a', heard: 0, count: 1 })
    const admin = ['--admin', cluster.adminAddress]
    const { node } = await eventually('it is listed', async () => {
      const { stdout } = await aries(['ps', '--json', ...admin])
      const workers = JSON.parse(stdout) as { key: string; node: string }[]
      return workers.find(({ key }) => key === 'chat')
    })
    const moved = await aries(['move', 'Room/chat', node === 'n1' ? 'n2' : 'n1', ...admin])
    t.equal(moved.code, 0, moved.stderr)
    t.same(await say('b'), { text: 'b', heard: 1, count: 2 })
    client.close()
  })
})
