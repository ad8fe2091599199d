/** Connections to the processes of other members, and what travels over them. */

import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { mock } from 'node:test'
import t, { type Test } from 'tap'
import { NO_TOKENS, Tokens } from '../../../src/base/keys.ts'
import type { ServerExchange } from '../../../src/host/http/server-exchange.ts'
import { HEADER, LINK_PROTOCOL } from '../../../src/wire/headers.ts'
import { MuxStream } from '../../../src/wire/link.ts'
import { Links } from '../../../src/wire/links.ts'
import { isUnsent, OwnerClient } from '../../../src/wire/owner-client.ts'
import { serveProcess } from '../../helpers/member-ports.ts'
import { post } from '../../helpers/owner-requests.ts'
import { listen } from '../../helpers/servers.ts'
import { transport } from '../../helpers/transport.ts'
import { until } from '../../helpers/until.ts'

const TOKEN = 'secret'
const TIMEOUT_MS = 20_000

/** The process of a member. `hasLinks`: false if it refuses them. */
async function member(
  t: Test,
  handle: (http: ServerExchange) => void = (http) => http.send(200, '', 'ok'),
  hasLinks = true,
) {
  const links: Duplex[] = []
  const upgrades: { protocol: string; isLinked: boolean }[] = []
  const { server, port } = await serveProcess(t, {
    request: handle,
    upgrade: ({ upgrade: protocol = '', fields }) => {
      if (fields.get(HEADER.auth) !== TOKEN) return 401
      const take = (socket: Duplex): void => {
        if (protocol === LINK_PROTOCOL) {
          links.push(socket)
          server.acceptLink(socket, TOKEN)
          return
        }
        upgrades.push({ protocol, isLinked: socket instanceof MuxStream })
        socket.pipe(socket)
      }
      return protocol === LINK_PROTOCOL && !hasLinks ? 400 : { protocol, take }
    },
  })
  return { server, links, upgrades, to: { node: 'n2', host: '127.0.0.1', port, epoch: 1 } }
}

function linksOf(t: Test, token = TOKEN): Links {
  const links = new Links(transport, new Tokens({ ...NO_TOKENS, tokens: [token] }))
  t.teardown(() => links.destroy())
  return links
}

function clientOf(t: Test, links: Links): OwnerClient {
  const client = new OwnerClient(links)
  t.teardown(() => client.close())
  return client
}

type To = Awaited<ReturnType<typeof member>>['to']

function ask(client: OwnerClient, owner: To, target = '/'): Promise<string> {
  return post(client, owner, { target, body: Buffer.from('x') })
}

t.test('requests to a process share a link', async (t) => {
  const linked: boolean[] = []
  const { links: accepted, to } = await member(t, (http) => {
    linked.push(http.isLinked)
    http.send(200, '', http.head.target)
  })
  const links = linksOf(t)
  await until('a link is open', () => links.hasOpen(to))
  const client = clientOf(t, links)
  const paths = Array.from({ length: 50 }, (_, i) => `/${i}`)
  t.same(await Promise.all(paths.map((path) => ask(client, to, path))), paths)
  t.equal(await ask(client, to, '/again'), '/again')
  t.equal(accepted.length, 1)
  t.ok(linked.every((each) => each))
})

t.test('only the first request does not wait for the link', async (t) => {
  const { to } = await member(t)
  const links = linksOf(t)
  let waiting = 0
  const want = (): void => {
    waiting++
    links.afterOpening(to, TIMEOUT_MS, () => {
      waiting--
      links.open(to)?.destroy()
    })
  }
  // These timers never fire: requests stop waiting for a link that takes 200 ms.
  mock.timers.enable({ apis: ['setTimeout'] })
  want()
  const first = waiting
  for (let i = 0; i < 20; i++) want()
  mock.timers.reset()
  t.same([first, waiting], [0, 20])
  await until('the others have it', () => waiting === 0)
  t.ok(links.hasOpen(to))
})

t.test('a process that knows no links, or is busy, gets connections of its own', async (t) => {
  const linked: boolean[] = []
  const handle = (http: ServerExchange): void => {
    linked.push(http.isLinked)
    http.send(200, '', 'ok')
  }
  const { to } = await member(t, handle, false)
  t.equal(await ask(clientOf(t, linksOf(t)), to), 'ok')
  t.same(linked, [false])

  // It answers only the second connection.
  let connections = 0
  const server = createServer((socket: Socket) => {
    if (++connections > 1) {
      socket.once('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nlate'))
    }
  })
  const { port } = await listen(t, server)
  t.equal(await ask(clientOf(t, linksOf(t)), { ...to, port }), 'late')
})

t.test('another protocol can use a stream of the link, or its own connection', async (t) => {
  const { links: accepted, upgrades, to } = await member(t)
  const links = linksOf(t)
  await until('a link is open', () => links.hasOpen(to))
  for (const ownConnection of [false, true]) {
    const stream = await new Promise<Duplex>((opened, failed) => {
      links.reach(
        to,
        { ownConnection, protocol: 'echo', timeoutMs: TIMEOUT_MS },
        { opened, failed },
      )
    })
    stream.write('hello')
    t.equal(String((await once(stream, 'data'))[0]), 'hello')
    stream.destroy()
  }
  t.same(upgrades, [
    { protocol: 'echo', isLinked: true },
    { protocol: 'echo', isLinked: false },
  ])
  t.equal(accepted.length, 1)
})

t.test('an error names the reason of a failed connection', async (t) => {
  const { to } = await member(t)
  const reach = (links: Links, port: number, timeoutMs = TIMEOUT_MS) =>
    new Promise((opened, failed) => {
      const wanted = { ownConnection: false, protocol: 'echo', timeoutMs }
      links.reach({ ...to, port }, wanted, { opened, failed })
    })
  await t.rejects(reach(linksOf(t, 'wrong'), to.port), { message: /\b401$/ })
  await t.rejects(reach(linksOf(t), 1), { code: 'ECONNREFUSED' })
  const { port } = await listen(t, createServer())
  await t.rejects(reach(linksOf(t), port, 500), { message: /it does not answer$/ })
})

t.test('a process that ends finishes its requests and gets no new ones', async (t) => {
  const begun: ServerExchange[] = []
  const { server, to } = await member(t, (http) => {
    if (http.head.target === '/slow') begun.push(http)
    else http.send(200, '', 'ok')
  })
  const links = linksOf(t)
  await until('a link is open', () => links.hasOpen(to))
  const client = clientOf(t, links)
  const slow = ask(client, to, '/slow')
  t.equal(await ask(client, to), 'ok')
  await until('it has begun', () => begun.length === 1)
  const closed = server.close()
  const error: unknown = await ask(client, to).catch((thrown: unknown) => thrown)
  t.ok(isUnsent(error), String(error))
  begun[0]!.send(200, '', 'done')
  t.equal(await slow, 'done')
  await closed
})

t.test('a node that was found dead gets a new link', async (t) => {
  const { links: accepted, to } = await member(t)
  const links = linksOf(t)
  await until('a link is open', () => links.hasOpen(to))
  links.nodeDown('n3')
  t.ok(links.hasOpen(to))
  links.nodeDown('n2')
  await until('the old one is closed', () => accepted[0]!.destroyed)
  await until('a link is open', () => links.hasOpen(to))
  t.equal(accepted.length, 2)
})
