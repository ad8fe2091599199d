/** Fronts on machines of their own that share addresses, and one node. Clients and commands run at the switch. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readAdmin } from '../helpers/admin.ts'
import { aries, inheritedEnv, MAIN, type Outcome } from '../helpers/aries.ts'
import { type Heuristics, PATIENT, withHeuristics } from '../helpers/cluster.ts'
import { exitOf, signalTree } from '../helpers/exit.ts'
import { leash } from '../helpers/leash.ts'
import { canMakeMachines, Machines, SWITCH_ADDRESS } from '../helpers/machines.ts'
import { pairFiles } from '../helpers/tls.ts'
import { until } from '../helpers/until.ts'

export const KEY = 'the key of the fronts that share'
export const ADDRESS = '10.77.0.100'
export const ADDRESS6 = 'fd77::100'
export const PORTS = {
  http: 8080,
  https: 8443,
  tcp: 9000,
  sink: 9001,
  tls: 9002,
  upstream: 9100,
  fronts: 7600,
}

/** The reason to skip a test of virtual IPs, or false. Call it after `inOwnNetwork`. */
export function whyNoVirtualIps(): string | false {
  return !canMakeMachines() && 'needs network namespaces'
}

export interface RigInit {
  readonly fronts: number
  readonly virtualAddresses: readonly unknown[]
  /** Without one, the fronts answer `/front` only. */
  readonly hasNode?: boolean
  /** In place of that one, each machine has a node: `n2` is beside `f2`. */
  readonly hasNodes?: boolean
  /** False: the time limits are those of production. */
  readonly isPatient?: boolean
  /** By default no worker is rebalanced, and no sick member is taken out. */
  readonly heuristics?: Heuristics
  /** Settings besides those of the rig. `front` is merged. */
  readonly config?: { readonly front?: object; readonly [key: string]: unknown }
}

export interface AddressInfo {
  readonly address: string
  readonly holder: string | null
  readonly connections: number
  readonly isAble: boolean
  readonly whyNot: string | null
}

export interface FrontStatus {
  readonly pid: number
  readonly ready: boolean
  readonly notes: readonly string[]
  readonly addresses?: readonly AddressInfo[]
  readonly isDrained?: boolean
}

export interface Move {
  readonly address: string
  readonly to: string | null
  readonly moved: Readonly<Record<string, number>>
  readonly ended: Readonly<Record<string, number>>
  readonly pauseMs: number
  readonly finishedMs?: number
  readonly failure: string | null
}

export function nodeBeside(front: string): string {
  return front.replace('f', 'n')
}

function adminPortOf(id: string): number {
  return id.startsWith('n') ? 7301 : 7300
}

export class Rig {
  readonly folder = mkdtempSync(join(tmpdir(), 'aries-addresses-'))
  readonly machines: Machines
  readonly ids: readonly string[]
  readonly nodes: readonly string[]
  readonly #init: RigInit
  readonly #processes = new Map<string, ChildProcess>()
  #epoch = 0

  /** Needs `inOwnNetwork`. Starts no member. */
  static async create(init: RigInit): Promise<Rig> {
    const rig = new Rig(await Machines.start(init.fronts), init)
    execFileSync('ip', ['address', 'add', 'fd77::fe/64', 'dev', 'switch', 'nodad'])
    // A bridge takes the lowest hardware address of its ports, unless it has one of its own.
    execFileSync('ip', ['link', 'set', 'switch', 'address', '02:77:00:00:00:fe'])
    for (const [i, id] of rig.ids.entries()) {
      rig.run(id, 'ip', 'address', 'add', `fd77::${i + 1}/64`, 'dev', 'eth0', 'nodad')
    }
    rig.setAddresses(init.virtualAddresses)
    rig.configure()
    return rig
  }

  private constructor(machines: Machines, init: RigInit) {
    this.machines = machines
    this.#init = init
    this.ids = Array.from({ length: init.fronts }, (_, i) => `f${i + 1}`)
    this.nodes = init.hasNodes ? this.ids.map(nodeBeside) : init.hasNode ? ['n1'] : []
  }

  setAddresses(virtualAddresses: readonly unknown[]): void {
    const fronts = this.ids.map((id) => ({
      id,
      host: this.hostOf(id),
      gossip: 7100,
      admin: 7300,
      addressPort: PORTS.fronts,
    }))
    const nodes = this.nodes.map((id) => {
      return { id, host: this.hostOf(id), gossip: 7101, data: 7200, admin: adminPortOf(id) }
    })
    const map = { cluster: 'shared', epoch: ++this.#epoch, fronts, nodes, virtualAddresses }
    writeFileSync(join(this.folder, 'cluster.yaml'), JSON.stringify(map))
  }

  /** Writes the configuration, with `changes` to that of `create`. */
  configure(changes: RigInit['config'] = {}): void {
    const { hasNode, isPatient = true, heuristics = 'none' } = this.#init
    const config = { ...this.#init.config, ...changes }
    const times: Partial<typeof PATIENT> = isPatient ? PATIENT : {}
    const worker = (name: string): string => join(import.meta.dirname, `fixtures/${name}.ts`)
    const ofNode = {
      listeners: [PORTS.tcp, PORTS.sink, PORTS.tls].map((port) => {
        const tls = { certificates: [pairFiles('shop')], alpn: ['mirror'] }
        const listener = { tcp: `[::]:${port}`, worker: worker('mirror'), key: 'tcp' }
        return port === PORTS.tls ? { ...listener, tls } : listener
      }),
      routes: ['mirror', 'sleeper'].map((name) => ({
        path: `/${name}/:key`,
        worker: worker(name),
      })),
    }
    const settings = {
      ...times,
      key: KEY,
      store: `sqlite:${join(this.folder, 'aries.db')}`,
      host: { ...times.host, spare: false, sleepAfterMs: 500 },
      pool: { threads: 1 },
      ...withHeuristics(heuristics, config),
      front: { ...times.front, shards: 2, ...config.front },
      listeners: [
        { http: `[::]:${PORTS.http}` },
        { http: `[::]:${PORTS.https}`, tls: { certificates: [pairFiles('shop')] } },
        ...(hasNode ? ofNode.listeners : []),
      ],
      routes: [
        { path: '/front', respond: { status: 200, body: 'ok' } },
        ...(hasNode ? ofNode.routes : []),
        ...((config['routes'] ?? []) as object[]),
      ],
    }
    writeFileSync(join(this.folder, 'aries.yaml'), JSON.stringify(settings))
  }

  indexOf(id: string): number {
    return Number(id.slice(1)) - 1
  }

  #isAtSwitch(id: string): boolean {
    return id === 'n1' && !this.#init.hasNodes
  }

  hostOf(id: string): string {
    return this.#isAtSwitch(id) ? SWITCH_ADDRESS : this.machines.address(this.indexOf(id))
  }

  /** Runs a command on the machine of a front, and returns its output. */
  run(id: string, ...command: string[]): string {
    const [program, ...args] = [...this.machines.on(this.indexOf(id)), ...command]
    return execFileSync(program!, args, { encoding: 'utf8' })
  }

  /** Resolves when all are ready. */
  async startAll(): Promise<void> {
    await Promise.all([...this.nodes, ...this.ids].map((id) => this.start(id)))
  }

  /** `before`: what to put before the command. */
  async start(
    id: string,
    before: readonly string[] = [],
    flags: readonly string[] = [],
  ): Promise<void> {
    const role = this.nodes.includes(id) ? 'node' : 'front'
    const on = this.#isAtSwitch(id) ? [] : this.machines.on(this.indexOf(id))
    const [program, ...args] = [...on, ...before, process.execPath, MAIN, role, '--id', id]
    const log = openSync(join(this.folder, `${id}.log`), 'a')
    const env = { ...inheritedEnv(), ARIES_CONFIG: join(this.folder, 'aries.yaml') }
    const child = spawn(program!, [...args, ...flags], {
      cwd: this.folder,
      env,
      stdio: ['ignore', log, log],
    })
    closeSync(log)
    leash(child)
    this.#processes.set(id, child)
    const isReady = async () =>
      (await fetch(`http://${this.hostOf(id)}:${adminPortOf(id)}/readyz`)).ok
    await until(`${id} is ready`, async () => child.exitCode !== null || isReady(), 120_000)
    if (child.exitCode !== null) throw new Error(`${id} has ended:\n${this.log(id)}`)
  }

  /** Resolves with the exit code. `pid`: of the process that serves, if the first one was replaced. */
  async end(id: string, signal: 'SIGKILL' | 'SIGTERM', pid?: number): Promise<number | null> {
    const child = this.#processes.get(id)!
    this.#processes.delete(id)
    process.kill(pid ?? child.pid!, signal)
    return exitOf(child)
  }

  /** Sends the signal to a member with all its processes. */
  signalAll(id: string, signal: NodeJS.Signals): void {
    signalTree(this.pidOf(id), signal)
  }

  /** Of the first process. */
  pidOf(id: string): number {
    return this.#processes.get(id)!.pid!
  }

  /** Runs `aries`, which asks the member `at`. */
  aries(at: string, ...args: string[]): Promise<Outcome> {
    const { NODE_COMPILE_CACHE = '' } = process.env
    const env = { ARIES_CONFIG: join(this.folder, 'aries.yaml'), NODE_COMPILE_CACHE }
    return aries(args, { env: { ...env, ARIES_ADMIN: `${this.hostOf(at)}:${adminPortOf(at)}` } })
  }

  /** The same, and rejects if it fails. */
  async succeed(at: string, ...args: string[]): Promise<void> {
    const { code, stdout, stderr } = await this.aries(at, ...args)
    if (code !== 0) throw new Error(`aries ${args.join(' ')}: ${stdout}${stderr}`)
  }

  /** Drains the front and puts it back into use. */
  async handOver(id: string): Promise<readonly Move[]> {
    const { stdout, stderr } = await this.aries(id, 'drain', id, '--json')
    if (!stdout.includes('"addresses"')) throw new Error(`drain ${id}: ${stdout}${stderr}`)
    await this.aries(id, 'undrain', id)
    return (JSON.parse(stdout) as { addresses: Move[] }).addresses
  }

  async read(id: string, path: string): Promise<string> {
    const url = `http://${this.hostOf(id)}:${adminPortOf(id)}${path}`
    return (await readAdmin(url, { key: KEY, signal: AbortSignal.timeout(10_000) })).text
  }

  async status(id: string): Promise<FrontStatus> {
    return (JSON.parse(await this.read(id, '/api/front')) as { status: FrontStatus }).status
  }

  /** So that a client which does not read fills them soon. */
  shrinkBuffers(): void {
    const script = 'echo 4096 65536 262144 | tee /proc/sys/net/ipv4/tcp_[rw]mem; true'
    execFileSync('sh', ['-c', script])
    for (const id of this.ids) this.run(id, 'sh', '-c', script)
  }

  /** For thousands of connections to one server: the search for a port gets slow when half of them are taken. */
  widenPorts(): void {
    const script = 'echo 10000 65535 > /proc/sys/net/ipv4/ip_local_port_range'
    execFileSync('sh', ['-c', script])
    for (const id of this.ids) this.run(id, 'sh', '-c', script)
  }

  /** From now on, that share of the packets between clients and the address is lost. Needs nftables. */
  losePackets(address: string, percent: number): void {
    const ip = address.includes(':') ? 'ip6' : 'ip'
    // At the switch, so that the sender's kernel takes the packet for sent.
    const rules = Object.entries({ input: 'saddr', output: 'daddr' }).flatMap(([hook, side]) => [
      `add chain bridge loss ${hook} { type filter hook ${hook} priority 0; }`,
      `add rule bridge loss ${hook} ${ip} ${side} ${address} meta l4proto tcp numgen random mod 100 < ${percent} drop`,
    ])
    execFileSync('nft', [['add table bridge loss', ...rules].join('; ')])
  }

  keepPackets(): void {
    execFileSync('nft', ['delete table bridge loss'])
  }

  /** The fronts whose machines have the address. */
  machinesWith(address: string): string[] {
    return this.ids.filter((id) => this.run(id, 'ip', '-br', 'address').includes(` ${address}/`))
  }

  /** The tables, rules and routes that Aries has on the machine of a front. Needs nftables. */
  tracesAt(id: string): string[] {
    const script =
      'nft list tables; for v in 4 6; do ip -$v rule; ip -$v route show table all; done'
    return this.run(id, 'sh', '-c', script).match(/^.*(aries_|(lookup|table) 7500).*$/gm) ?? []
  }

  /** Resolves with the front that has the address, when exactly one machine has it. */
  async holder(address: string, isWanted: (id: string) => boolean = () => true): Promise<string> {
    let holders: string[] = []
    await until(`one front holds ${address}`, async () => {
      holders = this.machinesWith(address)
      if (holders.length !== 1 || !isWanted(holders[0]!)) return false
      const { addresses } = await this.status(holders[0]!)
      return addresses?.find((each) => each.address === address)?.holder === holders[0]
    })
    return holders[0]!
  }

  log(id: string): string {
    return readFileSync(join(this.folder, `${id}.log`), 'utf8')
  }

  /** The end of every log. */
  logs(lines = 25): string {
    const tail = (id: string): string => this.log(id).split('\n').slice(-lines).join('\n')
    return [...this.#processes.keys()].map((id) => `--- ${id}\n${tail(id)}`).join('\n')
  }

  async stop(): Promise<void> {
    const running = [...this.#processes].filter(
      ([, child]) => (child.exitCode ?? child.signalCode) === null,
    )
    await Promise.all(running.map(([id]) => this.end(id, 'SIGKILL')))
    await this.machines.stop()
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}
