/**
 * `npm run test:setup`: runs the files of `scenarios/`, each with machines of its own, in a network that has no way out.
 * Only the laptop reaches the npm registry, through this process.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { Command, Option } from 'commander'
import { leash } from '../../helpers/leash.ts'
import { lacksPebble } from '../../helpers/pebble.ts'
import { prepareImage, whyNoDebian } from '../debian.ts'
import { serveRegistry } from './registry.ts'
import type { Run } from './run.ts'

const IMAGES = { 12: 'bookworm-bare', 13: 'trixie-bare' } as const
const all = globSync('scenarios/*.ts', { cwd: import.meta.dirname })
  .toSorted()
  .map((file) => basename(file, '.ts'))

const program = new Command('npm run test:setup --')
  .argument('[scenario...]', `of ${all.join(', ')} (default: all)`)
  .option('--clone', 'give the laptop the build of the working tree, in place of HEAD by a git URL')
  .addOption(new Option('--debian <version>', 'of servers').choices(['12', '13']).default('12'))
  .parse()
const { clone = false, debian } = program.opts<{ clone?: boolean; debian: 12 | 13 }>()
const unknown = program.args.find((name) => !all.includes(name))
if (unknown) program.error(`there is no scenario ${unknown}; choose among ${all.join(', ')}`)
const lack = whyNoDebian() ?? lacksPebble
if (lack) program.error(`the test of set-up cannot run: ${lack}`)

prepareImage(IMAGES[debian])
prepareImage('bookworm-laptop')
if (clone)
  execFileSync(process.execPath, [join(import.meta.dirname, '../../../.ci/build.js'), '--if-older'])

const work = mkdtempSync(join(tmpdir(), 'aries-setup-test-'))
await serveRegistry(work)
const scenarios = program.args.length > 0 ? program.args : all
const run: Run = { work, scenarios, image: IMAGES[debian], isClone: clone }
const command = [process.execPath, join(import.meta.dirname, 'run.ts'), JSON.stringify(run)]
const child = spawn('unshare', ['--net', '--mount', ...command], { stdio: 'inherit' })
leash(child)
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal))
const [code] = await once(child, 'exit')
rmSync(work, { recursive: true, force: true, maxRetries: 5 })
process.exit(code ?? 1)
