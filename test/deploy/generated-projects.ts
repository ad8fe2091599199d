/**
 * `npm run test:projects`: makes a project with each generator, adds the files of the guide, pushes it twice and rolls it
 * back. Meanwhile clients visit it through a balancer with two fronts, and a tab stays open in Chromium. Arguments choose projects.
 */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { request as forward } from 'node:http'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import t, { type Test } from 'tap'
import { Fleet, PATIENCE_MS } from '../contract/releases/fleet.ts'
import { blocksOf } from '../docs/pages.ts'
import { inheritedEnv } from '../helpers/aries.ts'
import { noBrowser, runInPage } from '../helpers/browser.ts'
import { freePorts } from '../helpers/ports.ts'
import { serve } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

const CLIENTS = 4
const PAUSE_MS = 100
const TAB_MS = 30 * 60_000

interface Project {
  /** Makes the folder `project`. */
  readonly generate: string
  readonly build?: string
  /** A text that the page or its script shows, and a text of a style or script, each with its file. */
  readonly texts: readonly (readonly [file: string, text: string])[]
  /** Changes what a test cannot have. */
  readonly adapt?: (edit: Edit) => void
}

type Edit = (file: string, from: string | RegExp, to: string) => void

const PROJECTS: Record<string, Project> = {
  'express-generator': {
    generate: 'npx --yes express-generator --view=pug --git project && cd project && npm install',
    texts: [['views/index.pug', 'Welcome to']],
  },
  'create-vite': {
    generate:
      'npx --yes create-vite project --template react --no-interactive && cd project && npm install',
    build: 'npm run build',
    texts: [['src/App.jsx', 'Get started']],
  },
  'create-next-app': {
    generate: 'npx --yes create-next-app project --yes --use-npm',
    build: 'npm run build',
    texts: [
      ['app/page.tsx', 'To get started'],
      ['app/globals.css', 'Helvetica'],
    ],
    // The build would download these fonts.
    adapt: (edit) =>
      edit(
        'app/layout.tsx',
        /import .*next\/font\/google.*/,
        'const Geist = (_: object) => ({ variable: "" }), Geist_Mono = Geist',
      ),
  },
}

/** Keeps the first version open, and loads all its files again and again, as if it needed each only now. */
const TAB = `<body><iframe src="/" width=1200 height=800></iframe><script type=module>
const frame = document.querySelector('iframe')
await new Promise((loaded) => frame.addEventListener('load', loaded))
const files = frame.contentWindow.performance.getEntriesByType('resource').map(({ name }) => name)
const own = files.filter((url) => url.startsWith(location.origin))
while ((await (await fetch('/tab/state')).text()) !== 'over') {
  for (const url of own) await (await fetch(url, { cache: 'reload' })).blob()
  await new Promise((done) => setTimeout(done, 500))
}
const first = frame.contentDocument.body.innerText
frame.contentWindow.location.reload()
await new Promise((loaded) => frame.addEventListener('load', loaded))
while (frame.contentDocument.body.innerText === '') await new Promise((done) => setTimeout(done, 50))
parent.postMessage(JSON.stringify({ files: own.length, first, last: frame.contentDocument.body.innerText }), '*')
</script>`

/** The files of the guide that follow the name of the generator. */
function filesOfGuide(generator: string): Record<string, string> {
  const blocks = blocksOf('docs/guides/applications.md').map(({ code }) => code)
  const files = blocks.flatMap((code) => {
    const [, name, of] = /^(?:#|\/\/) (\S+), for (\S+)\n/.exec(code) ?? []
    return of === generator ? [[name!, code] as const] : []
  })
  return Object.fromEntries(files)
}

async function startFleet(t: Test, generator: string) {
  const fleet = new Fleet(t)
  const [web1, web2, ...ports] = (await freePorts(12)) as [number, number, ...number[]]
  const { 'config/aries.yaml': config, ...modules } = filesOfGuide(generator)
  const entry = (id: string, at: number): string =>
    `{ id: ${id}, host: 127.0.0.1, gossip: ${ports[at]}, admin: ${ports[at + 1]}${id.startsWith('n') ? `, data: ${ports[at + 2]}` : ''} }`
  const map = `cluster: shop\nepoch: 1\nfronts: [${entry('f1', 0)}, ${entry('f2', 2)}]\nnodes: [${entry('n1', 4)}, ${entry('n2', 7)}]\n`
  const own = `store: sqlite:${fleet.root}/aries.db\ngossip: { preset: lan }\nfront: { shards: 1 }\nlisteners: [{ http: "127.0.0.1:\${WEB}" }]\n`
  const files = { ...modules, 'config/aries.yaml': config + own, 'config/cluster.yaml': map }
  for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': map })
  // As under the shipped units, nobody may write into a release.
  const wrapper =
    process.getuid?.() === 0 ? ['setpriv', '--inh-caps=-all', '--bounding-set=-all'] : []
  const start = (machine: string, id: string, admin: number, web: number) =>
    fleet.start(machine, id, admin, { WEB: String(web), NEXT_TELEMETRY_DISABLED: '1' }, wrapper)
  await Promise.all([
    start('a', 'f1', ports[1]!, web1),
    start('b', 'f2', ports[3]!, web2),
    start('a', 'n1', ports[5]!, web1),
    start('b', 'n2', ports[8]!, web2),
  ])
  return { fleet, files, webs: [web1, web2] }
}

/** Sends the requests to the fronts in turn, as the balancer of a cloud does, and serves the tab. */
async function startBalancer(t: Test, webs: readonly number[]) {
  const seen = { requests: 0, failures: [] as string[], isTabOpen: false, isOver: false }
  const { url } = await serve(t, (request, response) => {
    const { url: path, method, headers } = request
    if (path === '/tab') return void response.setHeader('content-type', 'text/html').end(TAB)
    seen.isTabOpen ||= path === '/tab/state'
    if (path === '/tab/state') return void response.end(seen.isOver ? 'over' : 'open')
    const port = webs[seen.requests++ % webs.length]!
    const fail = (why: unknown): void => void seen.failures.push(`${path}: ${String(why)}`)
    forward({ host: '127.0.0.1', port, path, method, headers }, (answer) => {
      if (answer.statusCode! >= 400) fail(answer.statusCode)
      answer.on('error', fail).pipe(response.writeHead(answer.statusCode!, answer.headers))
    })
      .on('error', (error) => {
        fail(error)
        response.destroy()
      })
      .end()
  })
  return { url, seen }
}

/** Gets the page, and then its scripts and styles. */
async function visit(url: string): Promise<void> {
  const page = await (await fetch(url)).text()
  for (const [, path] of page.matchAll(/(?:src|href)="(\/[^"]+\.(?:js|css))"/g))
    await (await fetch(url + path!)).arrayBuffer()
}

async function play(t: Test, generator: string, project: Project): Promise<void> {
  const { fleet, files, webs } = await startFleet(t, generator)
  const env = { ...inheritedEnv(), NEXT_TELEMETRY_DISABLED: '1' }
  const shell = (line: string, cwd: string) => promisify(execFile)('sh', ['-c', line], { cwd, env })
  const edit: Edit = (file, from, to) => {
    const path = join(fleet.project, file)
    const text = readFileSync(path, 'utf8')
    if (text.replace(from, to) === text) throw new Error(`${file} lacks ${String(from)}`)
    writeFileSync(path, text.replace(from, to))
  }
  const run = async (...args: string[]): Promise<void> => {
    const { code, stdout, stderr } = await fleet.aries(...args)
    t.comment(stderr + stdout)
    if (code !== 0) throw new Error(`aries ${args.join(' ')} has failed`)
  }
  const push = async (version: string): Promise<void> => {
    for (const [file, text] of project.texts) edit(file, text, `${text} ${version}`)
    if (project.build) await shell(`nice ${project.build}`, fleet.project)
    await run('push', '--trial', '20s')
  }
  await shell(project.generate, fleet.root)
  project.adapt?.(edit)
  fleet.write(files)
  await push('one')
  const { url, seen } = await startBalancer(t, webs)
  t.teardown(() => {
    seen.isOver = true
  })
  const clients = Array.from({ length: CLIENTS }, async () => {
    for (; !seen.isOver; await sleep(PAUSE_MS))
      await visit(url).catch((error: unknown) => seen.failures.push(String(error)))
  })
  const script = `document.documentElement.innerHTML = '<iframe src="${url}/tab"></iframe>'
    return (await new Promise((done) => addEventListener('message', done))).data`
  const tab = runInPage(t, script, { timeoutMs: TAB_MS })
  await until('the tab is open', () => seen.isTabOpen, PATIENCE_MS)
  await push('two')
  await push('three')
  await run('rollback')
  seen.isOver = true
  await Promise.all(clients)
  const shown = JSON.parse(await tab) as { files: number; first: string; last: string }
  const text = project.texts[0]![1]
  t.ok(shown.files > 0, `the tab has loaded its ${shown.files} files again and again`)
  t.match(shown, { first: `${text} one`, last: `${text} two one` })
  t.same(seen.failures, [], `none of ${seen.requests} requests has failed`)
  t.notMatch(fleet.log, /EACCES|EROFS/, 'no code has tried to write into its release')
}

if (noBrowser) {
  console.error(`the test of generated projects needs a browser, and ${noBrowser}`)
  process.exit(1)
}
t.setTimeout(0)
const asked = process.argv.slice(2)
for (const [generator, project] of Object.entries(PROJECTS)) {
  if (asked.length > 0 && !asked.includes(generator)) continue
  await t.test(generator, { timeout: TAB_MS }, (t) => play(t, generator, project))
}
