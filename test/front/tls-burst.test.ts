/** Many clients begin their TLS handshakes at once, as they do after the move of a virtual IP. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import t, { type Test } from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { TlsTerminator } from '../../src/front/listeners/tls.ts'
import { pair } from '../helpers/tls.ts'
import { until } from '../helpers/until.ts'

const CLIENTS = 300

/** Resolves with a terminator, and the connections that its listener has accepted but not given to it. */
async function gather(t: Test) {
  const terminator = new TlsTerminator({
    log: createLogger({ role: 'front', id: 'f1' }, 'silent'),
    stats: { tlsFailures: 0 },
    handshakeTimeoutMs: () => 600_000,
    onClient: (socket) => void socket.on('error', () => {}).end('served'),
    movableHandshake: () => undefined,
  })
  const { cert, key } = pair('shop')
  const certificates = [{ id: 1, cert: `${cert}`, key: `${key}`, names: ['shop.example'] }]
  const terms = { minVersion: 'TLSv1.2', redirectHttp: false, clientAuth: undefined } as const
  terminator.set({ ...terms, certificates, ticketKeys: randomBytes(48) }, false)

  const accepted: Socket[] = []
  const server = createServer({ pauseOnConnect: true }, (socket) => accepted.push(socket))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const clients: Socket[] = []
  t.teardown(() => {
    for (const socket of [...clients, ...accepted]) socket.destroy()
    server.close()
  })
  for (let index = 0; index < CLIENTS; index++) {
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
    clients.push(client)
    await Promise.all([once(client, 'connect'), once(server, 'connection')])
  }
  return { terminator, accepted, clients }
}

/** Resolves when all are served. Fails if most handshakes end in one turn of the event loop. */
async function areSpread(t: Test, clients: readonly Socket[]): Promise<void> {
  let turn = 0
  const countTurns = (): void => {
    turn++
    counting = setImmediate(countTurns)
  }
  let counting = setImmediate(countTurns)
  t.teardown(() => clearImmediate(counting))
  const turns: number[] = []
  const answers = clients.map((socket) => {
    const secured = connectTls({ socket, rejectUnauthorized: false }, () => turns.push(turn))
    return once(secured, 'data')
  })
  t.equal((await Promise.all(answers)).join(''), 'served'.repeat(CLIENTS))
  const most = Math.max(...Array.from(Map.groupBy(turns, Number).values(), (each) => each.length))
  t.ok(most <= 200, `one turn has ${most} of ${CLIENTS} handshakes`)
}

t.test('the handshakes of connections whose hellos wait are spread over turns', async (t) => {
  const { terminator, accepted, clients } = await gather(t)
  const spread = areSpread(t, clients)
  await until('all hellos are sent', () => clients.every(({ bytesWritten }) => bytesWritten > 0))
  for (const socket of accepted) terminator.accept(socket)
  await spread
})

t.test('so are those of connections that have been silent', async (t) => {
  const { terminator, accepted, clients } = await gather(t)
  for (const socket of accepted) {
    terminator.accept(socket)
    await nextTurn()
  }
  await areSpread(t, clients)
})

t.test('clients that leave while they wait leave no handshake behind', async (t) => {
  const leavings = [
    (client: Socket) => client.resetAndDestroy(),
    (client: Socket) => client.end(),
    (client: Socket) => client.end(Buffer.from([0x16, 3, 1, 1, 0])),
  ]
  const { terminator, accepted, clients } = await gather(t)
  for (const [index, client] of clients.entries()) {
    leavings[index % leavings.length]!(client.on('error', () => {}).resume())
  }
  for (const socket of accepted) terminator.accept(socket)
  await until('all connections are closed', () => accepted.every(({ closed }) => closed))
  await t.resolves(terminator.settled())
})
