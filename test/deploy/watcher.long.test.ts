/** `aries watch-postgres` and `monitor.sql` with the real pg_auto_failover, on an installation of 0.8.0 that is brought up to date. */
import { spawnSync } from 'node:child_process'
import t from 'tap'
import { DirectWrites } from '../../loadtest/year/direct-writes.ts'
import { FIRST, ManagedStore } from '../../loadtest/year/managed-store.ts'
import { isInstalled } from '../addresses/programs.ts'
import { Rig } from '../addresses/rig.ts'
import {
  cutPath,
  dropLargePackets,
  dropPings,
  flapLink,
  losePackets,
} from '../helpers/bad-links.ts'
import { canMakeMachines, inOwnNetwork } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const { stdout: scriptOf080 } = spawnSync(
  'git',
  ['show', '37b60efe:config/deploy/postgres/set-up.sh'],
  {
    cwd: import.meta.dirname,
    encoding: 'utf8',
  },
)
const skip =
  (!(process.getuid?.() === 0 && canMakeMachines()) && 'needs root and network namespaces') ||
  (!['pg_autoctl', 'nft', 'ping'].every(isInstalled) &&
    'needs the programs of .ci/install-programs') ||
  (!scriptOf080 && 'needs the history of the repository')

t.test('the watcher and the monitor', { skip, timeout: 900_000 }, async (t) => {
  const rig = await Rig.create({ fronts: 3, virtualAddresses: [] })
  const store = new ManagedStore(rig)
  const writes = new DirectWrites(store.hosts)
  t.teardown(async () => {
    await writes.stop()
    store.stop()
    await rig.stop()
  })
  await store.setUp(scriptOf080)
  await store.machineOf('standby')
  await writes.start()

  const psql = (id: string, ...statements: string[]) =>
    store.run(
      id,
      'postgres',
      'psql',
      '-XwqAt',
      ...statements.flatMap((each) => ['-c', each]),
      id === FIRST.monitor ? 'pg_auto_failover' : 'postgres',
    )
  const onMonitor = (...statements: string[]) => psql(FIRST.monitor, ...statements)
  const stateOf = (id: string) =>
    onMonitor(
      `SELECT reportedstate || '/' || goalstate FROM pgautofailover.node WHERE nodehost = '${rig.hostOf(id)}'`,
    )
  const reaches = (id: string, state: string) =>
    until(`${id} is ${state}`, async () => (await stateOf(id)) === `${state}/${state}`)
  const lastChange = () =>
    onMonitor(
      "SELECT max(eventid) FROM pgautofailover.event WHERE description LIKE 'Setting goal%'",
    )
  const isWaitedFor = async (primary: string) =>
    (await psql(primary, 'SHOW synchronous_standby_names')) !== ''
  const lastWords = (id: string) =>
    store
      .log('watcher')
      .split('\n')
      .findLast((line) => line.includes(`link to`) && line.includes(`(${rig.hostOf(id)})`)) ?? ''
  const finds = (id: string, words: string) =>
    until(`the watcher says that the link to ${id} ${words}`, () => lastWords(id).includes(words))
  /** A patient monitor leaves all to the watcher, and causes no failover of its own on a busy machine. */
  const setMonitorPatience = (value: string) =>
    onMonitor(
      `ALTER SYSTEM SET pgautofailover.node_considered_unhealthy_timeout = ${value}`,
      'SELECT pg_reload_conf()',
    )
  const endHolds = () => onMonitor('UPDATE aries.holds SET latest = now(), ends = now()')
  async function pair(): Promise<[string, string]> {
    const roles = [await store.machineOf('primary'), await store.machineOf('standby')] as const
    for (const id of roles) await finds(id, 'is good')
    await writes.goOn()
    return [...roles]
  }

  await setMonitorPatience("'10min'")
  await t.test('0.8.0 is brought up to date while it serves', async (t) => {
    const before = await lastChange()
    await store.setUpAgain()
    await store.enableWatcher()
    await writes.goOn()
    t.equal(await lastChange(), before, 'no server changes its role')
    t.notMatch(store.log('watcher'), /"warn"/)
    t.not(
      await psql(FIRST.primary, 'SHOW max_slot_wal_keep_size'),
      '-1',
      'an absent standby cannot fill the disk',
    )
  })

  await t.test('a planned stop is announced', async (t) => {
    const [primary, standby] = await pair()
    await store.shutDown(standby)
    t.notOk(await isWaitedFor(primary), 'the standby has left the synchronous set')
    store.boot(standby)
    t.equal(await store.machineOf('standby'), standby, 'and returns by itself')
    await store.shutDown(primary)
    await reaches(standby, 'wait_primary')
    store.boot(primary)
    t.equal(await store.machineOf('standby'), primary, 'the primary has handed over')
  })

  await t.test('a flapping primary hands over, and stays out until the watcher dies', async (t) => {
    const [primary, standby] = await pair()
    const repair = await flapLink(rig.indexOf(primary), 2_000)
    await reaches(standby, 'wait_primary')
    const endOfHold = () => onMonitor('SELECT max(ends) FROM aries.holds')
    await reaches(primary, 'catchingup')
    const [change, end] = [await lastChange(), await endOfHold()]
    await writes.goOn(200)
    t.equal(await lastChange(), change, 'the server does not return while its link is up')
    t.not(await endOfHold(), end, 'its hold is prolonged')
    store.watcher!.cutPower()
    await repair()
    t.equal(await store.machineOf('standby'), primary, 'it returns without the watcher')
    store.watcher!.start()
  })

  await t.test('a standby that loses large packets is out for a limited time', async (t) => {
    const [primary, standby] = await pair()
    const repair = await dropLargePackets(rig.indexOf(standby))
    await reaches(primary, 'wait_primary')
    await writes.goOn()
    t.equal(
      await onMonitor("SELECT max(latest) - now() BETWEEN '25 min' AND '30 min' FROM aries.holds"),
      't',
    )
    await onMonitor('UPDATE aries.holds SET latest = now()')
    const holds = 'SELECT count(*) FROM aries.servers() WHERE is_held'
    await until(
      'the hold ends although the link is bad',
      async () => (await onMonitor(holds)) === '0',
    )
    await repair()
  })

  await t.test('nothing happens', async (t) => {
    const [primary, standby] = await pair()
    const before = await lastChange()
    let repair = await cutPath(rig.indexOf(standby), rig.hostOf(FIRST.monitor))
    await finds(standby, 'is bad')
    await writes.goOn(50)
    await repair()
    t.equal(await lastChange(), before, "if the standby's bad link harms no write")

    await pair()
    repair = await dropPings(rig.indexOf(primary))
    await finds(primary, 'a firewall drops pings')
    await repair()
    t.equal(await lastChange(), before, 'if pings are blocked')

    await pair()
    rig.machines.cut(rig.indexOf(FIRST.monitor))
    for (const id of [primary, standby]) await finds(id, 'is bad')
    await writes.goOn(50)
    rig.machines.mend(rig.indexOf(FIRST.monitor))
    await pair()
    t.equal(await lastChange(), before, 'if both links look bad')

    const setReadOnly = (value: string) =>
      psql(
        primary,
        `ALTER SYSTEM SET default_transaction_read_only = ${value}`,
        'SELECT pg_reload_conf()',
      )
    await setReadOnly('on')
    const since = await psql(primary, 'SELECT now()')
    const hasAsked = `SELECT count(*) FROM pg_stat_activity WHERE usename = 'aries_watcher' AND query_start > '${since}'::timestamptz + '1 s'`
    await until(
      'the watcher has seen the setting',
      async () => (await psql(primary, hasAsked)) !== '0',
    )
    repair = await dropLargePackets(rig.indexOf(primary))
    await finds(primary, 'is bad')
    await repair()
    await finds(primary, 'is good')
    t.equal(await lastChange(), before, 'if an operator has made the primary read-only')
    await setReadOnly('off')
  })

  await t.test('a monitor that loses packets changes no role', async (t) => {
    const [primary, standby] = await pair()
    const before = await lastChange()
    const repair = await losePackets(rig.indexOf(FIRST.monitor), 20)
    for (const id of [primary, standby]) await finds(id, 'is bad')
    await setMonitorPatience('DEFAULT')
    await writes.goOn(400)
    await setMonitorPatience("'10min'")
    await repair()
    t.equal(await lastChange(), before)
  })

  await t.test('a standby whose replay waits for a lock is not promoted', async (t) => {
    const [primary, standby] = await pair()
    await psql(primary, 'CREATE TABLE locked AS SELECT 1')
    await until(
      'the standby has the table',
      async () => (await psql(standby, 'TABLE locked')) === '1',
    )
    const reader = psql(standby, 'SELECT pg_sleep(100) FROM locked').catch(String)
    const has = (query: string) => until(query, async () => (await psql(standby, query)) !== '')
    await has("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
    await psql(primary, 'DROP TABLE locked')
    await has('SELECT 1 FROM pg_locks WHERE NOT granted')
    const before = await lastChange()
    const repair = await dropLargePackets(rig.indexOf(primary))
    await finds(primary, 'is bad')
    await repair()
    await finds(primary, 'is good')
    t.equal(await lastChange(), before)
    await psql(
      standby,
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
    )
    await reader
  })

  await t.test('a report that crosses a handover leaves one primary', async (t) => {
    const [primary, standby] = await pair()
    const since = await lastChange()
    const awaitReports = `DO $$ BEGIN WHILE (SELECT count(*) FROM pg_locks WHERE NOT granted) < 3 LOOP PERFORM pg_sleep(0.05); END LOOP; END $$`
    // The two reports and a health check read the old roles, and wait for these locks.
    await onMonitor(
      `BEGIN; SET LOCAL statement_timeout = '30s'; SELECT FROM pgautofailover.node FOR UPDATE; ${awaitReports}; SELECT pgautofailover.perform_failover(); COMMIT`,
    )
    await until(
      'the standby is the primary',
      async () => (await store.machineOf('primary')) === standby,
    )
    const goals = `SELECT goalstate FROM pgautofailover.event WHERE eventid > ${since} AND nodehost = '${rig.hostOf(primary)}'`
    t.notMatch(await onMonitor(goals), 'wait_primary')
  })

  await t.test('writes go on if the standby dies while it returns', async (t) => {
    const [primary, standby] = await pair()
    await onMonitor(
      "SELECT aries.take_out(id, '10 min', '10 min') FROM aries.servers() WHERE role = 'standby'",
    )
    await reaches(primary, 'wait_primary')
    await reaches(standby, 'catchingup')
    const receiver = () =>
      psql(standby, "SELECT pid FROM pg_stat_wal_receiver WHERE status = 'streaming'")
    await until('the standby streams', async () => (await receiver()) !== '')
    await store.run(standby, 'postgres', 'kill', '-STOP', await receiver())
    await writes.goOn()
    await endHolds()
    await until('the primary waits for the standby', () => isWaitedFor(primary))
    t.equal(await stateOf(primary), 'wait_primary/primary')
    store.crash(standby)
    await setMonitorPatience('DEFAULT')
    await reaches(primary, 'wait_primary')
    await writes.goOn()
    await setMonitorPatience("'10min'")
    store.boot(standby)
  })

  await t.test("an operator's maintenance stays", async (t) => {
    const [primary, standby] = await pair()
    await store.run(standby, 'postgres', 'pg_autoctl', 'enable', 'maintenance')
    const before = await lastChange()
    const repair = await losePackets(rig.indexOf(primary), 20)
    await finds(primary, 'is bad')
    await repair()
    await store.shutDown(standby)
    store.boot(standby)
    await finds(primary, 'is good')
    t.equal(await lastChange(), before)
    await store.run(standby, 'postgres', 'pg_autoctl', 'disable', 'maintenance')
  })

  await t.test('a standby that lacks writes is never promoted', async (t) => {
    const [primary, standby] = await pair()
    const repairLink = await dropLargePackets(rig.indexOf(standby))
    await reaches(primary, 'wait_primary')
    // The primary goes on alone, and cannot learn that it should wait for the standby again.
    const repairPath = await cutPath(rig.indexOf(primary), rig.hostOf(FIRST.monitor))
    await setMonitorPatience('DEFAULT')
    await repairLink()
    await endHolds()
    await until('the monitor has tried a failover', async () => {
      return (
        store.log(standby).includes('may lack acknowledged writes') ||
        (await stateOf(standby)).includes('primary')
      )
    })
    t.equal(await psql(standby, 'SELECT pg_is_in_recovery()'), 't')
    await writes.goOn()
    await repairPath()
    t.equal(await store.machineOf('primary'), primary)
  })

  await writes.stop()
  t.same(await writes.lost(), [], `all ${writes.count} acknowledged writes are there`)
})
