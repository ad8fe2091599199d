/** The project that is pushed: the configuration of the set-up by hand, with a route for each program. */
import { createHash } from 'node:crypto'
import { cpSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { blocksOf, ROOT } from '../../test/docs/pages.ts'
import { SWITCH_ADDRESS } from '../../test/helpers/machines.ts'
import { writeFiles } from '../../test/helpers/write-files.ts'

export const ADDRESSES = ['10.77.0.101', '10.77.0.102']
export const PORTS = { https: 443, tcp: 9000, upstream: 9100 }
/** The alarm of a reminder is due so long after its request. */
export const ALARM_MS = 100
const UPSTREAM = `http://${SWITCH_ADDRESS}:${PORTS.upstream}`
const PACKAGES = ['express', 'socket.io', 'esbuild']
/** These files are on each machine, beside its configuration. */
const TLS = { certificates: [{ cert: './site.pem', key: './site.key' }] }

/** What `answer` does in a release. A trial catches `throws`, and cannot see wrong answers. */
const ANSWERS = {
  right: "'right'",
  wrong: "'wrong'",
  partlyWrong: "(String(key).endsWith('7') ? 'wrong' : 'right')",
  throws: "{ throw new Error('a bug') }",
}
export type Code = keyof typeof ANSWERS

const GUIDE = blocksOf('docs/reference/manual-setup.md')

/** The first such file of the set-up by hand, with the addresses of the benchmark. */
export function ofGuide(file: string): string {
  return GUIDE.find((block) => block.file === file)!.code.replaceAll('10.0.0.', '10.77.0.')
}

export class Project {
  readonly folder: string
  readonly #store: string
  #release = 0
  #routes = 0
  #epoch = 0
  #hasCheck = true

  /** `store` has no password, which a push would refuse. */
  constructor(folder: string, store: string) {
    this.folder = folder
    this.#store = store
    cpSync(join(import.meta.dirname, 'project'), folder, { recursive: true })
    for (const name of PACKAGES) copyPackage(name, ROOT, folder)
    const dependencies = Object.fromEntries(PACKAGES.map((name) => [name, '*']))
    const wrangler = {
      name: 'shop',
      main: 'reminders.js',
      compatibility_date: '2026-01-01',
      vars: { WEBHOOK: `${UPSTREAM}/reminded`, ALARM_MS },
      durable_objects: { bindings: [{ name: 'REMINDERS', class_name: 'Reminders' }] },
      migrations: [{ tag: 'v1', new_sqlite_classes: ['Reminders'] }],
    }
    writeFiles(folder, {
      'package.json': JSON.stringify({ type: 'module', dependencies }),
      'wrangler.json': JSON.stringify(wrangler),
    })
    this.changeCode()
    this.changeRoutes()
    this.setNodes(3)
  }

  /** Changes the code of all programs, and builds the site with a script of another name. */
  changeCode(): void {
    this.#release++
    this.writeCode('right')
  }

  /** Gives the last change a fault, or takes the fault away. */
  writeCode(kind: Code): void {
    const code = `// Release ${this.#release}\nexport const answer = (key) => ${ANSWERS[kind]}\n`
    const script = `assets/index-${createHash('sha256').update(code).digest('hex').slice(0, 8)}.js`
    rmSync(join(this.folder, 'dist'), { recursive: true, force: true })
    writeFiles(this.folder, {
      'release.js': code,
      'dist/index.html': `<!doctype html><script type="module" src="/site/${script}"></script>\n`,
      [`dist/${script}`]: code.padEnd(20_000, '/'),
    })
  }

  /** Renames one route, and changes a header of a busy route. */
  changeRoutes(): void {
    this.#routes++
    this.#writeConfig()
  }

  /** Says whether the next pushes have a `push.check`. */
  setCheck(hasCheck: boolean): void {
    this.#hasCheck = hasCheck
    this.#writeConfig()
  }

  #writeConfig(): void {
    const version = `${this.#routes}`
    const chat = { worker: '../chat.js', key: 'all' }
    const config = {
      ...(parse(ofGuide('config/aries.yaml')) as object),
      store: this.#store,
      cloudflare: '..',
      // Each machine would otherwise take all cores of the computer for its own.
      front: { moveTls: true, shards: 1 },
      pool: { threads: 1 },
      ...(this.#hasCheck && { push: { check: 'node smoke.js' } }),
      listeners: [
        { http: `0.0.0.0:${PORTS.https}`, tls: TLS },
        { tcp: `0.0.0.0:${PORTS.tcp}`, tls: TLS, worker: '../lines.js', key: 'all' },
      ],
      routes: [
        { path: `/offer/${version}/*`, upstreams: [UPSTREAM] },
        { path: '/upstream', upstreams: [UPSTREAM], responseHeaders: { set: { Offer: version } } },
        { path: '/site/*', files: '../dist', fallback: 'index.html' },
        { path: '/api', task: '../api.js' },
        { path: '/command', command: 'node server.js' },
        { path: '/tokens', task: '../tokens.js' },
        { path: '/socket.io/*', ...chat },
        ...['account', 'order', 'room'].map((name) => {
          return { path: `/${name}/:key`, worker: `../${name}.js` }
        }),
      ],
      classes: { chat: { isolation: 'process', sleepAfterMs: 0 } },
      schedules: { awake: { ...chat, everyMs: '1m' } },
    }
    writeFiles(this.folder, { 'config/aries.yaml': JSON.stringify(config) })
  }

  /** Writes the cluster file of the guide, with virtual IPs and a node on each of so many machines. */
  setNodes(count: number): void {
    const map = parse(ofGuide('config/cluster.yaml')) as { nodes: object[] }
    const nodes = Array.from({ length: count }, (_, i) => {
      return { ...map.nodes[0], id: `n${i + 1}`, host: `10.77.0.${i + 1}` }
    })
    const changed = { ...map, epoch: ++this.#epoch, nodes, virtualAddresses: ADDRESSES }
    writeFiles(this.folder, { 'config/cluster.yaml': JSON.stringify(changed) })
  }
}

/** Copies a package that the folder `from` can import, and all that the package needs, to the same place in the project. */
function copyPackage(name: string, from: string, project: string): void {
  const source = join(from, 'node_modules', name)
  if (!existsSync(source)) {
    // The package of another platform is not installed at all.
    if (from !== ROOT) copyPackage(name, join(from, '..'), project)
    return
  }
  const target = join(project, source.slice(ROOT.length))
  if (existsSync(target)) return
  const isOwn = (path: string): boolean => path !== join(source, 'node_modules')
  cpSync(source, target, { recursive: true, filter: isOwn })
  const { dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(source, 'package.json'), 'utf8'),
  ) as Record<string, object | undefined>
  for (const each of Object.keys({ ...dependencies, ...optionalDependencies })) {
    copyPackage(each, source, project)
  }
}
