/** Two machines of the release get pushes, and lose their power. Today's code opens their folders and the ledger. */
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
import { startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { type Build, COMMAND, type Release, run } from './releases.ts'
import type { Variant } from './stored-data.ts'

const KEY = 'the key of machines that are upgraded'
/** Each has a machine of its own. */
const MEMBERS = { f1: 'front', n1: 'node' }
const MACHINE_CONFIG = `key: \${ARIES_CLUSTER_KEY}\nreleases: { folder: ../var }\n`
/** No push changes this file. */
const LARGE = Buffer.alloc(100_000, 'größe')
/** Only the pushes have the cluster file with this epoch. The machines keep that of epoch 1. */
const PUSHED_EPOCH = 2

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

/** The path of a script that only this release has, named as Vite does. */
const scriptOf = (name: string): string =>
  `public/assets/index-${hash('sha1', name).slice(0, 6)}B4.js`

/** Its worker, its served file and its configuration tell the name. */
const projectOf = (name: string, web: number, edition: number | undefined) => ({
  'package.json': '{ "type": "module" }',
  'config/aries.yaml': JSON.stringify({
    edition,
    store: `\${STORE}`,
    listeners: [{ http: `127.0.0.1:${web}` }],
    routes: [
      { path: '/notes/:key', worker: '../notes.js' },
      { path: '/public/*', files: '../public' },
      { path: '/name', respond: { body: name } },
    ],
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
  'public/name.txt': name,
  'public/index.html': `<!doctype html><script type="module" crossorigin src="/${scriptOf(name)}"></script>`,
  [scriptOf(name)]: `document.title = '${name}'`,
  large: LARGE,
})

/** Returns a function that kills the members with all their processes. */
function startMembers(
  t: Test,
  build: Build,
  folder: string,
  env: NodeJS.ProcessEnv,
): () => Promise<unknown> {
  let log = ''
  const children = Object.entries(MEMBERS).map(([id, role]): ChildProcess => {
    const args = [join(build.folder, COMMAND), role, '--id', id]
    const cwd = join(folder, id, 'etc')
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
  return cutPower
}

export async function checkPushedReleases(
  t: Test,
  release: Release,
  today: Build,
  { store: kind, edition }: Variant,
): Promise<void> {
  const folder = `${release.folder}-pushed-${kind}-${edition ?? 1}`
  const project = join(folder, 'project')
  const database = kind === 'PostgreSQL' ? await startPostgres() : undefined
  t.teardown(() => database?.stop())
  const store = database?.url ?? `sqlite:${join(folder, 'aries.db')}`
  const env = { ...inheritedEnv(), ARIES_CLUSTER_KEY: KEY, STORE: store }
  const [web, ...ports] = (await freePorts(6)) as [number, ...number[]]
  const host = '127.0.0.1'
  const fronts = [{ id: 'f1', host, gossip: ports[0], admin: ports[1] }]
  const nodes = [{ id: 'n1', host, gossip: ports[2], admin: ports[3], data: ports[4], speed: 1 }]
  const clusterFile = (epoch: number): string =>
    JSON.stringify({ cluster: 'shop', epoch, fronts, nodes })

  const allRespond = async (path: string): Promise<void> => {
    for (const { id, admin } of [...fronts, ...nodes]) {
      const url = `http://${host}:${admin}${path}`
      await until(`${id} responds to ${path}`, async () => (await fetch(url)).ok)
    }
  }
  const aries = async <T>(build: Build, ...args: string[]): Promise<T> => {
    const command = [join(build.folder, COMMAND), ...args, '--json']
    return JSON.parse((await run(process.execPath, command, { cwd: project, env })).stdout) as T
  }
  const push = (build: Build, name: string, files = {}): Promise<Accepted> => {
    const map = { 'config/cluster.yaml': clusterFile(PUSHED_EPOCH) }
    rmSync(join(project, 'public/assets'), { recursive: true, force: true })
    writeFiles(project, { ...projectOf(name, web, edition), ...map, ...files })
    return aries(build, 'push', '--trial', '0')
  }
  const ask = async (path: string, method = 'GET'): Promise<string> => {
    let [status, text] = [0, '']
    // A node that has just started may not have its lease yet. Nothing is applied then.
    await until(`${method} ${path} is taken`, async () => {
      const response = await fetch(`http://${host}:${web}${path}`, { method })
      ;[status, text] = [response.status, await response.text()]
      return status !== 503
    })
    if (status !== 200) throw new Error(`${method} ${path}: ${text}`)
    return text
  }
  const serves = async (name: string, notes: readonly string[], when: string): Promise<void> => {
    t.same(
      [await ask('/name'), await ask('/public/name.txt'), JSON.parse(await ask('/notes/a'))],
      [name, name, { code: name, notes }],
      `${when}, it serves the configuration, files and code of "${name}", with the whole state`,
    )
  }
  /** A machine that cannot open a release would fetch it from the other, into new files. */
  const filesOf = (...pushed: readonly Accepted[]): string[] =>
    globSync(
      pushed.map((each) => `*/var/releases/${each.release}/**`),
      { cwd: folder },
    )
      .map((file) => `${file} ${statSync(join(folder, file)).ino}`)
      .toSorted()

  for (const id of Object.keys(MEMBERS)) {
    const files = { 'aries.yaml': MACHINE_CONFIG, 'cluster.yaml': clusterFile(1) }
    writeFiles(join(folder, id, 'etc'), files)
  }
  const cutPower = startMembers(t, release, folder, env)
  await allRespond('/healthz')
  const one = await push(release, 'one')
  await allRespond('/readyz')
  await ask('/notes/a', 'PUT')
  const broken = push(release, 'broken', { 'notes.js': "throw new Error('not finished')" })
  await t.rejects(broken, /not finished/, `${release.version} refuses a broken release`)
  const two = await push(release, 'two')
  await ask('/notes/a', 'PUT')
  const history = await aries<Attempt[]>(release, 'releases')
  const outcomes = history.map(({ outcome }) => outcome)
  t.same(outcomes, ['accepted', 'refused', 'accepted'], 'its history has the three pushes')
  const files = filesOf(one, two)
  const copies = files.filter((file) => file.includes('/notes.js '))
  t.equal(copies.length, 4, 'both machines have both releases')
  await cutPower()

  startMembers(t, today, folder, env)
  await allRespond('/readyz')
  await serves('two', ['one', 'two'], 'after the upgrade')
  const { status } = await fetch(`http://${host}:${web}/${scriptOf('one')}`)
  t.equal(status, edition ? 200 : 404, 'only edition 2 keeps the script of the release before')
  t.has(await aries(today, 'status'), { mapEpoch: PUSHED_EPOCH }, 'the pushed cluster file counts')
  t.has(await aries(today, 'releases'), history, 'the history is whole')
  t.has(
    await aries(today, 'push', '--dry-run'),
    { release: two.release },
    'the same files have the same name',
  )

  t.has(
    await aries(today, 'rollback'),
    { release: one.release, sentBytes: 0 },
    'a rollback finds the release before on both machines',
  )
  await serves('one', ['one', 'two'], 'after the rollback')

  const three = await push(today, 'three')
  t.ok(three.sentBytes < LARGE.length, 'a further push sends only the files that have changed')
  await ask('/notes/a', 'PUT')
  await serves('three', ['one', 'three', 'two'], 'after that push')
  t.has(
    await aries(today, 'releases'),
    [
      { release: three.release, kind: 'push', outcome: 'accepted', isCurrent: true },
      { release: one.release, kind: 'rollback', outcome: 'accepted', isCurrent: false },
      ...history.map((attempt) => ({ ...attempt, isCurrent: false })),
    ],
    'the history goes on',
  )
  t.same(filesOf(one, two), files, 'the machines keep the files that they had')
}
