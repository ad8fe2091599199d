/** The temporary folder in which the promises have their copies of Aries and their data. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, realpathSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isAlive } from '../helpers/exit.ts'
import { temporary } from '../helpers/temporary.ts'
import { linkPackages } from './releases.ts'

function remove(work: string): void {
  // The folders of pushed releases are read-only.
  spawnSync('chmod', ['-R', 'u+w', work])
  rmSync(work, { recursive: true, force: true, maxRetries: 5 })
}

/** Makes the folder for the copies, which lasts as long as this process, and the environment of their programs. */
export function prepareWork(): string {
  Object.assign(process.env, temporary())
  // As for test files.
  process.env['ARIES_WARM_UP'] ??= 'off'
  // A run that is killed leaves its folder, which takes memory.
  for (const name of readdirSync(tmpdir())) {
    const pid = /^aries-promises-(\d+)-/.exec(name)?.[1]
    const path = join(tmpdir(), name)
    if (pid === undefined || isAlive(Number(pid))) continue
    // Another run may have been faster.
    if (statSync(path, { throwIfNoEntry: false })?.uid === process.getuid?.()) remove(path)
  }
  const work = realpathSync(mkdtempSync(join(tmpdir(), `aries-promises-${process.pid}-`)))
  process.on('exit', () => remove(work))
  linkPackages(work)
  process.env['NODE_COMPILE_CACHE'] = join(work, 'node_modules/.cache/aries')
  process.env['PATH'] = `${join(work, 'node_modules/.bin')}:${process.env['PATH']}`
  return work
}
