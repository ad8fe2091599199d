/** Installs today's files over those of a running cluster of the last release, and restarts it under load. */
import { join } from 'node:path'
import type { Test } from 'tap'
import { leash } from '../helpers/leash.ts'
import { type Build, ROOT, run } from './releases.ts'

/** The options of `loadtest/upgrade.ts`, by the names of the checks. */
export const UPGRADES: Readonly<Record<string, readonly string[]>> = {
  'upgrade in place': [],
  'upgrade in place with edition 2': ['--edition', '2'],
  'upgrade of pushed releases': ['--pushed'],
  'upgrade of pushed releases with edition 2': ['--pushed', '--edition', '2'],
}

export async function checkUpgrade(
  t: Test,
  release: Build,
  today: Build,
  options: readonly string[],
): Promise<void> {
  const args = [
    '--beside',
    release.folder,
    '--to',
    today.folder,
    '--in-place',
    '--patient',
    ...options,
  ]
  // In production, the warm-up delays each handover, and sets flags of V8. It takes long, so only one upgrade has it.
  const env = { ...process.env, ARIES_WARM_UP: options.length === 0 ? undefined : 'off' }
  const running = run(process.execPath, [join(ROOT, 'loadtest/upgrade.ts'), ...args], { env })
  leash(running.child)
  const { stdout } = await running
  t.match(stdout, /^[1-9]\d* requests, 0 faults$/m, `from ${release.version}, back, and again`)
}
