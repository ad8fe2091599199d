/** A project is bundled as wrangler does it. The expected values are those of `wrangler dev`. */
import { realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { useCloudflarePlatform } from '../../src/cli/members/platform.ts'
import { bundleProject, withSettings } from '../../src/cloudflare/bundle.ts'
import type { CloudflareProject } from '../../src/cloudflare/wrangler/project.ts'
import { loadConfig } from '../../src/config/load.ts'
import type { Bundle } from '../../src/config/project-platform.ts'
import { Problems } from '../../src/config/text/problems.ts'
import { type ProjectFiles, writeProject } from '../helpers/project-cluster.ts'

useCloudflarePlatform()

interface Bundled {
  readonly project: CloudflareProject
  readonly bundle: Bundle | undefined
  readonly mistakes: readonly string[]
}

async function bundled(t: Test, files: ProjectFiles): Promise<Bundled> {
  const written = realpathSync(writeProject(files))
  t.teardown(() => rmSync(written, { recursive: true }))
  // As releases are often deployed.
  const folder = join(t.testdir(), 'current')
  symlinkSync(written, folder)
  const config = await loadConfig(join(folder, 'wrangler.json'), { env: {} })
  const project = config.project as CloudflareProject
  const problems = new Problems(project.file)
  const bundle = await bundleProject(project, problems)
  const mistakes = problems.lines.map((line) =>
    line.replace(`${written}/`, '').replace(/^.*\/current\//, ''),
  )
  return { project, bundle, mistakes }
}

/** What the project answers to a request. */
async function answer(t: Test, files: ProjectFiles): Promise<unknown> {
  const { project, bundle, mistakes } = await bundled(t, files)
  t.same(mistakes, [])
  const file = join(project.file, '../bundle.mjs')
  writeFileSync(file, withSettings(bundle!.text, project))
  const { default: task } = await import(file)
  return (await task(new Request('http://a/'), { waitUntil: () => undefined })).json()
}

/** A module of WebAssembly with `add`. */
const ADD = Buffer.from('AGFzbQEAAAABBwFgAn9/AX8DAgEABwcBA2FkZAAACgkBBwAgACABags=', 'base64')

t.test('imports files that are not code as modules', async (t) => {
  const wrangler = {
    main: 'src/index.ts',
    rules: [
      { type: 'Text', globs: ['**/*.md'], fallthrough: true },
      { type: 'Data', globs: ['**/*.dat'], fallthrough: true },
    ],
  }
  const files = {
    'src/index.ts': `import md from './a.md'
import html from './a.html'
import early from 'a.html'
import sql from './a.sql'
import dat from './a.dat'
import json from './a.json'
import text from './a.css' with { type: 'text' }
import wasm from './add.wasm?module'
const { exports } = new WebAssembly.Instance(wasm)
const values = { md, html, early, sql, dat: dat.byteLength, json, text, sum: exports.add(1, 2) }
export default { fetch: () => Response.json(values) }`,
    'src/a.md': '# md',
    'src/a.html': '<p>',
    'src/a.sql': 'SELECT $1',
    'src/a.dat': 'data',
    'src/a.json': '{ "a": 1 }',
    'src/a.css': 'a {}',
    'src/add.wasm': ADD,
  }
  const values = { html: '<p>', early: '<p>', sql: 'SELECT $1', dat: 4, json: { a: 1 }, sum: 3 }
  t.same(await answer(t, { wrangler, files }), { md: '# md', ...values, text: 'a {}' })
})

t.test('bundles code with aliases, definitions and Node modules', async (t) => {
  const wrangler = {
    main: 'src/index.jsx',
    alias: { replaced: './lib/other.js' },
    define: { WHO: '"me"' },
    tsconfig: 'tsconfig.build.json',
    compatibility_flags: ['nodejs_compat'],
    vars: { A: 'text', B: { c: 1 } },
  }
  const files = {
    'src/index.jsx': `import { createHash } from 'crypto'
import process, { env } from 'node:process'
import required from './required.cjs'
import replaced from 'replaced'
import { mapped } from '~/mapped'
const h = (tag, props, child) => ({ tag, props, child })
const { default: lazy } = await import('./lazy')
export default { fetch: () => Response.json({
  hash: createHash('md5').update('a').digest('hex').slice(0, 4), required, replaced, mapped, lazy, WHO,
  env: { ...process.env }, same: env === process.env, jsx: <a b="c">d</a>, agent: navigator.userAgent,
  name: (class Foo {}).name, self: typeof self.fetch,
}) }`,
    'src/required.cjs': `module.exports = [require('path').basename('/a/b'), require('process').env.A]`,
    'src/lazy.ts': 'export default "lazy" as string',
    'lib/other.js': 'export default "other"',
    'lib/mapped.ts': 'export const mapped: string = "mapped"',
    'tsconfig.build.json': `{ "compilerOptions": {
  "paths": { "~/*": ["./lib/*"] }, "jsx": "react", "jsxFactory": "h" } }`,
  }
  t.same(await answer(t, { wrangler, files }), {
    hash: '0cc1',
    required: ['b', 'text'],
    replaced: 'other',
    mapped: 'mapped',
    lazy: 'lazy',
    WHO: 'me',
    env: { A: 'text', B: '{"c":1}' },
    same: true,
    jsx: { tag: 'a', props: { b: 'c' }, child: 'd' },
    agent: 'Cloudflare-Workers',
    name: 'Foo',
    self: 'function',
  })
})

t.test(
  'a binding that is not supported can be looked at, and throws the reason when it is used',
  async (t) => {
    const main = `export default { fetch: (request, env) => {
  const message = (use) => { try { use() } catch (error) { return error.message } }
  return Response.json({ there: Boolean(env.AI), text: JSON.stringify(env.AI), run: message(() => env.AI.run()) })
} }`
    const said = await answer(t, {
      wrangler: { ai: { binding: 'AI' } },
      files: { 'index.ts': main },
    })
    t.match(said, {
      there: true,
      text: '{}',
      run: /^env\.AI\.run: Workers AI needs an account/,
    })
  },
)

t.test('reports all mistakes with file, line and column', async (t) => {
  const bindings = [{ name: 'ROOM', class_name: 'Room' }]
  const cases: [files: ProjectFiles, ...mistakes: RegExp[]][] = [
    [
      { files: { 'index.ts': `import './b'\nimport './absent'\nlet x = ;` } },
      /^index\.ts:3:9: Unexpected ";"$/,
    ],
    [
      { files: { 'index.ts': `import 'absent'\nimport './other'\nexport default {}` } },
      /^index\.ts:1:8: Could not resolve "absent"/,
      /^index\.ts:2:8: Could not resolve "\.\/other"$/,
    ],
    [
      { files: { 'index.ts': `import 'zod/none'\nexport default {}` } },
      /^index\.ts:1:8: Could not resolve "zod\/none"; .* is not exported by package "zod": .*zod\/package\.json:\d+$/,
    ],
    [
      { files: { 'index.ts': 'export default {}' }, wrangler: { durable_objects: { bindings } } },
      /^index\.ts: does not export the class Room$/,
    ],
    [
      { files: { 'index.ts': `addEventListener('fetch', () => {})` } },
      /^index\.ts: has no default export: .* service workers .* are not supported$/,
    ],
    [{ wrangler: { main: 'a.py' }, files: {} }, /^a\.py: Python is not supported$/],
    [{ wrangler: { main: 'a.ts' }, files: {} }, /^a\.ts: there is no such file$/],
    [
      { wrangler: { main: 'virtual:entry' }, files: { 'vite.config.ts': '' } },
      /^virtual:entry: there is no such file; build the project first: `npx vite build`$/,
    ],
    [
      { wrangler: { main: 'a.js', build: { command: 'make' } }, files: {} },
      /^a\.js: there is no such file; `make` \(build\.command\) has to make it$/,
    ],
    [
      { files: { 'index.ts': `import 'cloudflare:future'\nexport default {}` } },
      /^index\.ts:1:8: cloudflare:future is not supported$/,
    ],
  ]
  for (const [files, ...mistakes] of cases) t.match((await bundled(t, files)).mistakes, mistakes)
})

t.test('provides globals of the runtime, and warns of missing ones', async (t) => {
  const main = `const stream = new FixedLengthStream(3)
const writer = stream.writable.getWriter()
void writer.write(new Uint8Array(3)).then(() => writer.close())
const rewrite = () => new HTMLRewriter()
export default { fetch: async () => Response.json([(await new Response(stream.readable).bytes()).length, rewrite.name]) }`
  t.same(await answer(t, { files: { 'index.ts': main } }), [3, 'rewrite'])
  const { bundle } = await bundled(t, { files: { 'index.ts': main } })
  t.match(bundle?.warnings, [/HTMLRewriter/])
})

t.test('a project without esbuild is told how to get it', async (t) => {
  const folder = t.testdir({ 'wrangler.json': '{ "main": "a.js" }', 'a.js': 'export default {}' })
  const config = await loadConfig(join(folder, 'wrangler.json'), { env: {} })
  const project = config.project as CloudflareProject
  const problems = new Problems(project.file)
  t.equal(await bundleProject({ ...project, file: '/wrangler.json' }, problems), undefined)
  t.match(problems.lines, [/esbuild.*npm install esbuild/])
})

t.test('lists the files of the project, without those of its packages', async (t) => {
  const files = {
    'index.ts': `import { Hono } from 'hono'
import './lib/a'
import text from './a.txt'
export default new Hono().get('/', (c) => c.json(text))`,
    'lib/a.ts': 'export {}',
    'a.txt': 'a',
  }
  const { project, bundle } = await bundled(t, { files })
  const folder = realpathSync(join(project.file, '..'))
  t.same(
    bundle!.files.toSorted(),
    ['a.txt', 'index.ts', 'lib/a.ts'].map((name) => join(folder, name)),
  )
})
