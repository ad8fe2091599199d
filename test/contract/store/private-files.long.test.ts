/** Other users of the machine cannot read the files that hold state. */
import { chmodSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { TestCluster } from '../../helpers/cluster.ts'

process.umask(0o022)
const folder = t.testdir()
const cluster = await TestCluster.start({ nodes: 1, store: `sqlite:${folder}/aries.db` })
t.teardown(() => cluster.stop())
await fetch(`${cluster.url}/counter/secret`, { method: 'POST' })

const FILES = ['aries.db', 'aries.db-wal', 'aries.db-shm', 'aries.db-lock']
const modesOf = (names: string[]): string[] =>
  names.map((name) => (statSync(join(folder, name)).mode & 0o777).toString(8))

t.test('a new store and a backup are for their owner alone', async (t) => {
  t.same(modesOf(FILES), ['600', '600', '600', '600'])
  const output = ['--output', join(folder, 'backup'), '--admin', cluster.adminAddress]
  t.match(await aries(['checkpoint', '--all', ...output]), { code: 0 })
  t.same(modesOf(['backup/counter']), ['700'])
})

t.test('a node closes an open store, and leaves a group what it was given', async (t) => {
  await cluster.kill('n1')
  for (const [i, mode] of [0o644, 0o640, 0o666, 0o644].entries())
    chmodSync(join(folder, FILES[i]!), mode)
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  t.match(modesOf(FILES), ['600', /^6[04]0$/, /^6[06]0$/, '600'])
  await cluster.kill('n1')
  chmodSync(join(folder, 'aries.db'), 0o640)
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  t.same(modesOf(['aries.db']), ['640'])
})
