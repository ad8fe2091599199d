import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { type Clock, realWorld } from '../../src/base/world.ts'
import { Lease } from '../../src/node/ownership/lease.ts'
import type { Store } from '../../src/store/store.ts'
import { log } from '../helpers/log.ts'
import { stopTime } from '../helpers/stopped-time.ts'
import { storeOf, withMethods } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'

const LEASE_MS = 300

/** Adds what happens to `events`. */
function leaseOf(
  store: Store,
  events: string[],
  leaseMs = LEASE_MS,
  clock: Clock = realWorld.clock,
): Lease {
  return new Lease(
    { store, log, world: { ...realWorld, clock } },
    { node: 'n1', leaseMs },
    {
      onLeaseExtended: () => {},
      onLeaseGranted: (incarnation) => events.push(`granted ${incarnation}`),
      onLeasePaused: () => events.push('paused'),
      onLeaseResumed: () => events.push('resumed'),
      onLeaseLost: () => events.push('lost'),
      onLeaseRevoked: () => events.push('revoked'),
      onNodeReplaced: ({ code, message }) => events.push(`${code} ${message}`),
    },
  )
}

t.test('a lease is granted, renewed and lost', async (t) => {
  const store = await storeOf(t)
  const events: string[] = []
  const clock = stopTime(t)
  const lease = leaseOf(store, events, LEASE_MS, clock)
  await lease.start()
  t.strictSame(events, ['granted 1'])
  t.equal(lease.incarnation, 1)

  const until1 = (await store.nodes())[0]!.leaseUntilMs
  // The store has the real time, in whole milliseconds.
  await until('time has passed', async () => (await store.nodes())[0]!.leaseLeftMs < LEASE_MS - 1)
  clock.runUntil(LEASE_MS / 3)
  await until('it is renewed', async () => (await store.nodes())[0]!.leaseUntilMs > until1)

  // The clock stands still, so no renewal finds it out.
  await store.evict('n1', 1)
  await until('the evicted node registers anew', () => events.length === 3)
  t.strictSame(events, ['granted 1', 'lost', 'granted 2'])
  t.equal(lease.incarnation, 2)

  t.ok(await lease.confirm(), 'it holds')
  await store.evict('n1', 2)
  t.strictSame(await Promise.all([lease.confirm(), lease.confirm()]), [false, false])
  t.strictSame(events.slice(3), ['lost', 'granted 3'], 'two that find it evicted register it once')

  await lease.stop()
  t.equal((await store.nodes())[0]!.status, 'left')
  t.equal(events.length, 5)
})

t.test('a large commit of another process does not end the lease', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const store = await storeOf(t, `sqlite:${path}`)
  const events: string[] = []
  const clock = stopTime(t)
  const lease = leaseOf(store, events, 1_000, clock)
  await lease.start()
  await until('it is looked after', () => store.holds!('n1', 1))
  // As one does that a slow disk takes long to write.
  const db = new DatabaseSync(path, { timeout: 10_000 })
  t.teardown(() => db.close())
  db.exec('BEGIN IMMEDIATE')
  // It takes three leases.
  while (clock.nowMs() <= 3_000) {
    clock.runUntil(clock.nowMs() + 100)
    // A read of the lease is answered before this one.
    await store.holds!('n1', 1)
  }
  t.strictSame(events, ['granted 1'])
  t.match(lease.trouble, /no response/, 'it is told all the same')
  db.exec('ROLLBACK')
  await until('it is renewed', () => lease.trouble === undefined)
  t.equal(lease.incarnation, 1)

  await store.evict('n1', 1)
  t.notOk(await store.holds!('n1', 1), 'nor does it keep what another has taken')
  await lease.stop()
})

t.test('a missing answer does not extend the lease', async (t) => {
  const store = await storeOf(t)
  let answer: (held: boolean) => void = () => {}
  const renew = (): Promise<boolean> =>
    new Promise((resolve) => {
      answer = resolve
    })
  // Nothing but a renewal tells: so it is with PostgreSQL.
  const slow = withMethods(store, { renew, holds: undefined })
  const told: string[] = []
  const lease = leaseOf(slow, told)
  await lease.start()
  await until('the store is seen to be late', () => lease.trouble !== undefined)
  t.match(lease.trouble, /no response for \d+ ms/)
  await until('the lease expires', () => told.includes('paused'))
  t.equal(lease.incarnation, 0)
  lease.giveUp('other nodes have the store')
  answer(true)
  await until('it registers anew', () => told.length >= 4)
  const anew = ['granted 1', 'paused', 'lost', 'granted 2']
  t.strictSame(told.slice(0, 4), anew, 'the late answer does not bring the old incarnation back')
  await lease.stop()
})
