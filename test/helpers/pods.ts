/**
 * What Kubernetes does with the manifests of `config/deploy/kubernetes`, as far as members notice:
 * pods with an address of their own, a headless service in DNS, and the hooks before a stop. Pods
 * are machines of a network of the test (`inOwnNetwork`).
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Deployment, StatefulSet } from 'kubernetes-types/apps/v1.js'
import type { Container } from 'kubernetes-types/core/v1.js'
import { parseAllDocuments, stringify } from 'yaml'
import { withHeuristics } from './cluster.ts'
import { serveDns, type Zone } from './dns-server.ts'
import { exitOf } from './exit.ts'
import { leash } from './leash.ts'
import { type Machines, mayMakeMachines, SWITCH_ADDRESS } from './machines.ts'
import { until } from './until.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const BIN = join(ROOT, 'src/cli/bin.js')
const MANIFESTS = join(ROOT, 'config/deploy/kubernetes')
const ADMIN_PORT = 7300
const HTTP_PORT = 8080
/** A mount of its own, because the name server is that of the pod. */
const WITH_RESOLVER = 'mount --bind "$1" /etc/resolv.conf && shift && exec "$@"'

/** Ten pods on a machine that runs other tests too: fewer processes, and more patience. Rebalancing fills new pods. */
const SMALL = `
host: { spare: false }
pool: { threads: 1 }
front: { ownerTimeoutMs: 60s }
move: { fenceTimeoutMs: 10s, turnBudgetMs: 10s }
${stringify(withHeuristics('rebalancing'))}`
const READY_TIMEOUT_MS = 180_000

interface Pod {
  readonly address: string
  readonly container: Container
  readonly env: NodeJS.ProcessEnv
  /** What runs a command in the pod. */
  readonly on: readonly string[]
  readonly process: ChildProcess
}

interface PodsInit {
  /** For the configuration, the logs and the store of the test. */
  readonly folder: string
  /** Store of the members. */
  readonly store: string
  readonly secrets: Readonly<Record<string, string>>
}

/** Whether this user may start pods. `inOwnNetwork` is needed too. */
export function mayMakePods(): boolean {
  const file = '/etc/resolv.conf'
  const { status } = spawnSync('unshare', ['--mount', 'mount', '--bind', file, file])
  return process.getuid?.() === 0 && status === 0 && mayMakeMachines()
}

export class Pods {
  /** The names in DNS. */
  readonly #zone: Zone
  readonly #ends: (() => unknown)[]
  readonly #machines: Machines
  readonly #init: PodsInit
  readonly #pods = new Map<string, Pod>()
  readonly #containers = new Map<string, Container>()

  private constructor(
    deps: { machines: Machines; zone: Zone; ends: (() => unknown)[] },
    init: PodsInit,
  ) {
    this.#machines = deps.machines
    this.#zone = deps.zone
    this.#ends = deps.ends
    this.#init = init
    for (const file of ['nodes.yaml', 'fronts.yaml']) {
      for (const document of parseAllDocuments(readFileSync(join(MANIFESTS, file), 'utf8'))) {
        const { kind, spec } = document.toJS() as StatefulSet | Deployment
        const container = spec?.template?.spec?.containers[0]
        if (kind === 'StatefulSet' || kind === 'Deployment') {
          this.#containers.set(container!.name, container!)
        }
      }
    }
  }

  static async start(machines: Machines, init: PodsInit): Promise<Pods> {
    const { folder, store } = init
    mkdirSync(join(folder, 'kubernetes'))
    // In an image, it is in the folder of the packages.
    const aries = `#!/bin/sh\nexec ${process.execPath} ${BIN} "$@"\n`
    mkdirSync(join(folder, 'bin'))
    writeFileSync(join(folder, 'bin/aries'), aries, { mode: 0o755 })
    writeFileSync(join(folder, 'resolv.conf'), `nameserver ${SWITCH_ADDRESS}\n`)
    const config = readFileSync(join(MANIFESTS, 'aries.yaml'), 'utf8')
      .replace(/^store: .*$/m, `store: ${store}`)
      .replace(/^accessLog: .*$/m, '')
      .replace('../workers/', join(ROOT, 'workers/'))
      .replace('/data/jobs', join(folder, 'jobs'))
    writeFileSync(join(folder, 'kubernetes/aries.yaml'), config + SMALL)
    const map = readFileSync(join(MANIFESTS, 'cluster.yaml'))
    writeFileSync(join(folder, 'kubernetes/cluster.yaml'), map)
    const zone: Zone = new Map()
    const ends: (() => unknown)[] = []
    const t = { teardown: (end: () => unknown) => void ends.push(end) }
    await serveDns(t, zone, { host: SWITCH_ADDRESS, port: 53 })
    return new Pods({ machines, zone, ends }, init)
  }

  addressOf(name: string): string {
    return this.#pods.get(name)!.address
  }

  /** Of the listener of a front. */
  urlOf(name: string): string {
    return `http://${this.addressOf(name)}:${HTTP_PORT}`
  }

  adminUrlOf(name: string): string {
    return `http://${this.addressOf(name)}:${ADMIN_PORT}`
  }

  /** Starts a pod at an address that none had before. Its name in DNS stays as it is. */
  async start(container: 'node' | 'front', name: string): Promise<void> {
    const { folder, secrets } = this.#init
    const machine = await this.#machines.add()
    const address = this.#machines.address(machine)
    const spec = this.#containers.get(container)!
    const fields: Record<string, string> = { 'metadata.name': name, 'status.podIP': address }
    const values = spec.env!.map(({ name: key, value, valueFrom }) => {
      return [key, value ?? fields[valueFrom!.fieldRef!.fieldPath]!] as const
    })
    const env = {
      PATH: `${join(folder, 'bin')}:${process.env['PATH']}`,
      ...secrets,
      ...Object.fromEntries(values),
      ARIES_CONFIG: join(folder, 'kubernetes/aries.yaml'),
    }
    const resolver = ['unshare', '--mount', 'sh', '-c', WITH_RESOLVER, 'sh']
    const on = [...this.#machines.on(machine), ...resolver, join(folder, 'resolv.conf')]
    const args = spec.args!.map((arg) => arg.replace('$(POD_NAME)', name))
    const [command, ...rest] = [...on, process.execPath, BIN, ...args]
    const log = openSync(join(folder, `${name}.log`), 'a')
    const child = spawn(command!, rest, { cwd: folder, env, stdio: ['ignore', log, log] })
    closeSync(log)
    leash(child)
    this.#pods.set(name, { address, container: spec, env, on, process: child })
  }

  /** Updates the names of the nodes, as the headless service has them. */
  publish(): void {
    const nodes = [...this.#pods].filter(([, { container }]) => container.name === 'node')
    for (const [name, { address }] of nodes) this.#zone.set(`${name}.aries-nodes`, [address])
    this.#zone.set(
      'aries-nodes',
      nodes.map(([, { address }]) => address),
    )
  }

  /** Resolves when the readiness probe succeeds. */
  async ready(name: string): Promise<void> {
    const { container, process: child } = this.#pods.get(name)!
    const { path } = container.readinessProbe!.httpGet!
    const isReady = async (): Promise<boolean> =>
      child.exitCode !== null || (await fetch(`${this.adminUrlOf(name)}${path}`)).ok
    await until(`${name} is ready`, isReady, READY_TIMEOUT_MS)
    if (child.exitCode !== null) throw new Error(`${name} ended with ${child.exitCode}`)
  }

  /** Runs the hook before the stop, then SIGTERM; resolves with the exit code. */
  async stop(name: string): Promise<number | null> {
    const { container, env, on, process: child } = this.#pods.get(name)!
    const [command, ...args] = [...on, ...container.lifecycle!.preStop!.exec!.command!]
    await promisify(execFile)(command!, args, { env })
    const exit = exitOf(child)
    child.kill('SIGTERM')
    const code = await exit
    this.#pods.delete(name)
    return code
  }

  /** Ends it as if its machine had lost power. */
  async kill(name: string): Promise<void> {
    const { process: child } = this.#pods.get(name)!
    const exit = exitOf(child)
    child.kill('SIGKILL')
    await exit
    this.#pods.delete(name)
  }

  /** The end of every log. */
  logs(lines = 20): string {
    return [...this.#pods.keys()]
      .map((name) => {
        const log = readFileSync(join(this.#init.folder, `${name}.log`), 'utf8')
        return `--- ${name}\n${log.split('\n').slice(-lines).join('\n')}`
      })
      .join('\n')
  }

  async close(): Promise<void> {
    const ends = [...this.#pods.keys()].map((name) => this.kill(name))
    await Promise.all(ends)
    await Promise.all(this.#ends.map((end) => end()))
  }
}
