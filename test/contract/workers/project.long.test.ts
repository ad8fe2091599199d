import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'

const ROOT = fileURLToPath(new URL('../../../', import.meta.url))

interface Manifest {
  readonly exports: Readonly<Record<string, { readonly types: string; readonly default: string }>>
  readonly files: readonly string[]
}
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as Manifest

/** What the package exports, by its source: the build need not be there. */
const sources = Object.entries(manifest.exports).map(([name, { types }]) => [
  name.replace('.', 'aries'),
  join(ROOT, types.replace('./dist/', '').replace('.d.ts', '.ts')),
])

/** Writes the files that the page shows: each names itself in its first line. */
function writeFiles(folder: string): void {
  const page = readFileSync(join(ROOT, 'docs/guides/workers.md'), 'utf8')
  for (const [, text, name] of page.matchAll(/^```\w+\n((?:\/\/|#) (\S+\.\w+)\n.*?)^```/gms)) {
    mkdirSync(dirname(join(folder, name!)), { recursive: true })
    writeFileSync(join(folder, name!), text!)
  }
  const options = /^```json\n(.*?)^```/ms.exec(page)![1]!
  const tsconfig = JSON.parse(options) as { compilerOptions: object }
  Object.assign(tsconfig.compilerOptions, {
    paths: Object.fromEntries(sources.map(([name, source]) => [name, [source]])),
    typeRoots: [join(ROOT, 'node_modules/@types')],
    // Our sources are written for it; the package has their declarations.
    exactOptionalPropertyTypes: true,
    skipLibCheck: true,
  })
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(tsconfig))
}

t.test('the project of the guide is valid, compiles and passes its test', async (t) => {
  const folder = t.testdir({ 'package.json': '{ "type": "module" }' })
  writeFiles(folder)
  const hooks = `import { registerHooks } from 'node:module'
const sources = new Map(${JSON.stringify(sources)})
registerHooks({ resolve: (name, context, next) => next(sources.get(name) ?? name, context) })`
  writeFileSync(join(folder, 'hooks.mjs'), hooks)
  const commands = [
    [join(ROOT, 'src/cli/bin.js'), 'check'],
    [join(ROOT, 'node_modules/.bin/tsc'), '-p', '.'],
    ['--import', './hooks.mjs', '--test'],
  ]
  for (const args of commands) {
    const { NODE_TEST_CONTEXT: _, ...inherited } = process.env
    const env = { ...inherited, NODE_OPTIONS: '' }
    const run = spawnSync(process.execPath, args, { cwd: folder, env, encoding: 'utf8' })
    t.equal(run.status, 0, run.stdout + run.stderr)
  }
})

t.test('the package contains all files that the README links to', async (t) => {
  const readme = readFileSync(join(ROOT, 'README.md'), 'utf8')
  const links = Array.from(readme.matchAll(/\]\((?!http)([^)#]+)/g), ([, path]) => path!)
  t.ok(links.length > 20)
  const always = ['README.md', 'LICENSE']
  const shipped = [...manifest.files, ...always]
  const missing = links.filter((link) => !shipped.some((each) => `${link}/`.startsWith(`${each}/`)))
  t.same(missing, [])
})
