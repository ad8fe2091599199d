/**
 * `npm run bench -- long-answers`: streams long answers from a task, workers, Durable Objects and Express applications
 * (`loadtest/long-answers`) through a deploy, a drain and a rolling restart, each in a new cluster. Exits
 * with 1 if an answer was not whole, or a short request failed or took a second.
 */
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Option } from 'commander'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Operator } from '../test/helpers/operator.ts'
import { objects, writeProject } from '../test/helpers/project-cluster.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, listOption, namesOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { NETWORKS, rebootFront } from './reboot-answers.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'
import { reasonOf, startShortRequests } from './short-requests.ts'

interface Options extends RunOptions {
  readonly event: readonly string[]
  readonly answers: number
  readonly seconds: number
  readonly reboot?: boolean
  readonly network?: readonly string[]
}

const TOKEN_PAUSE_MS = 500
const SHORT_MS_MAX = 1_000
/** An answer that takes this much longer than planned counts as broken. */
const LATE_MS = 60_000
/** Each class has a worker on each node, whose key is the id of that node. */
const NODES = ['n1', 'n2', 'n3']
const KINDS = [
  { name: 'task' },
  { name: 'worker', class: 'worker' },
  { name: 'object', class: 'Chat' },
  { name: 'application', class: 'application' },
]

interface Scene {
  readonly cluster: TestCluster
  readonly folder: string
  /** Runs a command, and throws if it fails. */
  aries(...args: string[]): Promise<void>
}

const EVENTS = [
  { name: 'deploy', run: deploy },
  { name: 'drain', run: drain },
  // The front is first, because the answers have ended when the first node is drained.
  { name: 'restart', run: (scene: Scene) => scene.aries('restart', 'f1', ...NODES) },
]

async function deploy(scene: Scene): Promise<void> {
  const file = join(scene.folder, 'answer.js')
  writeFileSync(file, readFileSync(file, 'utf8').replace('RELEASE = 1', 'RELEASE = 2'))
  await scene.aries('deploy')
  for (const url of KINDS.flatMap(({ name }) => urlsOf(scene.cluster, name))) {
    const text = await (await fetch(url)).text()
    if (text !== 'release 2') throw new Error(`after the deploy, ${url} answers "${text}"`)
  }
}

async function drain(scene: Scene): Promise<void> {
  await scene.aries('drain', 'n1')
  const code = await scene.cluster.terminate('n1')
  if (code !== 0) throw new Error(`n1 ended with ${code}`)
  scene.cluster.startNode('n1')
  await scene.cluster.readyNode('n1')
  await scene.aries('undrain', 'n1')
}

interface Row {
  readonly event: string
  readonly kind: string
  readonly eventS: number
  readonly answers: number
  readonly bad: number
  readonly requests: number
  readonly failed: number
  readonly slowestMs: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'event', title: 'event' },
  { key: 'eventS', title: 'takes, s' },
  { key: 'kind', title: 'kind' },
  { key: 'answers', title: 'long answers' },
  { key: 'bad', title: 'not whole' },
  { key: 'requests', title: 'short requests' },
  { key: 'failed', title: 'failed' },
  { key: 'slowestMs', title: 'slowest, ms', spread: true },
]

async function run(options: Options): Promise<Outcome> {
  if (options.reboot) return enterOwnNetwork().then(() => rebootFront(options))
  const faults: string[] = []
  const rows: Row[] = []
  for (const event of EVENTS.filter(({ name }) => options.event.includes(name))) {
    const round = () => withScene(faults, (scene) => measure(scene, event, options, faults))
    rows.push(...(await inRounds(options.rounds, round)))
  }
  const about = `${options.answers} answers of ${options.seconds} s run when each event begins`
  return { rows, paragraphs: [about, formatTable(rows, COLUMNS)], faults }
}

/** Keeps the logs if `use` adds to `faults`. */
async function withScene(
  faults: readonly string[],
  use: (scene: Scene) => Promise<Row[]>,
): Promise<Row[]> {
  const wrangler = { main: 'object.js', ...objects('Chat') }
  const folder = writeProject({ wrangler, files: { 'package.json': '{ "type": "module" }' } })
  cpSync(new URL('./long-answers', import.meta.url), folder, { recursive: true })
  await using stack = new AsyncDisposableStack()
  stack.defer(() => rmSync(folder, { recursive: true }))
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    spareHosts: true,
    nodes: NODES.length,
    config: { cloudflare: folder, classes: { application: { isolation: 'process' } } },
    routes: [
      { path: '/task/*', task: join(folder, 'task.js') },
      { path: '/worker/:key', worker: join(folder, 'worker.js') },
      { path: '/application/:key', worker: join(folder, 'application.js') },
    ],
  })
  const faultsBefore = faults.length
  stack.defer(async () => {
    const keep = faults.length > faultsBefore
    if (keep) progress(`the logs stay in ${cluster.dir}`)
    await cluster.stop({ keep })
  })
  await spreadWorkers(cluster)
  const operator = new Operator(cluster.adminAddress)
  const aries = async (...args: string[]): Promise<void> => {
    progress(`$ aries ${args.join(' ')}`)
    const { code, stdout, stderr } = await operator.types(...args)
    progress(`${stderr}${stdout}`.trimEnd())
    if (code !== 0) throw new Error(`aries ${args.join(' ')} ended with ${code}`)
  }
  return await use({ cluster, folder, aries })
}

function urlsOf(cluster: TestCluster, kind: string): string[] {
  return NODES.map((key) => `${cluster.url}/${kind}/${key}`)
}

async function spreadWorkers(cluster: TestCluster): Promise<void> {
  for (const kind of KINDS) {
    for (const node of NODES) {
      const url = `${cluster.url}/${kind.name}/${node}`
      await (await fetch(url)).text()
      if (kind.class === undefined) continue
      const moved = await cluster.post(`/api/workers/${kind.class}/${node}/move`, { to: node })
      if (moved.status !== 200) throw new Error(`move: ${JSON.stringify(moved.body)}`)
      await (await fetch(url)).text()
    }
  }
}

async function measure(
  scene: Scene,
  event: (typeof EVENTS)[number],
  options: Options,
  faults: string[],
): Promise<Row[]> {
  progress(`${event.name}: starting ${options.answers} answers`)
  const answers = await Promise.all(
    Array.from({ length: options.answers }, async (_, i) => {
      const kind = KINDS[i % KINDS.length]!.name
      const nth = Math.floor(i / KINDS.length)
      const url = urlsOf(scene.cluster, kind)[nth % NODES.length]!
      const method = nth % 2 === 0 ? 'POST' : 'GET'
      return { kind, ...(await beginAnswer(url, method, `a${i}`, options.seconds)) }
    }),
  )
  const stops = KINDS.map(({ name }) => startShortRequests(urlsOf(scene.cluster, name)))
  const beganMs = performance.now()
  await event.run(scene).catch((error) => faults.push(`${event.name}: ${reasonOf(error)}`))
  const eventS = (performance.now() - beganMs) / 1_000
  const flaws = await Promise.all(answers.map(({ flaw }) => flaw))
  const tallies = await Promise.all(stops.map((stop) => stop()))
  return KINDS.map(({ name: kind }, k) => {
    const own = flaws.filter((_, i) => answers[i]!.kind === kind)
    const bad = own.filter((flaw) => flaw !== undefined)
    const { examples, slowest, ...short } = tallies[k]!
    const fault = (text: string): number => faults.push(`${event.name}, ${kind}: ${text}`)
    if (bad.length > 0) fault(`${bad.length} answers were not whole, such as ${bad[0]}`)
    if (short.failed > 0) fault(`${short.failed} short requests failed: ${examples.join('; ')}`)
    if (short.slowestMs >= SHORT_MS_MAX) fault(`${slowest} took ${short.slowestMs.toFixed(0)} ms`)
    return { event: event.name, kind, eventS, answers: own.length, bad: bad.length, ...short }
  })
}

/** Resolves when the answer has begun. `flaw` resolves at its end, with undefined if each byte was as expected. */
async function beginAnswer(
  url: string,
  method: string,
  id: string,
  seconds: number,
): Promise<{ flaw: Promise<string | undefined> }> {
  const tokens = (seconds * 1_000) / TOKEN_PAUSE_MS + 1
  const expected = Array.from({ length: tokens }, (_, n) => `data: ${id} ${n}\n\n`).join('')
  const response = await fetch(`${url}?id=${id}&tokens=${tokens}&pauseMs=${TOKEN_PAUSE_MS}`, {
    method,
    signal: AbortSignal.timeout(seconds * 1_000 + LATE_MS),
  })
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`)
  const read = async (): Promise<string | undefined> => {
    let text = ''
    let end = 'no error'
    try {
      for await (const part of response.body!.pipeThrough(new TextDecoderStream())) text += part
      if (text === expected) return undefined
    } catch (error) {
      end = reasonOf(error)
    }
    return `${method} ${url}, which ended after ${JSON.stringify(text.slice(-30))} with ${end}`
  }
  return { flaw: read() }
}

await runBenchmark<Options>({
  options: [
    namesOption('--event', EVENTS),
    countOption('--answers <n>', 'answers that run when an event begins', 100),
    countOption('--seconds <n>', 'length of each answer', 240),
    new Option(
      '--reboot',
      'in place of the events, reboot the holder of a virtual IP, once (root)',
    ),
    listOption('--network', 'what the network of --reboot has', NETWORKS),
  ],
  rounds: 1,
  quick: { seconds: 20 },
  help: `The exit code is 1 if an answer was not whole, or a short request failed or took ${SHORT_MS_MAX} ms.`,
  run,
})
