/**
 * `npm run bench -- hocuspocus`: deploys a Hocuspocus server (`loadtest/hocuspocus`) while clients edit. Exits with 1 if
 * a fresh client misses an edit that the server had acknowledged, or a request failed.
 *
 * A client that reconnects gives the server all that it knows, and so hides a loss. Therefore one document has only
 * visitors, who leave for good when their WebSocket closes. The next visitor comes at once.
 */
import { appendFileSync, cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Option } from 'commander'
import type * as Y from 'yjs'
import { TestCluster } from '../test/helpers/cluster.ts'
import { Operator } from '../test/helpers/operator.ts'
import { until } from '../test/helpers/until.ts'
import { writeFiles } from '../test/helpers/write-files.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption } from './options.ts'
import { installModules, PEERS_FOLDER, requirePeer } from './peer-modules.ts'
import { type Column, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'
import { startShortRequests } from './short-requests.ts'

interface Options extends RunOptions {
  readonly lifecycle: string
  readonly deploys: number
  readonly clients: number
  readonly saveMs: number
}

const VERSIONS = {
  '@hocuspocus/extension-database': '4.7.0',
  '@hocuspocus/provider': '4.8.0',
  '@hocuspocus/server': '4.8.0',
  yjs: '13.6.33',
}
const EDIT_PAUSE_MS = 50
/** Each copy gets this many edits of a visitor before the next deploy begins. */
const EDITS_BEFORE_DEPLOY = 20

/** What the benchmark uses of `HocuspocusProvider`. */
interface Provider {
  readonly document: Y.Doc
  readonly isSynced: boolean
  readonly hasUnsyncedChanges: boolean
  on(event: 'close', listener: () => void): void
  destroy(): void
}

/** A client of one document. Each edit adds a key to a map. */
class Editor {
  /** The keys that the server has acknowledged. */
  readonly acknowledged: string[] = []
  readonly #provider: Provider
  readonly #left = Promise.withResolvers<void>()
  #hasLeft = false

  constructor(url: string, document: string, { leavesAtClose = false } = {}) {
    const { HocuspocusProvider } = requirePeer('@hocuspocus/provider') as {
      HocuspocusProvider: new (options: object) => Provider
    }
    this.#provider = new HocuspocusProvider({ url: url.replace('http', 'ws'), name: document })
    if (leavesAtClose) this.#provider.on('close', () => this.leave())
  }

  get #edits(): Y.Map<true> {
    return this.#provider.document.getMap('edits')
  }

  /** Resolves when the server has everything, or the client has left. */
  #settle(): Promise<void> {
    const provider = this.#provider
    const isSettled = () => this.#hasLeft || (provider.isSynced && !provider.hasUnsyncedChanges)
    return until('a client is in sync', isSettled)
  }

  /** Edits until the client leaves. */
  async edit(): Promise<void> {
    await this.#settle()
    while (!this.#hasLeft) {
      const key = `${this.#provider.document.clientID} ${this.acknowledged.length}`
      this.#edits.set(key, true)
      await this.#settle()
      if (this.#hasLeft) return
      this.acknowledged.push(key)
      await Promise.race([sleep(EDIT_PAUSE_MS), this.#left.promise])
    }
  }

  leave(): void {
    if (this.#hasLeft) return
    this.#hasLeft = true
    this.#left.resolve()
    this.#provider.destroy()
  }

  /** Reads the document, and leaves. */
  async read(): Promise<Set<string>> {
    await this.#settle()
    const keys = new Set(this.#edits.keys())
    this.leave()
    return keys
  }
}

interface Row {
  readonly lifecycle: string
  readonly document: string
  readonly clients: number
  readonly edits: number
  /** Lost edits. */
  readonly bad: number
  readonly requests?: number
  readonly failed?: number
  readonly slowestMs?: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'lifecycle', title: 'lifecycle' },
  { key: 'document', title: 'clients' },
  { key: 'clients', title: 'number' },
  { key: 'edits', title: 'acknowledged edits' },
  { key: 'bad', title: 'lost' },
  { key: 'requests', title: 'requests' },
  { key: 'failed', title: 'failed' },
  { key: 'slowestMs', title: 'longest wait, ms', spread: true },
]

async function run(options: Options): Promise<Outcome> {
  if (installModules(VERSIONS).length < Object.keys(VERSIONS).length) {
    throw new Error('Hocuspocus could not be installed; try `npm install` in loadtest/peers')
  }
  const faults: string[] = []
  const rows = await inRounds(options.rounds, () => measureRound(options, faults))
  const about = `${options.deploys} deploys; a save takes ${options.saveMs} ms`
  return { rows, paragraphs: [about, formatTable(rows, COLUMNS)], faults, setup: VERSIONS }
}

async function measureRound(options: Options, faults: string[]): Promise<Row[]> {
  await using stack = new AsyncDisposableStack()
  const folder = mkdtempSync(join(tmpdir(), 'aries-hocuspocus-'))
  stack.defer(() => rmSync(folder, { recursive: true }))
  cpSync(new URL('./hocuspocus', import.meta.url), folder, { recursive: true })
  writeFiles(folder, { 'package.json': '{ "type": "module" }' })
  symlinkSync(join(PEERS_FOLDER, 'node_modules'), join(folder, 'node_modules'))
  const { lifecycle, saveMs } = options
  const cluster = await TestCluster.start({
    times: 'production',
    heuristics: 'all',
    spareHosts: true,
    nodes: 2,
    config: { classes: { documents: { isolation: 'process', lifecycle } } },
    routes: [{ path: '/*', worker: join(folder, 'documents.js'), key: 'all' }],
    env: () => ({ DOCUMENTS_FILE: join(folder, 'documents.db'), SAVE_MS: String(saveMs) }),
  })
  stack.defer(() => cluster.stop())
  return await measure(cluster, folder, options, faults)
}

async function measure(
  cluster: TestCluster,
  folder: string,
  options: Options,
  faults: string[],
): Promise<Row[]> {
  const { url } = cluster
  const { lifecycle } = options
  const regulars = Array.from({ length: options.clients }, () => new Editor(url, 'stay'))
  const visitors: Editor[] = []
  let isOver = false
  const visit = async (): Promise<void> => {
    while (!isOver) {
      visitors.push(new Editor(url, 'leave', { leavesAtClose: true }))
      await visitors.at(-1)!.edit()
    }
  }
  const editing = Promise.all([visit(), ...regulars.map((one) => one.edit())])
  const untilAllEdit = (): Promise<void> => {
    const before = regulars.map((one) => one.acknowledged.length)
    return until('all clients edit', () => {
      if (visitors.at(-1)!.acknowledged.length < EDITS_BEFORE_DEPLOY) return false
      return regulars.every((one, i) => one.acknowledged.length > before[i]! + 1)
    })
  }

  await untilAllEdit()
  const stopRequests = startShortRequests([url])
  const operator = new Operator(cluster.adminAddress)
  for (let n = 1; n <= options.deploys; n++) {
    progress(`deploy ${n} of ${options.deploys}`)
    const visitorsBefore = visitors.length
    appendFileSync(join(folder, 'server.js'), `// release ${n}\n`)
    await operator.reads('deploy')
    await until('the deploy has closed the WebSockets', () => visitors.length > visitorsBefore)
    await untilAllEdit()
  }
  const { examples, slowest: _, ...requests } = await stopRequests()
  if (requests.failed > 0) faults.push(`${requests.failed} requests failed: ${examples.join('; ')}`)
  isOver = true
  for (const editor of [...regulars, ...visitors]) editor.leave()
  await editing

  const rowOf = async (document: string, editors: readonly Editor[]): Promise<Row> => {
    const found = await new Editor(url, document).read()
    const keys = editors.flatMap((editor) => editor.acknowledged)
    const bad = keys.filter((key) => !found.has(key)).length
    if (bad > 0) faults.push(`${bad} edits of the clients that ${document} were lost`)
    return { lifecycle, document, clients: editors.length, edits: keys.length, bad }
  }
  return [{ ...(await rowOf('stay', regulars)), ...requests }, await rowOf('leave', visitors)]
}

await runBenchmark<Options>({
  options: [
    new Option('--lifecycle <order>', 'of the class; start-first is a control, and may lose edits')
      .choices(['stop-first', 'start-first'])
      .default('stop-first'),
    countOption('--deploys <n>', 'deploys of changed code', 10),
    countOption('--clients <n>', 'clients that stay, and reconnect after each deploy', 5),
    countOption('--save-ms <n>', 'time that the database takes to save a document', 200),
  ],
  rounds: 1,
  quick: { deploys: 3 },
  run,
})
