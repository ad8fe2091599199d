import { once } from 'node:events'
import { createServer } from 'node:net'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import t from 'tap'
import { emptyStats } from '../../src/front/metrics/metrics.ts'
import { WebSocketClients } from '../../src/front/sessions/websocket-clients.ts'
import type { RequestHead } from '../../src/route/request.ts'
import type { Opening } from '../../src/wire/sessions/client-session.ts'
import type { ClientSessions } from '../../src/wire/sessions/client-sessions.ts'
import { dial } from '../helpers/raw-socket.ts'
import { listen } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'
import { log, requestHead } from './stubs.ts'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

const HANDSHAKE = [
  'Connection: Upgrade',
  'Upgrade: websocket',
  'Sec-WebSocket-Version: 13',
  'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
]

for (const protocol of ['chat', 'aries.1, chat']) {
  t.test(`an open WebSocket does not keep its request in memory: ${protocol}`, async (t) => {
    const handlers = { data: () => undefined, closed: () => undefined }
    const by = { protocol: 'chat', headers: undefined, node: 'n1', sid: 's', resumes: false }
    const sessions = {
      open: (_: unknown, opening: Opening) => {
        setImmediate(() => opening.accept(handlers, by))
        return {}
      },
    } as unknown as ClientSessions
    const clients = new WebSocketClients(
      { log, sessions, stats: emptyStats() },
      { messageBytesMax: 1_024 },
    )
    t.teardown(() => clients.stop())
    let request: WeakRef<RequestHead> | undefined
    const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => {
      const head = requestHead('/', [...HANDSHAKE, `Sec-WebSocket-Protocol: ${protocol}`])
      request = new WeakRef(head)
      clients.open(head, { class: 'room', key: 'a' }, { socket, early: Buffer.alloc(0) })
    })
    const client = (await dial(t, (await listen(t, server)).port)).socket
    const [answer] = (await once(client, 'data')) as [Buffer]
    t.match(String(answer), /^HTTP\/1\.1 101 /)
    await until('the request to be collected', () => {
      collect()
      return request!.deref() === undefined
    })
    t.notOk(client.destroyed)
  })
}
