/** Logins of an Express app that runs in many threads. */
import { type EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import { io } from 'socket.io-client'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { app } from './fixtures/express-login.ts'

const fixture = (name: string): string =>
  fileURLToPath(new URL(`./fixtures/${name}`, import.meta.url))

t.test('login sessions in workers', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [
      { path: '/socket.io/*', worker: fixture('login-chat.ts'), key: 'all' },
      { path: '/*', task: fixture('express-login.ts') },
    ],
    config: { classes: { sessions: { worker: fixture('sessions.ts') } } },
  })
  t.teardown(() => cluster.stop())
  const login = await fetch(`${cluster.url}/login/ann`, { method: 'POST' })
  t.equal(login.status, 200)
  const [cookie = ''] = login.headers.getSetCookie()
  const who = async (): Promise<unknown> => {
    const response = await fetch(`${cluster.url}/who`, { headers: { cookie } })
    return response.json()
  }

  await t.test('are known to every thread and node', async (t) => {
    const all = await Promise.all(Array.from({ length: 40 }, who))
    t.same(new Set(all.map((one) => JSON.stringify(one))), new Set(['{"user":"ann"}']))
  })

  for (const transports of [['websocket'], ['polling']]) {
    await t.test(`are known to Socket.IO by ${transports.join()}`, async (t) => {
      const client = io(cluster.url, { transports, extraHeaders: { cookie }, forceNew: true })
      t.teardown(() => void client.disconnect())
      const signal = AbortSignal.timeout(10_000)
      const [user] = await once(client as unknown as EventEmitter, 'welcome', { signal })
      t.equal(user, 'ann')
      t.equal(await client.timeout(10_000).emitWithAck('who'), 'ann')
    })
  }

  await t.test('survive a deploy', async (t) => {
    for (const id of cluster.nodeIds)
      t.equal((await cluster.post(`/api/nodes/${id}/deploy`, { generation: 2 })).status, 200)
    t.same(await who(), { user: 'ann' })
  })

  await t.test('end with a logout', async (t) => {
    const options = { method: 'POST', headers: { cookie } }
    t.match(await (await fetch(`${cluster.url}/logout`, options)).json(), { isGone: true })
    t.same(await who(), { user: null })
  })
})

t.test('without a cluster, the app keeps its sessions in memory', async (t) => {
  const server = createServer(app).listen(0, '127.0.0.1')
  t.teardown(() => void server.close())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const login = await fetch(`${url}/login/ann`, { method: 'POST' })
  t.equal(login.status, 200)
  const [cookie = ''] = login.headers.getSetCookie()
  t.same(await (await fetch(`${url}/who`, { headers: { cookie } })).json(), { user: 'ann' })
})
