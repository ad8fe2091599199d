/** A cluster of a release writes its store and its backups, and is killed. Today's code opens them. */
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { TestCluster } from '../helpers/cluster.ts'
import { signalTree } from '../helpers/exit.ts'
import { freePort, freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { DOMAIN, fingerprintAt, serveAcme } from './acme.ts'
import { createStore, keepStore, openStore, type Store } from './archives.ts'
import { type Build, COMMAND, isSince, read, run, write } from './releases.ts'

const KEY = 'the key of a cluster that is upgraded'
const ONCE = { 'idempotency-key': 'once' }

/** What the release has answered, in `answers.json`. */
interface Answers {
  /** The texts of GET, by their paths. */
  readonly pages: Record<string, string>
  readonly reply: string
  readonly job: { readonly id: string; readonly exitCode: number | null }
  /** The workers in `0.checkpoint` and so on. */
  readonly saved: readonly string[]
  readonly fingerprint?: string
}

interface Setting {
  readonly folder: string
  /** The release that writes or has written, whose features the cluster uses. */
  readonly version: string
  readonly store: string
  readonly directory: string
  readonly consumers: readonly object[]
  readonly config?: object
  readonly env: Record<string, string>
}

/** Returns the folder of the programs, which stay out of the archive. */
function writeProject({ folder, consumers }: Setting): string {
  const project = `${folder} project`
  const wrangler = {
    name: 'shop',
    main: 'project.js',
    compatibility_date: '2026-06-01',
    durable_objects: { bindings: [{ name: 'BOX', class_name: 'Box' }] },
    migrations: [{ tag: 'v1', new_sqlite_classes: ['Box'] }],
    kv_namespaces: [{ binding: 'KV', id: 'notes' }],
    d1_databases: [{ binding: 'DB', database_name: 'main', database_id: 'main' }],
    queues: { producers: [{ binding: 'JOBS', queue: 'jobs' }], consumers },
  }
  cpSync(new URL('fixtures', import.meta.url), project, { recursive: true })
  write(join(project, 'package.json'), '{ "type": "module" }')
  write(join(project, 'jobs/job.js'), 'process.exitCode = 7')
  write(join(project, 'wrangler.json'), JSON.stringify(wrangler))
  write(
    join(project, 'migrations/0001_users.sql'),
    'CREATE TABLE users(id INTEGER PRIMARY KEY, name);',
  )
  return project
}

async function start(t: Test, build: Build, setting: Setting) {
  const { folder, version, store, directory, config, env } = setting
  const project = writeProject(setting)
  const [plain, secure] = (await freePorts(2)) as [number, number]
  const since2 = isSince(version, '0.2.0')
  const classes = since2 ? ['keeper', 'ledger'] : ['keeper']
  const tls = { acme: { domains: [DOMAIN], directory } }
  const cluster = await TestCluster.start({
    checkout: build.folder,
    nodes: 1,
    key: KEY,
    store,
    env: () => ({ ...env, STATE_DIRECTORY: join(folder, 'state') }),
    config: {
      listeners: [
        { http: `127.0.0.1:${plain}` },
        ...(since2 ? [{ http: `127.0.0.1:${secure}`, tls }] : []),
      ],
      routes: classes.map((name) => ({ path: `/${name}/:key`, worker: `${project}/${name}.ts` })),
      front: { shards: 1 },
      pool: { threads: 1 },
      jobs: { folders: [join(project, 'jobs')], output: join(folder, 'output') },
      ...(isSince(version, '0.3.0') && { cloudflare: project, encryption: 'required' }),
      ...config,
    },
  })
  t.teardown(() => cluster.stop())
  const ask = async (path: string, method = 'GET', headers = {}): Promise<string> => {
    let [status, text] = [0, '']
    // A busy machine can cost a node its lease for a moment. Nothing is applied then.
    await until(`${method} ${path} is taken`, async () => {
      const response = await fetch(`http://127.0.0.1:${plain}${path}`, { method, headers })
      ;[status, text] = [response.status, await response.text()]
      return status !== 503 || text.includes('ARIES_E_FROZEN')
    })
    if (status !== 200)
      throw new Error(`${method} ${path}: ${text}`, { cause: new Error(cluster.logs()) })
    return text
  }
  const aries = (...args: string[]): Promise<{ stdout: string }> =>
    run(process.execPath, [join(build.folder, COMMAND), ...args], {
      cwd: folder,
      env: { ...process.env, ARIES_ADMIN: cluster.adminAddress, ARIES_CLUSTER_KEY: KEY },
    })
  const fingerprint = async (): Promise<string> => {
    await until('the front has the certificate', async () => Boolean(await fingerprintAt(secure)))
    return fingerprintAt(secure)
  }
  const cutPower = async (): Promise<void> => {
    for (const id of ['f1', 'n1']) signalTree(cluster.pid(id), 'SIGKILL')
    await Promise.all(['f1', 'n1'].map((id) => cluster.exited(id)))
  }
  return { cluster, ask, aries, fingerprint, cutPower }
}

async function isReleased(cluster: TestCluster, name: string): Promise<boolean> {
  const [className, key] = name.split('/')
  const page = await cluster.get(`/api/stored-workers?class=${className}&prefix=${key}`)
  return (page as { workers: { node: string }[] }).workers[0]?.node === ''
}

export async function writeData(t: Test, build: Build, folder: string, kind: Store): Promise<void> {
  const { version } = build
  const store = await createStore(t, folder, kind)
  const { directory, caFile } = await serveAcme(t)
  const { cluster, ask, aries, fingerprint, cutPower } = await start(t, build, {
    folder,
    version,
    store,
    directory,
    // Without a consumer, the message stays in its queue.
    consumers: [],
    // The next cluster waits for the lease of the killed node.
    config: { host: { sleepAfterMs: 100, sleepersMax: 0, leaseMs: 10_000 } },
    env: { NODE_EXTRA_CA_CERTS: caFile },
  })
  const saved = ['keeper/a', 'ledger/a']
  const paths = [...saved, 'keeper/small', 'keeper/%C3%BC%20%2F', 'project']
  const reply = await ask('/keeper/keyed', 'POST', ONCE)
  for (const path of [...paths, ...paths, 'keeper/keyed', 'keeper/due', 'keeper/frozen']) {
    await ask(`/${path}`, 'POST')
  }
  await ask('/keeper/small', 'DELETE')
  const pages: Answers['pages'] = {}
  for (const path of paths) pages[path] = await ask(`/${path}`)
  await aries('freeze', 'keeper/frozen')
  const id = (await aries('run', '--detach', '--no-input', 'job.js')).stdout.trim()
  const job = () => cluster.get(`/api/jobs/${id}`) as Promise<Answers['job']>
  await until('the job ends', async () => (await job()).exitCode === 7)
  for (const [i, name] of saved.entries())
    await aries('checkpoint', name, '--output', `${i}.checkpoint`)
  await aries('checkpoint', '--all', '--output', 'backup')
  const answers: Answers = {
    pages,
    reply,
    job: await job(),
    saved,
    fingerprint: await fingerprint(),
  }
  await ask('/keeper/released', 'POST')
  for (const name of [...saved, 'keeper/keyed', 'keeper/released']) {
    await until(`${name} is released`, () => isReleased(cluster, name))
  }
  const copy = join(folder, 'state/certificates-test', DOMAIN)
  await until('the front has a local copy of its certificate', () => existsSync(copy))
  await cutPower()
  await keepStore(store, folder)
  write(join(folder, 'answers.json'), JSON.stringify(answers))
}

export async function checkData(
  t: Test,
  today: Build,
  folder: string,
  version: string,
): Promise<void> {
  const at = (name: string): string => join(folder, name)
  const answers = JSON.parse(read(at('answers.json'))) as Answers
  const pages = Object.entries(answers.pages)
  // The certificate has to come from the store first.
  const hasLocalCopy = isSince(version, '0.6.0')
  if (hasLocalCopy) renameSync(at('state'), at('old-state'))
  const { cluster, ask, aries, fingerprint, cutPower } = await start(t, today, {
    folder,
    version,
    store: await openStore(t, folder),
    // No authority answers there.
    directory: `https://127.0.0.1:${await freePort()}/directory`,
    consumers: [{ queue: 'jobs', max_batch_timeout: 0 }],
    env: { RANG_FILE: at('rang') },
  })
  // This comes first, because the node deletes old jobs from time to time.
  t.has(await cluster.get(`/api/jobs/${answers.job.id}`), answers.job, 'a job is remembered')
  const compare = async (where: string): Promise<void> => {
    for (const [path, text] of pages)
      t.equal(await ask(`/${path}`), text, `${path} is whole ${where}`)
  }
  await compare('in the store')
  t.equal(
    await ask('/keeper/keyed', 'POST', ONCE),
    answers.reply,
    'a repeated request gets its stored reply',
  )
  await t.resolves(
    until('it rings', () => existsSync(at('rang-due'))),
    'an alarm opens its worker',
  )
  await t.rejects(ask('/keeper/frozen'), /ARIES_E_FROZEN/, 'a frozen worker stays frozen')
  if (isSince(version, '0.2.0'))
    t.equal(await fingerprint(), answers.fingerprint, 'the front serves the stored certificate')
  for (const [i, name] of answers.saved.entries()) {
    await aries('recover', `${i}.checkpoint`, '--as', `${name}-copy`)
    t.equal(await ask(`/${name}-copy`), answers.pages[name], `${name} is whole in its checkpoint`)
  }
  for (const [path, text] of pages)
    t.not(await ask(`/${path}`, 'POST'), text, `${path} takes a change`)
  if (isSince(version, '0.5.0')) {
    const rang = until('it rings', () => existsSync(at('rang-released')))
    await t.resolves(rang, 'an alarm opens a released worker')
  }
  if (isSince(version, '0.3.0')) {
    const heard = until('it arrives', async () => (await ask('/heard')) === '"yes"')
    await t.resolves(heard, 'a queue delivers the message that waited')
    await aries('recover', 'backup', '--replace')
    await compare('in the backup')
  }
  if (hasLocalCopy) {
    await cutPower()
    rmSync(at('state'), { recursive: true, force: true })
    renameSync(at('old-state'), at('state'))
    cluster.startFront()
    t.equal(await fingerprint(), answers.fingerprint, 'a front without nodes serves the local copy')
  }
}
