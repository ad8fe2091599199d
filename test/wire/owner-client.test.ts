import { setImmediate } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { Tokens } from '../../src/base/keys.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { Links } from '../../src/wire/links.ts'
import { isUnsent, OwnerClient } from '../../src/wire/owner-client.ts'
import { serveMember } from '../front/stubs.ts'
import { post } from '../helpers/owner-requests.ts'
import { serve } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

const ownerAt = (port: number) => ({ node: 'n2', host: '127.0.0.1', port, epoch: 1 })

/** A host of n2 without links that takes requests and never answers. */
async function silentHost(t: Test) {
  const targets: string[] = []
  const { port } = await serveMember(t, ({ url }) => targets.push(url!))
  return { owner: ownerAt(port), targets }
}

function clientOf(t: Test): OwnerClient {
  const links = new Links(nodeTransport, new Tokens())
  const client = new OwnerClient(links)
  t.teardown(async () => {
    await client.close()
    links.destroy()
  })
  return client
}

t.test('a request leaves a node that gossip finds dead', async (t) => {
  for (const isRepeatable of [true, false]) {
    const { owner, targets } = await silentHost(t)
    const client = clientOf(t)
    const sent = post(client, owner, { isRepeatable })
    let ended = false
    sent.catch(() => undefined).finally(() => (ended = true))
    await until('it has arrived', () => targets.length > 0)
    client.setDead('n3', true)
    await setImmediate()
    t.equal(ended, false, 'another node is no matter')
    client.setDead('n2', true)
    await setImmediate()
    t.equal(ended, isRepeatable, 'one that is not safe to repeat waits a little')
    const error: unknown = await sent.catch((thrown: unknown) => thrown)
    t.equal((error as Error).name, 'AbortError')
    t.equal(isUnsent(error), false)
  }
})

t.test('also aborts a request that is still connecting', async (t) => {
  const client = clientOf(t)
  const sent = post(client, (await silentHost(t)).owner, { isRepeatable: true })
  client.setDead('n2', true)
  await t.rejects(Promise.race([sent, setImmediate()]), { name: 'AbortError' })
})

t.test('nothing is sent to a node that is known to be dead, until it is back', async (t) => {
  const client = clientOf(t)
  const owner = ownerAt((await serve(t, (_, response) => response.end('sent'))).port)
  client.setDead('n2', true)
  t.equal(isUnsent(await post(client, owner).catch((thrown: unknown) => thrown)), true)
  client.setDead('n2', false)
  t.equal(await post(client, owner), 'sent')
})

t.test('streams that stay open never keep a request waiting', async (t) => {
  const owner = ownerAt((await serve(t, (_, response) => response.write('begun'))).port)
  const client = clientOf(t)
  const sent = Array.from({ length: 300 }, () => post(client, owner, { isStream: () => true }))
  t.same(await Promise.all(sent), Array(300).fill('a stream'))
})

t.test('other requests wait for those of their kind, in order', async (t) => {
  const { owner, targets } = await silentHost(t)
  const client = clientOf(t)
  const aborts = Array.from({ length: 259 }, () => new AbortController())
  const sent = aborts.map(({ signal }, n) => post(client, owner, { target: `/${n}`, signal }))
  const forwarded = post(client, owner, { kind: 'forwarded', target: '/forwarded' })
  const ended = Promise.allSettled([...sent, forwarded])
  await until('all that may have begun', () => targets.length === 257)
  t.ok(targets.includes('/forwarded'))
  aborts[256]!.abort()
  aborts[0]!.abort()
  await until('the next has begun', () => targets.length > 257)
  t.same(targets.slice(257), ['/257'], 'one that was aborted while it waited is never sent')
  await client.close()
  await ended
})
