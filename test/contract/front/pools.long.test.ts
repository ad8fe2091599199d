/** The connections that a front keeps to its upstreams. */

import t from 'tap'
import { dial, rawOrigin } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'
import { FORWARDERS, frontOf, frontTo, get, post } from './forwarding.ts'

const kept = (seconds: number, body: string): string =>
  `HTTP/1.1 200 OK\r\nKeep-Alive: timeout=${seconds}\r\nContent-Length: ${body.length}\r\n\r\n${body}`

t.test('reuses the connection used last, and closes idle ones', async (t) => {
  const origin = await rawOrigin(
    t,
    ({ text, socket }, index) => text.includes('/again') && socket.write(kept(2, `${index}`)),
  )
  const front = await frontTo(origin)
  const answers = []
  for (const count of [1, 2]) {
    answers.push(front.ask('/'))
    await until('it is there', () => origin.requests() === count)
  }
  for (const index of [1, 0]) {
    origin.connections[index]!.write(kept(600, ''))
    await answers[index]
  }
  t.equal((await front.ask('/again')).text, '0')
  await origin.connections[0]!.gone()
  t.notOk(origin.connections[1]!.ended, 'each stays as long as its server allows')
})

t.test('past the limit requests wait in line, unless their client leaves', async (t) => {
  const origin = await rawOrigin(t)
  const upstreams = [{ url: origin.url, connectionsMax: 1 }]
  const front = await frontOf([{ path: '/*', upstreams, queue: { timeoutMs: 600_000 } }])
  const clients = []
  for (const path of ['/first', '/leaves', '/last']) {
    clients.push(await dial(t, front.port))
    clients.at(-1)!.write(get(path))
    await until('the first is there', () => origin.requests() === 1)
  }
  await front.counts({ aries_front_requests_in_flight: 3 })
  clients[1]!.socket.resetAndDestroy()
  await front.counts({ aries_front_requests_in_flight: 2 })
  t.equal(origin.connections.length, 1)
  clients[0]!.socket.resetAndDestroy()
  await until('the next in line', () => origin.requests() === 2)
  t.match(origin.connections[1]!.text, /^GET \/last /)
})

for (const forwarder of FORWARDERS) {
  t.test(
    `${forwarder}: learns that a server closes after each response, and that it stopped`,
    async (t) => {
      let closes = true
      const answered = new Set<number>()
      const origin = await rawOrigin(t, ({ text, socket }, index) => {
        if (!text.endsWith('ab') || (closes && answered.has(index))) return
        socket.write(kept(600, answered.has(index) ? 'reused' : 'opened'))
        answered.add(index)
        if (closes) setTimeout(() => socket.end(), 20)
      })
      const front = await frontTo(origin, {}, { forwarder })
      const send = () => front.ask('/', { body: 'ab' })
      // On a slow machine a close may come too late to count, and the front has to learn it again.
      await until('none fails for longer than the front watches a connection', async () => {
        const statuses = new Set<number>()
        for (const endMs = performance.now() + 900; performance.now() < endMs;)
          statuses.add((await send()).status)
        return !statuses.has(502)
      })
      await until('all are closed', () => origin.connections.every(({ closed }) => closed))
      closes = false
      await until('a connection is reused', async () => (await send()).text === 'reused')
      t.ok(answered.size > 1)
    },
  )
}

t.test('http-proxy loses no POST at a server whose response implies the close', async (t) => {
  for (const head of ['HTTP/1.0 200 OK\r\nContent-Length: 2', 'HTTP/1.1 200 OK']) {
    const origin = await rawOrigin(
      t,
      ({ text, socket }) => text.endsWith('ab') && socket.end(`${head}\r\n\r\nok`),
    )
    const client = await dial(t, (await frontTo(origin, {}, { forwarder: 'http-proxy' })).port)
    client.write(`${post('/', 'Content-Length: 2')}ab`.repeat(20) + get('/mark'))
    await client.has('mark')
    t.same(client.text.match(/HTTP\/1\.1 \d+/g), Array(21).fill('HTTP/1.1 200'), head)
  }
})

t.test(
  'an upstream that is told of the client has connections for that client alone',
  async (t) => {
    const origin = await rawOrigin(
      t,
      ({ text, socket }, index) => text.endsWith('\r\n\r\n') && socket.write(kept(600, `${index}`)),
    )
    const front = await frontOf([
      { path: '/', upstreams: [{ url: origin.url, sendProxyProtocol: 'v1' }] },
    ])
    const clients = [await dial(t, front.port), await dial(t, front.port)]
    for (const [i, client] of clients.entries()) {
      for (const _ of [1, 2, 3]) t.equal((await client.get('/')).body, `${i}`)
      const header = `PROXY TCP4 127.0.0.1 127.0.0.1 ${client.socket.localPort} ${front.port}\r\nGET`
      t.same(origin.connections[i]!.text.match(/PROXY.*\r\nGET/g), [header])
    }
    clients[0]!.socket.destroy()
    await origin.connections[0]!.gone()
    t.notOk(origin.connections[1]!.ended)
  },
)

for (const forwarder of FORWARDERS) {
  t.test(`${forwarder}: no POST meets a connection that has expired without notice`, async (t) => {
    const answeredMs = new Map<number, number>()
    const origin = await rawOrigin(t, ({ text, socket }, index) => {
      if (!text.endsWith('ab')) return
      // As gunicorn does, it closes an expired connection only when it wakes.
      if (performance.now() - (answeredMs.get(index) ?? Infinity) >= 1_000) socket.destroy()
      else socket.write(`HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n${index}`)
      answeredMs.set(index, performance.now())
    })
    const upstreams = [{ url: origin.url, connectionsMax: 1 }]
    const front = await frontOf([{ path: '/*', upstreams, forwarder }])
    const send = async () => (await front.ask('/', { body: 'ab' })).text
    t.equal(await send(), '0')
    await until('it has expired', () => performance.now() - answeredMs.get(0)! >= 1_000)
    t.equal(await send(), '1')
    t.equal(origin.requests(), 2, 'none was sent twice')
    await until(
      'a recent connection is reused',
      async () => new Set([await send(), await send()]).size === 1,
    )
  })
}
