/** For tests that root runs as another user, who may reach neither the checkout, nor its Node, nor `TMPDIR`. */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { Test } from 'tap'

/** Code for a child process, to run after its imports. From then on, the modes of files stop it. */
export const LEAVE_ROOT = 'if (process.getuid?.() === 0) process.setuid(65534)'

/** The first temporary directory that the other user can reach. */
export function reachableTmp(): string {
  if (process.getuid?.() !== 0) return tmpdir()
  const candidates = [tmpdir(), '/tmp', '/var/tmp', '/dev/shm']
  const found = candidates.find((dir) => existsSync(dir) && isReachable(realpathSync(dir)))
  if (found !== undefined) return found
  throw new Error('no temporary directory that an unprivileged user can reach')
}

function isReachable(dir: string): boolean {
  if ((statSync(dir).mode & 0o001) === 0) return false
  return dir === dirname(dir) || isReachable(dirname(dir))
}

/** A folder with empty files that every user can read, whatever the umask. */
export function publicFolder(t: Test, ...files: readonly string[]): string {
  const folder = mkdtempSync(join(reachableTmp(), 'aries-public-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  for (const file of files) {
    const path = join(folder, file)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, '')
    for (let each = path; each !== dirname(folder); each = dirname(each)) chmodSync(each, 0o755)
  }
  return folder
}
