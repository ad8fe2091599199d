import { execFileSync } from 'node:child_process'
import { linkSync, mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { type Files, writeFiles } from '../../helpers/write-files.ts'

const KEY = 'the key of a cluster that gets no push'
const CONFIG = { 'config/aries.yaml': 'listeners: [{ http: 127.0.0.1:1 }]\n' }
const PEM = ['BEGIN', 'END'].map((word) => `-----${word} PRIVATE KEY-----\r\n`).join('AAAA\r\n')
const VARIABLE = `ARIES_CLUSTER_KEY=${'a'.repeat(43)}=`

function projectWith(t: Test, files: Files, links: Record<string, string> = {}): string {
  const folder = writeFiles(t.testdir(), { ...CONFIG, ...files })
  for (const [path, target] of Object.entries(links)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    symlinkSync(join(folder, target), join(folder, path))
  }
  return folder
}

async function dryRun(cwd: string, env: Record<string, string> = {}, ...args: string[]) {
  const options = { cwd, env: { ARIES_CLUSTER_KEY: KEY, ...env } }
  return (await aries(['push', '--dry-run', '--admin', '127.0.0.1:1', ...args], options)).stdout
}

async function filesOf(folder: string): Promise<string[]> {
  return JSON.parse(await dryRun(folder, {}, '--json')).files
}

/** The folders of the packages that travel, without `node_modules/`. */
async function packagesOf(folder: string): Promise<string[]> {
  const files = (await filesOf(folder)).filter((path) => path.startsWith('node_modules/'))
  return files.map((path) => path.replace(/^node_modules\/|\/package.json$/g, '')).sort()
}

function manifests(byFolder: Record<string, object>): Files {
  return Object.fromEntries(
    Object.entries(byFolder).map(([folder, json]) => [
      `node_modules/${folder}/package.json`,
      JSON.stringify(json),
    ]),
  )
}

const versions = (...names: string[]) => Object.fromEntries(names.map((name) => [name, '1']))
const needs = (...names: string[]) => ({ dependencies: versions(...names) })

t.test(
  'no secret travels, in any encoding, at any place of a file, or through a link',
  async (t) => {
    const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')
    const almostMebibyte = '\n'.repeat(1024 ** 2 - 10)
    const sent: Files = {
      'config/aries.yaml': `${CONFIG['config/aries.yaml']}keyFile: ./linked/keys`,
      'README.md': '-----BEGIN PRIVATE KEY-----\nMIIE...\nARIES_CLUSTER_KEY=<paste-your-key-here>',
      'bin/program': `\x7fELF\n${PEM}`,
      'notes.txt': utf16('\ufeffSet ARIES_CLUSTER_KEY first.'),
      'settings.py': 'ARIES_CLUSTER_KEY = read_the_cluster_key\n',
      'venv/python': '',
    }
    const folder = projectWith(
      t,
      {
        ...sent,
        'own/little-endian': utf16(`\ufeff${KEY}`),
        'own/big-endian': utf16(KEY).swap16(),
        'own/across-chunks': almostMebibyte + KEY,
        'node_modules/built/index.js': `export default '${KEY}'`,
        'other/marked': `\ufeff${VARIABLE}`,
        'other/blanks': ` ${VARIABLE.replace('=', ' = ')}\r`,
        'other/appended': Buffer.concat([Buffer.from('A=1\n'), utf16(VARIABLE)]),
        'pem/marked': `\ufeff${PEM}`,
        'pem/big-endian': utf16(`\ufeff${PEM}`).swap16(),
        'pem/across-chunks': almostMebibyte + PEM,
        'SITE.PFX': '',
        '.ariesignore': '.ariesignore\n.dev.vars',
        'targets/production': 'A=1',
        'targets/variables': 'A=1',
        'targets/certificate': 'binary',
        'targets/hard': 'A=1',
        'targets/keys': 'another key of a cluster',
        'ssh/config': '',
      },
      {
        'web/.env': 'targets/production',
        '.dev.vars': 'targets/variables',
        'z.p12': 'targets/certificate',
        'config/linked': 'targets',
        '.ssh': 'ssh',
        '.env': 'venv',
      },
    )
    linkSync(join(folder, 'targets/hard'), join(folder, '.env.local'))
    t.same((await filesOf(folder)).sort(), [...Object.keys(sent), 'config/linked'].sort())
  },
)

t.test(
  'a package that came with Aries or a tool travels only if something may load it',
  async (t) => {
    const folder = projectWith(
      t,
      {
        'package.json': JSON.stringify({
          ...needs('aries', 'declared', 'own'),
          devDependencies: versions('typescript'),
        }),
        'package-lock.json': '{ "unused": 1 }',
        'task.ts': "import 'aries'\nimport 'imported/part.js'\nawait import('./' + name)",
        'database.yaml': 'client: "named"',
        'node_modules/own/index.js': 'require("undeclared"); require(engine)',
        ...manifests({
          aries: needs('declared', 'imported', 'named', 'peer', 'undeclared', 'unused'),
          own: { peerDependenciesMeta: { peer: {} }, devDependencies: versions('unused') },
          declared: {},
          imported: needs('indirect'),
          indirect: {},
          named: {},
          peer: {},
          undeclared: {},
          unused: { optionalDependencies: versions('@native/darwin') },
          '@native/darwin': {},
          typescript: {},
          extraneous: {},
        }),
      },
      { 'node_modules/.bin/unused': 'node_modules/unused/package.json' },
    )
    const needed = 'declared extraneous imported indirect named own own/index.js peer undeclared'
    t.equal((await packagesOf(folder)).join(' '), needed)
    writeFiles(folder, { 'plugins.js': 'await import(process.env.DRIVER)' })
    t.equal(
      (await packagesOf(folder)).join(' '),
      `.bin/unused ${needed.replace('peer', 'peer typescript')} unused`,
      'with a computed name, only the optional add-on stays out',
    )
    const settings = 'listeners: [{ http: 127.0.0.1:1 }]\npush: { sparePackages: travel }'
    writeFiles(folder, { 'config/aries.yaml': settings })
    t.ok((await packagesOf(folder)).includes('@native/darwin'), 'the setting lets all travel')
  },
)

t.test('a package that pnpm shares with Aries travels under an alias, too', async (t) => {
  const at = (name: string, inside = name): string => `.pnpm/${inside}@1/node_modules/${name}`
  const shared = ['ms', 'unused', 'ws', 'yaml', 'zod']
  const links = [
    ['aries', at('aries')],
    ['mailer', at('mailer')],
    ['schema', at('zod')],
    ['@old/sockets', at('ws')],
    [at('ms-cjs', 'mailer'), at('ms')],
    ['../api/node_modules/settings', at('yaml')],
    ...shared.map((name) => [at(name, 'aries'), at(name)]),
  ]
  const dependencies = { schema: 'npm:zod@1', '@old/sockets': 'catalog:', mailer: '1', aries: '1' }
  const folder = projectWith(
    t,
    {
      'package.json': JSON.stringify({ dependencies }),
      'api/package.json': JSON.stringify({ dependencies: { settings: 'npm:yaml@1' } }),
      ...manifests({
        [at('aries')]: needs(...shared),
        [at('mailer')]: { dependencies: { 'ms-cjs': 'npm:ms@1' } },
        ...Object.fromEntries(shared.map((name) => [at(name), {}])),
      }),
    },
    Object.fromEntries(links.map((link) => link.map((path) => `node_modules/${path}`))),
  )
  const packages = await packagesOf(folder)
  t.same(
    shared.filter((name) => packages.includes(at(name))),
    ['ms', 'ws', 'yaml', 'zod'],
  )
  t.ok(packages.includes('schema'), 'its link travels')
})

t.test('a Cloudflare project of pnpm keeps the way to its esbuild', async (t) => {
  const at = (name: string, inside = name): string => `.pnpm/${inside}@1/node_modules/${name}`
  const links = [
    ['aries', at('aries')],
    ['wrangler', at('wrangler')],
    [at('ws', 'aries'), at('ws')],
    [at('esbuild', 'wrangler'), at('esbuild')],
    [at('workerd', 'wrangler'), at('workerd')],
  ]
  const folder = projectWith(
    t,
    {
      'config/aries.yaml': `${CONFIG['config/aries.yaml']}cloudflare: ..`,
      'wrangler.json': '{ "$schema": "node_modules/wrangler/config-schema.json", "name": "a" }',
      'package.json': JSON.stringify({ devDependencies: versions('aries', 'wrangler') }),
      ...manifests({
        [at('aries')]: needs('ws'),
        [at('wrangler')]: needs('esbuild', 'workerd'),
        [at('ws')]: {},
        [at('esbuild')]: {},
        [at('workerd')]: {},
      }),
    },
    Object.fromEntries(links.map((link) => link.map((path) => `node_modules/${path}`))),
  )
  const needed = [at('esbuild'), at('esbuild', 'wrangler'), at('wrangler'), 'wrangler']
  t.same(await packagesOf(folder), needed)
})

t.test('all packages travel with a `push.before`, which may start any of them', async (t) => {
  const folder = projectWith(t, {
    'config/aries.yaml': `${CONFIG['config/aries.yaml']}push: { before: tsc -p migrations }`,
    'package.json': JSON.stringify({ devDependencies: versions('typescript') }),
    ...manifests({ typescript: { bin: { tsc: 'bin/tsc' } } }),
  })
  t.same(await packagesOf(folder), ['typescript'])
})

t.test('a name in Latin-1 is refused with its cause, and can be left out', async (t) => {
  const cwd = writeFiles(mkdtempSync(join(tmpdir(), 'aries-latin-')), CONFIG)
  // The cleanup of tap cannot delete such a file.
  t.teardown(() => void execFileSync('rm', ['-r', cwd]))
  writeFileSync(Buffer.concat([Buffer.from(`${cwd}/`), Buffer.from('caf\u00e9.txt', 'latin1')]), '')
  const options = { cwd, env: { ARIES_CLUSTER_KEY: KEY } }
  const { stderr } = await aries(['push', '--dry-run', '--admin', '127.0.0.1:1'], options)
  t.match(stderr, /the name of caf.\.txt is not in UTF-8/)
  writeFiles(cwd, { '.ariesignore': 'caf*.txt' })
  t.same(await filesOf(cwd), ['.ariesignore', 'config/aries.yaml'])
})
