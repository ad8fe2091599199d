import { spawnSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { aries, cleanEnv } from '../../helpers/aries.ts'
import { ROOT, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePorts } from '../../helpers/ports.ts'

function filesIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((each) => each.isFile())
    .map((each) => join(each.parentPath, each.name).slice(folder.length + 1))
    .toSorted()
}

function read(...path: string[]): string {
  return readFileSync(join(...path), 'utf8')
}

function passesItsTest(t: Test, folder: string): void {
  // As `npm install` links it.
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(ROOT, join(folder, 'node_modules/aries'))
  const tested = spawnSync(process.execPath, ['--test'], {
    cwd: folder,
    env: cleanEnv(),
    encoding: 'utf8',
  })
  t.equal(tested.status, 0, tested.stdout + tested.stderr)
  t.match(tested.stdout, /pass 1\n/)
}

const FILES = [
  '.gitignore',
  'config/aries.yaml',
  'config/cluster.yaml',
  'package.json',
  'tasks/hello.ts',
  'test/counter.test.ts',
  'tsconfig.json',
  'workers/counter.ts',
]

t.test('the project passes its test and serves', async (t) => {
  const cwd = t.testdir({})
  const { code, stdout, stderr } = await aries(['init', 'My Visits'], { cwd })
  t.equal(code, 0, stderr)
  t.match(stdout, "  cd 'My Visits'\n  npm install\n  node --test\n  npx aries dev ")
  const folder = join(cwd, 'My Visits')
  t.strictSame(filesIn(folder), FILES)
  t.match(JSON.parse(read(folder, 'package.json')), {
    name: 'my-visits',
    dependencies: { aries: `file:${ROOT.replace(/\/$/, '')}` },
  })

  passesItsTest(t, folder)

  const ports = ['8080', '7100', '7300', '7101', '7201', '7301', '7102', '7202', '7302']
  const free = await freePorts(ports.length)
  for (const name of ['config/aries.yaml', 'config/cluster.yaml']) {
    const text = read(folder, name).replace(
      /\b[78]\d{3}\b/g,
      (port) => `${free[ports.indexOf(port)]}`,
    )
    writeFileSync(join(folder, name), text)
  }
  const dev = startDev(t, join(folder, 'config/aries.yaml'))
  await untilReady(dev)
  const url = `http://127.0.0.1:${free[0]}`
  t.match(await (await fetch(`${url}/hello`)).text(), /^hello from n[12]\n$/)
  t.equal(await (await fetch(`${url}/counter/a`)).json(), 1)
  t.equal(await (await fetch(`${url}/counter/a`)).json(), 2)
})

t.test('on a machine without npm, it advises commands that work there', async (t) => {
  const cwd = t.testdir({})
  const { stdout } = await aries(['init', 'visits'], { cwd, env: { PATH: cwd } })
  t.match(stdout, 'next:\n  cd visits\n  aries dev ')
  t.notMatch(stdout, /^ +np[mx] /m)
})

t.test('it changes no existing file', async (t) => {
  const manifest = '{ "type": "commonjs", "dependencies": { "aries": "1" } }'
  const cwd = t.testdir({ 'package.json': manifest, '.gitignore': 'mine' })
  const first = await aries(['init'], { cwd })
  t.equal(first.code, 0, first.stderr)
  t.match(first.stdout, 'unchanged, because they existed: package.json, .gitignore')
  t.match(first.stdout, /next:\n {2}printf \S+ >> .gitignore\n {2}npm install '?@types\/node@\S+ /)
  t.equal(read(cwd, 'package.json'), manifest)
  t.equal(read(cwd, '.gitignore'), 'mine')
  t.strictSame(
    filesIn(cwd),
    FILES.map((file) => file.replace(/\.ts$/, '.mts')),
  )
  t.match(read(cwd, 'config/aries.yaml'), 'worker: ../workers/counter.mts')
  passesItsTest(t, cwd)

  const other = t.testdir({ workers: { 'counter.ts': 'mine' } })
  const second = await aries(['init'], { cwd: other })
  t.equal(second.code, 1)
  t.match(second.stderr, 'nothing was created, because workers/counter.ts already exists\n')
  t.match(second.stderr, 'ARIES_E_PROJECT_EXISTS')
  t.strictSame(filesIn(other), ['workers/counter.ts'])
})

t.test('a project for Cloudflare Workers gets the configuration of a cluster', async (t) => {
  const wrangler = '{ "main": "index.js" }'
  const cwd = t.testdir({ 'wrangler.jsonc': wrangler, 'package.json': '{}' })
  const { code, stdout, stderr } = await aries(['init'], { cwd })
  t.equal(code, 0, stderr)
  const files = ['.aries/.gitignore', 'config/aries.yaml', 'config/cluster.yaml']
  t.strictSame(filesIn(cwd), [...files, 'package.json', 'wrangler.jsonc'])
  t.match(stdout, /next:\n {2}npm install \S+ esbuild\n {2}npx aries check\n {2}npx aries dev /)
  // `aries dev` without the configuration has its data there, too.
  const storeOf = async (file: string): Promise<string | undefined> =>
    /\S+aries\.db/.exec((await aries(['adopt-store', '--config', file], { cwd })).stderr)?.[0]
  t.match(await storeOf('wrangler.jsonc'), (await storeOf('config/aries.yaml')) ?? 'a store')
  t.match(read(cwd, 'config/cluster.yaml'), /^cluster: dev$/m)
})

t.test('a file where the folder should be', async (t) => {
  const { code, stderr } = await aries(['init', 'visits'], { cwd: t.testdir({ visits: '' }) })
  t.equal(code, 1)
  t.match(stderr, /\/visits cannot be a folder: a file exists where a folder is needed\n/)
})

// The folders of tests are below the configuration of the demo.
t.test('without a configuration, `aries dev` names `aries init`', async (t) => {
  const { code, stderr } = await aries(['dev'], { cwd: '/' })
  t.equal(code, 78)
  t.match(stderr, 'create a project with `aries init`')
})

t.test('the guide shows the files that `aries init` writes', async (t) => {
  const folder = t.testdir({})
  t.match(await aries(['init', 'visits'], { cwd: folder }), { code: 0 })
  const page = read(ROOT, 'docs/guides/workers.md')
  const shown = [...page.matchAll(/^```\w+\n(?:\/\/|#) (\w\S+\.\w+)\n(.*?)^```/gms)]
  t.strictSame(
    shown.map(([, name]) => name!).toSorted(),
    FILES.filter((name) => name.includes('/')),
  )
  for (const [, name, text] of shown) t.equal(text, read(folder, 'visits', name!), name!)
  t.match(page, read(folder, 'visits/tsconfig.json'))
})
