import { existsSync, readlinkSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { ariesSource } from '../../src/cli/init.ts'
import { takeFromNpx } from '../../src/cli/npx-modules.ts'

const lock = (resolved: string): string =>
  JSON.stringify({ packages: { 'node_modules/aries': { resolved } } })

t.test('a new project reuses the files that npx has built', async (t) => {
  const installed = (resolved: string) => ({
    node_modules: {
      '.package-lock.json': lock(resolved),
      '.bin': { aries: t.fixture('symlink', '../aries/bin.js') },
      aries: { 'bin.js': '' },
    },
  })
  const folder = t.testdir({
    _npx: {
      git: installed('git+https://example.org/aries.git#abc'),
      registry: installed('https://registry.npmjs.org/aries/-/aries-1.0.0.tgz'),
    },
    project: installed('git+https://example.org/aries.git#abc'),
    new: {},
  })
  const modules = join(folder, '_npx/git/node_modules')
  t.notOk(takeFromNpx(join(folder, 'project/node_modules'), join(folder, 'new')), 'no npx')
  t.notOk(takeFromNpx(join(folder, '_npx/registry/node_modules'), join(folder, 'new')))
  t.notOk(existsSync(join(folder, 'new/node_modules')))

  t.ok(takeFromNpx(modules, join(folder, 'new')))
  const own = join(folder, 'new/node_modules')
  t.equal(readlinkSync(join(own, '.bin/aries')), '../aries/bin.js')
  const { mtimeMs } = statSync(join(own, '.package-lock.json'))
  for (const each of ['', '.bin', 'aries']) t.ok(statSync(join(own, each)).mtimeMs < mtimeMs, each)
  t.notOk(takeFromNpx(modules, join(folder, 'new')), 'what is there stays')

  t.notOk(takeFromNpx(modules, join(folder, '_npx/git/node_modules/aries')), 'not into itself')
  t.notOk(existsSync(join(modules, 'aries/node_modules')))
})

t.test('the project gets Aries from where npm got it', (t) => {
  const sourceWith = (aries: object): string => {
    const lock = JSON.stringify({ packages: { 'node_modules/aries': aries } })
    const folder = t.testdir({ node_modules: { '.package-lock.json': lock, aries: {} } })
    return ariesSource(join(folder, 'node_modules/aries'))
  }
  const git = 'git+ssh://git@example.test/aries.git#0a04f76'
  t.equal(sourceWith({ version: '0.2.0', resolved: git }), git)
  t.equal(
    sourceWith({ resolved: 'file:../aries.tgz' }),
    `file:${join(t.testdirName, '../aries.tgz')}`,
  )
  t.equal(sourceWith({ version: '0.2.0' }), '0.2.0')
  const global = join(t.testdir({}), 'lib/node_modules/aries')
  t.equal(ariesSource(global), `file:${global}`, 'a global installation')
  t.end()
})
