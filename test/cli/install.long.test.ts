/**
 * npm installs Aries from git, as a package and from its folder: with the real description, build and
 * launcher, and little to build and copy. Nothing comes from a registry; bundler and compiler are found above, in
 * the `node_modules` of this repository.
 */
import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { cleanEnv } from '../helpers/aries.ts'
import { ROOT } from '../helpers/dev-process.ts'
import { writeFiles } from '../helpers/write-files.ts'

const execute = promisify(execFile)
const REAL = [
  '.ci/build.js',
  '.ci/prepare.js',
  'config/deploy',
  'packaging',
  'src/cli/bin.js',
  'tsconfig.json',
  'tsconfig.build.json',
]
const SHORT = {
  'src/cli/main.ts': "const words: string = 'it runs'\nconsole.log(words)\n",
  'src/worker/index.ts': "export const part: string = 'aries'\n",
  'src/worker/client.ts': "export const part: string = 'client'\n",
  'src/host/testing/index.ts': "export const part: string = 'testing'\n",
  'package-lock.json': '{ "lockfileVersion": 3, "packages": { "": {} } }',
  '.gitignore': 'dist/\n',
}
const IMPORTS = `import { part } from 'aries'
import { part as client } from 'aries/client'
import { part as other } from 'aries/testing'
console.log(part, client, other)
`

// On a busy machine npm takes its time.
t.setTimeout(240_000)

t.test('a project has it from the folder, as a package, from git', async (t) => {
  const folder = t.testdir()
  const source = join(folder, 'source')
  for (const file of REAL) cpSync(join(ROOT, file), join(source, file), { recursive: true })
  const {
    dependencies: _,
    devDependencies: __,
    ...described
  } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  writeFiles(source, { ...SHORT, 'package.json': JSON.stringify(described) })
  const env = { ...cleanEnv(), npm_config_cache: join(folder, 'cache'), npm_config_offline: 'true' }
  const run = async (cwd: string, command: string, ...args: string[]): Promise<string> =>
    (await execute(command, args, { cwd, env })).stdout
  await run(source, 'git', 'init', '--quiet')
  await run(source, 'git', 'add', '.')
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost']
  await run(source, 'git', ...author, 'commit', '--quiet', '--message', 'all')

  const installs = async (name: string, spec: string): Promise<void> => {
    const project = join(folder, name)
    mkdirSync(project)
    writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
    writeFileSync(join(project, 'imports.js'), IMPORTS)
    await run(project, 'npm', 'install', spec)
    t.equal(await run(project, 'node_modules/.bin/aries'), 'it runs\n', name)
    t.equal(await run(project, process.execPath, 'imports.js'), 'aries client testing\n', name)
  }
  await installs('folder', '../source')
  const file = await run(source, 'npm', 'pack', '--silent')
  await installs('package', join(source, file.trim()))
  await installs('link to an installed package', '../package/node_modules/aries')
  await installs('git', `git+file://${source}`)
})
