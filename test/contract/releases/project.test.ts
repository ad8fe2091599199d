import { mkdirSync, symlinkSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { type Files, writeFiles } from '../../helpers/write-files.ts'

const KEY = 'the key of a cluster that gets no push'
const LISTENERS = 'listeners: [{ http: 127.0.0.1:1 }]\n'
const PEM = ['BEGIN', 'END'].map((word) => `-----${word} PRIVATE KEY-----\n`).join('AAAA\n')

const dryRun = (cwd: string, ...args: string[]) =>
  aries(['push', '--dry-run', '--admin', '127.0.0.1:1', ...args], {
    cwd,
    env: { ARIES_CLUSTER_KEY: KEY },
  })

t.test('a dry run lists the project without its secrets and data', async (t) => {
  const sent: Files = {
    '.ariesignore': '# not needed\r\n*.map\r\n!world.map\r\n!.env\r\n/docs/\r\n',
    '.gitignore': 'node_modules\n',
    'config/aries.yaml': `${LISTENERS}store: sqlite:../state/a.db\nkeyFile: ./keys\naccessLog: { file: ../access.log }`,
    'data/cities.json': '[]',
    'data/world.map': '',
    'start.sh': 'export ARIES_CLUSTER_KEY=$(openssl rand -base64 32)',
    'node_modules/words/docs/a.txt': '',
    'node_modules/words/test.pem': PEM,
  }
  const kept = [
    '.git/HEAD',
    '.env',
    'app/.env.local',
    '.dev.vars',
    '.npmrc',
    'site.key',
    'config/keys',
    'state/a.db',
    'state/a.db-wal',
    'data/jobs/1',
    'access.log',
    'node_modules/aries/package.json',
    'node_modules/words/a.js.map',
    'node_modules/.pnpm/words/a.js.map',
    '.hidden.map',
    'docs/a.txt',
  ]
  const folder = writeFiles(t.testdir(), {
    ...sent,
    ...Object.fromEntries(kept.map((path) => [path, ''])),
    'site.pem': PEM,
    'machine/environment': `ARIES_CLUSTER_KEY=${KEY}`,
    'staging/environment': `A=1\nARIES_CLUSTER_KEY=${'a'.repeat(43)}=`,
  })
  symlinkSync(join(folder, 'data'), join(folder, 'link'))
  const first = JSON.parse((await dryRun(folder, '--json')).stdout)
  t.same(first.files, [...Object.keys(sent), 'link'].sort())
  writeFiles(folder, { '.env': 'other' })
  const { stdout } = await dryRun(folder)
  t.match(stdout, 'left out: site.pem (contains a key)')
  t.match(stdout, `release ${first.release}: 9 files`, 'the name depends only on the content')
})

t.test('.ariesignore may be in UTF-16, as Windows PowerShell writes it', async (t) => {
  const folder = writeFiles(t.testdir(), {
    'aries.yaml': LISTENERS,
    '.ariesignore': Buffer.from('\ufeffpasswords.txt\r\n', 'utf16le'),
    'passwords.txt': '',
  })
  const { stdout } = await dryRun(folder, '--config', 'aries.yaml')
  t.match(stdout, 'left out: passwords.txt (.ariesignore)')
})

t.test(
  'literal secrets, and paths that leave the project, are refused with their lines',
  async (t) => {
    const folder = writeFiles(t.testdir(), {
      'aries.yaml': `${LISTENERS}key: a literal key of the cluster
store: postgres://aries:hunter2@db/aries
admin: { password: "\${PASSWORD:-hunter2}" }
routes: [{ path: /*, files: ../public }]
`,
    })
    const { code, stderr } = await dryRun(folder, '--config', 'aries.yaml')
    t.equal(code, 1)
    for (const line of [2, 3, 4])
      t.match(stderr, new RegExp(`aries.yaml:${line}:\\d+: \\S+ has a key or password`))
    t.match(stderr, /aries.yaml:5:\d+: routes\[0\].files: leads out of the project/)
    t.notMatch(stderr, /hunter2|literal key of/)
    const withStore = (url: string) => {
      writeFiles(folder, { 'aries.yaml': `${LISTENERS}store: ${url}` })
      return dryRun(folder, '--config', 'aries.yaml')
    }
    t.match(await withStore(`\${DATABASE:-postgres://aries:hunter2@db/aries}`), {
      code: 1,
      stderr: 'store: has a key or password',
    })
    t.match(await withStore(`postgres://\${PGUSER:-aries}:\${PGPASSWORD}@db/aries`), { code: 0 })
  },
)

t.test(
  'a link that leaves the project, and a project that is too large, are refused',
  async (t) => {
    const store = `store: postgres://aries:\${PGPASSWORD}@db/aries`
    const folder = writeFiles(t.testdir(), { 'aries.yaml': LISTENERS + store, 'a/large': '' })
    mkdirSync(join(folder, 'b'))
    symlinkSync('../..', join(folder, 'b/up'))
    t.match(
      (await dryRun(folder, '--config', 'aries.yaml')).stderr,
      'the link b/up leads out of the project',
    )
    truncateSync(join(folder, 'a/large'), 4 * 1024 ** 3 + 1)
    t.match((await dryRun(folder, '--config', 'aries.yaml')).stderr, 'a release has at most 4 GiB')
  },
)
