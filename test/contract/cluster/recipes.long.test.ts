/** The recipes of the manual do what it says, also while their workers move. */
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import t from 'tap'
import { WebsocketProvider } from 'y-websocket'
import { Doc } from 'yjs'
import { PATIENT_MOVES, TestCluster } from '../../helpers/cluster.ts'
import { manualProject } from '../../helpers/manual.ts'
import { until } from '../../helpers/until.ts'
import { moveToOther } from './moving.ts'

t.test('a recipe of the guide', async (t) => {
  const [settings] = manualProject(t, 'docs/reference/recipes.md')
  const { routes, classes } = settings!
  const config = { classes, move: PATIENT_MOVES }
  const cluster = await TestCluster.start({ nodes: 2, routes, config })
  t.teardown(() => cluster.stop())
  const sockets = cluster.url.replace('http', 'ws')

  await t.test('keeps a document that many edit', async (t) => {
    const editor = (name: string) => {
      const doc = new Doc()
      const provider = new WebsocketProvider(`${sockets}/documents`, 'plan', doc, {
        disableBc: true,
      })
      t.teardown(() => {
        provider.destroy()
        doc.destroy()
      })
      provider.awareness.setLocalState({ name })
      const text = doc.getText()
      const names = () => Array.from(provider.awareness.getStates().values(), (one) => one['name'])
      return { text, names, provider }
    }
    const ann = editor('ann')
    ann.text.insert(0, 'world')
    await until('ann is there', () => ann.provider.synced)
    const bob = editor('bob')
    await until('bob reads', () => bob.text.toJSON() === 'world')
    await until('they see each other', () => ann.names().length + bob.names().length === 4)
    t.match(await moveToOther(cluster, 'document/plan'), { status: 200 })
    bob.text.insert(0, 'hello ')
    await until('ann reads', () => ann.text.toJSON() === 'hello world')
    ann.provider.destroy()
    bob.provider.destroy()
    const late = editor('late')
    await until('it is stored', () => late.text.toJSON() === 'hello world')
  })

  await t.test('goes on with the next tick after a move', async (t) => {
    const ticks: number[] = []
    const socket = new WebSocket(`${sockets}/arenas/a`)
    t.teardown(() => socket.close())
    socket.addEventListener('message', ({ data }) => {
      ticks.push((JSON.parse(String(data)) as { tick: number }).tick)
    })
    for (const seen of [10, 30, 50]) {
      await until(`${seen} ticks`, () => ticks.length > seen)
      t.match(await moveToOther(cluster, 'arena/a'), { status: 200 })
    }
    await until('it goes on', () => ticks.length > 70)
    t.strictSame(
      ticks,
      ticks.map((_, i) => ticks[0]! + i),
    )
  })

  await t.test('has a session for each client of MCP', async (t) => {
    const connect = async () => {
      const client = new Client({ name: 'test', version: '1.0.0' })
      const transport = new StreamableHTTPClientTransport(new URL('/mcp', cluster.url))
      await client.connect(transport as Parameters<Client['connect']>[0])
      const add = async (text: string) =>
        (await client.callTool({ name: 'add', arguments: { text } })).content
      return { add, transport }
    }
    const [one, other] = [await connect(), await connect()]
    t.match(await one.add('milk'), [{ text: 'milk' }])
    t.match(await moveToOther(cluster, `notes/${one.transport.sessionId}`), { status: 200 })
    t.match(await one.add('bread'), [{ text: 'milk\nbread' }])
    t.match(await other.add('tea'), [{ text: 'tea' }])
    await one.transport.terminateSession()
    const headers = { 'mcp-session-id': 'unknown' }
    const gone = await fetch(`${cluster.url}/mcp`, { method: 'POST', headers })
    t.equal(gone.status, 404)
  })

  await t.test('runs the queries of Kysely', async (t) => {
    const url = `${cluster.url}/libraries/city`
    await fetch(url, { method: 'POST', body: 'Ulysses' })
    const books = await fetch(url, { method: 'POST', body: 'Emma' })
    t.same(await books.json(), [
      { id: 2, title: 'Emma' },
      { id: 1, title: 'Ulysses' },
    ])
  })
})
