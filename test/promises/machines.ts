/** Two machines that accept pushes, and the project that they get. */
import { type ChildProcess, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { inheritedEnv } from '../helpers/aries.ts'
import { PATIENT_GOSSIP } from '../helpers/cluster.ts'
import { exitOf, signalTree } from '../helpers/exit.ts'
import { leash } from '../helpers/leash.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { type Build, COMMAND, isSince, run } from './releases.ts'

export const KEY = 'the key of machines that are upgraded'
export const SECRET = 'größe\nof a secret'
/** Each has a machine of its own. */
export const MEMBERS = { f1: 'front', n1: 'node' }
const MACHINE_CONFIG = `key: \${ARIES_CLUSTER_KEY}\nreleases: { folder: ../var }\n`
/** Variables, because a stored release has to serve at other ports. */
const PORTS = ['WEB', 'F1_GOSSIP', 'F1_ADMIN', 'N1_GOSSIP', 'N1_ADMIN', 'N1_DATA']
/** No push changes this file. */
export const LARGE = Buffer.alloc(100_000, 'größe')
/** Only the pushes have the cluster file with this epoch. The machines keep that of epoch 1. */
export const PUSHED_EPOCH = 2
/** A node keeps a file about the process of such a command. */
const COMMAND_BACKEND = { command: ['node', 'server.js'], lifecycle: 'stop-first', copies: 1 }
/** The store keeps the claim and the fencing token of such a command. */
const SINGLE_BACKEND = {
  command: [
    'node',
    '--eval',
    "http.createServer((_, response) => response.end(process.env.ARIES_FENCING_TOKEN)).listen(process.env.PORT, '127.0.0.1')",
  ],
  count: 1,
}

interface Accepted {
  readonly release: string
  readonly sentBytes: number
}

/** The path of a script that only this release has, named as Vite does. */
export const scriptOf = (name: string): string =>
  `public/assets/index-${hash('sha1', name).slice(0, 6)}B4.js`

const clusterFile = (epoch: number): string => `cluster: shop
epoch: ${epoch}
fronts: [{ id: f1, host: 127.0.0.1, gossip: '\${F1_GOSSIP}', admin: '\${F1_ADMIN}' }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: '\${N1_GOSSIP}', admin: '\${N1_ADMIN}', data: '\${N1_DATA}', speed: 1 }]
`

/** Its worker, its command, its served file and its configuration tell the name. */
const projectOf = (name: string, settings: object, hasRuns: boolean) => ({
  'package.json': '{ "type": "module" }',
  'config/cluster.yaml': clusterFile(PUSHED_EPOCH),
  'config/aries.yaml': JSON.stringify({
    ...settings,
    store: `\${STORE}`,
    listeners: [{ http: `127.0.0.1:\${WEB}` }],
    routes: [
      { path: '/notes/:key', worker: '../notes.js' },
      { path: '/public/*', files: '../public' },
      { path: '/name', respond: { body: name } },
      { path: '/command', backend: 'server' },
      ...(hasRuns ? [{ path: '/token', backend: 'single' }] : []),
    ],
    backends: { server: COMMAND_BACKEND, ...(hasRuns && { single: SINGLE_BACKEND }) },
    ...(hasRuns && { schedules: { leap: { command: 'echo leap', cron: '0 3 29 2 *' } } }),
    gossip: PATIENT_GOSSIP,
    front: { shards: 1, ownerTimeoutMs: 60_000, connectTimeoutMs: 60_000, shedLagMs: 60_000 },
    // The next node waits for the lease of the killed one.
    host: { spare: false, leaseMs: 10_000 },
    pool: { threads: 1 },
  }),
  'notes.js': `import { Worker } from 'aries'
export default class extends Worker {
  fetch({ method }) {
    if (method === 'PUT') this.state.set('${name}', true)
    return Response.json({ code: '${name}', notes: [...this.state.keys()].toSorted() })
  }
}`,
  'server.js': `import { createServer } from 'node:http'
createServer(({ url }, response) => response.end(url.endsWith('?secret') ? process.env.SECRET : '${name}')).listen(process.env.PORT, '127.0.0.1')`,
  'public/name.txt': name,
  'public/index.html': `<!doctype html><script type="module" crossorigin src="/${scriptOf(name)}"></script>`,
  [scriptOf(name)]: `document.title = '${name}'`,
  large: LARGE,
})

interface Setting {
  readonly folder: string
  /** The release that writes or has written, whose features the project uses. */
  readonly version: string
  readonly variables: Record<string, string>
  /** The configuration of each machine, if it has its key in a file. */
  readonly machineConfig?: string
}

export async function start(t: Test, build: Build, setting: Setting) {
  const { folder, version, variables, machineConfig = MACHINE_CONFIG } = setting
  const ports = await freePorts(PORTS.length)
  const env: NodeJS.ProcessEnv = { ...inheritedEnv(), ARIES_CLUSTER_KEY: KEY, ...variables }
  for (const [i, name] of PORTS.entries()) env[name] = `${ports[i]}`
  const project = join(folder, 'project')
  let log = ''
  const children = Object.entries(MEMBERS).map(([id, role]): ChildProcess => {
    const args = [join(build.folder, COMMAND), role, '--id', id]
    const files = { 'aries.yaml': machineConfig, 'cluster.yaml': clusterFile(1) }
    const cwd = writeFiles(join(folder, id, 'etc'), files)
    const child = spawn(process.execPath, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
    leash(child)
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (text) => {
        log += text
      })
    }
    return child
  })
  const cutPower = (): Promise<unknown> => {
    for (const { pid, exitCode, signalCode } of children) {
      if (exitCode === null && signalCode === null) signalTree(pid!, 'SIGKILL')
    }
    return Promise.all(children.map(exitOf))
  }
  t.teardown(async () => {
    await cutPower()
    if (!t.passing()) t.comment(`the log of ${build.version}:\n${log.slice(-5_000)}`)
  })
  const allRespond = async (path: string): Promise<void> => {
    for (const name of ['F1_ADMIN', 'N1_ADMIN']) {
      const url = `http://127.0.0.1:${env[name]}${path}`
      await until(`${name} responds to ${path}`, async () => (await fetch(url)).ok)
    }
  }
  const command = (...args: string[]) =>
    run(process.execPath, [join(build.folder, COMMAND), ...args], { cwd: project, env })
  const aries = async <T>(...args: string[]): Promise<T> =>
    JSON.parse((await command(...args, '--json')).stdout) as T
  const writeProject = (name: string, settings = {}, files = {}): void => {
    rmSync(join(project, 'public/assets'), { recursive: true, force: true })
    writeFiles(project, { ...projectOf(name, settings, isSince(version, '0.10.0')), ...files })
  }
  const push = (...args: string[]): Promise<Accepted> => aries('push', '--trial', '0', ...args)
  const setSecret = (): Promise<unknown> => {
    const setting = command('env', 'set', 'SECRET', '--trial', '0')
    setting.child.stdin!.end(SECRET)
    return setting
  }
  const ask = async (path: string, method = 'GET'): Promise<string> => {
    let [status, text] = [0, '']
    // A node that has just started may not have its lease yet. Nothing is applied then.
    await until(`${method} ${path} is taken`, async () => {
      const response = await fetch(`http://127.0.0.1:${env['WEB']}${path}`, { method })
      ;[status, text] = [response.status, await response.text()]
      return status !== 503
    })
    if (status !== 200) throw new Error(`${method} ${path}: status ${status}, ${text}`)
    return text
  }
  return { env, cutPower, allRespond, command, aries, writeProject, push, setSecret, ask }
}

/** Assets are kept for 30 days at most, so machines with these variables start a minute after `atMs`. */
export const clockAfter = (atMs: number): Record<string, string> => ({
  NODE_OPTIONS: `--require "${join(import.meta.dirname, 'fixtures/clock.cjs')}"`,
  CLOCK_BEHIND_MS: `${Date.now() - atMs - 60_000}`,
})
