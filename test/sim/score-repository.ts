/** A git repository with today's sources in its one commit, in which a test can spoil them and run `npm run score`. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { Test } from 'tap'
import { type Bug, planted } from './find-bug.ts'

const REPO = join(import.meta.dirname, '../..')
const PARTS = ['package.json', 'src', 'loadtest', 'test/simulator', 'test/promises', 'test/helpers']

export function scoreRepository(t: Test) {
  const folder = mkdtempSync(join(tmpdir(), 'aries-score-test-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  const temporary = join(folder, 'tmp')
  mkdirSync(temporary)
  for (const part of PARTS) cpSync(join(REPO, part), join(folder, part), { recursive: true })
  symlinkSync(join(REPO, 'node_modules'), join(folder, 'node_modules'))
  // Neither the user's settings nor the variables of a hook may reach this repository.
  const env = { PATH: process.env['PATH'], TMPDIR: temporary, GIT_CONFIG_NOSYSTEM: '1' }
  const git = (...args: string[]) => execFileSync('git', args, { cwd: folder, env, stdio: 'pipe' })
  git('init')
  git('add', ...PARTS)
  git('-c', 'user.name=Test', '-c', 'user.email=test@example.com', 'commit', '-qm', 'Release')
  const start = (...args: string[]) => {
    const fixed = ['--against', 'HEAD', '--from', '1', '--threads', '1']
    const command = ['test/simulator/score/main.ts', ...fixed, ...args]
    const child = spawn(process.execPath, command, { cwd: folder, env })
    t.teardown(() => void child.kill())
    return child
  }
  return {
    folder,
    temporary,
    start,
    plant: (bug: Bug) => writeFileSync(join(folder, 'src', bug.file), planted(bug, folder)),
    async score(...args: string[]) {
      const child = start(...args)
      const [[code], stdout, stderr] = await Promise.all([
        once(child, 'close'),
        text(child.stdout),
        text(child.stderr),
      ])
      return { code: code as number, output: stdout + stderr }
    },
  }
}
