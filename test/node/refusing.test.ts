/** The check whether a copy still listens. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import t from 'tap'
import { isRefusing } from '../../src/node/commands/relay/readiness.ts'

const PROGRAMS: Record<string, (client: Socket) => unknown> = {
  'keeps the connection open': () => {},
  'only sends': (client) => client.write('news\n'),
}

for (const [what, serve] of Object.entries(PROGRAMS)) {
  t.test(`the check ends at a program that ${what}`, async (t) => {
    const server = createServer({ allowHalfOpen: true }, (client) => {
      t.teardown(() => client.destroy())
      serve(client.on('error', () => {}))
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const { port } = server.address() as AddressInfo
    const door = { host: '127.0.0.1', port, sendProxy: undefined }
    const signal = AbortSignal.timeout(10_000)
    t.equal(await isRefusing(door, signal), false)
    t.notOk(signal.aborted)
    server.close()
    t.equal(await isRefusing(door, signal), true)
  })
}
