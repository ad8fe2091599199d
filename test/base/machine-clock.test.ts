import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { machineMs } from '../../src/base/machine-clock.ts'
import { realWorld } from '../../src/base/world.ts'
import { ReadLease } from '../../src/host/worker/turns/read-lease.ts'
import { Lease } from '../../src/node/ownership/lease.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import { log } from '../helpers/log.ts'
import { needsLinux } from '../helpers/platform.ts'

const NEEDS_STOPPING_TIMERS = needsLinux('timers that stop during a suspension')
const LEASE_MS = 60_000

/** As after so long: clocks that go on while a machine is suspended have gone on, the others have not. */
function suspended(ms: number): void {
  const [uptime, wallMs] = [os.uptime, Date.now]
  os.uptime = () => uptime() + ms / 1e3
  Date.now = () => wallMs() + ms
  syncBuiltinESMExports()
}

t.test(
  'a lease ends while the process is suspended, though no timer has run',
  NEEDS_STOPPING_TIMERS,
  async (t) => {
    const store = await openStore({ log }, `sqlite:${join(t.testdir(), 'aries.db')}`)
    t.teardown(() => store.close())
    const nothing = (): void => undefined
    const lease = new Lease(
      { store, log, world: realWorld },
      { node: 'n1', leaseMs: LEASE_MS },
      {
        onLeaseGranted: nothing,
        onLeaseExtended: nothing,
        onLeasePaused: nothing,
        onLeaseResumed: nothing,
        onLeaseLost: nothing,
        onLeaseRevoked: nothing,
        onNodeReplaced: nothing,
      },
    )
    await lease.start()
    const readLease = new ReadLease()
    readLease.renew(machineMs() + LEASE_MS / 2)
    t.equal(lease.incarnation, 1)
    t.ok(readLease.fresh)

    const beforeMs = machineMs()
    // The machine tells its uptime in steps of 10 ms.
    suspended(LEASE_MS + 20)
    t.ok(machineMs() - beforeMs >= LEASE_MS)
    t.equal(lease.incarnation, 0)
    t.notOk(readLease.fresh)
    t.ok(await lease.confirm(), 'unless the store says that nobody took its place')
    t.equal(lease.incarnation, 1)
    await lease.stop()
  },
)

t.test('a wall clock that is put right is no time that has passed', async (t) => {
  const [wallMs, beforeMs] = [Date.now, machineMs()]
  for (const ms of [-3_600_000, 3_600_000]) {
    Date.now = () => wallMs() + ms
    const passedMs = machineMs() - beforeMs
    t.ok(passedMs > -20 && passedMs < 10_000, `${passedMs} ms`)
  }
  Date.now = wallMs
})
