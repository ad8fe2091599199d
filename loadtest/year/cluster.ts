/**
 * The machines that `aries setup` makes, as network namespaces. Each has a front and a node. Machines 1 and 2 have a server
 * of PostgreSQL, and machine 3 has the monitor. Machine 4 only joins for a while.
 */
import { execFile, execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { ClusterMember } from '../../src/admin/api.ts'
import { lowerSession } from '../../src/releases/shared/low-priority.ts'
import type { Store } from '../../src/setup/cluster-facts.ts'
import { configStep } from '../../src/setup/steps.ts'
import { STORE_PORT, shippedStore } from '../../src/setup/store-steps.ts'
import { translateClients } from '../../test/addresses/network.ts'
import { nodeBeside } from '../../test/addresses/rig.ts'
import { askAdmin } from '../../test/helpers/admin.ts'
import { cleanEnv, MAIN, type Outcome, startAries } from '../../test/helpers/aries.ts'
import { leash } from '../../test/helpers/leash.ts'
import { Machines } from '../../test/helpers/machines.ts'
import { pair, tlsFile } from '../../test/helpers/tls.ts'
import { writeFiles } from '../../test/helpers/write-files.ts'
import { faultsOfRecords } from './background.ts'
import { ADDRESS, UPSTREAM } from './files.ts'
import { FIRST, ManagedStore, type StoreRole } from './managed-store.ts'
import { Project } from './project.ts'
import { Unit } from './unit.ts'

const FIRST_KEY = 'the key of the cluster that has a year of trouble'
const PATIENCE_MS = 180_000
/** Enough for a pause that a relapse and slow tests have doubled, and the longest probation. */
const RETURN_TIMEOUT_MS = 600_000
/** Running work has five minutes. */
const FINISH_TIMEOUT_MS = 330_000
const POLL_MS = 500
/** The longest command, `aries restart`, takes half of this. */
const COMMAND_TIMEOUT_MS = 600_000
/** A machine has the name of its front. */
const MACHINES = ['f1', 'f2', 'f3']
export const GUEST = 'f4'
const [MACHINE_CONFIG] = (configStep() as { args: readonly string[] }).args
const RECORDS = ['runs.log', 'ticks.log']

export class Cluster {
  readonly ids = MACHINES
  readonly machines: Machines
  readonly store: ManagedStore
  readonly project: Project
  readonly #folder: string
  readonly #units = new Map<string, Unit>()
  /** The numbers of the machines that have replaced others. */
  readonly #successors = new Map<string, number>()
  #key = FIRST_KEY

  /** Needs `inOwnNetwork`. `folder` gets the disks of the machines, and the logs. */
  static async create(folder: string, trial?: string): Promise<Cluster> {
    const machines = await Machines.start(MACHINES.length + 1)
    // A bridge takes the lowest hardware address of its ports, unless it has one of its own.
    execFileSync('ip', ['link', 'set', 'switch', 'address', '02:77:00:00:00:fe'])
    translateClients(ADDRESS)
    return new Cluster(machines, folder, trial)
  }

  private constructor(machines: Machines, folder: string, trial: string | undefined) {
    this.machines = machines
    this.#folder = folder
    const port = `${STORE_PORT}`
    this.store = new ManagedStore(this, { STORE_PORT: port, PGPORT: port, STORE_CLIENTS: 'all' })
    const hosts = MACHINES.map((machine) => this.hostOf(machine))
    this.project = new Project(join(folder, 'shop'), hosts, trial)
    for (const name of RECORDS) writeFileSync(join(folder, name), '')
  }

  indexOf(id: string): number {
    return this.#successors.get(id.replace('n', 'f')) ?? Number(id.slice(1)) - 1
  }

  hostOf(id: string): string {
    return this.machines.address(this.indexOf(id))
  }

  get shippedStore(): Store {
    const servers = [FIRST.primary, FIRST.standby].map((machine) => this.hostOf(machine))
    return shippedStore(servers, this.hostOf(FIRST.monitor))
  }

  /** Resolves when the first push has ended. */
  async start(): Promise<void> {
    await Promise.all([this.store.setUp(), ...MACHINES.map((machine) => this.setUp(machine))])
    await this.machineOf('standby')
    await Promise.all([this.store.enableWatcher(), this.succeed('push', '--trial', '0')])
    await this.awaitWhole()
  }

  /** Gives the machine an empty disk and the files of set-up, and starts its members. */
  async setUp(machine: string): Promise<void> {
    const root = join(this.#folder, machine)
    removeFolder(root)
    const { cert, key } = pair('shop')
    const config = `${MACHINE_CONFIG}store: ${JSON.stringify(this.shippedStore.url)}\n`
      .replaceAll('/var/lib/aries', join(root, 'var'))
      .replaceAll('/etc/aries', join(root, 'etc'))
    writeFiles(root, {
      'etc/aries.yaml': config,
      'etc/site.pem': cert,
      'etc/site.key': key,
      'etc/store.password': this.store.passwords.STORE_PASSWORD,
      'local-file': '',
    })
    mkdirSync(join(root, 'var'))
    writeFileSync(join(root, 'var/aries.key'), this.#key, { mode: 0o640 })
    for (const id of membersOn(machine)) {
      const args = id === machine ? ['front', '--id', id, '--supervise'] : ['node', '--id', id]
      const command = [...this.machines.on(this.indexOf(id)), process.execPath, MAIN, ...args]
      const logFile = join(this.#folder, `${id}.log`)
      const file = id === machine ? 'aries-front@.service' : 'aries-node@.service'
      const env = this.#envOf(machine)
      this.#units.set(id, new Unit({ file, command, cwd: join(root, 'var'), env, logFile }))
    }
    this.writeServers()
    this.writeClusterFiles()
    for (const id of membersOn(machine)) this.unitOf(id).start()
    await this.#await('/healthz')
  }

  /** Stops the members of the machine for good. */
  async retire(machine: string): Promise<void> {
    for (const id of membersOn(machine)) {
      await this.unitOf(id).stop()
      this.#units.delete(id)
    }
  }

  /** Gives the name of a dead machine to a bare one, and resolves with its address. */
  async exchange(machine: string): Promise<string> {
    await this.retire(machine)
    this.store.wipe(machine)
    this.#successors.set(machine, await this.machines.add())
    return this.hostOf(machine)
  }

  writeClusterFiles(): void {
    this.#put('cluster.yaml', this.project.clusterFile)
  }

  writeServers(): void {
    const { servers = [] } = this.shippedStore
    this.#put('store.servers', servers.map((host) => `${host}:${STORE_PORT}`).join())
  }

  writePasswords(...passwords: string[]): void {
    this.#put('store.password', passwords.join('\n'))
  }

  /** On the first machine. As in set-up, the command is repeated until the members have heard of each other. */
  async rotateKey(): Promise<void> {
    await poll('the key is not rotated', PATIENCE_MS, async () => {
      await this.#runOn('f1', process.execPath, MAIN, 'keys', 'rotate').catch((error: Error) => {
        this.note(error.message)
        throw error
      })
      return true
    })
    this.#key = readFileSync(join(this.#folder, 'f1/var/aries.key'), 'utf8').trim()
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
    await this.awaitReady()
    await this.machineOf('standby')
  }

  awaitReady(): Promise<void> {
    return this.#await('/readyz')
  }

  /** Resolves when no member is sick or on probation, with those that were. */
  async awaitReturn(): Promise<string[]> {
    const seen = new Set<string>()
    await poll('a sick member does not return to service', RETURN_TIMEOUT_MS, async () => {
      for (const asked of MACHINES.map(nodeBeside)) {
        const url = `http://${this.hostOf(asked)}:7301/api/cluster`
        const { body } = await askAdmin(url, { key: this.#key, isEncrypted: true })
        const sick = (body as { members: ClusterMember[] }).members.filter((one) => one.sickness)
        for (const { id } of sick) seen.add(id)
        if (sick.length > 0) return false
      }
      return true
    })
    return [...seen]
  }

  /** The machine that has the virtual IP. */
  async holder(): Promise<string> {
    let holders: string[] = []
    await poll('no single front holds the virtual IP', PATIENCE_MS, async () => {
      const listed = await this.#ipAtFronts('-brief', 'address')
      holders = MACHINES.filter((_, i) => listed[i]!.includes(` ${ADDRESS}/`))
      return holders.length === 1
    })
    return holders[0]!
  }

  /** The virtual IP stays where it is until its holder leaves, so this drains the other fronts for a while. */
  async moveAddressTo(machine: string): Promise<void> {
    const holder = await this.holder()
    const drained = [...MACHINES.filter((id) => id !== machine && id !== holder), holder]
    for (const id of drained) await this.succeed('drain', id)
    for (const id of drained) await this.succeed('undrain', id)
  }

  /** Resolves when no front finishes connections at an address that has left it. Such a front has rules of priority 75. */
  async awaitOldConnections(): Promise<void> {
    await poll('a front does not finish its old connections', FINISH_TIMEOUT_MS, async () =>
      (await this.#ipAtFronts('rule', 'list', 'priority', '75')).every((rules) => rules === ''),
    )
  }

  /** The due times that have run twice, and the clocks that have overlapped. */
  audit(): string[] {
    const [dueTimes, tokens] = RECORDS.map(
      (name) => readFileSync(join(this.#folder, name), 'utf8').match(/.+/g) ?? [],
    )
    return faultsOfRecords(dueTimes!, tokens!)
  }

  /** Runs `aries` in the project, as on the operator's computer. */
  async aries(args: readonly string[], input?: string): Promise<Outcome> {
    const env = {
      ARIES_CLUSTER_KEY: this.#key,
      SHOP_URL: `https://${ADDRESS}`,
      NODE_EXTRA_CA_CERTS: tlsFile('ca.pem'),
      XDG_CACHE_HOME: join(this.#folder, 'cache'),
    }
    const command = startAries(args, { cwd: this.project.folder, env, input, detached: true })
    leash(command.child)
    // That computer has cores of its own.
    lowerSession(command.child)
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
    const { code, stdout, stderr } = await this.aries(args)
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
    for (const name of ['shop', 'cache', ...MACHINES, GUEST]) removeFolder(join(this.#folder, name))
  }

  #envOf(machine: string): NodeJS.ProcessEnv {
    const root = join(this.#folder, machine)
    return cleanEnv({
      ARIES_CONFIG: join(root, 'etc/aries.yaml'),
      NODE_COMPILE_CACHE: join(root, 'cache'),
      STATE_DIRECTORY: join(root, 'var'),
      // The programs read these.
      LOCAL_FILE: this.localFileOf(machine),
      RECORDS: this.#folder,
      UPSTREAM,
    })
  }

  /** Replaces a file beside the configuration of each machine. */
  #put(name: string, text: string): void {
    for (const machine of [...MACHINES, GUEST].filter((id) => this.#units.has(id))) {
      const file = join(this.#folder, machine, 'etc', name)
      writeFileSync(`${file}.new`, text)
      renameSync(`${file}.new`, file)
    }
  }

  async #runOn(machine: string, ...command: string[]): Promise<string> {
    const [program, ...args] = [...this.machines.on(this.indexOf(machine)), ...command]
    const options = { env: this.#envOf(machine), cwd: '/', timeout: COMMAND_TIMEOUT_MS }
    return (await promisify(execFile)(program!, args, options)).stdout.trim()
  }

  #ipAtFronts(...args: string[]): Promise<string[]> {
    return Promise.all(MACHINES.map((machine) => this.#runOn(machine, 'ip', ...args)))
  }

  async #await(path: string): Promise<void> {
    for (const id of this.#units.keys()) {
      const url = `http://${this.hostOf(id)}:${id.startsWith('f') ? 7300 : 7301}${path}`
      const isOk = async () => (await fetch(url, { signal: AbortSignal.timeout(2_000) })).ok
      await poll(`${id} does not respond to ${path}`, PATIENCE_MS, isOk)
    }
  }
}

const membersOn = (machine: string): string[] => [machine, nodeBeside(machine)]

/** As `until`, but it asks less often, because that would take the cores from the clients for minutes. */
export async function poll(fault: string, timeoutMs: number, holds: () => Promise<boolean>) {
  const endMs = performance.now() + timeoutMs
  while (!(await holds().catch(() => false))) {
    if (performance.now() > endMs) throw new Error(`${fault} within ${timeoutMs / 1_000} s`)
    await sleep(POLL_MS)
  }
}

function removeFolder(folder: string): void {
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
}
