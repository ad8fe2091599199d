/** `aries checkpoint --all` and `aries recover FOLDER` never take a part for the whole. */
import {
  cpSync,
  globSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startAries } from '../../helpers/aries.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { Operator } from '../../helpers/operator.ts'
import { until } from '../../helpers/until.ts'
import { failure, stubAdmin } from './stub-admin.ts'

const WORKERS = 20
const MANIFEST = 'aries-backup.sha256'
const cluster = await TestCluster.start({ nodes: 1, config: PATIENT })
t.teardown(() => cluster.stop())
const operator = new Operator(cluster.adminAddress)
const count = async (key: string, method = 'GET'): Promise<number> =>
  ((await (await fetch(`${cluster.url}/counter/${key}`, { method })).json()) as { value: number })
    .value

for (let i = 0; i < WORKERS; i++) await count(`k${i}`, 'POST')
const backup = join(cluster.dir, 'backup')
const saved = await operator.types('checkpoint', '--all', '--output', backup, '--json')
await count('k0', 'POST')

let copies = 0
function copy(): string {
  const folder = join(cluster.dir, `copy-${++copies}`)
  cpSync(backup, folder, { recursive: true })
  return folder
}

t.test('reports the size of the folder', async (t) => {
  const sizes = globSync(`${backup}/**`)
    .map((path) => statSync(path))
    .filter((each) => each.isFile())
  const bytes = sizes.reduce((sum, { size }) => sum + size, 0)
  t.match(JSON.parse(saved.stdout), { workers: WORKERS, bytes })
})

t.test('refuses an incomplete copy before it changes a worker', async (t) => {
  const harms: Record<string, (folder: string) => void> = {
    'a missing file': (folder) => rmSync(join(folder, 'counter/k7.checkpoint')),
    'a missing class': (folder) => rmSync(join(folder, 'counter'), { recursive: true }),
    'a file of another backup': (folder) =>
      cpSync(join(folder, 'counter/k1.checkpoint'), join(folder, 'counter/k2.checkpoint')),
    'a list that is cut off': (folder) => truncateSync(join(folder, MANIFEST), 500),
    'no list, and an unfinished file': (folder) => {
      rmSync(join(folder, MANIFEST), { force: true })
      writeFileSync(join(folder, 'counter/z.checkpoint.part'), '')
    },
  }
  for (const [what, harm] of Object.entries(harms)) {
    const folder = copy()
    harm(folder)
    t.match(
      await operator.types('recover', folder, '--replace'),
      { code: 1, stderr: /is incomplete/ },
      what,
    )
  }
  const ofClass = await operator.types('recover', join(cluster.dir, 'copy-1/counter'), '--replace')
  t.match(ofClass, { code: 1, stderr: /k7\.checkpoint is missing/ })
  t.equal(await count('k0'), 2)
})

t.test(
  'a command that fails or is killed leaves a backup that is known as incomplete',
  async (t) => {
    const content = readFileSync(join(backup, 'counter/k0.checkpoint'))
    const workers = [
      { class: 'counter', key: 'k0' },
      { class: 'counter', key: 'k1' },
    ]
    const endings = {
      fails: async () => failure('ARIES_E_STORE', 'the store is away'),
      killed: () => new Promise(() => undefined),
    }
    for (const [how, second] of Object.entries(endings)) {
      let asked = 0
      const admin = await stubAdmin(t, {
        'GET /api/stored-workers': { workers, next: null },
        'GET /api/workers/{class}/{key}/checkpoint': async () =>
          ++asked === 1 ? content : second(),
      })
      const folder = join(cluster.dir, how)
      const command = startAries([
        'checkpoint',
        '--all',
        '--output',
        folder,
        '--admin',
        admin.address,
      ])
      await until('a worker is saved', () => globSync(`${folder}/*/*.checkpoint`).length === 1)
      if (how === 'killed') command.kill('SIGKILL')
      t.not((await command.ended).code, 0)
      t.match(
        await operator.types('recover', folder, '--replace'),
        { code: 1, stderr: /did not finish/ },
        how,
      )
      const again = await operator.types('checkpoint', '--all', '--output', folder)
      t.match(again, { code: 1, stderr: /is not empty.*\n.*ARIES_E_FILE/ })
    }
  },
)

t.test(
  'ignores what macOS and Windows add, and checkpoints that are not of the backup',
  async (t) => {
    const folder = join(cluster.dir, 'visited')
    mkdirSync(join(folder, '.Trashes'), { recursive: true })
    for (const name of ['.DS_Store', '.Trashes/old.checkpoint'])
      writeFileSync(join(folder, name), 'x')
    t.equal((await operator.types('checkpoint', '--all', '--output', folder)).code, 0)
    for (const name of [
      'Thumbs.db',
      `._${MANIFEST}`,
      'counter/._k0.checkpoint',
      'counter/stray.checkpoint',
    ]) {
      writeFileSync(join(folder, name), 'x')
    }
    const { code, stdout, stderr } = await operator.types('recover', folder, '--replace', '--json')
    t.same([code, JSON.parse(stdout).workers], [0, WORKERS])
    t.match(stderr, /not part of the backup, and not recovered: \S+stray\.checkpoint\n/)
  },
)

t.test('recovers a folder without a list, with a warning', async (t) => {
  const folder = copy()
  rmSync(join(folder, MANIFEST), { force: true })
  writeFileSync(join(folder, 'counter/._k0.checkpoint'), 'x')
  const recovered = await operator.types('recover', folder, '--replace')
  t.match(recovered, {
    code: 0,
    stdout: /^20 workers recovered/,
    stderr: /whether workers are missing/,
  })
  t.equal(await count('k0'), 1)
})
