import { spawn } from 'node:child_process'
import { cleanEnv, MAIN } from '../../helpers/aries.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { until } from '../../helpers/until.ts'
import { type Fleet, KEY } from '../releases/fleet.ts'

const WAIT_MS = 25_000

/** Runs `aries run …` on a pseudo-terminal of 100 columns, and prints that terminal and its pid first. */
export function openConsole(t: Teardown, fleet: Fleet, words: string) {
  const line = `stty cols 100 rows 30; tty; echo client=$$; exec ${process.execPath} ${MAIN} run ${words}`
  const child = spawn('script', ['-qefc', line, '/dev/null'], {
    cwd: fleet.project,
    env: cleanEnv({ ARIES_CLUSTER_KEY: KEY, TERM: 'xterm' }),
  })
  t.teardown(() => void child.kill('SIGKILL'))
  let screen = ''
  child.stdout.on('data', (text) => {
    screen += text
  })
  const shows = async (pattern: RegExp): Promise<string> => {
    await until(`the console shows ${pattern}`, () => pattern.test(screen), WAIT_MS).catch(
      (error) => {
        throw new Error(`${error.message}: ${JSON.stringify(screen.slice(-2_000))}`)
      },
    )
    return pattern.exec(screen)!.at(-1)!
  }
  const ended = new Promise((resolve) => child.once('exit', resolve))
  return { child, shows, ended, type: (keys: string) => child.stdin.write(keys) }
}
