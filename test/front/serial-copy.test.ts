/** A copy on another machine that serves one connection at a time, and keeps that connection open. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import t from 'tap'
import type { UpstreamConnection } from '../../src/front/forward/upstream-connection.ts'
import { UpstreamPools } from '../../src/front/forward/upstream-pools.ts'
import { Deadlines } from '../../src/net/time.ts'

t.test('an idle connection makes way for a request that needs the other kind', async (t) => {
  const accepted: Socket[] = []
  const server = createServer((socket) => {
    accepted.push(socket)
    socket.on('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const opened: Socket[] = []
  const open = (): Socket => {
    opened.push(connect((server.address() as AddressInfo).port, '127.0.0.1'))
    return opened.at(-1)!
  }
  const links = {
    open() {},
    hasOpen: () => false,
    afterOpening: (_to: unknown, _ms: number, then: () => void) => then(),
  }
  const pools = new UpstreamPools({ links, deadlines: new Deadlines() } as never)
  const target = { id: 'copy', poolKey: 'copy', relay: {}, connect: open } as never
  t.teardown(() => {
    for (const socket of [...opened, ...accepted]) socket.destroy()
    server.close()
  })
  for (const avoidsLink of [false, false, true, true, false]) {
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const user = { upstreamHead: () => 'body', upstreamData() {}, upstreamFlush() {} }
    const connected = (link: UpstreamConnection): void => {
      link.assign({ ...user, upstreamEnd: resolve, upstreamFailed: reject } as never)
      link.begin({ textFor: () => 'GET / HTTP/1.1\r\nHost: shop\r\n\r\n' } as never, target, false)
      link.end('')
      link.flush()
    }
    const waiter = { avoidsLink, survivesClose: true, connectTimeoutMs: 5_000, connected }
    pools.acquire(target, { ...waiter, connectFailed: reject } as never, false)
    await promise
    t.equal(opened.filter(({ destroyed }) => !destroyed).length, 1)
  }
  t.equal(opened.length, 3, 'requests of one kind share a connection')
})
