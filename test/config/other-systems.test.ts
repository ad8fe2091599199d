import t, { type Test } from 'tap'
import { useCloudflarePlatform } from '../../src/cli/members/platform.ts'
import type { CloudflareProject } from '../../src/cloudflare/wrangler/project.ts'
import { currentEnvironment } from '../../src/config/environment.ts'
import { findConfig } from '../../src/config/find.ts'
import { loadConfig } from '../../src/config/load.ts'
import type { Config } from '../../src/config/schema.ts'
import { aries } from '../helpers/aries.ts'
import { CONFIG, configFolder } from '../helpers/config-folder.ts'
import { type Files, writeFiles } from '../helpers/write-files.ts'

useCloudflarePlatform()

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1')
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le')
const variable = (name: string): string => `$\{${name}}`

function folderWith(t: Test, files: Files): string {
  const folder = t.testdir({})
  if (!Object.keys(files).some((name) => name.startsWith('wrangler'))) configFolder(folder)
  return writeFiles(folder, files)
}

type ProjectConfig = Config & { readonly project?: CloudflareProject }

function load(t: Test, files: Files, env: Record<string, string> = {}): Promise<ProjectConfig> {
  return loadConfig(findConfig(folderWith(t, files))!, { env }) as Promise<ProjectConfig>
}

const WRANGLER = JSON.stringify({
  d1_databases: [{ binding: 'DB', migrations_dir: 'db\\steps' }],
  vars: { TOWN: 'Köln' },
})
const INSERT = "INSERT INTO towns VALUES ('Köln');"

t.test('the files of a project are read in UTF-16, and with any comments', async (t) => {
  const forms = {
    'UTF-16': (comment: string, text: string) => utf16(`${comment}\r\n${text}\r\n`),
    'lines of an old Mac': (comment: string, text: string) => `${comment}\r${text}\r`,
    'UTF-8 with a mark': (comment: string, text: string) => `\ufeff${comment}\n${text}`,
    'two files that were joined': (comment: string, text: string) => `${comment}\n\ufeff${text}`,
    'mixed line ends': (comment: string, text: string) => `${comment}\r${text}\n`,
    'a comment in Windows-1252': (comment: string, text: string) =>
      Buffer.concat([latin1(`${comment}\n`), Buffer.from(text)]),
  }
  for (const [name, save] of Object.entries(forms)) {
    const { project } = await load(t, {
      'wrangler.jsonc': save('// für', WRANGLER),
      '.dev.vars': save('# für', 'SECRET=Köln'),
      'db/steps/1.sql': save('-- für', INSERT),
      'db/steps/._1.sql': Buffer.from([0, 5, 0x16, 7]),
    })
    t.same(project!.vars, { TOWN: 'Köln', SECRET: 'Köln' }, name)
    const { migrations } = project!.stores.databaseSettings['DB']!
    t.match(migrations, { length: 1, 0: { text: /^-- .*\r?\nINSERT .*'Köln'/ } }, name)
  }
})

t.test('SQL keeps a carriage return and a replacement character in its texts', async (t) => {
  const text = "INSERT INTO towns VALUES ('a\rb\ufffd');\n"
  const { project } = await load(t, { 'wrangler.json': WRANGLER, 'db/steps/1.sql': text })
  t.match(project!.stores.databaseSettings['DB']!.migrations, [{ text }])
})

t.test('valid UTF-8 may have a replacement character in its values', async (t) => {
  const files = { 'wrangler.toml': 'vars.A = "\ufffd"', '.env': 'B=\ufffd' }
  t.same((await load(t, files)).project!.vars, { A: '\ufffd', B: '\ufffd' })
})

t.test('a garbled .assetsignore is refused, except in a stored release', async (t) => {
  const folder = folderWith(t, {
    'wrangler.toml': 'assets.directory = "public"',
    'public/.assetsignore': latin1('# für\nköln.txt'),
  })
  const file = findConfig(folder)!
  await t.rejects(loadConfig(file, { env: {} }), { message: /assetsignore:2:2: .*as UTF-8$/ })
  await t.resolves(loadConfig(file, { env: {}, isStored: true }))
})

t.test('a file whose values would be garbled is refused with its line', async (t) => {
  const refused: Files = {
    'wrangler.json': latin1(`\n${WRANGLER}`),
    'wrangler.toml': latin1('# für\nvars.TOWN = "Köln"'),
    '.dev.vars': latin1('# für\nSECRET="a # Köln"'),
    '.env': Buffer.concat([Buffer.from('A=1\n'), utf16('APPENDED=1').subarray(2)]),
    'db/steps/1.sql': latin1("-- it's\nSELECT '-- Köln';"),
  }
  for (const [name, content] of Object.entries(refused)) {
    const message = new RegExp(`${name}:2:\\d+: .*save the file as UTF-8$`)
    const project = name.startsWith('wrangler') ? {} : { 'wrangler.json': WRANGLER }
    await t.rejects(load(t, { ...project, [name]: content }), { message }, name)
  }
  for (const name of ['wrangler.json', 'config/aries.yaml']) {
    const unmarked = utf16('{}').subarray(2)
    await t.rejects(load(t, { [name]: unmarked }), { message: /without a byte-order mark/ }, name)
  }
})

t.test(
  'an environment file in UTF-16 without a mark is refused, and not taken as empty',
  async (t) => {
    const folder = t.testdir({ environment: utf16('A=1').subarray(2) })
    process.env['ARIES_ENVIRONMENT_FILE'] = `${folder}/environment`
    t.teardown(() => void delete process.env['ARIES_ENVIRONMENT_FILE'])
    await t.rejects(currentEnvironment(), { message: /environment:1: .*without a byte-order mark/ })
  },
)

t.test('secrets in files have the values that dotenv gives them', async (t) => {
  const lines = [
    'JSON="{"type":"service","id":7}"',
    "APOSTROPHE='it's'",
    'export LINES="a\\nb\r\nc" # comment',
    'COLON: a b # comment',
    'HASH=`a#b`',
    'EMPTY=',
  ]
  const { project } = await load(t, { 'wrangler.json': '{}', '.dev.vars': lines.join('\r\n') })
  t.same(project!.vars, {
    JSON: '{"type":"service","id":7}',
    APOSTROPHE: "it's",
    LINES: 'a\nb\nc',
    COLON: 'a b',
    HASH: 'a#b',
    EMPTY: '',
  })
  t.ok(await load(t, { 'wrangler.json': '{}', '.env/pyvenv.cfg': '' }), 'a folder is no file')
})

t.test('variables lose the marks and line ends of Windows', async (t) => {
  const config = `${CONFIG}  - { path: /x, respond: { body: '${variable('A')}|$\{B:-default}' } }\n`
  const { routes } = await load(t, { 'config/aries.yaml': config }, { A: '\ufeffa\r', B: '\r' })
  t.match(routes[3], { respond: { body: /^a\|default$/ } })
  const files = { 'wrangler.json': '{ "secrets": { "required": ["A"] } }' }
  t.same((await load(t, files, { A: 'a\r\n' })).project!.vars, { A: 'a' })

  const message = /the environment variable A has a character in an older encoding/
  await t.rejects(load(t, { 'config/aries.yaml': config }, { A: 'K\ufffdln' }), { message })
  await t.rejects(load(t, files, { A: 'K\ufffdln' }), { message })
})

t.test('a path of Windows does not begin a new file', async (t) => {
  const withStore = (store: string): string => CONFIG.replace(/^store: .*/, `store: ${store}`)
  const hints = {
    'sqlite:..\\data\\aries.db': 'write / for',
    '"sqlite:..\\new\\aries.db"': 'write / for',
    'sqlite:C:/data/aries.db': 'no drives',
    'sqlite:~/aries.db': 'write a variable',
  }
  for (const [store, hint] of Object.entries(hints)) {
    const message = new RegExp(`store: is not a path of this system; .*${hint}`)
    await t.rejects(load(t, { 'config/aries.yaml': withStore(store) }), { message })
  }
  const others = `${CONFIG}accessLog: { file: ..\\a.log }\njobs: { output: ..\\jobs }\n`
  await t.rejects(load(t, { 'config/aries.yaml': others }), {
    message: /accessLog.file: is not a path.*\n.*jobs.output: is not a path/,
  })

  const old = { 'config/aries.yaml': withStore('sqlite:..\\a.db'), 'config/..\\a.db': '' }
  t.match((await load(t, old)).store, /config\/\.\.\\a\.db$/, 'a store that exists is kept')
  const named = { 'config/aries.yaml': withStore(`sqlite:${variable('FILE')}`) }
  t.match((await load(t, named, { FILE: 'a.db\r' })).store, /a\.db$/)
  t.match((await load(t, { ...named, 'config/a.db\r': '' }, { FILE: 'a.db\r' })).store, /db\r$/)
})

t.test('aries check names pages and keys that are not as they look', async (t) => {
  const route = '  - { path: /x, respond: { status: 404 }, errorPages: { 404: ../404.html } }'
  const folder = folderWith(t, {
    'config/aries.yaml': `${CONFIG}${route}\nkey: ${variable('KEY')}\n`,
    '404.html': latin1('<!-- für -->\nKöln'),
  })
  const env = { KEY: `${'k'.repeat(20)}\r`, ARIES_CONFIG: `${folder}/config/aries.yaml\r` }
  const { code, stderr } = await aries(['check'], { env })
  t.equal(code, 0)
  t.match(stderr, /404\.html:2: has a character in another encoding/)
  t.match(stderr, /key: has a carriage return/)
})
