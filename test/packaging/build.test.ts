import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { compareBuilds, parseBuild } from '../../src/packaging/build.ts'
import { ROOT } from '../../src/packaging/run.ts'
import { fetchPinned, runtimeOf } from '../../src/packaging/runtime.ts'

t.test('a build knows what it is to the installed one', async (t) => {
  const own = { version: '0.10.1', hash: 'b', time: '2027-02' }
  const relations = {
    'installed 0.10.1 b 2027-03': 'same',
    'installed 0.10.1 a 2027-01': 'later build',
    'installed 0.10.1 c 2027-03': 'earlier build',
    'installed 0.10.0 c 2027-03': 'later build',
    'installed 0.10.2~rc.1 a 2027-01': 'earlier build',
    'half-installed 0.10.1 b 2027-02': 'later build',
    'installed 0.9.0 ': 'next release',
    'unpacked 0.11.0 a 2027-01': 'previous release',
    'installed 1.0.0 a 2027-01': 'previous release',
    'installed 0.8.0 ': 'distant release',
    'installed 0.12.0 a 2027-01': 'distant release',
  }
  for (const [line, relation] of Object.entries(relations))
    t.equal(compareBuilds(own, parseBuild(line)!), relation, line)
  t.same(['\n', 'not-installed  \n'].map(parseBuild), [undefined, undefined])
})

t.test('the packages have the Node that the tests run on', async (t) => {
  const { devDependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  t.equal(runtimeOf('x64')[0].version, devDependencies.node, 'edit src/packaging/runtime.ts')
})

t.test('an archive with another hash is refused', async (t) => {
  const [, npm] = runtimeOf('x64')
  const work = t.testdir({ npm: `#!/bin/sh\necho other > npm-${npm.version}.tgz\n` })
  chmodSync(join(work, 'npm'), 0o755)
  t.intercept(process, 'env', { value: { PATH: work } })
  await t.rejects(fetchPinned(npm, work), /does not have the pinned SHA-256 hash/)
})
