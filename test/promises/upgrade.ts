/** Installs today's files over those of a running cluster of the last release, and restarts it under load. */
import { join } from 'node:path'
import type { Test } from 'tap'
import { leash } from '../helpers/leash.ts'
import { type Build, type Release, ROOT, run } from './releases.ts'

export async function checkUpgrade(
  t: Test,
  release: Release,
  today: Build,
  { edition, isPushed = false }: { edition: number | undefined; isPushed?: boolean },
): Promise<void> {
  const args = ['--beside', release.folder, '--to', today.folder, '--in-place', '--patient']
  if (edition !== undefined) args.push('--edition', `${edition}`)
  if (isPushed) args.push('--pushed')
  // In production, the warm-up delays each handover, and sets flags of V8. It takes long, so only one upgrade has it.
  const env = { ...process.env, ARIES_WARM_UP: edition === undefined ? undefined : 'off' }
  const running = run(process.execPath, [join(ROOT, 'loadtest/upgrade.ts'), ...args], { env })
  leash(running.child)
  const { stdout } = await running
  t.match(stdout, /^[1-9]\d* requests, 0 faults$/m, `from ${release.version}, back, and again`)
}
