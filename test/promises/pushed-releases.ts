/** Two machines of a release get pushes, and lose their power. Today's code opens their folders and the ledger. */
import { type ChildProcess, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { globSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { inheritedEnv } from '../helpers/aries.ts'
import { PATIENT_GOSSIP } from '../helpers/cluster.ts'
import { exitOf, signalTree } from '../helpers/exit.ts'
import { leash } from '../helpers/leash.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { createStore, keepStore, openStore, type Store } from './archives.ts'
import { type Build, COMMAND, isSince, read, run, write } from './releases.ts'

const KEY = 'the key of machines that are upgraded'
const SECRET = 'größe\nof a secret'
/** Each has a machine of its own. */
const MEMBERS = { f1: 'front', n1: 'node' }
const MACHINE_CONFIG = `key: \${ARIES_CLUSTER_KEY}\nreleases: { folder: ../var }\n`
/** Variables, because a stored release has to serve at other ports. */
const PORTS = ['WEB', 'F1_GOSSIP', 'F1_ADMIN', 'N1_GOSSIP', 'N1_ADMIN', 'N1_DATA']
/** No push changes this file. */
const LARGE = Buffer.alloc(100_000, 'größe')
/** Only the pushes have the cluster file with this epoch. The machines keep that of epoch 1. */
const PUSHED_EPOCH = 2
/** A node keeps a file about the process of such a command. */
const COMMAND_BACKEND = { command: ['node', 'server.js'], lifecycle: 'stop-first', copies: 1 }

interface Accepted {
  readonly release: string
  readonly sentBytes: number
}

interface Attempt {
  readonly release: string
  readonly kind: string
  readonly outcome: string
  readonly isCurrent: boolean
}

/** What the release has answered, in `answers.json`. */
interface Answers {
  readonly one: string
  readonly two: string
  readonly history: readonly Attempt[]
  readonly atMs: number
}

/** The path of a script that only this release has, named as Vite does. */
const scriptOf = (name: string): string =>
  `public/assets/index-${hash('sha1', name).slice(0, 6)}B4.js`

const clusterFile = (epoch: number): string => `cluster: shop
epoch: ${epoch}
fronts: [{ id: f1, host: 127.0.0.1, gossip: '\${F1_GOSSIP}', admin: '\${F1_ADMIN}' }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: '\${N1_GOSSIP}', admin: '\${N1_ADMIN}', data: '\${N1_DATA}', speed: 1 }]
`

/** Its worker, its command, its served file and its configuration tell the name. */
const projectOf = (name: string, settings: object) => ({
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
    ],
    backends: { server: COMMAND_BACKEND },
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

async function start(t: Test, build: Build, folder: string, variables: Record<string, string>) {
  const ports = await freePorts(PORTS.length)
  const env: NodeJS.ProcessEnv = { ...inheritedEnv(), ARIES_CLUSTER_KEY: KEY, ...variables }
  for (const [i, name] of PORTS.entries()) env[name] = `${ports[i]}`
  const project = join(folder, 'project')
  let log = ''
  const children = Object.entries(MEMBERS).map(([id, role]): ChildProcess => {
    const args = [join(build.folder, COMMAND), role, '--id', id]
    const files = { 'aries.yaml': MACHINE_CONFIG, 'cluster.yaml': clusterFile(1) }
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
    writeFiles(project, { ...projectOf(name, settings), ...files })
  }
  const push = (...args: string[]): Promise<Accepted> => aries('push', '--trial', '0', ...args)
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
  return { cutPower, allRespond, command, aries, writeProject, push, ask }
}

/** The files of the releases on both machines. A machine that cannot open a release would fetch it from the other, into new files. */
function filesOf(folder: string, ...releases: readonly string[]): string[] {
  const patterns = releases.map((release) => `*/var/releases/${release}/**`)
  return globSync(patterns, { cwd: folder })
    .map((file) => `${file} ${statSync(join(folder, file)).ino}`)
    .toSorted()
}

export async function writePushedReleases(
  t: Test,
  build: Build,
  folder: string,
  kind: Store,
): Promise<void> {
  const store = await createStore(t, folder, kind)
  const { cutPower, allRespond, command, aries, writeProject, push, ask } = await start(
    t,
    build,
    folder,
    { STORE: store },
  )
  await allRespond('/healthz')
  writeProject('one')
  const { release: one } = await push()
  await allRespond('/readyz')
  await ask('/notes/a', 'PUT')
  writeProject('broken', {}, { 'notes.js': "throw new Error('not finished')" })
  await t.rejects(push(), /not finished/, 'it refuses a broken release')
  writeProject('two')
  const setting = command('env', 'set', 'SECRET', '--trial', '0')
  setting.child.stdin!.end(SECRET)
  await setting
  const { release: two } = await push()
  await ask('/notes/a', 'PUT')

  // The job of a cancelled push goes on, and stays open in the ledger.
  writeProject('cancelled', { push: { before: 'echo migrating; sleep 600' } })
  const cancelled = command('push', '--trial', '0')
  cancelled.child.stderr!.on('data', (text: string) => {
    if (/^ +migrating$/m.test(text)) cancelled.child.kill('SIGINT')
  })
  await t.rejects(cancelled, /may still run/, 'it leaves the job of a cancelled push open')
  writeProject('two')

  const history = await aries<Attempt[]>('releases')
  const outcomes = history.map(({ outcome }) => outcome)
  t.same(
    outcomes,
    ['refused', 'accepted', 'accepted', 'refused', 'accepted'],
    'its history has the pushes and the variable',
  )
  await cutPower()
  await keepStore(store, folder)
  const answers: Answers = { one, two, history, atMs: Date.now() }
  write(join(folder, 'answers.json'), JSON.stringify(answers))
}

export async function checkPushedReleases(
  t: Test,
  today: Build,
  folder: string,
  version: string,
): Promise<void> {
  const { one, two, history, atMs } = JSON.parse(read(folder, 'answers.json')) as Answers
  const hasCommands = isSince(version, '0.9.0')
  const files = filesOf(folder, one, two)
  const copies = files.filter((file) => file.includes('/notes.js '))
  t.equal(copies.length, 4, 'both machines have both releases')
  const { allRespond, command, aries, writeProject, push, ask } = await start(t, today, folder, {
    STORE: await openStore(t, folder),
    // Assets are kept for 30 days at most, so the machines start a minute after their power cut.
    NODE_OPTIONS: `--require "${join(import.meta.dirname, 'fixtures/clock.cjs')}"`,
    CLOCK_BEHIND_MS: `${Date.now() - atMs - 60_000}`,
  })
  const serves = async (name: string, notes: readonly string[], when: string): Promise<void> => {
    t.same(
      [await ask('/name'), await ask('/public/name.txt'), JSON.parse(await ask('/notes/a'))],
      [name, name, { code: name, notes }],
      `${when}, it serves the configuration, files and code of "${name}", with the whole state`,
    )
    if (hasCommands) t.equal(await ask('/command'), name, 'and runs its command')
    if (isSince(version, '0.10.0'))
      t.equal(await ask('/command?secret'), SECRET, 'with the variable of aries env')
  }

  await allRespond('/readyz')
  await serves('two', ['one', 'two'], 'after the upgrade')
  const script = ask(`/${scriptOf('one')}`)
  const keepsAssets = isSince(version, '0.10.0') || folder.endsWith('with edition 2')
  if (keepsAssets) t.match(await script, "'one'", 'the old script is kept')
  else await t.rejects(script, /status 404/, 'the withdrawn script does not return')
  t.has(await aries('status'), { mapEpoch: PUSHED_EPOCH }, 'the pushed cluster file counts')
  t.has(await aries('releases'), history, 'the history is whole')
  const again = aries('push', '--dry-run')
  if (folder.endsWith('with retired settings')) {
    await t.rejects(again, /is retired/, 'the same files are refused as a new push')
    t.match((await command('status')).stdout, 'push.rollout', 'the status names a retired setting')
  } else t.has(await again, { release: two }, 'the same files have the same name')

  // It asks before it goes to a release that was pushed for another working directory.
  t.has(
    await aries('rollback', '--yes'),
    { release: one, sentBytes: 0 },
    'a rollback finds the release before on both machines',
  )
  await serves('one', ['one', 'two'], 'after the rollback')

  writeProject('three')
  const three = await push()
  t.ok(three.sentBytes < LARGE.length, 'a further push sends only the files that have changed')
  await ask('/notes/a', 'PUT')
  await serves('three', ['one', 'three', 'two'], 'after that push')
  t.has(
    await aries('releases'),
    [
      { release: three.release, kind: 'push', outcome: 'accepted', isCurrent: true },
      { release: one, kind: 'rollback', outcome: 'accepted', isCurrent: false },
      ...history.map((attempt) => ({ ...attempt, isCurrent: false })),
    ],
    'the history goes on',
  )
  t.same(filesOf(folder, one, two), files, 'the machines keep the files that they had')

  if (!hasCommands) return
  writeProject('four', { push: { before: 'echo migrated' } })
  await t.rejects(push(), /outcome of push.before .* is not known/, 'the open job stops a push')
  await t.resolves(push('--rerun-before'), 'until another run is confirmed')
}
