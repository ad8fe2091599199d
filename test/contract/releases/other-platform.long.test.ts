/** A push from a computer with another platform, or for another Node. */
import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { cleanEnv, MAIN } from '../../helpers/aries.ts'
import { writeFiles } from '../../helpers/write-files.ts'
import { Shop } from '../commands/shop.ts'
import { get, KEY } from './fleet.ts'

const HERE = `${process.platform}-${process.arch}`
const WINDOWS = 'MZ'

const shop = await Shop.open(t)
const { fleet, web } = shop
const manifest = (more: object = {}): string => JSON.stringify({ version: '1.0.0', ...more })
shop.configure({ routes: [{ path: '/*', command: 'node server.js' }] })

await t.test(
  'native packages of another platform are refused, with a cure that works',
  async (t) => {
    const optionalDependencies = {
      '@tool/win32-x64': '1.0.0',
      [`@tool/${HERE}`]: `file:${fleet.root}/registry`,
    }
    writeFiles(fleet.root, {
      'registry/tool.node': 'fits',
      'registry/package.json': manifest({ name: `@tool/${HERE}` }),
      'bin/aries': `#!/bin/sh\nexec '${process.execPath}' '${MAIN}' "$@" --trial 0`,
    })
    chmodSync(join(fleet.root, 'bin/aries'), 0o700)
    const install = `[ "$npm_config_platform-$npm_config_arch" = ${HERE} ] && echo fits > sql.node`
    fleet.write({
      'node_modules/tool/package.json': manifest({ name: 'tool', optionalDependencies }),
      'node_modules/@tool/win32-x64/package.json': manifest({ name: '@tool/win32-x64' }),
      'node_modules/.pnpm/a/node_modules/@tool/win32-x64/tool.node': WINDOWS,
      'node_modules/sql/package.json': manifest({ name: 'sql', scripts: { install } }),
      'node_modules/sql/sql.node': WINDOWS,
      'node_modules/fsevents/fsevents.node': Buffer.from('cafebabe', 'hex'),
    })
    shop.code('v1')
    const { code, stderr } = await fleet.aries('push')
    t.equal(code, 1)
    t.match(stderr, `node_modules/@tool/win32-x64: this package is not for ${HERE}`)
    t.match(stderr, 'node_modules/sql/sql.node: this add-on is for win32')
    t.notMatch(stderr, /fsevents|tool\.node/)
    const cure = stderr.match(/(?<=^ +)(?:add\(\)|add node_modules|\(copy=).*/gm)!.join('\n')
    const PATH = `${fleet.root}/bin:${process.env['PATH']}`
    const env = cleanEnv({ ARIES_CLUSTER_KEY: KEY, PATH })
    execFileSync('sh', ['-ec', cure], { cwd: fleet.project, env, stdio: 'pipe' })
    t.equal(await get(web, '/'), 'v1')
    const pushed = fleet.pathOn(
      'a',
      'releases',
      (await fleet.history())[0]!.release,
      'node_modules',
    )
    t.ok(existsSync(join(pushed, `@tool/${HERE}/package.json`)))
    t.equal(readFileSync(join(pushed, 'sql/sql.node'), 'utf8'), 'fits\n')
    t.equal(readFileSync(join(fleet.project, 'node_modules/sql/sql.node'), 'utf8'), WINDOWS)
  },
)

await t.test('a push says when `engines.node` excludes the Node of a command', async (t) => {
  fleet.write({
    '.ariesignore': 'node_modules/sql',
    'package.json': '{ "type": "module", "engines": { "node": "20.x || ^22.1" } }',
  })
  t.match(await fleet.aries('push', '--trial', '0'), {
    code: 0,
    stderr: `engines.node asks for 20.x || ^22.1, but web will run on Node ${process.version}; `,
  })
  const node = `#!/bin/sh\n[ "$1" = --version ] && echo v22.3.0 || exec '${process.execPath}' "$@"`
  writeFiles(fleet.root, { 'other/node': node })
  chmodSync(join(fleet.root, 'other/node'), 0o700)
  const env = { PATH: `${fleet.root}/other:/usr/bin:/bin` }
  shop.configure({ routes: [{ path: '/*', command: 'node server.js', env }] })
  const { code, stderr } = await fleet.aries('push', '--trial', '0')
  t.equal(code, 0)
  t.notMatch(stderr, 'engines.node')
})
