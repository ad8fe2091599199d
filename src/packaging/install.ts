/** Installs the running Aries on another machine, which gets everything but Debian's own packages from here. */
import { cpSync, createReadStream, existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { PAYLOAD, writeDebFiles } from './deb.ts'
import { read } from './payload.ts'
import { ROOT, run } from './run.ts'
import { type Architecture, fetchPinned, runtimeOf } from './runtime.ts'

/** Runs a script of `sh` as root, and resolves with its output. Rejects if it fails. */
export type RootShell = (script: string, input?: Readable) => Promise<string>

/** The free space that an installation needs for a moment. */
export const INSTALL_BYTES = 800 * 2 ** 20

/**
 * As `cat`, but fails after 30 s without input. A machine takes hours to notice that a laptop has lost its network, and the
 * next run would wait as long. Every Debian has Perl.
 */
export const CAT_UNTIL_SILENT = `perl -e '$| = 1; while (alarm(30), sysread STDIN, $piece, 65536) { alarm 0; print $piece or die "$!\\n" }'`

/** It keeps Node and npm under their hashes, for the next upgrade. */
const CACHE = '/var/cache/aries-setup'
const ENTER_CACHE = `set -e; umask 022; install -d ${CACHE}; cd ${CACHE}`
const RECEIVE = `${ENTER_CACHE}; part=$(mktemp part.XXXXXX); trap 'rm -f $part' EXIT; ${CAT_UNTIL_SILENT} > $part`

/** Has `libexec/node` and `node_modules/aries` of the assembled package, for all users, until that is installed. */
export const ASSEMBLED = `${CACHE}/aries/${PAYLOAD}`

const call = (words: string): string => `set -- ${words}\n${read(ROOT, 'packaging/install.sh')}`

/** Waits for apt. It starts and restarts nothing. If it is cut off, assemble the package again. */
export async function installAssembled(root: RootShell): Promise<void> {
  await root(`${ENTER_CACHE}; ${call('unpack')}`)
}

export async function discardAssembled(root: RootShell): Promise<void> {
  await root(`${ENTER_CACHE}; ${call('discard')}`)
}

/** Builds the package on the machine. It writes only to a cache there, and may be cut off anywhere. */
export async function assembleAries(
  root: RootShell,
  arch: Architecture,
  onProgress: (words: string) => void = () => {},
): Promise<void> {
  const runtime = runtimeOf(arch)
  const hashes = runtime.map(({ sha256 }) => sha256).join(' ')
  const kept = await root(`${ENTER_CACHE}; sha256sum ${hashes} 2>/dev/null | cut -c -64`)
  const lacking = runtime.filter(({ sha256 }) => !kept.includes(sha256))

  const work = mkdtempSync(join(tmpdir(), 'aries-package-'))
  const remove = (): void => rmSync(work, { recursive: true, force: true, maxRetries: 5 })
  process.on('exit', remove)
  try {
    // npm reads the settings of the project only in its folder. Without force, it refuses a project whose `devEngines` name pnpm.
    const settings = join(await run('npm', ['prefix', '--force'], process.cwd()), '.npmrc')
    if (existsSync(settings)) cpSync(settings, join(work, '.npmrc'), { dereference: true })
    onProgress('fetching its packages with npm')
    const packing = packFiles(arch, work)
    const fetching = lacking.map((pinned) => fetchPinned(pinned, work))
    // They go on during the upload, and their errors are thrown below.
    void Promise.allSettled([packing, ...fetching])
    for (const [i, { name, version, sha256 }] of lacking.entries()) {
      const file = await fetching[i]!
      onProgress(`sending ${name} ${version}`)
      await root(`${RECEIVE}; mv $part ${sha256}`, createReadStream(file))
    }
    const files = await packing
    onProgress('sending Aries')
    await root(`${RECEIVE}; ${call(`assemble $part ${hashes}`)}`, createReadStream(files))
  } finally {
    process.off('exit', remove)
    remove()
  }
}

async function packFiles(arch: Architecture, work: string): Promise<string> {
  const archive = join(work, 'files.tar.gz')
  await run('tar', ['--no-xattrs', '-czf', archive, '.'], await writeDebFiles(arch, work))
  return archive
}
