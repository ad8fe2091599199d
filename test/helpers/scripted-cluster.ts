/** A real cluster whose workers and tasks run functions of the test: see `scripted.ts`. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TaskContext, WorkerSocket } from 'aries'
import { transformSync } from 'esbuild'
import type { Test } from 'tap'
import { WebSocket } from 'ws'
import type { MoveReport, ProcessInfo, WorkerInfo } from './admin.ts'
import { type ClusterOptions, TestCluster, withDefaults } from './cluster.ts'
import { Scripted } from './scripted.ts'
import { until } from './until.ts'

const IMPORTS = `import { Scripted, failure, forever, isOpen, note, runScript, task, wait } from './scripted.mjs'`

/** Scripts may wait for long at their gates. */
const DEFAULTS = {
  front: { responseTimeoutMs: 240_000, shedLagMs: 600_000 },
  host: { requestTimeoutMs: 120_000 },
  pool: { taskTimeoutMs: 120_000 },
  calls: { timeoutMs: 120_000 },
}

interface Options extends ClusterOptions {
  /** By name: a class that extends `Scripted` and uses no variable of the test, or the text of a module. */
  readonly workers?: Record<string, typeof Scripted | string>
  /** Names of scripted tasks. */
  readonly tasks?: readonly string[]
  /** Writes further files into the folder of the modules, before the cluster starts. */
  readonly before?: (folder: string) => void
}

/** `arg` is passed as JSON. */
type Script<Self, Arg, Event = Request> = (self: Self, arg: Arg, event: Event) => unknown

export interface Answer {
  readonly status: number
  readonly headers: Headers
  readonly body: string
  /** Of an error of Aries. */
  readonly code: string | undefined
}

/** Resolves with the first result that is neither an error nor undefined. */
export async function eventually<T>(what: string, get: () => Promise<T | undefined>): Promise<T> {
  let result: T | undefined
  await until(what, async () => {
    result = await get()
    return result !== undefined
  })
  return result!
}

export class ScriptedCluster {
  readonly folder = mkdtempSync(join(tmpdir(), 'aries-scripts-'))
  cluster!: TestCluster
  readonly #scripts = new Map<string, number>()
  #keys = 0

  /** With one node, unless the options say otherwise. It ends with the test. */
  static async start(t: Test, options: Options): Promise<ScriptedCluster> {
    const app = new ScriptedCluster()
    const { workers = {}, tasks = [], routes: others = [], config: given = {} } = options
    writeFileSync(join(app.folder, 'notes'), '')
    // As JavaScript, because each process and thread would load what strips types.
    const source = readFileSync(new URL('./scripted.ts', import.meta.url), 'utf8')
    writeFileSync(join(app.folder, 'scripted.mjs'), transformSync(source, { loader: 'ts' }).code)
    const routes = [
      ...Object.entries(workers).map(([name, code]) => {
        return { path: `/${name}/:key`, worker: app.write(name, code) }
      }),
      ...tasks.map((name) => ({
        path: `/${name}/*`,
        task: app.write(name, 'export default task'),
      })),
      ...others,
    ]
    options.before?.(app.folder)
    const config = withDefaults(DEFAULTS, { ...given, routes })
    app.cluster = await TestCluster.start({ nodes: 1, ...options, config })
    t.teardown(async () => {
      if (!t.passing()) console.error(app.cluster.logs())
      await app.cluster.stop()
      rmSync(app.folder, { recursive: true })
    })
    return app
  }

  /** Writes a module, and returns its path. */
  write(name: string, code: typeof Scripted | string): string {
    const path = join(this.folder, `${name}.mjs`)
    const exported = `export default ${code === Scripted ? 'Scripted' : String(code)}`
    writeFileSync(path, `${IMPORTS}\n${typeof code === 'string' ? code : exported}`)
    return path
  }

  /** Writes a script, and returns what a request or message names it by. */
  script(script: (...args: never[]) => unknown, arg: unknown): string {
    const text = `return (self, event) => (${String(script)})(self, ${JSON.stringify(arg)}, event)`
    if (!this.#scripts.has(text)) {
      writeFileSync(join(this.folder, `${this.#scripts.size}.js`), text)
      this.#scripts.set(text, this.#scripts.size)
    }
    return `script=${this.#scripts.get(text)}`
  }

  /** Without a key: one that no test has used. */
  worker(name: string, key = `k${++this.#keys}x`): RemoteWorker {
    return new RemoteWorker(this, name, key)
  }

  task(name: string): Remote<TaskContext> {
    return new Remote(this, `${name}/x`)
  }

  /** The notes that begin with this text. */
  notes(start: string): string[] {
    const lines = readFileSync(join(this.folder, 'notes'), 'utf8').split('\n')
    return lines.filter((line) => line.startsWith(start))
  }

  noted(start: string, count = 1): Promise<void> {
    return until(`${count} notes "${start}"`, () => this.notes(start).length >= count)
  }

  open(gate: string): void {
    writeFileSync(join(this.folder, `${gate}.open`), '')
  }

  logged(words: RegExp): Promise<void> {
    return until(`the log has ${words}`, () => words.test(this.cluster.logs(10_000)))
  }

  /** The process of a node that has this role and listens. */
  process(role: 'host' | 'pool', node = 'n1'): Promise<ProcessInfo> {
    return eventually(`${node} has a ${role}`, async () => {
      const { processes } = (await this.cluster.get('/api/status')).find(({ id }) => id === node)!
      return processes.find((one) => one.role === role && one.port !== 0 && !one['worker'])
    })
  }

  /** Kills the host process of a node, and waits for the next one. */
  async crash(node = 'n1'): Promise<void> {
    const { pid } = await this.process('host', node)
    process.kill(pid, 'SIGKILL')
    await until('another host runs', async () => (await this.process('host', node)).pid !== pid)
  }

  /** Waits until the first node reports this value for a metric with the label. */
  measures(name: string, label: string, value: number): Promise<void> {
    const line = new RegExp(`^${name}\\{.*${label}.*\\} ${value}$`, 'm')
    return until(`${line}`, async () => {
      return line.test(await (await fetch(`${this.cluster.adminUrl('n1')}/metrics`)).text())
    })
  }
}

/** A task or a worker, as a client of the front sees it. */
export class Remote<Self> {
  readonly app: ScriptedCluster
  readonly path: string

  constructor(app: ScriptedCluster, path: string) {
    this.app = app
    this.path = path
  }

  url<Arg>(script: Script<Self, Arg>, arg?: Arg): string {
    return `${this.app.cluster.url}/${this.path}?${this.app.script(script, arg)}`
  }

  /** By POST, unless `init` says otherwise, so that the front does not repeat it. */
  async ask<Arg>(script: Script<Self, Arg>, init: RequestInit & { arg?: Arg } = {}) {
    const response = await fetch(this.url(script, init.arg), { method: 'POST', ...init })
    const { status, headers } = response
    const body = await response.text()
    const code = status >= 400 ? /"code":"(\w+)"/.exec(body)?.[1] : undefined
    return { status, headers, body, code } satisfies Answer
  }

  /** Resolves with the result of the script, as JSON has it. */
  async run<Arg>(script: Script<Self, Arg>, arg?: Arg): Promise<unknown> {
    const { status, body } = await this.ask(script, { arg: arg as Arg })
    if (status !== 200) throw new Error(`${this.path}: ${status} ${body}`)
    return JSON.parse(body)
  }
}

export class RemoteWorker extends Remote<Scripted> {
  readonly key: string

  constructor(app: ScriptedCluster, name: string, key: string) {
    super(app, `${name}/${encodeURIComponent(key)}`)
    this.key = key
  }

  add(): Promise<unknown> {
    return this.run((self) => self.add())
  }

  /** What a turn sees. */
  state(): Promise<unknown> {
    return this.run((self) => Object.fromEntries(self.state.entries()))
  }

  /** The texts of the entries in the store. The worker does not wake for it. */
  async stored(): Promise<Record<string, string>> {
    const state = await this.app.cluster.get(`/api/workers/${this.path}/state`)
    const { entries } = state as { entries: { name: string; text: string }[] }
    return Object.fromEntries(entries.map(({ name, text }) => [name, text]))
  }

  stores(name: string, value: unknown): Promise<void> {
    const text = JSON.stringify(value)
    return until(
      `${this.path} has ${name}: ${text}`,
      async () => (await this.stored())[name] === text,
    )
  }

  /** A node hears of a new worker a moment after its first response. */
  info(): Promise<WorkerInfo> {
    const path = `/api/workers/${this.path}`
    return eventually(`${path} is known`, () => this.app.cluster.get(path) as Promise<WorkerInfo>)
  }

  /** Waits until the admin API shows this value. */
  shows(field: string, value: unknown): Promise<void> {
    return until(`${this.path} shows ${field}: ${value}`, async () => {
      const shown = (await this.info())[field]
      return value instanceof RegExp ? value.test(String(shown)) : shown === value
    })
  }

  async command(name: string, body?: object): Promise<unknown> {
    const answer = await this.app.cluster.post(`/api/workers/${this.path}/${name}`, body)
    if (answer.status !== 200) throw new Error(JSON.stringify(answer.body))
    return answer.body
  }

  /** By default to the other one of two nodes. */
  async move(to?: string): Promise<MoveReport> {
    const body = { to: to ?? ((await this.info()).node === 'n1' ? 'n2' : 'n1') }
    return (await this.command('move', body)) as MoveReport
  }

  async connect(protocols: string[] = []): Promise<Guest> {
    const url = `${this.app.cluster.url.replace('http', 'ws')}/${this.path}`
    const guest = new Guest(this.app, new WebSocket(url, protocols))
    await once(guest.socket, 'open')
    return guest
  }
}

/** A WebSocket client. */
export class Guest {
  readonly socket: WebSocket
  readonly heard: string[] = []
  readonly closed: Promise<[code: number, reason: string]>
  readonly #app: ScriptedCluster

  constructor(app: ScriptedCluster, socket: WebSocket) {
    this.#app = app
    this.socket = socket
    socket.on('message', (data: Buffer) => this.heard.push(data.toString()))
    socket.on('error', () => undefined)
    this.closed = new Promise((resolve) => {
      socket.on('close', (code, reason) => resolve([code, String(reason)]))
    })
  }

  /** Sends a text, or the name of a script. */
  say<Arg>(what: string | Script<Scripted, Arg, WorkerSocket>, arg?: Arg): void {
    this.socket.send(typeof what === 'string' ? what : this.#app.script(what, arg))
  }

  /** Resolves with all messages when there are so many. */
  async hears(count: number): Promise<string[]> {
    await until(`${count} messages`, () => this.heard.length >= count)
    return this.heard
  }
}
