/** What a push does with files that Git ignores. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { type Files, writeFiles } from '../../helpers/write-files.ts'

const configWith = (lines: string): Files => ({
  'config/aries.yaml': `listeners: [{ http: 127.0.0.1:1 }]\n${lines}`,
})
const empty = (...paths: string[]): Files => Object.fromEntries(paths.map((path) => [path, '']))
const git = (cwd: string, ...args: string[]) => execFileSync('git', args, { cwd, stdio: 'pipe' })

function repositoryWith(t: Test, files: Files): string {
  const folder = writeFiles(t.testdir(), files)
  git(folder, 'init')
  return folder
}

function push(cwd: string, args: string[], env: Record<string, string> = {}) {
  return aries(['push', '--admin', '127.0.0.1:1', ...args], {
    cwd,
    env: { ARIES_CLUSTER_KEY: 'the key of a cluster that gets no push', ...env },
  })
}

/** The files that would travel, and the lines of the refusal that name files. */
async function dryRun(cwd: string, env: Record<string, string> = {}) {
  const { code, stdout } = await push(cwd, ['--dry-run', '--json'], env)
  const { files, refusal = '' } = JSON.parse(stdout) as { files: string[]; refusal?: string }
  return { code, files, unlisted: [...(refusal.match(/(?<=^ {2}).*/gm) ?? [])] }
}

t.test('an ignored file stops a push until the project lists it either way', async (t) => {
  const build = [1, 2, 3, 4, 5, 6].map((i) => `out/${i}.js`)
  const folder = repositoryWith(t, {
    ...configWith('routes: [{ path: /*, files: ../public }]'),
    '.gitignore': '.aws\n*.sql\nout/\n.DS_Store\n.env\n',
    'infra/.gitignore': '*.tfstate\n',
    '.git/global': 'notes*\n',
    ...empty('.aws/credentials', 'infra/main.tfstate', 'notes [1].txt', 'schema.sql', ...build),
    ...empty('public/index.html', 'public/dump.sql', 'public/.DS_Store', '.env'),
  })
  git(folder, 'config', 'core.excludesFile', join(folder, '.git/global'))
  git(folder, 'add', '--force', 'schema.sql')
  const secrets = ['/.aws/credentials', '/infra/main.tfstate', '/notes \\[1].txt']
  const unlisted = [...secrets, '/out/', '/public/dump.sql']
  const first = await dryRun(folder)
  t.same([first.code, first.unlisted], [1, unlisted])
  t.match(await push(folder, ['--yes', '--force']), {
    code: 1,
    stderr: /Git ignores these files.*\/public\/dump\.sql.*\.ariesignore/s,
  })
  writeFiles(folder, { '.ariesignore': unlisted.join('\n').replace('/out/', '!/out/') })
  const { code, files } = await dryRun(folder)
  t.equal(code, 0)
  t.same(
    files.filter((path) => !path.endsWith('ignore')),
    ['config/aries.yaml', ...build, 'public/index.html', 'schema.sql'],
  )
})

t.test('packages travel, and so does what the configuration names', async (t) => {
  const folder = repositoryWith(t, {
    ...configWith(`routes:
  - { path: /a/*, files: ../site }
  - { path: /b/*, files: ../.next/static, auth: { basic: { file: ./users } } }
  - { path: /c/*, task: ../built/tasks/a.js }
  - { path: /d/*, files: ../public }
  - { path: /*, command: npm run serve -- dist/main.js 2>/dev/stderr --login=gcp.json }`),
    '.gitignore':
      'node_modules\nsite/*\n.next\nusers\nbuilt\ndist\nrun\ngcp.json\npublic/*\n!index.html\n!.gitkeep',
    '.venv/.gitignore': '*',
    ...empty('node_modules/a/index.js', '.venv/pyvenv.cfg', '.venv/lib/a.py', 'config/users'),
    ...empty('site/.gitkeep', 'site/a.css', '.next/static/a.js', '.next/BUILD_ID', 'run/a'),
    ...empty('built/tasks/a.js', 'built/lib.js', 'dist/main.js', 'dist/views/a.pug'),
    ...empty('public/index.html', 'public/dump.sql', 'gcp.json'),
  })
  t.same((await dryRun(folder)).unlisted, [
    '/.next/BUILD_ID',
    '/gcp.json',
    '/public/dump.sql',
    '/run/a',
  ])
})

t.test('the build of a Cloudflare project travels', async (t) => {
  const built = { name: 'a', main: 'index.js', assets: { directory: '../client' } }
  const folder = repositoryWith(t, {
    '.gitignore': 'dist\n.wrangler\n*.sql',
    'wrangler.json': '{ "name": "a" }',
    '.wrangler/deploy/config.json': '{ "configPath": "../../dist/a/wrangler.json" }',
    'dist/a/wrangler.json': JSON.stringify(built),
    ...empty('dist/a/index.js', 'dist/a/assets/chunk.js', 'dist/client/index.html', 'dump.sql'),
  })
  t.same((await dryRun(folder)).unlisted, ['/dump.sql'])
})

t.test('the rules above the project count, and all rules count without Git', async (t) => {
  const top = repositoryWith(t, { '.gitignore': '*.sql\n/shop/logs\n' })
  const folder = writeFiles(join(top, 'shop'), {
    ...configWith(''),
    'db/.gitignore': '!schema.sql\n/local/\n',
    ...empty('db/dump.sql', 'db/local/a', 'db/schema.sql', 'logs/a'),
  })
  const all = ['/db/dump.sql', '/db/local/a', '/logs/a']
  t.same((await dryRun(folder)).unlisted, all)
  t.same((await dryRun(folder, { PATH: '/nowhere' })).unlisted, all)
  writeFiles(top, { '.gitignore': 'shop' })
  t.same((await dryRun(folder)).unlisted, ['/db/local/a'], 'unless they ignore the whole project')
})

t.test('`aries init` lists the output of the build, also before the first build', async (t) => {
  const folder = writeFiles(t.testdir(), {
    '.gitignore': '/node_modules\n/.next/\n*.tsbuildinfo\nnext-env.d.ts\n*.pem\n',
  })
  await aries(['init', '--command', 'next start'], { cwd: folder })
  t.match(
    readFileSync(join(folder, '.ariesignore'), 'utf8'),
    /^#.*\n!\/\.next\/\n\/\*\.tsbuildinfo\n\/next-env\.d\.ts\n$/,
  )
  writeFiles(folder, empty('.next/BUILD_ID', 'next-env.d.ts', 'tsconfig.tsbuildinfo'))
  const { code, files } = await dryRun(folder)
  t.equal(code, 0)
  t.ok(files.includes('.next/BUILD_ID'))
})
