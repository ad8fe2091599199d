/** Calls between nodes. */
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { pino } from 'pino'
import t, { type Test } from 'tap'
import { credentialsFor, type MemberCredentials, Tokens } from '../../src/base/keys.ts'
import type { KnownMember } from '../../src/gossip/types.ts'
import { Peers } from '../../src/wire/peers.ts'
import { serveRpc } from '../helpers/member-ports.ts'
import { listen } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

/** A node and another that calls it through a wire, whose connections are counted. */
async function start(t: Test, set: MemberCredentials) {
  const handlers = { status: async () => ({ id: 'n2' }), ping: async () => ({ incarnation: 1 }) }
  const owners = async () => ({ node: 'n2', host: '127.0.0.1', port: 1, epoch: 1 })
  const { port } = await serveRpc(t, { handlers, owners }, new Tokens(set))
  let connections = 0
  const wire = createServer((from) => {
    connections++
    const to = connect(port, '127.0.0.1')
    from.on('close', () => to.destroy()).pipe(to)
    to.on('error', () => from.destroy()).pipe(from)
  })
  const { port: dataPort } = await listen(t, wire)
  // No loopback address, but it reaches this machine.
  const member = {
    id: 'n2',
    role: 'node',
    state: 'alive',
    host: '0.0.0.0',
    dataPort,
  } as KnownMember
  const membership = {
    selfId: 'n1',
    member: () => member,
    onChange: (heard: (change: { member: KnownMember; before: undefined }) => void) => {
      heard({ member, before: undefined })
      return () => undefined
    },
    reportRefused: () => undefined,
  }
  const peers = new Peers({ membership }, { tokens: new Tokens(set) })
  t.teardown(() => peers.close())
  return { peers, count: () => connections }
}

t.test('calls share an encrypted connection, which is open before the first', async (t) => {
  const { peers, count } = await start(t, credentialsFor({ keys: ['a key'] }))
  await until('connected', () => count() === 1)
  const calls = Array.from({ length: 40 }, () => peers.call('n2', 'status', {}))
  const opened = Array.from({ length: 40 }, (_, i) =>
    peers.open('n2', { class: 'a', key: `${i}` }, {}),
  )
  t.match(await Promise.all(calls), Array(40).fill({ id: 'n2' }))
  t.match(await Promise.all(opened), Array(40).fill({ node: 'n2' }))
  t.equal(count(), 1)
  t.match(await peers.call('n2', 'ping', {}), { incarnation: 1 })
  t.equal(count(), 2, 'a ping waits behind nothing')
})

t.test('plain ones have connections of their own', async (t) => {
  const { peers, count } = await start(t, credentialsFor({ keys: [] }))
  t.match(await peers.call('n2', 'status', {}), { id: 'n2' })
  t.equal(count(), 1)
})

t.test('logs calls that fail, and not those whose caller has gone', async (t) => {
  const lines: string[] = []
  const workers = async (): Promise<never> => Promise.reject(new Error('a broken handler'))
  const log = pino({ level: 'error' }, { write: (line: string) => void lines.push(line) })
  const { server, port } = await serveRpc(t, { handlers: { workers }, log })
  const url = `http://127.0.0.1:${port}/rpc/workers`
  const caller = connect(port, '127.0.0.1')
  caller.write(
    'POST /rpc/workers HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n',
  )
  // The server has the head.
  await once(caller, 'data')
  caller.write('{')
  caller.resetAndDestroy()
  t.equal((await fetch(url, { method: 'POST', body: '{}' })).status, 500)
  await server.stop()
  t.equal(lines.length, 1)
  t.match(lines[0], /a broken handler/)
})
