import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import t, { type Test } from 'tap'
import { administer, type Postgres, setReadOnly, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { ownedWorker, stateOf, turn } from './helpers.ts'

/** No timeout ends a call or an attempt to connect. Without an offer of TLS, the first packet names the connection. */
const PARAMETERS =
  'sslmode=disable&target_session_attrs=read-write&statementTimeoutMs=600000&connect_timeout=60'

/** The way to a server, which can fall silent like a machine without power. */
async function machineOf(t: Test, server: Postgres) {
  const { hostname, port } = new URL(server.url)
  const sockets: Socket[] = []
  const machine = {
    host: '',
    isSilent: false,
    /** How many connections of the pool wait for the silent machine. */
    waitingAttempts: 0,
    /** For each connection of the search, how often it has asked for the role of the server. */
    searches: [] as { questions: number }[],
  }
  const proxy = createServer((client) => {
    const upstream = connect(Number(port), hostname)
    for (const socket of [client, upstream]) sockets.push(socket.on('error', () => undefined))
    const search = { questions: 0 }
    client.once('data', (bytes) => {
      if (bytes.includes('aries-search')) machine.searches.push(search)
      else if (machine.isSilent) {
        machine.waitingAttempts++
        client.once('close', () => machine.waitingAttempts--)
      }
    })
    client.on('data', (bytes) => {
      if (bytes.includes('pg_is_in_recovery')) search.questions++
      if (!machine.isSilent) upstream.write(bytes)
    })
    upstream.on('data', (bytes) => machine.isSilent || client.write(bytes))
    client.on('close', () => upstream.destroy())
    upstream.on('close', () => machine.isSilent || client.end())
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  machine.host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
  t.teardown(() => {
    for (const socket of sockets) socket.destroy()
    proxy.close()
  })
  return machine
}

t.test('a failover to a server that is read-only at first', async (t) => {
  const primary = await startPostgres()
  t.teardown(() => primary.stop())
  const standby = await startPostgres({ standbyOf: primary })
  t.teardown(() => standby.stop())
  const [old, next] = [await machineOf(t, primary), await machineOf(t, standby)]
  const hosts = `${old.host},${next.host}`
  const store = await storeOf(
    t,
    `${primary.url.replace(new URL(primary.url).host, hosts)}?${PARAMETERS}`,
  )
  const { node, id } = await ownedWorker(store)
  await until(
    'it is replicated',
    async () => (await administer(standby, 'TABLE aries_workers')).length > 0,
  )
  const questions = (): number => next.searches.reduce((sum, { questions }) => sum + questions, 0)

  await t.test('the standby is watched on one connection until it takes writes', async (t) => {
    await setReadOnly(standby, 'on')
    old.isSilent = true
    let isDone = false
    const commit = store.commit(node, 1, [turn(id, 1, 1, { v: 'first' })]).finally(() => {
      isDone = true
    })
    await until('a connection asks again', () => next.searches.some((s) => s.questions > 2))
    await administer(standby, 'SELECT pg_promote()')
    const before = questions()
    await until('the promoted server is asked', () => questions() > before + 2)
    t.notOk(isDone, 'the read-only setting holds')
    await setReadOnly(standby, 'off')
    t.same(await commit, ['ok'])
    t.same(await stateOf(store, id), { v: 'first' })
  })

  await t.test('calls leave the silent machine when the server in use is back', async (t) => {
    await setReadOnly(standby, 'on')
    await until('a call waits for the silent machine', () => {
      // These calls are refused, and go on to the other host.
      if (old.waitingAttempts === 0) void store.testWrite!().catch(() => undefined)
      return old.waitingAttempts > 0
    })
    await setReadOnly(standby, 'off')
    await until('no call waits for the silent machine', () => old.waitingAttempts === 0, 30_000)
    t.same(await store.commit(node, 1, [turn(id, 1, 2, { v: 'second' })]), ['ok'])
  })
})
