/**
 * `npm run bench -- upgrade --beside FOLDER`: upgrades a cluster under load from the release in FOLDER (a checkout after
 * `npm ci`) to this one, back, and here again, as operators do it: the installed files or the link to them change, then
 * `aries restart` runs. No request may fail, and no write or uploaded file may be lost. A WebSocket may only close when
 * its front is replaced, with 1012. If this user may make a network, the members are not on loopback, so that they
 * encrypt their connections. With `--pushed`, they run a release that the earlier `aries` has pushed, follow the upgrade
 * steps of the changelog, and are rolled back to other such releases at the end.
 */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { Command, Option } from 'commander'
import { WebSocket } from 'ws'
import type { NodeStatusInfo } from '../src/wire/rpc.ts'
import { PATIENT } from '../test/helpers/cluster.ts'
import { exitOf } from '../test/helpers/exit.ts'
import { leash } from '../test/helpers/leash.ts'
import { Client, OpenLoop } from '../test/helpers/load.ts'
import {
  canMakeMachines,
  inOwnNetwork,
  Machines,
  SWITCH_ADDRESS,
} from '../test/helpers/machines.ts'
import { freePorts } from '../test/helpers/ports.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { until } from '../test/helpers/until.ts'
import { writeFiles } from '../test/helpers/write-files.ts'
import { wholeNumber } from './options.ts'
import { progress } from './report.ts'

const HERE = fileURLToPath(new URL('..', import.meta.url))
/** Connections to loopback are never encrypted. */
const HOST = canMakeMachines() ? SWITCH_ADDRESS : '127.0.0.1'
const NODES = ['n1', 'n2'] as const
const KEYS = 20
const PER_SECOND = 100
const FRONT_REPLACED = 1012
const COMMAND_TIMEOUT_MS = 120_000
const NAME_FILE = 'public/name.txt'
const KEY = 'the key of an upgraded cluster'
const LINKED = { push: { linkedFolders: ['uploads'] } }

const COUNTER = `import { Worker } from 'aries'

export default class Counter extends Worker<{ value: number }> {
  fetch(request: Request): Response {
    const value = (this.state.get('value') ?? 0) + (request.method === 'POST' ? 1 : 0)
    if (request.method === 'POST') this.state.set('value', value)
    return Response.json({ value })
  }
  webSocketOpen(): void {}
  webSocketMessage(ws: { send(data: string | Uint8Array): void }, data: string | Uint8Array): void {
    ws.send(data)
  }
}
`
/** Needs a file that was there before the upgrade, and adds one. */
const UPLOAD = `import { copyFile } from 'node:fs/promises'

export default async (request: Request): Promise<Response> => {
  await copyFile('./uploads/first', './uploads/' + new URL(request.url).searchParams.get('name'))
  return new Response('stored')
}
`

interface Options {
  readonly beside: string
  readonly to: string
  readonly inPlace?: true
  readonly patient?: true
  readonly pushed?: true
  readonly edition?: number
  readonly store: 'sqlite' | 'postgres'
}

/** A project with a copy of a release, or a link to one. */
class Project {
  readonly #root = mkdtempSync(join(tmpdir(), 'aries-upgrade-'))
  readonly #folder = join(this.#root, 'project')
  readonly #link = join(this.#root, 'node_modules', 'aries')
  readonly #routes = [
    { path: '/counter/:key', worker: './counter.ts' },
    { path: '/upload', task: './upload.ts' },
    { path: '/public/*', files: './public' },
  ]
  readonly #env = { ...process.env, ARIES_CLUSTER_KEY: KEY }
  readonly #store: string
  readonly #ports: readonly number[]
  readonly #options: Options

  constructor(store: string | undefined, ports: readonly number[], options: Options) {
    this.#options = options
    this.#store = store ?? `sqlite:${join(this.#root, 'aries.db')}`
    this.#ports = ports
    mkdirSync(join(this.#root, 'node_modules'))
    writeFiles(this.#folder, {
      'package.json': '{ "type": "module" }',
      'counter.ts': COUNTER,
      'upload.ts': UPLOAD,
      'uploads/first': 'first',
      '.ariesignore': 'uploads',
      [NAME_FILE]: 'first',
    })
    const members = ['f1', ...NODES].map((id, i) => {
      const [gossip, data, admin] = this.#ports.slice(1 + 3 * i)
      const hosts = { host: HOST, adminHost: '127.0.0.1' }
      return { id, ...hosts, gossip, admin, ...(i > 0 && { data, speed: 1 }) }
    })
    const map = { cluster: 'upgrade', epoch: 1, nodes: members.slice(1), fronts: [members[0]] }
    writeFileSync(join(this.#folder, 'cluster.yaml'), JSON.stringify(map))
    const { edition, pushed } = options
    this.configure({ edition, ...(pushed && edition === 2 && LINKED) })
  }

  get address(): string {
    return `127.0.0.1:${this.#ports[0]}`
  }

  /** Step 1 of the upgrade to 0.10.0, up to its push. */
  linkUploads(): void {
    for (const id of NODES)
      symlinkSync(join(this.#root, id, 'etc/uploads'), join(this.#root, id, 'var/uploads'))
    this.configure({ edition: 2, ...LINKED })
  }

  hasUpload(name: string): boolean {
    const folders = this.#options.pushed ? NODES.map((id) => `${id}/var`) : ['project']
    return folders.some((folder) => existsSync(join(this.#root, folder, 'uploads', name)))
  }

  /** Pushes a release that serves this name. */
  async push(name: string): Promise<void> {
    writeFiles(this.#folder, { [NAME_FILE]: name, 'counter.ts': `${COUNTER}// ${name}\n` })
    await this.aries('push', '--trial', '0')
  }

  async expectName(name: string): Promise<void> {
    const served = await (await fetch(`http://${this.address}/${NAME_FILE}`)).text()
    if (served !== name) throw new Error(`the cluster serves "${served}" in place of "${name}"`)
  }

  async expectVersion(version: string): Promise<void> {
    const running = (await this.members()).map((member) => member.version)
    if (running.some((each) => each !== version)) throw new Error(`members run ${running}`)
  }

  install(release: string): void {
    rmSync(this.#link, { force: true, recursive: true })
    if (!this.#options.inPlace) {
      symlinkSync(resolve(release), this.#link)
      return
    }
    for (const name of ['dist', 'src/cli/bin.js', 'package.json']) {
      cpSync(join(release, name), join(this.#link, name), { recursive: true })
    }
    symlinkSync(resolve(release, 'node_modules'), join(this.#link, 'node_modules'))
  }

  /** Arguments of Node for a command of the installed release. */
  command(...args: readonly string[]): string[] {
    const main = join(this.#link, 'src', 'cli', 'bin.js')
    return [main, ...args]
  }

  start(role: 'front' | 'node', id: string) {
    const cwd = this.#options.pushed ? this.#setUpMachine(id) : this.#folder
    const args = this.command(role, '--id', id, '--config', join(cwd, 'aries.yaml'))
    const child = spawn(process.execPath, args, { cwd, env: this.#env, stdio: 'ignore' })
    leash(child)
    return child
  }

  async aries(...args: readonly string[]): Promise<void> {
    const options = { cwd: this.#folder, env: this.#env, timeout: COMMAND_TIMEOUT_MS }
    const { stdout } = await promisify(execFile)(process.execPath, this.command(...args), options)
    progress(stdout.trim())
  }

  restart(): Promise<void> {
    return this.aries('restart', ...NODES, 'f1', '--admin', `127.0.0.1:${this.#ports[3]}`)
  }

  async areAllUp(): Promise<boolean> {
    const ports = ['f1', ...NODES].map((_, i) => this.#ports[3 + 3 * i])
    const answers = await Promise.all(
      ports.map((port) => fetch(`http://127.0.0.1:${port}/healthz`)),
    )
    return answers.every(({ ok }) => ok)
  }

  async members(): Promise<readonly NodeStatusInfo[]> {
    const response = await fetch(`http://127.0.0.1:${this.#ports[3]}/api/status`)
    return (await response.json()) as NodeStatusInfo[]
  }

  remove(): void {
    rmSync(this.#root, { recursive: true, force: true })
  }

  /** Returns the folder of the machine's configuration. */
  #setUpMachine(id: string): string {
    const folder = join(this.#root, id, 'etc')
    writeFiles(folder, {
      'aries.yaml': JSON.stringify({ key: KEY, releases: { folder: '../var' } }),
      'cluster.yaml': readFileSync(join(this.#folder, 'cluster.yaml')),
    })
    // Without the edition, the tasks of 0.9.0 work in the directory of the member.
    const uploads = this.#options.edition === 2 ? '../var/uploads' : 'uploads'
    writeFiles(join(folder, uploads), { first: 'first' })
    return folder
  }

  configure(settings: object): void {
    const config = {
      ...settings,
      map: './cluster.yaml',
      key: this.#options.pushed ? undefined : KEY,
      store: this.#store,
      listeners: [{ http: this.address }],
      routes: this.#routes,
      ...(this.#options.patient && PATIENT),
    }
    writeFileSync(join(this.#folder, 'aries.yaml'), JSON.stringify(config))
  }
}

/** Counts in all workers, talks over one WebSocket with each, uploads to the task, and asks for the file. */
class Traffic {
  readonly faults: string[] = []
  readonly uploads: string[] = []
  readonly #client: Client
  readonly #counts = Array.from({ length: KEYS }, () => 0)
  readonly #sockets = new Set<WebSocket>()
  readonly #loop: OpenLoop
  readonly #url: string
  readonly #answered = new Set<number>()
  #lost = 0

  constructor(address: string) {
    this.#url = address
    this.#client = new Client(`http://${address}`)
    this.#loop = new OpenLoop(PER_SECOND, (n) => this.#send(n))
  }

  get sent(): number {
    return this.#loop.sent
  }

  async start(): Promise<void> {
    for (let key = 0; key < KEYS; key++) await this.#connect(key)
    this.#loop.start()
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    // Asked again and again, because those of the earlier front close one after another.
    await until('each WebSocket answers', () => {
      for (const socket of this.#sockets) socket.send('still there?')
      return this.#answered.size === KEYS
    })
    for (const [key, count] of this.#counts.entries()) {
      const { body } = await this.#client.send('GET', `/counter/k${key}`)
      const { value } = JSON.parse(body) as { value: number }
      if (value !== count) this.faults.push(`k${key} has ${value}, ${count} were acknowledged`)
    }
    // A socket that opened later would stay, and count as a fault when the cluster stops.
    await until('no WebSocket is opening', () => {
      if (this.#sockets.size + this.#lost < KEYS) return false
      for (const socket of this.#sockets) socket.removeAllListeners('close').close()
      return true
    })
    await this.#client.close()
  }

  async #connect(key: number): Promise<void> {
    const socket = new WebSocket(`ws://${this.#url}/counter/k${key}`)
    socket.on('message', () => this.#answered.add(key))
    socket.on('unexpected-response', async (_, response) => {
      const why = `${response.statusCode} ${await text(response)}`
      socket.emit('error', new Error(`the WebSocket of k${key} was refused: ${why}`))
    })
    socket.on('close', (code) => {
      this.#sockets.delete(socket)
      if (code === FRONT_REPLACED) return void this.#connect(key)
      this.#lost++
      this.faults.push(`the WebSocket of k${key} closed with ${code}`)
    })
    await once(socket, 'open')
    this.#sockets.add(socket)
  }

  async #send(n: number): Promise<void> {
    const key = n % KEYS
    try {
      const { status, body } = await this.#client.send('POST', `/counter/k${key}`)
      if (status === 200) this.#counts[key]!++
      else this.faults.push(`${status} ${body}`)
      if (key !== 0) return
      const upload = await this.#client.send('POST', `/upload?name=${n}`)
      if (upload.status === 200) this.uploads.push(`${n}`)
      else this.faults.push(`/upload: ${upload.status} ${upload.body}`)
      const file = await this.#client.send('GET', `/${NAME_FILE}`)
      if (file.status !== 200) this.faults.push(`/${NAME_FILE}: ${file.status} ${file.body}`)
    } catch (error) {
      this.faults.push(String(error))
    }
  }
}

/** An operator who has missed the first step is stopped, and takes it with the earlier release. */
async function changeWorkingDirectory(project: Project, { beside, to }: Options): Promise<void> {
  project.install(to)
  await assert.rejects(project.restart(), /push\.linkedFolders/)
  await project.expectVersion(versionOf(beside))
  project.install(beside)
  project.linkUploads()
}

function versionOf(folder: string): string {
  const manifest = readFileSync(join(folder, 'package.json'), 'utf8')
  return (JSON.parse(manifest) as { version: string }).version
}

async function main(options: Options): Promise<void> {
  const { beside, to, store } = options
  const database = store === 'postgres' ? await startPostgres() : undefined
  const project = new Project(database?.url, await freePorts(10), options)
  project.install(beside)
  const members = [project.start('front', 'f1'), ...NODES.map((id) => project.start('node', id))]
  const traffic = new Traffic(project.address)
  try {
    if (options.pushed) {
      await until('the machines wait for a push', () => project.areAllUp())
      await project.push('oldest')
    }
    const url = `http://${project.address}/counter/first`
    await until('the cluster serves', async () => {
      const members = await project.members()
      return members.length === 3 && members.every(({ ready }) => ready) && (await fetch(url)).ok
    })
    await traffic.start()
    if (options.pushed) {
      if (options.edition !== 2) await changeWorkingDirectory(project, options)
      for (const name of ['first', 'second']) await project.push(name)
    }
    for (const release of [to, beside, to]) {
      const version = versionOf(release)
      progress(`restarting with ${version}`)
      project.install(release)
      await project.restart()
      await project.expectVersion(version)
      const links = (await project.members()).map((member) => member.links ?? 'plain')
      progress(
        `${traffic.sent} requests, ${traffic.faults.length} faults, links: ${links.join(', ')}`,
      )
      for (const fault of traffic.faults.slice(0, 5)) progress(fault)
    }
    if (options.pushed) {
      await project.expectName('second')
      await project.aries('rollback')
      await project.expectName('first')
    }
    await traffic.stop()
    if (options.pushed) {
      // Without the edition, this release has no link to the uploads.
      await project.aries('rollback', '--yes')
      await project.expectName('oldest')
      project.configure(LINKED)
      await project.push('newest')
      await project.expectName('newest')
    }
    const lost = traffic.uploads.filter((name) => !project.hasUpload(name))
    if (lost.length > 0) traffic.faults.push(`the uploads ${lost.join(', ')} are lost`)
  } finally {
    for (const member of members) member.kill('SIGTERM')
    await Promise.all(members.map(exitOf))
    await database?.stop()
    project.remove()
  }
  for (const fault of traffic.faults.slice(0, 20)) console.log(fault)
  console.log(`${traffic.sent} requests, ${traffic.faults.length} faults`)
  if (traffic.faults.length > 0) process.exitCode = 1
}

const options = new Command('upgrade')
  .description('Upgrade a cluster under load from an earlier release, back, and again.')
  .requiredOption('--beside <folder>', 'checkout of the earlier release, after `npm ci`')
  .option('--to <folder>', 'checkout of the later release', HERE)
  .option('--in-place', 'replace the files as `npm install` does, instead of switching a link')
  .option('--patient', 'use long time limits, for a busy machine')
  .option('--pushed', 'run pushed releases, with a folder for each member')
  .option('--edition <n>', 'the edition of the configuration', wholeNumber)
  .addOption(new Option('--store <name>').choices(['sqlite', 'postgres']).default('sqlite'))
  .parse()
  .opts<Options>()
const code = await inOwnNetwork()
if (code === undefined) {
  if (canMakeMachines()) await Machines.start(0)
  await main(options)
} else process.exitCode = code
