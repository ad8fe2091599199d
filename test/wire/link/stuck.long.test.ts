import { connect, createServer, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { Tokens } from '../../../src/base/keys.ts'
import { HEADER, LINK_PROTOCOL } from '../../../src/wire/headers.ts'
import { Links } from '../../../src/wire/links.ts'
import { OwnerClient } from '../../../src/wire/owner-client.ts'
import { serveProcess } from '../../helpers/member-ports.ts'
import { post } from '../../helpers/owner-requests.ts'
import { listen } from '../../helpers/servers.ts'
import { transport } from '../../helpers/transport.ts'
import { until } from '../../helpers/until.ts'

/** Twice the time in which a stuck link is replaced. */
const LONG_MS = 20_000
const LARGE_BYTES = 200_000

t.jobs = 10

interface Path {
  /** Each passes on what is read from it. */
  readonly requests: Socket
  readonly responses: Socket
}

/**
 * A process behind a relay, and a link to it. `threads`: it names its links as a pool does, and
 * gives them to its threads in turn.
 */
async function linked(t: Test, threads = 1) {
  let accepted = 0
  const { server, port } = await serveProcess(t, {
    request: (http) =>
      http.send(200, '', http.head.target === '/large' ? 'x'.repeat(LARGE_BYTES) : 'ok'),
    upgrade: () => {
      const name = `pool-${accepted % threads}-${++accepted}`
      const lines =
        threads > 1 ? `${HEADER.threads}: ${threads}\r\n${HEADER.link}: ${name}\r\n` : ''
      return {
        protocol: LINK_PROTOCOL,
        lines,
        take: (socket) => server.acceptLink(socket, undefined),
      }
    },
  })
  const paths: Path[] = []
  const relay = createServer((requests) => {
    const responses = connect(port, '127.0.0.1')
    for (const [from, to] of [
      [requests, responses],
      [responses, requests],
    ] as const) {
      from.on('data', (chunk) => to.write(chunk))
      from.on('error', () => undefined).on('close', () => to.destroy())
    }
    paths.push({ requests, responses })
  })
  const to = { node: 'n2', host: '127.0.0.1', port: (await listen(t, relay)).port }
  const links = new Links(transport, new Tokens())
  const client = new OwnerClient(links)
  t.teardown(async () => {
    await client.close()
    links.destroy()
  })
  const ask = (target = '/'): Promise<string> =>
    post(client, { ...to, epoch: 1 }, { method: 'GET', target })
  await until('a link is open', () => links.hasOpen(to))
  await ask()
  return { ask, relay, paths, first: paths[0]! }
}

for (const threads of [1, 3]) {
  for (const direction of ['requests', 'responses'] as const) {
    t.test(`a link that carries no ${direction} is replaced (${threads} threads)`, async (t) => {
      const { ask, first } = await linked(t, threads)
      first[direction].pause()
      await t.rejects(ask())
      t.equal(await ask(), 'ok')
    })
  }
}

t.test('the link to a process that is blocked stays', async (t) => {
  const { ask, relay, paths, first } = await linked(t)
  first.requests.pause()
  relay.on('connection', (socket) => socket.pause())
  const answer = ask()
  await sleep(LONG_MS)
  for (const { requests } of paths) requests.resume()
  t.equal(await answer, 'ok')
})

t.test('the link to a blocked thread stays while another thread answers', async (t) => {
  const { ask, relay, paths, first } = await linked(t, 2)
  first.responses.pause()
  relay.on('connection', () => paths.length % 2 === 1 && paths.at(-1)!.responses.pause())
  const answer = ask()
  await sleep(LONG_MS)
  first.responses.resume()
  t.equal(await answer, 'ok')
})

t.test('a slow link stays', async (t) => {
  const { ask, first } = await linked(t)
  first.responses.pause()
  const trickle = setInterval(
    () => first.responses.read(Math.min(LARGE_BYTES / 100, first.responses.readableLength)),
    LONG_MS / 100,
  )
  t.teardown(() => clearInterval(trickle))
  t.equal((await ask('/large')).length, LARGE_BYTES)
})

t.test('a link that answers its probes needs no other connection', async (t) => {
  const { ask, paths } = await linked(t)
  for (let i = 0; i < 10; i++) await Promise.all([ask(), sleep(1_000)])
  t.equal(paths.length, 1)
})
