/** The applications of the guide run as it says. */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { io } from 'socket.io-client'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { manualProject } from '../../helpers/manual.ts'
import { until } from '../../helpers/until.ts'

t.test('an application of the guide', async (t) => {
  const settings = manualProject(t, 'docs/guides/applications.md')
  t.equal(settings.length, 2)
  const [behind, task] = settings
  const [worker] = manualProject(t, 'docs/reference/node-applications.md')

  const old = createServer((request, response) => {
    response.end(`of old, for ${String(request.headers['x-forwarded-for'])}`)
  })
  await new Promise<void>((listens) => old.listen(0, '127.0.0.1', listens))
  t.teardown(() => void old.close())
  const port = String((old.address() as AddressInfo).port)

  // The worker and the old server both take all paths.
  const renamed = { path: '/old/*', upstreams: [`http://127.0.0.1:${port}`] }
  const routes = [{ ...behind!.routes[0], ...renamed }, ...task!.routes, ...worker!.routes]
  const classes = { ...worker!.classes, ...task!.classes }
  const cluster = await TestCluster.start({
    nodes: 2,
    routes,
    config: { classes },
  })
  t.teardown(() => cluster.stop())

  await t.test('behind the front sees its clients', async (t) => {
    t.equal(await (await fetch(`${cluster.url}/old/x`)).text(), 'of old, for 127.0.0.1')
  })

  await t.test('as one worker can use Socket.IO', async (t) => {
    t.equal(await (await fetch(cluster.url)).text(), 'hello')
    const client = io(cluster.url)
    t.teardown(() => void client.disconnect())
    let heard = ''
    client.on('said', (text: string) => {
      heard = text
    })
    client.emit('say', 'hi')
    await until('the message', () => heard === 'hi')
  })

  await t.test('as a task knows its visitors in all threads', async (t) => {
    const first = await fetch(`${cluster.url}/api/visits`)
    const [cookie = ''] = first.headers.getSetCookie()
    for (const visits of [2, 3, 4, 5]) {
      const response = await fetch(`${cluster.url}/api/visits`, { headers: { cookie } })
      t.same(await response.json(), { visits })
    }
  })
})
