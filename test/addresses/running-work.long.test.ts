/** Moves of an address, and a front that is replaced with its address, leave running work alone. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { createConnection, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { connect } from 'node:tls'
import t, { type Test } from 'tap'
import { inOwnNetwork, SWITCH_ADDRESS } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'
import { PORTS, Rig, whyNoVirtualIps } from './rig.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const ADDRESSES = ['10.77.0.101', '10.77.0.102']
const FRONT = {
  passOn: false,
  moveTls: true,
  moveTimeoutMs: 1_000,
  drainTimeoutMs: 1_000,
  shards: 1,
}
const HANDOVER = { handoverSpreadMs: 300_000, handoverTimeoutMs: 300_000 }
/** Longer than a front waits before its failback, plus the whole move. */
const FAILBACK_MS = 7_000

async function echo(socket: Socket, words: string): Promise<string> {
  socket.write(words)
  return String((await once(socket, 'data', { signal: AbortSignal.timeout(30_000) }))[0])
}

t.test('two fronts with two addresses', { skip: whyNoVirtualIps() }, async (t) => {
  const rig = await Rig.create({
    fronts: 2,
    hasNode: true,
    virtualAddresses: ADDRESSES,
    config: {
      gossip: { preset: 'local' },
      front: { ...FRONT, ...HANDOVER },
      routes: [{ path: '/answer', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }],
    },
  })
  const answers: ServerResponse[] = []
  const upstream = createServer((_, response) => {
    answers.push(response)
    response.write('first ')
  }).listen(PORTS.upstream, SWITCH_ADDRESS)
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    upstream.close().closeAllConnections()
    return rig.stop()
  })
  await rig.startAll()
  const holders = (): string[] => ADDRESSES.map((address) => rig.machinesWith(address).join())
  const areShared = (): boolean => holders().sort().join() === 'f1,f2'
  await until('each front has an address', areShared)

  const waitsFor = (method: string) => async (t: Test) => {
    await rig.succeed('f2', 'drain', 'f2')
    const bodies = []
    for (const address of ADDRESSES) {
      const sent = request(`http://${address}:${PORTS.http}/answer`, { method }).end()
      const [response] = (await once(sent, 'response')) as [IncomingMessage]
      bodies.push(text(response).catch((error: Error) => error.message))
    }
    await rig.succeed('f2', 'undrain', 'f2')
    await t.rejects(until('an address has moved', areShared, FAILBACK_MS))
    for (const answer of answers.splice(0)) answer.end('last')
    t.same(await Promise.all(bodies), ['first last', 'first last'])
    await until('each front has an address', areShared)
  }
  await t.test('a failback waits until long answers have ended', waitsFor('POST'))
  await t.test('a failback waits for downloads of unknown length', waitsFor('GET'))

  await t.test('raw TCP to a worker moves with its TLS', async (t) => {
    const dial = (...ALPNProtocols: string[]) =>
      connect({ host: ADDRESSES[0], port: PORTS.tls, rejectUnauthorized: false, ALPNProtocols })
    await t.rejects(once(dial('other'), 'secureConnect'), /no application protocol/)
    const socket = dial('other', 'mirror').on('error', () => {})
    t.teardown(() => void socket.destroy())
    t.equal(await echo(socket, 'before'), 'before')
    t.equal(socket.alpnProtocol, 'mirror')
    const [move] = await rig.handOver(await rig.holder(ADDRESSES[0]!))
    t.match(move, { moved: { tcp: 1 }, failure: null })
    t.equal(await echo(socket, 'after'), 'after')
  })

  await t.test('a replaced front serves its sessions beside those of its successor', async (t) => {
    const dial = (): Socket => {
      const socket = createConnection(PORTS.tcp, rig.hostOf('f1')).on('error', () => {})
      t.teardown(() => void socket.destroy())
      return socket
    }
    const old = dial()
    t.equal(await echo(old, 'before'), 'before')
    const { pid } = await rig.status('f1')
    process.kill(pid, 'SIGUSR2')
    await until('a new process serves', async () => (await rig.status('f1')).pid !== pid)
    const successor = (await rig.status('f1')).pid
    t.teardown(() => void process.kill(successor, 'SIGKILL'))
    const hasClients = async (): Promise<boolean> => {
      await echo(dial(), 'new')
      return /^aries_front_connections\{.*"(?:websocket|tcp)".*\} [1-9]/m.test(
        await rig.read('f1', '/metrics'),
      )
    }
    await until('the new process has a session at the same host', hasClients)
    t.equal(await echo(old, 'after'), 'after')
  })
})
