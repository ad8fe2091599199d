/** The limits of nodes that classes inherit, and the places of classes. */
import { on, once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { WebSocket } from 'ws'
import { ask } from '../../helpers/ask.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const routes = ['limited', 'beside-node', 'beside-worker'].map((name) => {
  return { path: `/${name}/:key/*`, worker: join(import.meta.dirname, `fixtures/${name}.ts`) }
})
const cluster = await TestCluster.start({
  nodes: 2,
  routes,
  config: {
    ...PATIENT,
    host: {
      queueMax: 2,
      sendBytesMax: 100,
      stateBytesMax: 2_048,
      requestTimeoutMs: '10m',
      leaseMs: '10m',
    },
    calls: { timeoutMs: 500, inFlightMax: 2 },
    placement: { rebalanceIntervalMs: '1h' },
    classes: {
      'beside-node': { near: { node: 'n2' } },
      'beside-worker': { near: { worker: 'limited/anchor' } },
    },
  },
})
t.teardown(() => cluster.stop())
const post = (path: string) => ask(cluster.url, path, { body: '' })

/** A server that answers when the test is over, or says so. */
async function gate(t: Test) {
  const held: ServerResponse[] = []
  let isOpen = false
  const { url } = await serve(t, (_, response) => (isOpen ? response.end() : held.push(response)))
  const open = (): void => {
    isOpen = true
    for (const response of held) response.end()
  }
  t.teardown(open)
  return { url, open, isReached: () => held.length > 0 }
}

t.test('a turn that makes the state too large fails', async (t) => {
  t.match(await post('/limited/large/grow'), { status: 500, text: 'ARIES_E_STATE_TOO_LARGE' })
})

t.test('a worker cannot send a longer message', async (t) => {
  const socket = new WebSocket(`${cluster.url}/limited/talks/`)
  t.teardown(() => socket.terminate())
  await once(socket, 'open')
  socket.send('begin')
  const lengths: number[] = []
  for await (const [data] of on(socket, 'message')) if (lengths.push(data.length) === 2) break
  t.strictSame(lengths, [100, 'refused'.length])
})

t.test('during a long turn, a full mailbox refuses requests and a move waits', async (t) => {
  const { url, open, isReached } = await gate(t)
  const to = (await post('/limited/busy/')).text === 'n1' ? 'n2' : 'n1'
  const turn = post(`/limited/busy/wait?url=${url}`)
  await until('the turn has begun', isReached)
  const move = cluster.post('/api/workers/limited/busy/move', { to })
  const others = [1, 2, 3].map(() => post('/limited/busy/'))
  t.match(await Promise.race(others), { status: 503, text: 'ARIES_E_OVERLOADED' })
  open()
  t.match(await turn, { status: 200 })
  await Promise.all(others)
  t.match(await move, { body: { to } })
})

t.test('calls have a time limit, and a host has only so many at a time', async (t) => {
  const { url } = await gate(t)
  t.match(JSON.parse((await post(`/limited/caller/call?url=${url}`)).text), [
    /did not answer within 500 ms/,
    /did not answer within 500 ms/,
    'ARIES_E_OVERLOADED',
  ])
})

t.test(
  'it costs more to place a worker far from the node or the worker that it is near',
  async (t) => {
    const anchor = (await post('/limited/anchor/')).text
    for (const [name, near] of [
      ['beside-node', 'n2'],
      ['beside-worker', anchor],
    ] as const) {
      // The load of other tests may outweigh the distance, so the decision counts and not the place.
      let keys = 0
      await t.resolves(
        until(`a worker of ${name} prefers ${near}`, async () => {
          await post(`/${name}/${++keys}/`)
          const { decision } = (await cluster.get(`/api/workers/${name}/${keys}`)) as {
            decision: { candidates: { id: string; place?: number }[] }
          }
          const far = decision.candidates.filter(({ place = 0 }) => place > 0)
          return far.length === 1 && far[0]!.id !== near
        }),
      )
    }
  },
)
