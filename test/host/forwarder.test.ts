import { once } from 'node:events'
import { type RequestListener, request, type ServerResponse } from 'node:http'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { Tokens } from '../../src/base/keys.ts'
import { Forwarder } from '../../src/host/forwarder.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import { Links } from '../../src/wire/links.ts'
import { OwnerClient } from '../../src/wire/owner-client.ts'
import type { Owners } from '../../src/wire/owners.ts'
import { serveMember } from '../front/stubs.ts'
import { SpoiledHost, setupOf } from '../helpers/host-in-process.ts'
import { log } from '../helpers/log.ts'
import { serveProcess } from '../helpers/member-ports.ts'
import { until } from '../helpers/until.ts'

/** A host that forwards every request to a new owner, which `handle` plays. */
async function formerOwner(t: Test, handle: RequestListener) {
  const links = new Links(nodeTransport, new Tokens())
  t.teardown(() => links.destroy())
  const forwarder = new Forwarder({} as Owners, new OwnerClient(links), log, () => 60_000)
  const to = { node: 'n2', host: '127.0.0.1', port: (await serveMember(t, handle)).port, epoch: 2 }
  const { port } = await serveProcess(t, {
    request: (http) => {
      const fail = ({ code }: { code: string }): void => http.send(502, '', code)
      void forwarder.forward({ http, body: undefined, owner: undefined, epoch: 1, fail }, to)
    },
  })
  return { forwarder, to, url: `http://127.0.0.1:${port}` }
}

t.test('a large response arrives whole, and names the new owner', async (t) => {
  const body = Buffer.alloc(8_000_000, 'abcdefg')
  const { url, to } = await formerOwner(t, ({ headers }, response) => {
    response.setHeader('set-cookie', ['a=1', `epoch=${headers['aries-epoch']}`]).end(body)
  })
  const response = await fetch(url, { headers: { 'aries-epoch': '1' } })
  t.same(response.headers.getSetCookie(), ['a=1', 'epoch=2'])
  t.equal(response.headers.get('aries-owner'), `n2;127.0.0.1:${to.port};2`)
  t.ok(body.equals(await response.bytes()))
})

t.test('when either side leaves, the other one notices it', async (t) => {
  const responses: ServerResponse[] = []
  const { url, forwarder } = await formerOwner(t, ({ method }, response) => {
    if (method === 'POST') response.destroy()
    else {
      responses.push(response)
      response.write(Buffer.alloc(16_000_000))
    }
  })
  t.equal(await (await fetch(url, { method: 'POST' })).text(), 'ARIES_E_OUTCOME_UNKNOWN')
  const cut = await fetch(url)
  responses[0]!.destroy()
  await t.rejects(cut.bytes())
  const unread = await fetch(url)
  await Promise.all([once(responses[1]!, 'close'), unread.body!.cancel()])
  await until('nothing is in flight', () => forwarder.inFlight === 0)
})

t.test(
  'a body that arrives while its worker without state ends goes to the next one',
  async (t) => {
    const host = await SpoiledHost.start(t)
    const id = { class: 'mortal', key: 'a' }
    const { port } = await serveMember(t, (body, response) => void body.pipe(response))
    let owner = { node: 'n1', host: '127.0.0.1', port: host.port, epoch: 1 }
    host.ipc.serve({
      resolve: () => owner,
      gone: () => {
        owner = { ...owner, node: 'n2', port, epoch: 2 }
      },
    })
    const { classes } = setupOf('n1', 1)
    host.ipc.tell('declare', {
      classes: classes.map(([name, config]) => [name, { ...config, sleepAfterMs: 1 }] as const),
    })
    const commit = host.holdCommits()
    await host.open(id)
    await until('it ends', () => host.records > 0)
    // Not `fetch`, which repeats a request after a 421.
    const headers = { 'aries-worker': 'mortal/a', 'aries-epoch': '1' }
    const post = request(`http://127.0.0.1:${host.port}`, { method: 'POST', headers, agent: false })
    const responded = once(post.end('once'), 'response')
    // These round trips let the request arrive first.
    for (let i = 0; i < 5; i++) await host.request({ ...id, key: 'elsewhere' })
    commit()
    t.equal(await text((await responded)[0]), 'once')
  },
)
