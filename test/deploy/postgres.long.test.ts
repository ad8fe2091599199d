/** `config/deploy/postgres/set-up.sh` with the real pg_auto_failover. `reboot.ts` tries the units. */
import { spawnSync } from 'node:child_process'
import t, { type Test } from 'tap'
import { FIRST, ManagedStore, PASSWORDS, SET_UP } from '../../loadtest/year/managed-store.ts'
import { isInstalled } from '../addresses/programs.ts'
import { Rig } from '../addresses/rig.ts'
import { canMakeMachines, inOwnNetwork } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip =
  (!(process.getuid?.() === 0 && canMakeMachines()) && 'needs root and network namespaces') ||
  (!isInstalled('pg_autoctl') && 'needs pg_auto_failover, which .ci/install-programs installs')
const timeout = 400_000
const { stdout: scriptOf060 } = spawnSync(
  'git',
  ['show', '7bd04193:config/deploy/postgres/set-up.sh'],
  { cwd: import.meta.dirname, encoding: 'utf8' },
)

const { stdout: version } = spawnSync('pg_autoctl', ['version'], { encoding: 'utf8' })
/** The health check of later versions must log in to the empty database. */
const CLOSED_TO_HEALTH_CHECK = /extension version 2\.0/.test(version)
  ? ['aries', 'postgres']
  : ['aries']

/** Each role, with a database that it would be let into. */
const LOGINS = {
  servers: [
    'user=postgres dbname=postgres',
    'user=postgres replication=true',
    'user=pgautofailover_replicator dbname=postgres',
    'user=aries dbname=aries',
    'user=aries_watcher dbname=postgres',
    ...CLOSED_TO_HEALTH_CHECK.map((name) => `user=pgautofailover_monitor dbname=${name}`),
  ],
  monitor: ['postgres', 'autoctl', 'autoctl_node'].map(
    (user) => `user=${user} dbname=pg_auto_failover`,
  ),
}
const RETRY_INTERVAL = 'SHOW wal_retrieve_retry_interval'
const REFUSED =
  /authentication failed|no pg_hba\.conf entry|pg_hba\.conf rejects|role "aries_watcher" does not exist/
/** The source of pg_auto_failover contains this password. */
const PUBLISHED = 'password=pgautofailover_monitor'

async function start(t: Test, setUp: (store: ManagedStore) => Promise<void>) {
  const rig = await Rig.create({ fronts: 3, virtualAddresses: [] })
  const store = new ManagedStore(rig)
  t.teardown(() => {
    store.stop()
    return rig.stop()
  })
  await setUp(store)
  const monitor = rig.ids.at(-1)!
  const psql = (id: string, user: 'postgres' | 'nobody', target: string, statement: string) =>
    store.run(id, user, 'psql', '-XwqAt', '-c', statement, target)

  /** On a busy machine, the shipped times would cause failovers of their own. They apply only while a test waits for one. */
  async function setPatient(isPatient: boolean): Promise<void> {
    const statements = ['health_check_timeout', 'node_considered_unhealthy_timeout'].map(
      (name) => `ALTER SYSTEM SET pgautofailover.${name} = ${isPatient ? 30_000 : 'DEFAULT'}`,
    )
    for (const statement of [...statements, 'SELECT pg_reload_conf()']) {
      await psql(monitor, 'postgres', 'postgres', statement)
    }
  }

  /** A server that is just starting has not refused, so this waits for a clear answer. */
  async function getsIn(id: string, target: string): Promise<boolean> {
    let isIn = false
    await until(`${target} is let in or refused on ${id}`, async () => {
      isIn = await psql(id, 'nobody', `${target} ${PUBLISHED}`, 'SHOW port').then(
        () => true,
        (error: Error) => (REFUSED.test(error.message) ? false : Promise.reject(error)),
      )
      return true
    })
    return isIn
  }

  /** The logins that succeed for an ordinary account: on each machine itself, and from the monitor's machine. */
  async function openLogins(): Promise<string[]> {
    const open: string[] = []
    for (const id of rig.ids) {
      const ways = ['/run/postgresql', '127.0.0.1', '::1'].map((host) => [id, host] as const)
      for (const [from, host] of [...ways, [monitor, rig.hostOf(id)] as const]) {
        for (const login of id === monitor ? LOGINS.monitor : LOGINS.servers) {
          if (await getsIn(from, `host=${host} ${login}`)) open.push(`${id} ${host} ${login}`)
        }
      }
    }
    return open
  }

  /** Runs a statement as Aries would, until a primary has taken it. */
  async function asAries(statement: string): Promise<string> {
    let output = ''
    await until(statement, async () => {
      output = await psql(monitor, 'nobody', store.url, statement)
      return true
    })
    return output
  }

  /** Resolves with the machine that was the primary, when the other one has its data and takes writes. */
  async function crashPrimary(t: Test): Promise<string> {
    await asAries('CREATE TABLE IF NOT EXISTS kept AS SELECT 7 AS value')
    const primary = await store.machineOf('primary')
    store.crash(primary)
    await setPatient(false)
    t.equal(await asAries('UPDATE kept SET value = 7 RETURNING value'), '7', 'a failover works')
    await setPatient(true)
    return primary
  }

  await setPatient(true)
  await store.machineOf('standby')
  return { rig, store, monitor, psql, openLogins, asAries, crashPrimary }
}

/** An operator begins with the wrong machine, and the script is interrupted just before its end. */
async function setUpWithMishaps(t: Test, store: ManagedStore): Promise<void> {
  const interrupted = SET_UP.replace('rm "$unfinished"', 'echo interrupted; exit 1')
  await t.rejects(store.create(FIRST.monitor, 'monitor', interrupted), /interrupted\n$/)
  await store.create(FIRST.monitor, 'monitor')
  await t.rejects(store.create(FIRST.standby, 'standby'), /set up the primary first/)
  await t.rejects(store.create(FIRST.primary, 'primary', interrupted), /interrupted\n$/)
  await store.create(FIRST.primary, 'primary')
  await t.rejects(store.create(FIRST.standby, 'primary'), /has a primary already/)
  await store.create(FIRST.standby, 'standby')
}

t.test('a new installation', { skip, timeout }, async (t) => {
  const { rig, store, monitor, psql, openLogins, asAries, crashPrimary } = await start(t, (store) =>
    setUpWithMishaps(t, store),
  )
  t.same(await openLogins(), [], 'nobody gets in without a password')
  for (const id of rig.ids) {
    t.equal(
      await psql(id, 'postgres', 'dbname=postgres', 'SELECT user'),
      'postgres',
      'except postgres by its socket',
    )
    const passwords = Object.values(PASSWORDS).join('|')
    t.notMatch(store.log(id), new RegExp(passwords), 'no password is printed')
    const search = `cd && grep -rlsE '${passwords}' . || true`
    t.equal(await store.run(id, 'postgres', 'sh', '-c', search), './.pgpass', 'or kept elsewhere')
  }
  // pg_autoctl takes a slow local connection for the loss of the standby.
  const setting = ['config', 'get', 'timeout.network_partition_timeout']
  t.equal(
    await store.run(FIRST.primary, 'postgres', 'pg_autoctl', ...setting),
    '20',
    'a short stall does not stop the primary while the monitor is away',
  )

  const lost = await crashPrimary(t)
  t.equal(await asAries(RETRY_INTERVAL), '200ms', 'a promotion does not sleep for long')
  const name = await psql(
    monitor,
    'postgres',
    'pg_auto_failover',
    `SELECT nodename FROM pgautofailover.node WHERE nodehost = '${rig.hostOf(lost)}'`,
  )
  await store.run(monitor, 'postgres', 'pg_autoctl', 'drop', 'node', '--name', name, '--force')
  const slots = 'SELECT count(*) FROM pg_replication_slots'
  await until(
    'no slot keeps the log for the dropped server',
    async () => (await asAries(slots)) === '0',
  )
  store.wipe(lost)
  await store.create(lost, 'standby')
  await store.machineOf('standby')
  t.same(await openLogins(), [], 'nobody gets in after a failover and a rebuilt standby')
})

t.test(
  'running the script again closes an installation of 0.6.0',
  { skip: skip || (!scriptOf060 && 'needs the history of the repository'), timeout },
  async (t) => {
    const { rig, store, monitor, psql, openLogins, asAries, crashPrimary } = await start(
      t,
      (store) => store.setUp(scriptOf060),
    )
    // The roles of the machines are no longer those of the command lines.
    store.boot(await crashPrimary(t))
    const primary = await store.machineOf('primary')
    const before = (await openLogins()).join('\n')
    t.match(before, `${monitor} 127.0.0.1 user=postgres`, 'it was open to local accounts')
    t.match(
      before,
      `${rig.hostOf(primary)} user=pgautofailover_monitor`,
      "and to the monitor's machine",
    )
    const session = psql(primary, 'nobody', 'user=postgres', 'SELECT pg_sleep(300)').catch(String)
    const sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    await until(
      'a stranger has a session',
      async () => (await psql(primary, 'postgres', 'postgres', sleepers)) === '1',
    )

    await store.setUpAgain()
    t.match(await session, /terminating connection/, 'the session of the stranger ends')
    t.same(await openLogins(), [], 'nobody gets in')

    await store.setUpAgain()
    store.boot(await crashPrimary(t))
    await store.machineOf('standby')
    t.equal(await asAries(RETRY_INTERVAL), '200ms', 'a promotion does not sleep for long')
    t.same(await openLogins(), [], 'nobody gets in after a third run and a failover')
  },
)
