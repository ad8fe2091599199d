/** The files for containers, copied into a project as the guide says. */
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { parse } from 'yaml'
import { loadConfig } from '../../src/config/load.ts'
import { STOP_MS } from './stop-times.ts'

const CONTAINERS = fileURLToPath(new URL('../../config/deploy/containers/', import.meta.url))
const COUNTER = `import { Worker } from 'aries'
export default class extends Worker {
  fetch() { return new Response() }
}
`

/** A project with the files of docs/guides/workers.md that matter here. */
function project(t: Test): string {
  const folder = t.testdir({
    'package.json': '{}',
    'package-lock.json': '{}',
    workers: { 'counter.ts': COUNTER },
  })
  cpSync(CONTAINERS, folder, { recursive: true })
  return folder
}

interface Service {
  readonly command?: readonly string[]
  readonly volumes: readonly string[]
  readonly stop_grace_period: string
  readonly ports?: readonly string[]
  readonly environment: Readonly<Record<string, string>>
  readonly healthcheck: { readonly test: readonly string[] }
}

t.test('the configuration is valid, and Compose has a service for each member', async (t) => {
  const folder = project(t)
  const env = { ARIES_CLUSTER_KEY: 'a key for this test only', PGPASSWORD: 'secret' }
  const { map, store } = await loadConfig(join(folder, 'compose/aries.yaml'), { env })
  t.equal(store, 'postgres://aries:secret@db/aries?sslmode=disable')
  const compose = readFileSync(join(folder, 'compose.yaml'), 'utf8')
  const { services } = parse(compose, { merge: true }) as { services: Record<string, Service> }
  const { db, entry, ...members } = services
  t.ok(db)
  const published = Object.keys(services).filter((name) => services[name]!.ports)
  t.strictSame(published, ['entry'], 'a release closes no published port')
  const entryFile = entry!.environment['ARIES_CONFIG']!.replace('/app', folder)
  t.ok((await loadConfig(entryFile, { env: {} })).isStandalone)
  for (const { healthcheck } of Object.values(members))
    t.match(healthcheck.test.join(), '127.0.0.1:7300/readyz?code')
  for (const { volumes } of Object.values(members)) t.ok(volumes.includes('/tmp'), 'on a disk')
  for (const { command, stop_grace_period: period } of Object.values(members)) {
    t.ok(Number.parseInt(period, 10) * 1_000 >= STOP_MS[command![0] as 'front' | 'node'], period)
  }
  const commands = Object.entries(members).map(([name, { command }]) => [name, command])
  t.strictSame(Object.fromEntries(commands), {
    ...Object.fromEntries(
      map.fronts.map(({ host, id }) => [host, ['front', '--id', id, '--supervise']]),
    ),
    ...Object.fromEntries(map.nodes.map(({ host, id }) => [host, ['node', '--id', id]])),
  })
  const ports = new Set([...map.fronts, ...map.nodes].map(({ admin }) => admin))
  const [, port] = /127\.0\.0\.1:(\d+)\/healthz/.exec(
    readFileSync(join(folder, 'Dockerfile'), 'utf8'),
  )!
  t.strictSame([...ports], [Number(port)], 'the health check asks the admin port')
})

t.test('the image copies the files of a project, and no secrets', async (t) => {
  const folder = project(t)
  const dockerfile = readFileSync(join(folder, 'Dockerfile'), 'utf8')
  const sources = [...dockerfile.matchAll(/^COPY (?!--from)(.+) \S+$/gm)].flatMap(([, list]) =>
    list!.split(' '),
  )
  t.strictSame(sources, ['package.json', 'package-lock.json', '*.tgz', '.'])
  for (const source of sources.filter((each) => each !== '*.tgz')) {
    t.ok(existsSync(join(folder, source)), `${source} exists`)
  }
  const ignored = readFileSync(join(folder, '.dockerignore'), 'utf8').split('\n')
  for (const secret of ['config', 'compose', '.env*', '**/*.key']) t.ok(ignored.includes(secret))
  for (const source of sources) t.notOk(ignored.includes(source), `${source} reaches the builder`)
})
