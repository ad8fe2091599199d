import { execFileSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import t from 'tap'
import { freePorts } from '../../helpers/ports.ts'
import { Fleet, get } from './fleet.ts'

const fleet = new Fleet(t)
const ports = await freePorts(9)
const fronts = [0, 1, 2].map((i) => {
  const [web, admin, gossip] = ports.slice(3 * i) as [number, number, number]
  return { id: `f${i + 1}`, web, admin, gossip }
})
const CLUSTER = `cluster: edge
epoch: 1
fronts: ${JSON.stringify(fronts.map(({ id, admin, gossip }) => ({ id, host: '127.0.0.1', admin, gossip })))}
`
const start = (machine: string, { id, admin, web }: (typeof fronts)[number]) =>
  fleet.start(machine, id, admin, { WEB: String(web) })
const git = (...args: string[]): string =>
  execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@b', ...args], {
    cwd: fleet.project,
    encoding: 'utf8',
  }).trim()
const commit = (): string => {
  git('add', '-A')
  git('commit', '-qm', 'change')
  return git('rev-parse', '--short=10', 'HEAD')
}
const push = () => fleet.aries('push', '--trial', '0')

fleet.write({
  'config/cluster.yaml': CLUSTER,
  'config/aries.yaml': `gossip: { preset: lan }
front: { shards: 1 }
listeners: [{ http: "127.0.0.1:\${WEB}" }]
routes: [{ path: /*, files: ../public }]
`,
  '.gitignore': 'node_modules\npublic\ndist\n*.tfstate\n',
  'public/index.html': 'one',
  'node_modules/words/index.js': '',
  'infra/main.tfstate': '',
  ...Object.fromEntries([1, 2, 3, 4, 5, 6].map((i) => [`dist/${i}.js`, ''])),
})
git('init', '-q')
commit()

await t.test('the first push reaches a cloned machine, and names what Git ignores', async (t) => {
  for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': CLUSTER })
  await start('a', fronts[0]!)
  cpSync(fleet.pathOn('a'), fleet.pathOn('b'), { recursive: true })
  await Promise.all([start('b', fronts[1]!), start('b', fronts[2]!)])
  const { code, stderr } = await push()
  t.equal(code, 0, stderr)
  t.match(stderr, 'to 2 machines')
  t.match(stderr, 'Git ignores: dist/ (6 files), infra/main.tfstate; ')
  t.same(await Promise.all(fronts.map(({ web }) => get(web, '/'))), ['one', 'one', 'one'])
})

await t.test('a push names the running commit if the checkout lacks it', async (t) => {
  fleet.write({ 'fix.txt': '' })
  const fix = commit()
  const ahead = await push()
  t.equal(ahead.code, 0)
  t.notMatch(ahead.stderr, 'warning', 'an ignored file is named only once')
  git('reset', '-q', '--hard', 'HEAD^')
  t.match(await push(), { code: 0, stderr: `lacks the commit ${fix}` })
})

await t.test('a deploy points to a push', async (t) => {
  t.match(await fleet.aries('deploy', '--trial', '0'), { code: 0, stderr: 'run `aries push`' })
})
