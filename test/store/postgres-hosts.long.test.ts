import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import { log } from '../helpers/log.ts'
import { administer, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { ownedWorker, stateOf, turn } from './helpers.ts'

t.test('finds the primary server among several hosts', async (t) => {
  const [a, b] = await Promise.all([startPostgres(), startPostgres()])
  t.teardown(() => Promise.all([a.stop(), b.stop()]))
  // A standby refuses every query at this level.
  await administer(a, "ALTER ROLE aries SET default_transaction_isolation = 'serializable'")
  const [ofA, ofB] = [a.data, b.data]
  /** Both have the data of A then. One of them is a standby, which only reads. */
  const setStandby = async (folder: string): Promise<void> => {
    await Promise.all([a.halt(), b.halt()])
    rmSync(ofB, { recursive: true })
    execFileSync('cp', ['-a', ofA, ofB])
    execFileSync('cp', ['-a', join(folder, 'PG_VERSION'), join(folder, 'standby.signal')])
    await Promise.all([a.restart(), b.restart()])
  }
  await setStandby(ofB)

  const [hostA, hostB] = [new URL(a.url).host, new URL(b.url).host]
  const hosts = `127.0.0.1:1,${hostB},${hostA}`
  const url = `${a.url.replace(hostA, hosts)}?target_session_attrs=read-write`
  const store = await storeOf(t, url)
  t.match(store.description, hosts)
  const { node, id } = await ownedWorker(store)
  t.same(await store.commit(node, 1, [turn(id, 1, 1, { v: 'at a' })]), ['ok'])

  await setStandby(ofA)
  t.same(await stateOf(store, id), { v: 'at a' })
  t.same(await store.commit(node, 1, [turn(id, 1, 2, { v: 'at b' })]), ['ok'])
  const there = await openStore({ log }, b.url)
  t.same(await stateOf(there, id), { v: 'at b' })
  await there.close()

  const warnings: string[] = []
  const write = (line: string): void => void warnings.push(line)
  const loud = createLogger({ role: 'node', id: 'test' }, 'warn', { write })
  const later = await openStore({ log: loud }, a.url.replace(hostA, `${hostA},${hostB}`))
  t.same(await stateOf(later, id), { v: 'at b' })
  await later.close()
  t.same(warnings, [], 'a process that starts after a failover reports no outage')
})

t.test('calls leave a silent primary when its standby is promoted', async (t) => {
  const primary = await startPostgres()
  t.teardown(() => primary.stop())
  const { host, hostname, port } = new URL(primary.url)
  const sockets: Socket[] = []
  let isSilent = false
  const proxy = createServer((client) => {
    const server = connect(Number(port), hostname)
    for (const socket of [client, server]) sockets.push(socket.on('error', () => undefined))
    client.on('data', (bytes) => isSilent || server.write(bytes))
    server.on('data', (bytes) => isSilent || client.write(bytes))
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  t.teardown(() => {
    for (const socket of sockets) socket.destroy()
    proxy.close()
  })
  const standby = await startPostgres({ standbyOf: primary })
  t.teardown(() => standby.stop())
  const hosts = `127.0.0.1:${(proxy.address() as AddressInfo).port},${new URL(standby.url).host}`
  // No timeout ends the calls.
  const url = `${primary.url.replace(host, hosts)}?statementTimeoutMs=600000&connect_timeout=60`
  const store = await storeOf(t, url)
  const { node, id } = await ownedWorker(store)
  await until(
    'it is replicated',
    async () => (await administer(standby, 'TABLE aries_workers')).length > 0,
  )

  isSilent = true
  const commit = store.commit(node, 1, [turn(id, 1, 1, { v: 'once' })])
  // More calls than connections.
  const reads = Array.from({ length: 8 }, () => store.nodes())
  await administer(standby, 'SELECT pg_promote()')
  t.same(await commit, ['ok'])
  await Promise.all(reads)
  t.same(await stateOf(store, id), { v: 'once' })
})

t.test('calls leave a primary that still answers after its standby was promoted', async (t) => {
  const primary = await startPostgres()
  t.teardown(() => primary.stop())
  const standby = await startPostgres({ standbyOf: primary })
  t.teardown(() => standby.stop())
  const { host } = new URL(primary.url)
  const hosts = `${host},${new URL(standby.url).host}`
  // No timeout ends the calls.
  const url = `${primary.url.replace(host, hosts)}?statementTimeoutMs=600000&connect_timeout=60`
  const store = await storeOf(t, url)
  const { node, id } = await ownedWorker(store)
  const needStandby = "ALTER SYSTEM SET synchronous_standby_names = '*'"
  await administer(primary, needStandby, 'SELECT pg_reload_conf()')
  await until('it is replicated', async () => {
    const synchronous = "SELECT FROM pg_stat_replication WHERE sync_state = 'sync'"
    const rows = [
      await administer(primary, synchronous),
      await administer(standby, 'TABLE aries_workers'),
    ]
    return rows.every(({ length }) => length > 0)
  })
  // The checkpointer reads the setting before it does this, and commits wait from then on.
  await administer(primary, 'CHECKPOINT')
  const reading = setInterval(() => void store.nodes().catch(() => undefined), 50)
  t.teardown(() => clearInterval(reading))

  await administer(standby, 'SELECT pg_promote()')
  t.same(await store.commit(node, 1, [turn(id, 1, 1, { v: 'once' })]), ['ok'])
  t.same(await stateOf(await storeOf(t, standby.url), id), { v: 'once' })

  clearInterval(reading)
  await standby.halt()
  await t.rejects(
    stateOf(store, id),
    { code: 'ARIES_E_STORE' },
    'the old primary is not used again',
  )
  await administer(primary, 'ALTER SYSTEM RESET synchronous_standby_names')
  await primary.restart()
  await until('it is used after its restart', () => store.nodes().then(() => true))
})
