/** Tasks that decide who gets to a worker, and pass WebSockets and streams on to it. */
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { WebSocket } from 'ws'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { moveToOther } from './moving.ts'

const fixture = (name: string): string =>
  fileURLToPath(new URL(`./fixtures/${name}.ts`, import.meta.url))

t.test('a task passes clients on to a worker', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    key: 'a key that is long enough for a test',
    config: PATIENT,
    routes: [
      { path: '/door', task: fixture('door') },
      { path: '/lobby/:key/*', worker: fixture('lobby') },
    ],
  })
  t.teardown(() => cluster.stop())

  /** What a client of a WebSocket hears, or the answer that it gets instead. */
  const enter = async (query: string) => {
    const socket = new WebSocket(`${cluster.url.replace('http', 'ws')}/door${query}`)
    socket.on('error', () => undefined)
    t.teardown(() => socket.terminate())
    const heard: string[] = []
    socket.on('message', (data: Buffer) => heard.push(data.toString()))
    const refused = new Promise<string>((resolve) => {
      socket.on('unexpected-response', async (_request, answer) => {
        let text = `${answer.statusCode} `
        for await (const piece of answer) text += String(piece)
        resolve(text)
      })
    })
    const opened = new Promise((resolve) => socket.once('open', resolve))
    return { socket, heard, refused: await Promise.race([refused, opened]) }
  }

  await t.test('WebSockets, which stay open when the worker moves', async (t) => {
    const { socket, heard } = await enter('?user=ann&x=1')
    await until('the worker greets', () => heard.length === 1)
    t.equal((await moveToOther(cluster, 'lobby/main')).status, 200)
    socket.send('hello')
    await until('the worker hears', () => heard.length === 2)
    t.same(heard, ['ann at /door?x=1 of main', 'heard hello'])
  })

  await t.test('refusals of the task and of the worker', async (t) => {
    t.equal((await enter('')).refused, '401 who are you?')
    t.equal((await enter('?user=eve')).refused, '403 not you')
  })

  await t.test('logs a warning when a task without WebSockets gets one', async (t) => {
    t.equal((await enter('?user=nobody')).refused, '200 no WebSocket here')
    await until('the log tells', () => cluster.logs().includes('asked for a WebSocket got 200'))
  })

  await t.test('responses above the limit of calls', async (t) => {
    const response = await fetch(`${cluster.url}/door?user=reader`)
    t.equal((await response.text()).length, 11 * 1_048_576)
  })

  await t.test('streams, until the client leaves', async (t) => {
    const leave = new AbortController()
    const response = await fetch(`${cluster.url}/door?user=ann`, { signal: leave.signal })
    t.equal(response.headers.get('content-type'), 'text/event-stream')
    const { value } = await response.body!.getReader().read()
    t.match(Buffer.from(value!).toString(), 'data: for ann\n\n')
    leave.abort()
    await until('the worker knows', async () => {
      const left = await fetch(`${cluster.url}/lobby/main/left`)
      return (await left.json()) === 1
    })
  })
})
