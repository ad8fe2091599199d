import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { openStore } from '../../src/store/drivers/open.ts'
import { log } from '../helpers/log.ts'
import { startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { ownedWorker, stateOf, turn } from './helpers.ts'

t.test('finds the primary server among several hosts', async (t) => {
  const [a, b] = await Promise.all([startPostgres(), startPostgres()])
  t.teardown(() => Promise.all([a.stop(), b.stop()]))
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
})
