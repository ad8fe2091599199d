import t, { type Test } from 'tap'
import { Tokens } from '../../src/base/keys.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { HostPools, isUnsent } from '../../src/wire/host-pools.ts'
import { Links } from '../../src/wire/links.ts'
import { serveMember } from '../front/stubs.ts'
import { serve } from '../helpers/servers.ts'

/** A host of n2 without links that takes requests and never answers. */
async function silentHost(t: Test) {
  let requests = 0
  const { port } = await serveMember(t, () => requests++)
  return { owner: { node: 'n2', host: '127.0.0.1', port }, requests: () => requests }
}

function pools(t: Test): HostPools {
  const links = new Links(nodeTransport, new Tokens())
  const made = new HostPools(links)
  t.teardown(async () => {
    await made.close()
    links.destroy()
  })
  return made
}

const never = new AbortController().signal

t.test('a request leaves a node that gossip finds dead', async (t) => {
  const { owner, requests } = await silentHost(t)
  for (const repeatable of [true, false]) {
    const host = pools(t)
    const sent = host.send({ owner, repeatable, signal: never }, (pool, signal) =>
      pool.request({ path: '/', method: 'GET', signal }),
    )
    let ended = false
    sent.catch(() => undefined).finally(() => (ended = true))
    const before = requests()
    while (requests() === before) await new Promise((resolve) => setImmediate(resolve))
    host.setDead('n3', true)
    await new Promise((resolve) => setImmediate(resolve))
    t.equal(ended, false, 'another node is no matter')
    host.setDead('n2', true)
    await new Promise((resolve) => setImmediate(resolve))
    t.equal(ended, repeatable, 'one that is not safe to repeat waits a little')
    const error: unknown = await sent.catch((thrown: unknown) => thrown)
    t.equal((error as Error).name, 'AbortError')
    t.equal(isUnsent(error), false)
  }
})

t.test('also aborts a request that is still connecting', async (t) => {
  const host = pools(t)
  const owner = { node: 'n2', host: '127.0.0.1', port: 1 }
  const sent = host.send(
    { owner, repeatable: true, signal: never },
    () => new Promise(() => undefined),
  )
  host.setDead('n2', true)
  await t.rejects(sent, { name: 'AbortError' })
})

t.test('nothing is sent to a node that is known to be dead, until it is back', async (t) => {
  const host = pools(t)
  const { owner } = await silentHost(t)
  const send = (): Promise<string> =>
    host.send({ owner, repeatable: true, signal: never }, () => Promise.resolve('sent'))
  host.setDead('n2', true)
  const error: unknown = await send().catch((thrown: unknown) => thrown)
  t.equal(isUnsent(error), true)
  host.setDead('n2', false)
  t.equal(await send(), 'sent')
})

t.test('streams that stay open never keep a request waiting', async (t) => {
  const { port } = await serve(t, (_, response) => response.write('begun'))
  const owner = { node: 'n2', host: '127.0.0.1', port }
  const host = pools(t)
  const statuses = Array.from({ length: 300 }, () =>
    host.send({ owner, repeatable: true, signal: never }, async (pool, signal, streams) => {
      const { statusCode, body } = await pool.request({ path: '/', method: 'GET', signal })
      body.on('error', () => undefined)
      streams()
      return statusCode
    }),
  )
  t.same(await Promise.all(statuses), Array(300).fill(200))
})

t.test('other requests wait for each other, in order', async (t) => {
  const { owner, requests } = await silentHost(t)
  const host = pools(t)
  const first = new AbortController()
  const begun: number[] = []
  const sent = Array.from({ length: 258 }, (_, n) =>
    host.send(
      { owner, repeatable: true, signal: n === 0 ? first.signal : never },
      (pool, signal) => {
        begun.push(n)
        return pool.request({ path: '/', method: 'GET', signal })
      },
    ),
  )
  const ended = Promise.allSettled(sent)
  t.equal(begun.length, 256, 'they begin at once')
  while (requests() < 256) await new Promise((resolve) => setImmediate(resolve))
  first.abort()
  while (requests() < 257) await new Promise((resolve) => setImmediate(resolve))
  t.same(begun.slice(255), [255, 256])
  await host.close()
  await ended
})
