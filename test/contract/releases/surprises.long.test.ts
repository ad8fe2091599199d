import { execFileSync } from 'node:child_process'
import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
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
  '.ariesignore': '*.tfstate\n!/dist/\n',
  'public/index.html': 'one',
  'node_modules/words/index.js': '',
  'infra/main.tfstate': '',
  'dist/main.js': '',
})
git('init', '-q')
commit()

await t.test('the first push reaches a cloned machine', async (t) => {
  for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': CLUSTER })
  await start('a', fronts[0]!)
  cpSync(fleet.pathOn('a'), fleet.pathOn('b'), { recursive: true })
  await Promise.all([start('b', fronts[1]!), start('b', fronts[2]!)])
  const { code, stderr } = await push()
  t.equal(code, 0, stderr)
  t.match(stderr, 'to 2 machines')
  t.same(await Promise.all(fronts.map(({ web }) => get(web, '/'))), ['one', 'one', 'one'])
})

await t.test('a push asks before it takes the running commit back', async (t) => {
  fleet.write({ 'fix.txt': '' })
  const fix = commit()
  t.match(await push(), { code: 0 })
  git('reset', '-q', '--hard', 'HEAD^')
  const question = new RegExp(`lacks the commit ${fix} .*--yes`)
  t.match(await push(), { code: 2, stderr: question })
  t.match(
    (await fleet.history()).find(({ isCurrent }) => isCurrent),
    { commit: fix },
  )
  t.match(await fleet.aries('push', '--trial', '0', '--yes'), { code: 0, stderr: question })
})

await t.test('a push does not ask after a rebase, a squash or a rollback', async (t) => {
  const base = git('rev-parse', 'HEAD')
  const change = (files: Record<string, string>): string => {
    fleet.write(files)
    return commit()
  }
  const feature = change({ 'feature.txt': 'one' })
  await fleet.push()
  git('reset', '-q', '--hard', base)
  change({ 'other.txt': '' })
  git('cherry-pick', feature)
  change({ 'feature.txt': 'two' })
  t.match(await push(), { code: 0 }, 'a rebase')
  git('reset', '-q', '--soft', base)
  const squashed = change({ 'more.txt': '' })
  t.match(await push(), { code: 0 }, 'a squash')
  change({ 'bad.txt': '' })
  await fleet.push()
  await fleet.aries('rollback')
  git('reset', '-q', '--hard', squashed)
  change({ 'good.txt': '' })
  t.match(await push(), { code: 0 }, 'a rollback')
})

await t.test('a shallow clone does not ask for a commit that it cannot see', async (t) => {
  fleet.write({ 'next.txt': '' })
  commit()
  const clone = join(fleet.root, 'clone')
  git('clone', '-q', '--depth', '1', `file://${fleet.project}`, clone)
  rmSync(join(fleet.project, '.git'), { recursive: true })
  renameSync(join(clone, '.git'), join(fleet.project, '.git'))
  t.match(await push(), { code: 0 })
})

await t.test('a deploy points to a push', async (t) => {
  t.match(await fleet.aries('deploy', '--trial', '0'), { code: 0, stderr: 'run `aries push`' })
})
