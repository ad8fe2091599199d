/** PostgreSQL with automatic failover on the machines of a rig, as `config/deploy/postgres/` sets it up. */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import {
  chmodSync,
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { MARK } from '../../src/setup/facts.ts'
import type { Step } from '../../src/setup/steps.ts'
import type { Rig } from '../../test/addresses/rig.ts'
import { MAIN } from '../../test/helpers/aries.ts'
import { exitOf, signalTree } from '../../test/helpers/exit.ts'
import { leash } from '../../test/helpers/leash.ts'
import { until } from '../../test/helpers/until.ts'
import { Unit } from './unit.ts'

export const ROLES = ['primary', 'standby', 'monitor'] as const
export type StoreRole = (typeof ROLES)[number]

type Hosts = Pick<Rig, 'ids' | 'machines' | 'indexOf' | 'hostOf'>

interface Server {
  readonly host: string
  readonly state: string
}

const shipped = (file: string): string =>
  readFileSync(join(import.meta.dirname, '../../config/deploy/postgres', file), 'utf8')

export const SET_UP = shipped('set-up.sh')
const UNIT = shipped('aries-postgres.service').replaceAll('\\\n', ' ')
const ANNOUNCE_SQL = /^Environment="(ANNOUNCE_SQL=.*)"$/m.exec(UNIT)![1]!
const BEFORE_STOP = /^ExecStop=-\/bin\/sh -c '(.*)'$/m.exec(UNIT)![1]!.replaceAll('$$', '$')
export const FIRST = { monitor: 'f3', primary: 'f1', standby: 'f2' }
const COMMAND_TIMEOUT_MS = 600_000
const PATH = '/usr/bin:/bin'
export const PASSWORDS = { FAILOVER_PASSWORD: 'ofTheServers', STORE_PASSWORD: 'ofAries' }
const STATES = { primary: 'primary', standby: 'secondary' }
const SETTLED_MS = 180_000
const BOOT = `mount -t tmpfs -o mode=1777 run /run && mkdir -m 1777 /run/postgresql &&
  mount -t tmpfs shm /dev/shm &&
  exec setpriv --reuid postgres --regid postgres --clear-groups "$@"`
/** Each life of a machine has its own `/run` and shared memory. */
const AS_POSTGRES = ['unshare', '--mount', '--ipc', 'sh', '-c', BOOT, 'sh']
/** The user postgres may be unable to read this checkout. */
const WATCHER_RIGHTS = '+net_raw,+dac_read_search'
/** Enters the machine of the process `$0` when that process has made its namespaces. */
const BESIDE_MANAGER = `until [ "$(cat /proc/$0/comm)" = pg_autoctl ]; do sleep 0.05; done &&
  exec nsenter --target $0 --net --mount --ipc setpriv --reuid postgres --regid postgres --clear-groups \
    --securebits +no_setuid_fixup --inh-caps ${WATCHER_RIGHTS} --ambient-caps ${WATCHER_RIGHTS} "$@"`

export class ManagedStore {
  readonly url: string
  /** Of the data servers. */
  readonly hosts: readonly string[]
  /** Further machines are set up with these. */
  passwords = PASSWORDS
  readonly #rig: Hosts
  readonly #variables: Record<string, string>
  readonly #folder = mkdtempSync('/tmp/aries-failover-')
  readonly #managers = new Map<string, ChildProcess>()
  #watcher: Unit | undefined

  /** `variables`: for `set-up.sh` and all other programs. `url` does not heed them. */
  constructor(rig: Hosts, variables: Record<string, string> = {}) {
    this.#variables = variables
    this.#rig = rig
    this.hosts = [FIRST.primary, FIRST.standby].map((id) => rig.hostOf(id))
    this.url = `postgres://aries:${PASSWORDS.STORE_PASSWORD}@${this.hosts.join()}/aries?target_session_attrs=read-write&sslmode=require`
  }

  /** The machines that run. */
  get ids(): string[] {
    return [...this.#managers.keys()]
  }

  /** `script`: the text of `set-up.sh`. */
  async setUp(script = SET_UP): Promise<void> {
    for (const [role, id] of Object.entries(FIRST)) await this.create(id, role, script)
  }

  /** From now on, the watcher runs whenever the monitor does. Resolves when it judges both links. */
  async enableWatcher(): Promise<void> {
    this.#startWatcher()
    const judgesBoth = async () => (await this.askMonitor('TABLE aries.proven_links')).length === 2
    await until('the watcher has seen both links in good order', judgesBoth, SETTLED_MS)
  }

  /** Undefined: the watcher is not enabled. */
  get watcher(): Unit | undefined {
    return this.#watcher
  }

  /** Sets up one machine, and starts its server. */
  async create(id: string, role: string, script = SET_UP): Promise<void> {
    const home = join(this.#folder, id)
    mkdirSync(home, { recursive: true })
    execFileSync('chown', ['postgres:', this.#folder, home])
    const code = await exitOf(this.#run(id, ...this.#setUpCommand(id, role, script)))
    if (code !== 0) throw new Error(`set-up.sh ${role}: ${this.log(id)}`)
    this.boot(id)
    await until(`the ${role} runs`, async () => Array.isArray(await this.#servers()))
  }

  /** Runs the command of `setUp` once more on each running machine, with today's script. */
  async setUpAgain(): Promise<void> {
    for (const [role, id] of Object.entries(FIRST)) {
      await this.run(id, 'postgres', ...this.#setUpCommand(id, role, SET_UP))
    }
  }

  /** Runs a command as `user` on a running machine. Resolves with its output, and rejects if it fails. */
  async run(id: string, user: 'postgres' | 'nobody', ...command: string[]): Promise<string> {
    const enter = ['--target', `${this.#managers.get(id)!.pid}`, '--net', '--mount', '--ipc']
    const group = user === 'postgres' ? user : 'nogroup'
    const become = ['setpriv', '--reuid', user, '--regid', group, '--clear-groups']
    const env = user === 'postgres' ? this.#envOf(id) : { PATH }
    const args = [...enter, ...become, ...command]
    const options = { env, timeout: COMMAND_TIMEOUT_MS }
    return (await promisify(execFile)('nsenter', args, options)).stdout.trim()
  }

  /** Runs a step of `aries setup` as the user postgres, with the machine's own folder in place of those of a system. */
  async runStep(id: string, step: Step, input = ''): Promise<void> {
    if (!('script' in step)) throw new Error(`the step ${step.name} has no script`)
    const script = step.script
      .replaceAll('runuser -u postgres -- ', '')
      .replaceAll('/run/aries-postgres', '/run')
      .replaceAll(new RegExp(`/var/lib/postgresql|/var/log|${MARK}`, 'g'), join(this.#folder, id))
    const head = `systemctl() { :; }; journalctl() { :; }; exec <<'END'\n${input}\nEND\n`
    await this.run(id, 'postgres', 'sh', '-ec', head + script, 'sh', ...step.args)
  }

  /** Leaves a machine that has crashed with an empty disk. */
  wipe(id: string): void {
    execFileSync('find', [join(this.#folder, id), '-mindepth', '1', '-delete'])
  }

  /** The output of `set-up.sh` and `pg_autoctl` on a machine, or that of the `watcher`. */
  log(id: string): string {
    return readFileSync(this.#logOf(id), 'utf8')
  }

  /** As `aries-postgres.service` does. */
  boot(id: string): void {
    this.#managers.set(id, this.#run(id, 'pg_autoctl', 'run'))
    if (id === FIRST.monitor && this.#watcher) this.#startWatcher()
  }

  /** As `aries-postgres.service` does. */
  async shutDown(id: string): Promise<void> {
    if (id === FIRST.monitor) await this.#watcher?.stop()
    await this.run(id, 'postgres', 'env', ANNOUNCE_SQL, 'sh', '-c', `${BEFORE_STOP} || true`)
    const manager = this.#managers.get(id)!
    this.#managers.delete(id)
    manager.kill('SIGTERM')
    await exitOf(manager)
  }

  crash(id: string): void {
    if (id === FIRST.monitor) this.#watcher?.cutPower()
    const { pid } = this.#managers.get(id)!
    // The manager would otherwise replace its children.
    for (const signal of ['SIGSTOP', 'SIGKILL'] as const) signalTree(pid!, signal)
    this.#managers.delete(id)
  }

  /** Waits until the primary has a synchronous standby, and returns the machine of the role. */
  async machineOf(role: StoreRole): Promise<string> {
    let servers: Server[] = []
    const hostIn = (wanted: string) => servers.find(({ state }) => state === wanted)?.host
    const isWhole = async (): Promise<boolean> => {
      servers = await this.#servers()
      return Object.values(STATES).every(hostIn)
    }
    await until('the primary has its standby', isWhole, SETTLED_MS)
    if (role === 'monitor') return FIRST.monitor
    return this.#rig.ids.find((id) => this.#rig.hostOf(id) === hostIn(STATES[role]))!
  }

  stop(): void {
    for (const id of this.#managers.keys()) this.crash(id)
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 })
  }

  /** Runs a query on the monitor as its superuser, also while the monitor's link is bad. */
  async askMonitor<Row>(query: string): Promise<Row[]> {
    const asJson = `SELECT coalesce(json_agg(rows), '[]') FROM (${query}) AS rows`
    const psql = ['psql', '-XwqAt', '-c', asJson, 'pg_auto_failover']
    return JSON.parse(await this.run(FIRST.monitor, 'postgres', ...psql)) as Row[]
  }

  /** The servers that have reached the state which the monitor wants of them. */
  #servers(): Promise<Server[]> {
    return this.askMonitor(
      `SELECT nodehost AS host, goalstate AS state FROM pgautofailover.node
        WHERE reportedstate = goalstate AND health = 1 AND reportedpgisrunning`,
    )
  }

  /** As `aries-postgres-watcher.service` does. */
  #startWatcher(): void {
    const { pid } = this.#managers.get(FIRST.monitor)!
    this.#watcher = new Unit({
      file: 'postgres/aries-postgres-watcher.service',
      command: ['sh', '-c', BESIDE_MANAGER, `${pid}`, process.execPath, MAIN, 'watch-postgres'],
      cwd: '/',
      env: { ...this.#variables, PATH, HOME: join(this.#folder, FIRST.monitor) },
      logFile: this.#logOf('watcher'),
    })
    this.#watcher.start()
  }

  #logOf(id: string): string {
    return join(this.#folder, `${id}.log`)
  }

  #setUpCommand(id: string, role: string, script: string): string[] {
    const file = join(this.#folder, 'set-up.sh')
    writeFileSync(file, script)
    chmodSync(file, 0o755)
    writeFileSync(join(this.#folder, 'monitor.sql'), shipped('monitor.sql'))
    return [file, role, this.#rig.hostOf(id), this.#rig.hostOf(FIRST.monitor)]
  }

  #envOf(id: string): Record<string, string> {
    const home = join(this.#folder, id)
    return {
      ...this.passwords,
      ...this.#variables,
      PATH,
      USER: 'postgres',
      HOME: home,
      XDG_RUNTIME_DIR: '/run',
      PGDATA: join(home, 'aries'),
      PGCONNECT_TIMEOUT: '2',
    }
  }

  #run(id: string, ...command: string[]): ChildProcess {
    const home = join(this.#folder, id)
    const [program, ...args] = [
      ...this.#rig.machines.on(this.#rig.indexOf(id)),
      ...AS_POSTGRES,
      ...command,
    ]
    const env = this.#envOf(id)
    const log = openSync(this.#logOf(id), 'a')
    // When a stop takes long, pg_autoctl signals its whole process group.
    const child = spawn(program!, args, {
      cwd: home,
      env,
      stdio: ['ignore', log, log],
      detached: true,
    })
    closeSync(log)
    leash(child)
    return child
  }
}
