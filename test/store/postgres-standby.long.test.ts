import t, { type Test } from 'tap'
import { StoreRefusal } from '../../src/store/common.ts'
import type { Store } from '../../src/store/store.ts'
import { changeNote } from '../../src/wire/front-notes.ts'
import { administer, adminOf, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { claimOf, LEASE_MS, ownedWorker, turn, unique, worker } from './helpers.ts'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
const admin = await adminOf(t, postgres)
// A server that is set like this sends no warnings.
await admin.query('ALTER ROLE aries SET client_min_messages = error')
const URL_ = `${postgres.url}?statementTimeoutMs=600000`

/** The connections with this name that wait for the standby, as `pid:start`, which is another one for each statement. */
async function waits(name: string): Promise<string[]> {
  const { rows } = await admin.query(
    `SELECT pid || ':' || query_start AS wait FROM pg_stat_activity
      WHERE wait_event = 'SyncRep' AND application_name = $1`,
    [name],
  )
  return rows.map(({ wait }) => wait)
}

async function needStandby(names: string): Promise<void> {
  await admin.query(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`)
  await admin.query('SELECT pg_reload_conf()')
}

/** From now on, writes wait for a standby that does not exist. */
async function loseStandby(t: Test): Promise<void> {
  await needStandby('nobody')
  t.teardown(async () => {
    await needStandby('')
    await until('no write waits', async () => (await waits('test')).length === 0)
  })
  // Writes wait from the moment when the checkpointer has read the setting.
  const statements = ['SET application_name = test', "COMMENT ON DATABASE postgres IS 'a'"]
  let isWriting = false
  await until('a write waits', async () => {
    if (isWriting) return (await waits('test')).length > 0
    isWriting = true
    void administer(postgres, ...statements).finally(() => {
      isWriting = false
    })
    return false
  })
}

/** Follows a write of the store that waits for the standby. */
function follow(write: Promise<unknown>) {
  let isSettled = false
  const outcome = write
    .catch((error: unknown) => error)
    .finally(() => {
      isSettled = true
    })
  let ended: string | undefined
  const nextWait = async (): Promise<string | undefined> => {
    let wait: string | undefined
    await until('the write waits or has an answer', async () => {
      wait = (await waits('aries')).find((each) => each !== ended)
      return isSettled || wait !== undefined
    })
    return wait
  }
  return {
    outcome,
    nextWait,
    async endWait(how: 'cancel' | 'terminate') {
      ended = await nextWait()
      await admin.query(`SELECT pg_${how}_backend($1)`, [ended?.split(':')[0]])
    },
  }
}

/** After a deletion, new workers begin with a higher epoch. */
async function workerOf(store: Store) {
  const owned = await ownedWorker(store)
  return { ...owned, epoch: (await store.owner(owned.id))!.epoch }
}

type Owned = Awaited<ReturnType<typeof workerOf>>
const WRITES: Record<string, (store: Store, owned: Owned) => Promise<unknown>> = {
  commit: (store, { node, id, epoch }) => store.commit(node, 1, [turn(id, epoch, 1, { v: '1' })]),
  'test of the store': (store, { node }) => store.commit(node, 1, []),
  deletion: (store, { node, id, epoch }) =>
    store.commit(node, 1, [{ ...turn(id, epoch, 1), ends: true }]),
  claim: (store, { node }) => store.claim(claimOf(worker(), 0, node, 1)),
  release: (store, owned) => store.release([owned]),
  registration: (store, { node }) => store.register(node, LEASE_MS),
  renewal: (store, { node }) => store.renew(node, 1, LEASE_MS),
  note: (store) => changeNote(store, { name: unique('note'), text: 'a', before: undefined }),
  job: (store, { node, incarnation }) => {
    const id = unique('j').replaceAll('-', '')
    const row = { id, version: 0, state: 'queued', node: '', incarnation: 0, body: '{}' } as const
    return store.writeJob({ row, by: { node, incarnation } })
  },
}

for (const how of ['cancel', 'terminate'] as const) {
  for (const [name, write] of Object.entries(WRITES)) {
    // A claim is not repeated after a lost connection.
    if (name === 'claim' && how === 'terminate') continue
    t.test(`a ${name} still waits for the standby after pg_${how}_backend`, async (t) => {
      const store = await storeOf(t, URL_)
      const owned = await workerOf(store)
      await loseStandby(t)
      const writing = follow(write(store, owned))
      await writing.endWait(how)
      t.ok(await writing.nextWait())
      await needStandby('')
      t.notMatch(String(await writing.outcome), /Error|false/)
    })
  }
}

t.test('a commit whose wait is cancelled again is in doubt', async (t) => {
  const store = await storeOf(t, URL_)
  const owned = await workerOf(store)
  await loseStandby(t)
  const writing = follow(WRITES['commit']!(store, owned))
  await writing.endWait('cancel')
  await writing.endWait('cancel')
  const error = await writing.outcome
  t.match(error, { code: 'ARIES_E_STORE', message: /synchronous standby was cancelled/ })
  t.notOk(error instanceof StoreRefusal)
})

t.test('a commit that is found after the eviction of its node waits for the standby', async (t) => {
  const store = await storeOf(t, URL_)
  const owned = await workerOf(store)
  await loseStandby(t)
  const writing = follow(WRITES['commit']!(store, owned))
  await writing.nextWait()
  const evicted = store.evict(owned.node, 1)
  await until('the eviction waits for the commit', async () => {
    const { rowCount } = await admin.query(
      "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'",
    )
    return rowCount === 1
  })
  await writing.endWait('terminate')
  t.ok(await evicted)
  t.ok(await writing.nextWait())
  await needStandby('')
  t.same(await writing.outcome, ['ok'])
})
