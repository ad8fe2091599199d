/** The pings of an application of `workerFromNode` reach its clients. */
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { type ClientOptions, WebSocket } from 'ws'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const APP = fileURLToPath(new URL('./fixtures/pinging-app.ts', import.meta.url))
const cluster = await TestCluster.start({
  nodes: 1,
  routes: [{ path: '/app', worker: APP, key: 'all' }],
})
t.teardown(() => cluster.stop())

async function connect(path: string, options: ClientOptions = {}) {
  const socket = new WebSocket(cluster.url.replace('http', 'ws') + path, options)
  const messages: string[] = []
  const pings: string[] = []
  socket.on('message', (data: Buffer) => messages.push(data.toString()))
  // The front's own pings come at any time.
  socket.on('ping', (data) => /^(?:aries)?$/.test(String(data)) || pings.push(String(data)))
  t.teardown(() => socket.terminate())
  await once(socket, 'open')
  const hears = (text: string) => until(`the message "${text}"`, () => messages.includes(text))
  const echo = (text: string) => {
    socket.send(`echo ${text}`)
    return hears(text)
  }
  return { socket, messages, pings, hears, echo }
}

t.test('only the client answers a ping', async (t) => {
  const { socket, messages, pings, hears, echo } = await connect('/app', { autoPong: false })
  socket.send('ping a')
  await echo('after')
  t.same([pings, messages], [['a'], ['after']])
  socket.pong('b')
  await hears('pong b')
})

t.test('a ping may be the first thing that an application sends', async (t) => {
  const { pings, hears } = await connect('/app?greet')
  await hears('pong hello')
  t.same(pings, ['hello'])
})

t.test('each of many pings gets its pong', async (t) => {
  const { socket, messages, hears } = await connect('/app')
  socket.send('pings 50')
  await hears('pong 50')
  t.equal(messages.length, 50)
})

t.test("the application sees a client's ping, which gets one pong", async (t) => {
  const { socket, hears, echo } = await connect('/app')
  const pongs: string[] = []
  socket.on('pong', (data) => pongs.push(String(data))).ping('c')
  await hears('ping c')
  await echo('after')
  t.same(pongs, ['c'])
})

// The flood of the next test counts under the same limit.
t.test('pings do not pile up at the front', async (t) => {
  const { socket, echo } = await connect('/app', { autoPong: false })
  socket.send('pings 20000')
  await echo('after')
  await until('the limit is counted', async () => {
    const metrics = await (await fetch(`http://${cluster.adminAddress}/metrics`)).text()
    return metrics.includes('limit="fixed.pings"')
  })
  t.equal(socket.readyState, WebSocket.OPEN)
})

t.test('a flood of pongs does not reach the application', async (t) => {
  const { socket, messages, echo } = await connect('/app')
  for (let i = 0; i < 20_000; i++) socket.pong('flood')
  await echo('after')
  t.ok(messages.length < 2_000, `${messages.length} have passed`)
})

t.test('a listener that throws disturbs no other client', async (t) => {
  const [one, other] = [await connect('/app'), await connect('/app')]
  one.socket.send('ping throw')
  await until('the error', () => cluster.logs(1_000).includes('thrown by a listener'))
  await other.echo('after')
  t.notMatch(cluster.logs(1_000), /session link lost/)
})

t.test('terminate ends the connection without a close frame', async (t) => {
  const { socket } = await connect('/app')
  socket.send('terminate')
  t.equal((await once(socket, 'close'))[0], 1006)
})
