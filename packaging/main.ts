/** `npm run package`: builds the .deb and the .tar.gz of each architecture. */
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { Command, Option } from 'commander'
import { ASSEMBLE, PAYLOAD, writeDebFiles } from '../src/packaging/deb.ts'
import { ROOT, run } from '../src/packaging/run.ts'
import {
  ARCHITECTURES,
  type Architecture,
  fetchPinned,
  runtimeOf,
} from '../src/packaging/runtime.ts'
import { buildTarball } from './tarball.ts'

const program = new Command('npm run package --')
  .description(
    'Build a .deb and a .tar.gz for Linux, each with the pinned Node, npm and all licences. Needs dpkg-deb, GNU tar and the npm registry.',
  )
  .addOption(new Option('--arch <name>', 'build only this architecture').choices(ARCHITECTURES))
  .option('--out <folder>', 'folder for the packages (default: release/)')
  .parse()
const options = program.opts<{ arch?: Architecture; out?: string }>()

for (const [tool, name] of [
  ['dpkg-deb', 'dpkg-deb'],
  ['tar', 'GNU tar'],
] as const) {
  if (!spawnSync(tool, ['--version'], { encoding: 'utf8' }).stdout?.includes(name)) {
    program.error(`error: ${name} is not installed; build the packages on Debian or Ubuntu`)
  }
}

// npm runs scripts in the root of the repository, and remembers the user's folder.
const out = options.out
  ? resolve(process.env['INIT_CWD'] ?? '', options.out)
  : join(ROOT, 'release')
// The user of the service has to read all files.
process.umask(0o022)
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))

function removeAtExit(path: string): string {
  process.on('exit', () => rmSync(path, { recursive: true, force: true, maxRetries: 5 }))
  return path
}

/** A full disk or Ctrl-C leaves no truncated package. */
function deliver(file: string): void {
  const target = join(out, basename(file))
  const draft = removeAtExit(`${target}.part`)
  copyFileSync(file, draft)
  renameSync(draft, target)
  console.log(target)
}

try {
  mkdirSync(out, { recursive: true })
  console.error('building Aries')
  await run(process.execPath, ['.ci/build.js', '--types'])
  for (const arch of options.arch ? [options.arch] : ARCHITECTURES) {
    console.error(`${arch}: fetching Node and the dependencies`)
    const work = removeAtExit(mkdtempSync(join(tmpdir(), 'aries-package-')))
    const runtime = await Promise.all(runtimeOf(arch).map((pinned) => fetchPinned(pinned, work)))
    const root = await writeDebFiles(arch, work)
    console.error(`${arch}: compressing`)
    // Ubuntu's default is zstd, which older versions of dpkg cannot read.
    await run('sh', [join(root, ASSEMBLE), root, ...runtime, 'gzip'])
    deliver(`${root}.deb`)
    deliver(await buildTarball(join(root, PAYLOAD), arch, work))
  }
} catch (error) {
  program.error(`error: ${(error as Error).message.trim()}`)
}
