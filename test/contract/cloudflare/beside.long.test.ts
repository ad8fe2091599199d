/** The project's `fetch` runs in the process of the object that it calls. */
import t from 'tap'
import { PATIENT } from '../../helpers/cluster.ts'
import { objects, startProject } from '../../helpers/project-cluster.ts'
import { eventually } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const INDEX = `import { DurableObject } from 'cloudflare:workers'

export class Room extends DurableObject {
  async fetch(request) {
    return Response.json({ object: process.pid, said: await request.text() })
  }
}

export default {
  async fetch(request, env) {
    const { pathname, searchParams } = new URL(request.url)
    if (pathname === '/heavy') {
      await null
      for (const begin = process.threadCpuUsage(); process.threadCpuUsage(begin).user < 60_000; ) {}
    }
    if (searchParams.has('strays')) setTimeout(() => { throw new Error('nobody catches this') })
    const answer = await env.ROOM.getByName(pathname).fetch(request)
    return Response.json({ task: process.pid, ...(await answer.json()) })
  },
}
`

interface Where {
  readonly task: number
  readonly object: number
  readonly said: string
}

t.test('fetch of a project', async (t) => {
  const project = { wrangler: objects('Room'), files: { 'index.ts': INDEX } }
  const config = { ...PATIENT, placement: { rebalanceIntervalMs: 3_600_000 } }
  const cluster = await startProject(t, project, { config })
  const ask = async (path: string, body?: string): Promise<Where> => {
    const response = await fetch(
      cluster.url + path,
      body === undefined ? {} : { method: 'POST', body },
    )
    if (!response.ok) throw new Error(await response.text())
    return (await response.json()) as Where
  }
  const areTogether = async (path: string, body?: string): Promise<boolean> => {
    const { task, object } = await ask(path, body)
    return task === object
  }

  await t.test('runs beside the object that requests for the path call', async (t) => {
    await until('both to be together', () => areTogether('/lobby'))
    // While the event loop of the host is busy, requests go to a pool again.
    await until('a body to get there, too', async () => {
      const { task, object, said } = await ask('/lobby', 'hello')
      t.equal(said, 'hello')
      return task === object
    })
  })

  await t.test('follows the object, and no request fails', async (t) => {
    const before = await ask('/lobby')
    const listed = async () =>
      (await cluster.get('/api/workers')).find(({ key }) => key === '/lobby')
    const { class: name, key, node } = await eventually('it is listed', listed)
    const to = cluster.nodeIds.find((id) => id !== node)!
    const path = `/api/workers/${name}/${encodeURIComponent(key)}/move`
    t.equal((await cluster.post(path, { to })).status, 200)
    t.match(await ask('/lobby', 'after the move'), { said: 'after the move' })
    await until('both to be together', () => areTogether('/lobby', 'more'))
    t.not((await ask('/lobby')).object, before.object)
  })

  await t.test('stays in the pool when it holds the thread', async () => {
    let apart = 0
    await until('them to stay apart', async () => {
      apart = (await areTogether('/heavy')) ? 0 : apart + 1
      return apart === 8
    })
  })

  await t.test('an unhandled error ends no object', async (t) => {
    const { object } = await ask('/lobby')
    await ask('/lobby?strays')
    await ask('/lobby?strays', 'with a body')
    t.equal((await ask('/lobby')).object, object)
  })
})
