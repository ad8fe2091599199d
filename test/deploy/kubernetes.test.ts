/** The manifests for Kubernetes fit the API, the configuration beside them, and the commands. */
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Deployment, StatefulSet } from 'kubernetes-types/apps/v1.js'
import type { Container, Service } from 'kubernetes-types/core/v1.js'
import type { PodDisruptionBudget } from 'kubernetes-types/policy/v1.js'
import t, { type Test } from 'tap'
import { parse, parseAllDocuments } from 'yaml'
import { buildProgram } from '../../src/cli/program.ts'
import { loadConfig } from '../../src/config/load.ts'
import { STOP_MS } from './stop-times.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const FOLDER = join(ROOT, 'config/deploy/kubernetes')
/** By kind: where its type is. */
const TYPES: Readonly<Record<string, string>> = {
  Service: 'core/v1.js',
  StatefulSet: 'apps/v1.js',
  Deployment: 'apps/v1.js',
  PodDisruptionBudget: 'policy/v1.js',
}
const SECRETS = { ARIES_CLUSTER_KEY: 'a key for this test only', PGPASSWORD: 'secret' }

interface Manifest {
  readonly kind: string
}

interface Kustomization {
  readonly resources: readonly string[]
  readonly images: readonly { readonly name: string }[]
  readonly configMapGenerator: readonly {
    readonly name: string
    readonly files: string[]
    readonly options?: object
  }[]
}

const read = (file: string): string => readFileSync(join(FOLDER, file), 'utf8')
const kustomization = parse(read('kustomization.yaml')) as Kustomization
const manifests = kustomization.resources.flatMap((file) =>
  parseAllDocuments(read(file)).map((document) => document.toJS() as Manifest),
)
const ofKind = <T>(kind: string): T[] => manifests.filter((each) => each.kind === kind) as T[]
const workloads = [...ofKind<StatefulSet>('StatefulSet'), ...ofKind<Deployment>('Deployment')]
const podOf = (workload: StatefulSet | Deployment) => workload.spec!.template.spec!
const containerOf = (workload: StatefulSet | Deployment): Container =>
  podOf(workload).containers[0]!

t.test('Kubernetes knows all fields', async (t) => {
  const sources = [...manifests, { kind: 'Service', spec: { cluster: 'typo' } }].map(
    ({ kind, ...rest }) =>
      `{ const manifest: import('kubernetes-types/${TYPES[kind]}').${kind} = ${JSON.stringify({ kind, ...rest })}; void manifest }`,
  )
  const file = join(t.testdir(), 'manifests.ts')
  writeFileSync(file, sources.join('\n'))
  const options = ['--noEmit', '--strict', '--skipLibCheck', '--ignoreConfig', '--types', '']
  const modules = ['--module', 'nodenext']
  const compiler = join(ROOT, 'node_modules/typescript/bin/tsc')
  const { stdout } = spawnSync(process.execPath, [compiler, ...options, ...modules, file], {
    encoding: 'utf8',
  })
  const errors = stdout.split('\n').filter((line) => line.includes('error TS'))
  t.equal(errors.length, 1, stdout)
  t.match(errors[0], /"cluster"' does not exist in type 'ServiceSpec'/, 'only the planted mistake')
})

t.test('the manifests use existing commands, variables, ports and paths', async (t) => {
  const program = buildProgram()
  const { map } = await loadConfig(join(project(t), 'kubernetes/aries.yaml'), {
    env: SECRETS,
  })
  const [{ admin, data }] = map.nodes as [(typeof map.nodes)[0]]
  const known = program.commands.flatMap(({ options }) => options.map(({ envVar }) => envVar))
  t.equal(workloads.length, 2)
  for (const workload of workloads) {
    const { args, env, ports, lifecycle, volumeMounts, image, ...container } = containerOf(workload)
    const command = program.commands.find((each) => each.name() === args![0])!
    t.strictSame(command.parseOptions(args!.slice(1)), { operands: [], unknown: [] })
    t.equal(Number(args!.at(-1)!.split(',').at(-1)), admin, '--ports ends with the admin port')
    for (const { name } of env!) t.ok(name === 'POD_NAME' || known.includes(name), name)

    const portOf = (name: unknown) => ports!.find((port) => port.name === name)?.containerPort
    const probes = [container.startupProbe, container.livenessProbe, container.readinessProbe]
    for (const probe of probes) t.equal(portOf(probe!.httpGet!.port), admin)
    t.strictSame(
      probes.map((probe) => probe!.httpGet!.path),
      ['/healthz', '/healthz', workload.kind === 'StatefulSet' ? '/readyz?code' : '/readyz'],
    )

    const configFile = env!.find(({ name }) => name === 'ARIES_CONFIG')!.value!
    const mount = volumeMounts!.find(({ mountPath }) => mountPath === dirname(configFile))!
    const volume = podOf(workload).volumes!.find(({ name }) => name === mount.name)!
    const generators = kustomization.configMapGenerator
    t.strictSame(
      volume.projected!.sources!.map(({ configMap }) => configMap!.name),
      generators.map(({ name }) => name),
    )
    const ofRoutes = generators.find(({ files }) => files.includes(basename(configFile)))!
    t.equal(ofRoutes.options, undefined, 'each revision has its own routes')
    t.ok(kustomization.images.some((each) => each.name === image))

    const before = lifecycle!.preStop!.exec!.command!.join(' ')
    const [, drain] = /\baries (\w+)/.exec(before) ?? []
    t.ok(drain === undefined || program.commands.some((each) => each.name() === drain), before)
    const stopMs = workload.kind === 'StatefulSet' ? STOP_MS.node : STOP_MS.front
    t.ok(podOf(workload).terminationGracePeriodSeconds! * 1_000 >= stopMs)
  }

  const [nodes] = ofKind<StatefulSet>('StatefulSet') as [StatefulSet]
  const { serviceName, replicas } = nodes.spec!
  t.equal(map.nodes.length, replicas)
  for (const [i, { id, host }] of map.nodes.entries()) {
    t.equal(id, `${nodes.metadata!.name}-${i}`)
    t.equal(host, `${id}.${serviceName}`)
  }
  t.strictSame(map.join?.seeds, [`${serviceName}:${data}`])
})

t.test('services and budgets select pods that exist', async (t) => {
  const labels = workloads.map(({ spec }) => spec!.template.metadata!.labels)
  const services = ofKind<Service>('Service')
  const budgets = ofKind<PodDisruptionBudget>('PodDisruptionBudget')
  t.equal(budgets.length, workloads.length)
  t.strictSame(
    new Set(services.map(({ spec }) => spec!.selector!['app'])),
    new Set(labels.map((each) => each!['app'])),
  )
  for (const { spec } of budgets) {
    t.ok(labels.some((each) => each!['app'] === spec!.selector!.matchLabels!['app']))
  }
  for (const { spec } of workloads)
    t.strictSame(spec!.selector.matchLabels, spec!.template.metadata!.labels)
  const ports = containerOf(ofKind<Deployment>('Deployment')[0]!).ports!.map(({ name }) => name)
  for (const { targetPort } of services.flatMap(({ spec }) => spec!.ports ?? [])) {
    t.ok(ports.includes(String(targetPort)))
  }
})

const hasKubectl = spawnSync('kubectl', ['kustomize', '--help']).status === 0

t.test(
  'kubectl builds all of it',
  { skip: !hasKubectl && 'kubectl is not installed' },
  async (t) => {
    const { status, stdout, stderr } = spawnSync('kubectl', ['kustomize', FOLDER], {
      encoding: 'utf8',
    })
    t.equal(status, 0, stderr)
    const kinds = parseAllDocuments(stdout).map((document) => (document.toJS() as Manifest).kind)
    t.strictSame(
      kinds.toSorted(),
      ['ConfigMap', 'ConfigMap', ...manifests.map(({ kind }) => kind)].toSorted(),
    )
  },
)

/** A project with these files, as the guide says. */
function project(t: Test): string {
  const code = 'export default class { }'
  const folder = t.testdir({ workers: { 'counter.ts': code } })
  cpSync(FOLDER, join(folder, 'kubernetes'), { recursive: true })
  return folder
}
