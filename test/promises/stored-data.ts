/** A cluster of the release writes its store and its backups, and is killed. Today's code opens them. */
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { PATIENT_GOSSIP, TestCluster } from '../helpers/cluster.ts'
import { freePorts } from '../helpers/ports.ts'
import { startPostgres } from '../helpers/postgres.ts'
import { until } from '../helpers/until.ts'
import { DOMAIN, serialAt, serveAcme } from './acme.ts'
import { type Build, COMMAND, isSince, type Release, run, write } from './releases.ts'

export const STORES = ['SQLite', 'PostgreSQL'] as const

export interface Variant {
  readonly store: (typeof STORES)[number]
  readonly edition: number | undefined
}

const KEY = 'the key of a cluster that is upgraded'
const ONCE = { 'idempotency-key': 'once' }
/**
 * The long time limits that every release knows. Only the lease stays as short as in production, because the next
 * cluster waits for that of the killed node.
 */
const LONG_LIMITS = {
  gossip: PATIENT_GOSSIP,
  front: { ownerTimeoutMs: 60_000, connectTimeoutMs: 60_000, shedLagMs: 60_000 },
  calls: { timeoutMs: 60_000 },
}

type Job = { readonly exitCode: number | null }

function writeProject(folder: string, consumers: readonly object[]): void {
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
  write(join(folder, 'wrangler.json'), JSON.stringify(wrangler))
  write(
    join(folder, 'migrations/0001_users.sql'),
    'CREATE TABLE users(id INTEGER PRIMARY KEY, name);',
  )
}

async function isReleased(cluster: TestCluster, name: string): Promise<boolean> {
  const [className, key] = name.split('/')
  const page = await cluster.get(`/api/stored-workers?class=${className}&prefix=${key}`)
  return (page as { workers: { node: string }[] }).workers[0]?.node === ''
}

export async function checkStoredData(
  t: Test,
  release: Release,
  today: Build,
  { store: kind, edition }: Variant,
): Promise<void> {
  const folder = `${release.folder}-${kind}-${edition ?? 1}`
  const at = (name: string): string => join(folder, name)
  const [since2, since3] = [isSince(release, '0.2.0'), isSince(release, '0.3.0')]
  const since5 = isSince(release, '0.5.0')
  const since6 = isSince(release, '0.6.0')
  cpSync(new URL('fixtures', import.meta.url), folder, { recursive: true })
  write(at('package.json'), '{ "type": "module" }')
  write(at('jobs/job.js'), 'process.exitCode = 7')
  const database = kind === 'PostgreSQL' ? await startPostgres() : undefined
  t.teardown(() => database?.stop())
  const tls = { acme: { domains: [DOMAIN], directory: await serveAcme(t, folder) } }

  const start = async (build: Build, env = {}) => {
    const [plain, secure] = (await freePorts(2)) as [number, number]
    const classes = since2 ? ['keeper', 'ledger'] : ['keeper']
    const cluster = await TestCluster.start({
      // The helper's own limits may have settings that a release does not know.
      ...(build === release && { times: 'production' as const }),
      checkout: build.folder,
      nodes: 1,
      key: KEY,
      store: database?.url ?? `sqlite:${at('aries.db')}`,
      env: () => ({ ...env, NODE_EXTRA_CA_CERTS: at('ca.crt'), STATE_DIRECTORY: at('state') }),
      config: {
        ...(build === release && edition && { edition }),
        listeners: [
          { http: `127.0.0.1:${plain}` },
          ...(since2 ? [{ http: `127.0.0.1:${secure}`, tls }] : []),
        ],
        routes: classes.map((name) => ({ path: `/${name}/:key`, worker: at(`${name}.ts`) })),
        ...LONG_LIMITS,
        front: { ...LONG_LIMITS.front, shards: 1 },
        pool: { threads: 1 },
        jobs: { folders: [at('jobs')], output: at('output') },
        ...(since3 && { cloudflare: folder, encryption: 'required' }),
        ...(since5 && build === release && { host: { sleepAfterMs: 100, sleepersMax: 0 } }),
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
    const serial = async (): Promise<string> => {
      await until('the front has the certificate', async () =>
        Boolean(await serialAt(secure, folder)),
      )
      return serialAt(secure, folder)
    }
    return { cluster, ask, aries, serial }
  }

  // Without a consumer, the message stays in its queue.
  if (since3) writeProject(folder, [])
  const old = await start(release)
  const saved = ['keeper/a', ...(since2 ? ['ledger/a'] : [])]
  const paths = [...saved, 'keeper/small', 'keeper/%C3%BC%20%2F', ...(since3 ? ['project'] : [])]
  const reply = await old.ask('/keeper/keyed', 'POST', ONCE)
  for (const path of [...paths, ...paths, 'keeper/keyed', 'keeper/due', 'keeper/frozen']) {
    await old.ask(`/${path}`, 'POST')
  }
  await old.ask('/keeper/small', 'DELETE')
  const written = new Map<string, string>()
  for (const path of paths) written.set(path, await old.ask(`/${path}`))
  await old.aries('freeze', 'keeper/frozen')
  const job = (await old.aries('run', '--detach', '--no-input', 'job.js')).stdout.trim()
  const jobIn = (cluster: TestCluster) => cluster.get(`/api/jobs/${job}`) as Promise<Job>
  await until('the job ends', async () => (await jobIn(old.cluster)).exitCode === 7)
  const ended = await jobIn(old.cluster)
  for (const [i, name] of saved.entries())
    await old.aries('checkpoint', name, '--output', `${i}.checkpoint`)
  if (since3) await old.aries('checkpoint', '--all', '--output', 'backup')
  const serial = since2 && (await old.serial())
  if (since5) {
    await old.ask('/keeper/released', 'POST')
    for (const name of [...saved, 'keeper/keyed', 'keeper/released']) {
      await until(`${name} is released`, () => isReleased(old.cluster, name))
    }
  }
  if (since6) {
    const copy = at(`state/certificates-test/${DOMAIN}`)
    await until('the front has a local copy of its certificate', () => existsSync(copy))
  }
  await Promise.all(['f1', 'n1'].map((id) => old.cluster.kill(id)))
  if (since6) renameSync(at('state'), at('old-state'))

  if (since3) writeProject(folder, [{ queue: 'jobs', max_batch_timeout: 0 }])
  const now = await start(today, { RANG_FILE: at('rang') })
  const compare = async (where: string): Promise<void> => {
    for (const [path, text] of written)
      t.equal(await now.ask(`/${path}`), text, `${path} is whole ${where}`)
  }
  await compare('in the store')
  t.equal(
    await now.ask('/keeper/keyed', 'POST', ONCE),
    reply,
    'a repeated request gets its stored reply',
  )
  await t.resolves(
    until('it rings', () => existsSync(at('rang-due'))),
    'an alarm opens its worker',
  )
  await t.rejects(now.ask('/keeper/frozen'), /ARIES_E_FROZEN/, 'a frozen worker stays frozen')
  t.has(await jobIn(now.cluster), ended, 'a job is remembered')
  if (since2) t.equal(await now.serial(), serial, 'the front serves the stored certificate')
  for (const [i, name] of saved.entries()) {
    await now.aries('recover', `${i}.checkpoint`, '--as', `${name}-copy`)
    t.equal(await now.ask(`/${name}-copy`), written.get(name), `${name} is whole in its checkpoint`)
  }
  for (const [path, text] of written)
    t.not(await now.ask(`/${path}`, 'POST'), text, `${path} takes a change`)
  if (since5) {
    const rang = until('it rings', () => existsSync(at('rang-released')))
    await t.resolves(rang, 'an alarm opens a released worker')
  }
  if (since3) {
    const heard = until('it arrives', async () => (await now.ask('/heard')) === '"yes"')
    await t.resolves(heard, 'a queue delivers the message that waited')
    await now.aries('recover', 'backup', '--replace')
    await compare('in the backup')
  }
  if (since6) {
    await Promise.all(['f1', 'n1'].map((id) => now.cluster.kill(id)))
    rmSync(at('state'), { recursive: true, force: true })
    renameSync(at('old-state'), at('state'))
    now.cluster.startFront()
    t.equal(await now.serial(), serial, 'a front without nodes serves the local copy')
  }
}
