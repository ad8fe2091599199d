/**
 * The machines of the production guide, as network namespaces. Machines 1 and 2 have a front, a node and a server of
 * PostgreSQL. Machine 3 has a node and the monitor, and machine 4 only joins for a while.
 */
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterMember } from '../../src/admin/api.ts'
import { translateClients } from '../../test/addresses/network.ts'
import { nodeBeside } from '../../test/addresses/rig.ts'
import { askAdmin } from '../../test/helpers/admin.ts'
import { cleanEnv, MAIN, type Outcome, startAries } from '../../test/helpers/aries.ts'
import { Machines } from '../../test/helpers/machines.ts'
import { pair, tlsFile } from '../../test/helpers/tls.ts'
import { until } from '../../test/helpers/until.ts'
import { writeFiles } from '../../test/helpers/write-files.ts'
import { ManagedStore, PASSWORDS, type StoreRole } from './managed-store.ts'
import { ADDRESSES, ofGuide, Project } from './project.ts'
import { Unit } from './unit.ts'

const KEY = 'the key of the cluster that has a year of trouble'
const PATIENCE_MS = 180_000
/** Enough for a pause that a relapse and slow tests have doubled, and the longest probation. */
const RETURN_TIMEOUT_MS = 600_000
/** A front tries a failback that it has put off at least every five minutes, and running work has as long. */
const FAILBACK_TIMEOUT_MS = 330_000
const POLL_MS = 500
/** The longest command, `aries restart`, takes a quarter of this. */
const COMMAND_TIMEOUT_MS = 600_000
/** A machine has the name of the front that it has, or would have. */
const MACHINES = ['f1', 'f2', 'f3']
export const GUEST = 'f4'
export const WITH_FRONT = ['f1', 'f2']

export class Cluster {
  readonly ids = MACHINES
  readonly machines: Machines
  readonly store: ManagedStore
  readonly project: Project
  readonly #folder: string
  readonly #units = new Map<string, Unit>()

  /** Needs `inOwnNetwork`. `folder` gets the disks of the machines, and the logs. */
  static async create(folder: string): Promise<Cluster> {
    const machines = await Machines.start(MACHINES.length + 1)
    // A bridge takes the lowest hardware address of its ports, unless it has one of its own.
    execFileSync('ip', ['link', 'set', 'switch', 'address', '02:77:00:00:00:fe'])
    for (const address of ADDRESSES) translateClients(address)
    return new Cluster(machines, folder)
  }

  private constructor(machines: Machines, folder: string) {
    this.machines = machines
    this.#folder = folder
    this.store = new ManagedStore(this)
    const url = this.store.url.replace(`:${PASSWORDS.STORE_PASSWORD}`, '')
    this.project = new Project(join(folder, 'shop'), url)
  }

  indexOf(id: string): number {
    return Number(id.slice(1)) - 1
  }

  hostOf(id: string): string {
    return this.machines.address(this.indexOf(id))
  }

  /** Follows the guide until its first push has ended. */
  async start(): Promise<void> {
    await this.store.setUp()
    await this.store.enableWatcher()
    for (const machine of MACHINES) this.setUp(machine)
    await this.#await('/healthz')
    await this.succeed('push')
    await this.awaitWhole()
  }

  /** Gives the machine an empty disk and the files of the guide, and starts its members. */
  setUp(machine: string): void {
    const root = join(this.#folder, machine)
    removeFolder(root)
    mkdirSync(join(root, 'var'), { recursive: true })
    const { cert, key } = pair('shop')
    writeFiles(join(root, 'etc'), {
      'aries.yaml': ofGuide('machine/aries.yaml').replace('/var/lib/aries', join(root, 'var')),
      'cluster.yaml': readFileSync(join(this.project.folder, 'config/cluster.yaml')),
      'site.pem': cert,
      'site.key': key,
    })
    writeFileSync(this.localFileOf(machine), '')
    const env = cleanEnv({
      ARIES_CONFIG: join(root, 'etc/aries.yaml'),
      ARIES_CLUSTER_KEY: KEY,
      PGPASSWORD: PASSWORDS.STORE_PASSWORD,
      NODE_COMPILE_CACHE: join(root, 'cache'),
      STATE_DIRECTORY: join(root, 'var'),
      LOCAL_FILE: this.localFileOf(machine),
    })
    for (const id of membersOn(machine)) {
      const args = id === machine ? ['front', '--id', id, '--supervise'] : ['node', '--id', id]
      const command = [...this.machines.on(this.indexOf(id)), process.execPath, MAIN, ...args]
      const logFile = join(this.#folder, `${id}.log`)
      const file = id === machine ? 'aries-front@.service' : 'aries-node@.service'
      const unit = new Unit({ file, command, cwd: join(root, 'var'), env, logFile })
      this.#units.set(id, unit)
      unit.start()
    }
  }

  /** The programs read this file. */
  localFileOf(machine: string): string {
    return join(this.#folder, machine, 'local-file')
  }

  unitOf(member: string): Unit {
    return this.#units.get(member)!
  }

  /** Stops the units in the order that they ask for. */
  async shutDown(machine: string): Promise<void> {
    await Promise.all(membersOn(machine).map((id) => this.unitOf(id).stop()))
    await this.store.shutDown(machine)
    this.machines.cut(this.indexOf(machine))
  }

  cutPower(machine: string): void {
    this.machines.cut(this.indexOf(machine))
    for (const id of membersOn(machine)) this.unitOf(id).cutPower()
    this.store.crash(machine)
  }

  boot(machine: string): void {
    this.machines.mend(this.indexOf(machine))
    this.store.boot(machine)
    for (const id of membersOn(machine)) this.unitOf(id).start()
  }

  /** Kills all nodes with their processes. Resolves when they are back. */
  async crashNodes(): Promise<void> {
    const units = MACHINES.map((machine) => this.unitOf(nodeBeside(machine)))
    for (const unit of units) unit.cutPower()
    for (const unit of units) unit.start()
    await this.awaitWhole()
  }

  machineOf(role: StoreRole): Promise<string> {
    return this.store.machineOf(role)
  }

  /** Resolves when all members are ready, and PostgreSQL has its standby. */
  async awaitWhole(): Promise<void> {
    await this.#await('/readyz')
    await this.machineOf('standby')
  }

  /** Resolves when no member is sick or on probation, with those that were. */
  async awaitReturn(): Promise<string[]> {
    const seen = new Set<string>()
    await poll('a sick member does not return to service', RETURN_TIMEOUT_MS, async () => {
      for (const asked of MACHINES.map(nodeBeside)) {
        const url = `http://${this.hostOf(asked)}:7301/api/cluster`
        const { body } = await askAdmin(url, { key: KEY, isEncrypted: true })
        const sick = (body as { members: ClusterMember[] }).members.filter((one) => one.sickness)
        for (const { id } of sick) seen.add(id)
        if (sick.length > 0) return false
      }
      return true
    })
    return [...seen]
  }

  /** Resolves when each front has a virtual IP. */
  async awaitFailback(): Promise<void> {
    const hasAddress = (listed: string) => ADDRESSES.some((one) => listed.includes(` ${one}/`))
    await poll('a front does not get a virtual IP back', FAILBACK_TIMEOUT_MS, async () =>
      (await this.#ipAtFronts('-brief', 'address')).every(hasAddress),
    )
  }

  /** Resolves when no front finishes connections at an address that has left it. Such a front has rules of priority 75. */
  async awaitOldConnections(): Promise<void> {
    await poll('a front does not finish its old connections', FAILBACK_TIMEOUT_MS, async () =>
      (await this.#ipAtFronts('rule', 'list', 'priority', '75')).every((rules) => rules === ''),
    )
  }

  #ipAtFronts(...args: string[]): Promise<string[]> {
    return Promise.all(WITH_FRONT.map((id) => this.store.run(id, 'nobody', 'ip', ...args)))
  }

  /** Runs `aries` in the project, as on the operator's computer. */
  async aries(...args: string[]): Promise<Outcome> {
    const env = {
      ARIES_CLUSTER_KEY: KEY,
      SHOP_URL: `https://${ADDRESSES[0]}`,
      NODE_EXTRA_CA_CERTS: tlsFile('ca.pem'),
    }
    const command = startAries(args, { cwd: this.project.folder, env })
    const deadline = AbortSignal.timeout(COMMAND_TIMEOUT_MS)
    deadline.onabort = () => command.kill('SIGKILL')
    const outcome = await command.ended
    const output = args.includes('--json') ? '' : outcome.stdout
    this.note(`aries ${args.join(' ')} exits with ${outcome.code}\n${outcome.stderr}${output}`)
    if (deadline.aborted)
      throw new Error(`aries ${args.join(' ')} has not ended after ${COMMAND_TIMEOUT_MS} ms`)
    return outcome
  }

  /** The same, and rejects if the command fails. Resolves with its output. */
  async succeed(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.aries(...args)
    if (code !== 0) throw new Error(`aries ${args.join(' ')}: ${stdout}${stderr}`)
    return stdout
  }

  /** Adds a line to the log of the benchmark, which is beside the logs of the members. */
  note(text: string): void {
    appendFileSync(join(this.#folder, 'year.log'), `${new Date().toISOString()} ${text}\n`)
  }

  /** Leaves only the logs. */
  async stop(): Promise<void> {
    for (const unit of this.#units.values()) unit.cutPower()
    for (const id of [...this.store.ids, ...(this.store.watcher ? ['watcher'] : [])])
      writeFileSync(join(this.#folder, `postgres-${id}.log`), this.store.log(id))
    this.store.stop()
    await this.machines.stop()
    for (const name of ['shop', ...MACHINES, GUEST]) removeFolder(join(this.#folder, name))
  }

  async #await(path: string): Promise<void> {
    for (const [id, unit] of this.#units) {
      if (id === nodeBeside(GUEST) && unit.pid === undefined) continue
      const url = `http://${this.hostOf(id)}:${id.startsWith('f') ? 7300 : 7301}${path}`
      const isOk = async () => (await fetch(url, { signal: AbortSignal.timeout(2_000) })).ok
      await until(`${id} responds to ${path}`, isOk, PATIENCE_MS)
    }
  }
}

function membersOn(machine: string): string[] {
  return WITH_FRONT.includes(machine) ? [machine, nodeBeside(machine)] : [nodeBeside(machine)]
}

/** As `until`, but it asks less often, because that would take the cores from the clients for minutes. */
async function poll(fault: string, timeoutMs: number, holds: () => Promise<boolean>) {
  const endMs = performance.now() + timeoutMs
  while (!(await holds().catch(() => false))) {
    if (performance.now() > endMs) throw new Error(`${fault} within ${timeoutMs / 1_000} s`)
    await sleep(POLL_MS)
  }
}

function removeFolder(folder: string): void {
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
}
