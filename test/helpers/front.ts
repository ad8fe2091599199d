/** `aries front` as a real process without nodes, which a test uses as operators and clients do. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import tap from 'tap'
import { tokenOf } from './admin.ts'
import { inheritedEnv, MAIN } from './aries.ts'
import { type Answer, ask, type Question } from './ask.ts'
import { leash } from './leash.ts'
import { freePort, freePorts } from './ports.ts'
import type { Teardown } from './teardown.ts'
import { until } from './until.ts'

const HOST = '127.0.0.1'
/** Whether each front runs below a keeper, as in the shipped units. */
const FLAGS = process.env['ARIES_TEST_SUPERVISE'] === '1' ? ['--supervise'] : []
const START_TIMEOUT_MS = 90_000
const STOP_TIMEOUT_MS = 30_000
/** Shards report once a second, and each scrape takes CPU. */
const SCRAPE_PAUSE_MS = 50

/** The content of `aries.yaml`. A listener at port 0 gets a free port, and keeps it through reloads. */
export interface Settings {
  /** Default: one for HTTP/1.1 and HTTP/2. */
  readonly listeners?: readonly object[]
  readonly front?: object
  readonly health?: object
  readonly [key: string]: unknown
}

export interface FrontOptions {
  readonly flags?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** A command that runs the command of the front, such as `prlimit --nofile=200`. */
  readonly through?: readonly string[]
  /** The `aries` command of another checkout. */
  readonly main?: string
  /** The map has a node, which never runs, so routes may name tasks and workers. */
  readonly hasAbsentNode?: boolean
}

export interface Address {
  readonly host: string
  readonly port: number
}

/** An entry of `GET /api/upstreams`. */
export interface UpstreamState {
  readonly url: string
  readonly state: 'in' | 'out' | 'draining'
  readonly why?: string
  readonly inFlight: number
  readonly requests: number
  readonly failed: number
  readonly outs: number
  readonly servers?: readonly { readonly address: string; readonly state: string }[]
  readonly nameFault?: string
}

interface Status {
  readonly pid: number
  readonly mapEpoch: number
  readonly notes: readonly string[]
}

/** The sum of the samples that have the name and the labels of `name{a="b"}`; undefined: there is none. */
export type Metrics = (series: string) => number | undefined

export class TestFront {
  /** Has the configuration, whose relative paths begin here. */
  readonly dir = mkdtempSync(join(tmpdir(), 'aries-test-'))
  readonly configFile = join(this.dir, 'aries.yaml')
  /** `host:port` of the admin API. */
  admin = ''
  /** Of the listeners that are not at Unix sockets. */
  listeners: readonly Address[] = []
  /** What it has written to its standard error. */
  log = ''
  #child: ChildProcess | undefined
  #closed: Promise<unknown> = Promise.resolve()
  #members: object = {}
  #epoch = 0
  /** Of the `key` of its settings. */
  #token: Record<string, string> = {}
  #isStopping = false
  readonly #ports = new Map<string, number>()

  /** Of the first listener. */
  get port(): number {
    return this.listeners[0]!.port
  }

  get url(): string {
    return `http://${this.listeners[0]!.host}:${this.port}`
  }

  get pid(): number {
    return this.#child!.pid!
  }

  /** Rejects with the log if the front ends. */
  async start(settings: Settings, options: FrontOptions = {}): Promise<void> {
    const [gossip, admin, ...others] = await freePorts(options.hasAbsentNode ? 5 : 2)
    const node = { id: 'n1', host: HOST, gossip: others[0], data: others[1], admin: others[2] }
    const fronts = [{ id: 'f1', host: HOST, gossip, admin }]
    this.#members = { fronts, nodes: options.hasAbsentNode ? [node] : [] }
    this.admin = `${HOST}:${admin}`
    this.listeners = await this.#write(settings)
    const [command, ...args] = [
      ...(options.through ?? []),
      process.execPath,
      options.main ?? MAIN,
      'front',
    ]
    const child = spawn(
      command,
      [...args, ...(options.flags ?? FLAGS), '--config', this.configFile],
      {
        cwd: this.dir,
        env: { ...inheritedEnv(), ARIES_LOG: undefined, NO_COLOR: '1', ...options.env },
        stdio: ['ignore', 'ignore', 'pipe'],
      },
    )
    leash(child)
    this.#child = child
    this.#closed = once(child, 'close')
    child.stderr.setEncoding('utf8').on('data', (text: string) => (this.log += text))
    // To ask a front that is still loading takes CPU from it.
    if (settings['log'] === undefined)
      await Promise.race([once(child.stderr, 'data'), this.#closed])
    const serves = async () => !(await this.status()).notes.includes('not serving')
    await until('the front serves', () => child.stderr.closed || serves(), START_TIMEOUT_MS)
    if (child.stderr.closed) throw new Error(`the front ended: ${this.log}`)
  }

  /** Resolves when the front uses these settings. Rejects with the line of its log if it refuses them. */
  async reload(settings: Settings): Promise<void> {
    const from = this.log.length
    // The front may refuse the file before this one twice: when it sees the change, and for the signal.
    const isOfThisFile = ([line]: RegExpExecArray): boolean =>
      Number(/aries\.yaml:(\d+):/.exec(line)?.[1] ?? this.#epoch) === this.#epoch
    const refusal = () =>
      Array.from(
        this.log
          .slice(from)
          .matchAll(/^.*the changed configuration (is refused|did not take effect).*\n/gm),
      ).find(isOfThisFile) ?? null
    const listeners = await this.#write(settings)
    this.signal('SIGHUP')
    // The epoch of the map changes last.
    const isDone = async () => refusal() !== null || (await this.status()).mapEpoch === this.#epoch
    await until('the front has read its configuration', isDone)
    if (refusal()) throw new Error(refusal()![0])
    this.listeners = listeners
  }

  /** As `reload`, at ports that it has not had. */
  renew(settings: Settings): Promise<void> {
    this.#ports.clear()
    return this.reload(settings)
  }

  async #write(settings: Settings): Promise<Address[]> {
    this.#token = tokenOf([settings['key']].flat()[0] as string | undefined)
    const addresses: Address[] = []
    const listeners: object[] = []
    const names: string[] = []
    for (const listener of settings.listeners ?? [{ http: `${HOST}:0`, http2: true }]) {
      const kind = 'http' in listener ? 'http' : 'tcp'
      const name = (listener as Record<string, string>)[kind]!
      const [, host, digits] = /^(?!unix:)(.+):(\d+)$/.exec(name) ?? []
      if (host === undefined) {
        listeners.push(listener)
        continue
      }
      const key = `${name} ${names.filter((each) => each === name).length}`
      names.push(name)
      const port = Number(digits) || (this.#ports.get(key) ?? (await freePort()))
      this.#ports.set(key, port)
      addresses.push({ host, port })
      listeners.push({ ...listener, [kind]: `${host}:${port}` })
    }
    const map = `cluster-${++this.#epoch}.yaml`
    const members = { cluster: 'test', epoch: this.#epoch, ...this.#members }
    writeFileSync(join(this.dir, map), JSON.stringify(members))
    // What is late because other tests slow the machine down is neither overloaded nor unhealthy.
    const front = { shards: 1, drainTimeoutMs: 500, shedLagMs: 600_000, ...settings.front }
    const health = { timeoutMs: 30_000, ...settings.health }
    const config = { store: 'sqlite:./aries.db', ...settings, map, listeners, front, health }
    // The line tells which file a message is about.
    writeFileSync(`${this.configFile}.new`, '\n'.repeat(this.#epoch - 1) + JSON.stringify(config))
    renameSync(`${this.configFile}.new`, this.configFile)
    return addresses
  }

  /** A request to the first listener. */
  readonly ask = (path: string, question?: Question): Promise<Answer> =>
    ask(this.url, path, question)

  /** `GET` on the admin API. */
  async get<T = unknown>(path: string): Promise<T> {
    const { status, text } = await ask(`http://${this.admin}`, path, { headers: this.#token })
    if (status !== 200) throw new Error(`GET ${path}: ${status} ${text}`)
    return JSON.parse(text) as T
  }

  /** `POST` on the admin API. */
  async post(path: string, body: unknown = {}): Promise<{ status: number; body: unknown }> {
    const question = {
      headers: { 'content-type': 'application/json', ...this.#token },
      body: JSON.stringify(body),
    }
    const { status, text } = await ask(`http://${this.admin}`, path, question)
    return { status, body: JSON.parse(text) }
  }

  async status(): Promise<Status> {
    return (await this.get<{ status: Status }>('/api/front')).status
  }

  upstreams(): Promise<UpstreamState[]> {
    return this.get('/api/upstreams')
  }

  /** The counts of the shards are up to a second old. */
  async metrics(): Promise<Metrics> {
    const lines = (await ask(`http://${this.admin}`, '/metrics')).text.split('\n')
    return (series) => {
      const [name] = series.split('{')
      const labels = series.match(/\w+="[^"]*"/g) ?? []
      const values = lines
        .filter((line) => line.startsWith(`${name}{`) && labels.every((is) => line.includes(is)))
        .map((line) => Number(line.slice(line.lastIndexOf(' '))))
      return values.length === 0 ? undefined : values.reduce((sum, value) => sum + value)
    }
  }

  /** Resolves with the first scrape in which each series has its value, or one that its function accepts. */
  async counts(
    wanted: Readonly<Record<string, number | undefined | ((value: number) => boolean)>>,
  ): Promise<Metrics> {
    let read: Metrics | undefined
    await until(`the metrics ${Object.keys(wanted).join(', ')}`, async () => {
      read = await this.metrics()
      for (const [series, is] of Object.entries(wanted)) {
        const value = read(series)
        if (typeof is === 'function' ? value !== undefined && is(value) : value === is) continue
        await sleep(SCRAPE_PAUSE_MS)
        throw new Error(`${series} is ${value}`)
      }
      return true
    })
    return read!
  }

  signal(name: NodeJS.Signals): void {
    this.#child!.kill(name)
  }

  /** Sends SIGTERM, and resolves as `ended`. */
  stop(): Promise<number | null> {
    // A second signal would end it at once.
    if (!this.#isStopping) this.#child?.kill('SIGTERM')
    this.#isStopping = true
    return this.ended()
  }

  /** Resolves with the exit code, when the front and those that replaced it have ended. */
  async ended(): Promise<number | null> {
    await this.#closed
    return this.#child?.exitCode ?? null
  }

  /** Throws if a shard has crashed: the front starts another, so a test may not notice. */
  async remove(): Promise<void> {
    const timer = setTimeout(() => this.#child?.kill('SIGKILL'), STOP_TIMEOUT_MS)
    await this.stop()
    clearTimeout(timer)
    rmSync(this.dir, { recursive: true, force: true })
    if (this.log.includes('shard ended')) throw new Error(`a shard crashed:\n${this.log}`)
  }
}

/** A front that ends with the test. Its start takes about a second of CPU, a reload a twentieth. */
export async function startFront(
  t: Teardown,
  settings: Settings,
  options?: FrontOptions,
): Promise<TestFront> {
  const front = new TestFront()
  t.teardown(() => front.remove())
  await front.start(settings, options)
  return front
}

let shared: TestFront | undefined

/**
 * The one front of this file, with these settings and at new ports, for tests that run one after the other. It keeps
 * what a reload keeps: counters, rate limits of routes with the same name, the retry budget, `front.shards`.
 */
export async function sharedFront(settings: Settings): Promise<TestFront> {
  if (shared === undefined) shared = await startFront(tap, settings)
  else await shared.renew(settings)
  return shared
}
