/** A Node application runs as one worker, with its sessions, uploads and WebSockets. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { io, type Socket } from 'socket.io-client'
import t from 'tap'
import { WebSocket } from 'ws'
import { PATIENT_MOVES, TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { moveToOther } from './moving.ts'

const APP = fileURLToPath(new URL('./fixtures/chat-app.ts', import.meta.url))

t.test('an Express application with Socket.IO', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [{ path: '/*', worker: APP, key: 'all' }],
    config: {
      schedules: { awake: { worker: APP, key: 'all', everyMs: 1_000 } },
      move: { fenceTimeoutMs: PATIENT_MOVES.fenceTimeoutMs },
    },
  })
  t.teardown(() => cluster.stop())

  await t.test('is started by a schedule', async () => {
    await until('it', async () => (await cluster.get('/api/workers')).length === 1)
  })

  await t.test('keeps sessions in memory', async (t) => {
    const first = await fetch(`${cluster.url}/visits`)
    t.match(await first.json(), { visits: 1 })
    const [cookie = ''] = first.headers.getSetCookie()
    for (const visits of [2, 3]) {
      t.match(await (await fetch(`${cluster.url}/visits`, { headers: { cookie } })).json(), {
        visits,
      })
    }
  })

  await t.test('accepts uploads', async (t) => {
    const body = new Uint8Array(3_000_000)
    const response = await fetch(`${cluster.url}/upload`, { method: 'POST', body })
    t.same(await response.json(), { bytes: 3_000_000 })
  })

  const clientsOf = (count: number, transports: string[]): Socket[] =>
    Array.from({ length: count }, () => io(cluster.url, { transports, forceNew: true }))

  for (const transports of [['websocket'], ['polling'], ['polling', 'websocket']]) {
    await t.test(
      `its Socket.IO clients hear each other by ${transports.join(', then ')}`,
      async (t) => {
        const clients = clientsOf(5, transports)
        t.teardown(() => clients.forEach((client) => void client.disconnect()))
        const heard: string[] = []
        for (const client of clients) client.on('said', (text: string) => heard.push(text))
        await until('all to be connected', () => clients.every(({ connected }) => connected))
        t.equal(await clients[0]!.emitWithAck('say', 'hello'), 5)
        await until('everybody to hear it', () => heard.length === 5)
      },
    )
  }

  const url = cluster.url.replace('http', 'ws')

  await t.test('has WebSockets of its own', async (t) => {
    const client = new WebSocket(`${url}/echo`, ['v1', 'v2'])
    const messages: string[] = []
    client.on('message', (data: Buffer, isBinary) =>
      messages.push(`${isBinary ? 'bytes ' : ''}${data.toString()}`),
    )
    await once(client, 'open')
    t.equal(client.protocol, 'v2')
    client.send('text')
    client.send(Buffer.from('data'))
    client.send('bye')
    const [code, reason] = (await once(client, 'close')) as [number, Buffer]
    t.same([code, String(reason)], [4001, 'as you wish'])
    t.same(messages, ['welcome', 'text', 'bytes data'])
  })

  await t.test('refuses a WebSocket with an answer', async (t) => {
    const client = new WebSocket(`${url}/echo?no`)
    const [, response] = await once(client, 'unexpected-response')
    t.equal(response.statusCode, 403)
    client.on('error', () => undefined).terminate()
  })

  await t.test('starts again where it moves to, and clients connect anew', async (t) => {
    const [client] = clientsOf(1, ['websocket'])
    t.teardown(() => void client!.disconnect())
    await until('the connection', () => client!.connected)
    const { pid } = (await (await fetch(`${cluster.url}/visits`)).json()) as { pid: number }
    let connections = 0
    client!.on('connect', () => connections++)
    t.match(await moveToOther(cluster, 'chat-app/all'), { status: 200 })
    await until('the new connection', () => connections === 1)
    t.equal(await client!.emitWithAck('say', 'again'), 5)
    t.not(((await (await fetch(`${cluster.url}/visits`)).json()) as { pid: number }).pid, pid)
  })

  await t.test('is deployed without waiting for the polls of its clients', async (t) => {
    const [client] = clientsOf(1, ['polling'])
    t.teardown(() => void client!.disconnect())
    await until('its poll waits', async () => {
      return client!.connected && (await client!.emitWithAck('say', 'now')) === 3
    })
    const reasons: string[] = []
    client!.on('disconnect', (reason) => reasons.push(reason))
    const { node } = (await cluster.get('/api/workers'))[0]!
    const deployed = await cluster.post(`/api/nodes/${node}/deploy`)
    t.match(deployed, { body: { failure: null, moved: 1 } })
    await until('the new connection', () => reasons.length > 0 && client!.connected)
    t.same(reasons, ['transport close'], 'its poll was ended, not answered by the next ping')
    t.equal(await client!.emitWithAck('say', 'again'), 5)
  })

  t.notMatch(cluster.logs(1_000), /its schedule does nothing/, 'its schedule has rung')
  t.notMatch(cluster.logs(1_000), /worker threw/, 'clients may leave')
})

t.test('an application that its worker loads runs its jobs only there', async (t) => {
  const file = join(t.testdir({ jobs: '' }), 'jobs')
  const worker = fileURLToPath(new URL('./fixtures/app-with-job.ts', import.meta.url))
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [{ path: '/*', worker, key: 'all' }],
    config: { classes: { 'app-with-job': { isolation: 'process' } }, move: PATIENT_MOVES },
    env: () => ({ ARIES_TEST_JOBS: file }),
  })
  t.teardown(() => cluster.stop())
  /** The processes in which the job has run, from now on until it has run a few times. */
  const running = async (): Promise<Set<string>> => {
    writeFileSync(file, '')
    const runs = (): string[] => readFileSync(file, 'utf8').trim().split('\n')
    await until('the job', () => runs().length > 20)
    return new Set(runs())
  }
  const pidOf = async (): Promise<string> => (await fetch(cluster.url)).text()

  const before = await pidOf()
  t.same(await running(), new Set([before]))
  t.match(await moveToOther(cluster, 'app-with-job/all'), { status: 200 })
  const after = await pidOf()
  t.not(after, before)
  await until('the end of the old process', async () => !(await running()).has(before))
  t.same(await running(), new Set([after]))
})

t.test('an application gets addresses as their clients spell them', async (t) => {
  const fixture = (name: string): string => fileURLToPath(import.meta.resolve(`./fixtures/${name}`))
  const routes = [
    { path: '/as-task/*', task: fixture('own-address-task.ts') },
    { path: '/as-worker/*', worker: fixture('own-address.ts'), key: 'a' },
  ]
  const cluster = await TestCluster.start({ nodes: 1, routes })
  t.teardown(() => cluster.stop())
  const upgrade = {
    connection: 'upgrade',
    upgrade: 'websocket',
    'sec-websocket-version': '13',
    'sec-websocket-key': 'AAAAAAAAAAAAAAAAAAAAAA==',
  }
  for (const [start, headers] of [
    ['/as-task', {}],
    ['/as-task/copy', {}],
    ['/as-task/worker', {}],
    ['/as-worker', {}],
    ['/as-task/worker', upgrade],
    ['/as-worker', upgrade],
  ] as const) {
    for (const path of [`${start}/{a}^?name=O'Neill&q="<b>"`, `${start}/a?`]) {
      const [response] = await once(get(cluster.url, { path, headers }), 'response')
      t.equal(await text(response), path)
    }
  }
})
