/** The .tar.gz: a folder that runs wherever it is unpacked. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { VERSION } from '../src/base/version.ts'
import { run } from '../src/packaging/run.ts'

/** Resolves with the path of the archive in `work`. */
export async function buildTarball(payload: string, arch: string, work: string): Promise<string> {
  const name = `aries-${VERSION}-linux-${arch}`
  cpSync(payload, join(work, name), { recursive: true, verbatimSymlinks: true })
  cpSync(join(import.meta.dirname, 'tarball/aries'), join(work, name, 'bin/aries'))
  const ownedByRoot = ['--owner=0', '--group=0', '--numeric-owner', '--mode=go=rX']
  await run('tar', ['-czf', `${name}.tar.gz`, '--sort=name', ...ownedByRoot, name], work)
  return join(work, `${name}.tar.gz`)
}
