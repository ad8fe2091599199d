/** One run of `push.check` on the computer that pushes. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { milliseconds } from '../../admin/text.ts'
import { ENVIRONMENT_FILE } from '../../base/environment-file.ts'
import { signalGroup } from '../../base/signals.ts'
import type { CommandLine } from '../../config/schema/command.ts'
import { interpolate } from '../../config/text/interpolate.ts'
import { commandEnvironment } from '../../node/commands/environment.ts'
import { argvOf } from '../../node/commands/relay/program.ts'
import { groupsIn } from '../../node/jobs/keeper/process-group.ts'
import { refuse } from '../shared/manifest.ts'
import type { RunResult } from './owner-check.ts'

const OUTPUT_LENGTH_MAX = 16_384
/** How long output is awaited from processes that have left the session. */
const LINGER_MS = 500
/** The exit code of a shell that does not find a program. */
const NOT_FOUND = 127
/** Ends the group when descriptor 3 closes, and so also after `kill -9` of `aries push`. The test does not have the guard as a child. */
const GUARD = '( (read _ <&3; kill -s KILL 0) >/dev/null 2>&1 & ); exec "$@" 3<&-'

interface CheckProcess {
  readonly command: CommandLine
  readonly cwd: string
  /** No variable of the run has one of these cluster keys. */
  readonly keys: readonly string[]
  readonly timeoutMs: number
}

/** Resolves when no process of the run is left. `signal` kills them. */
export async function runCheck(
  { command, cwd, keys, timeoutMs }: CheckProcess,
  signal: AbortSignal,
): Promise<RunResult> {
  const harmless = Object.entries(process.env).filter(
    ([name, value = '']) => name !== ENVIRONMENT_FILE && !keys.some((key) => value.includes(key)),
  )
  const { PATH } = commandEnvironment({}, { name: 'push.check', cwd })
  const env = { ...Object.fromEntries(harmless), PATH }
  const argv = argvOf(
    typeof command === 'string' ? command : command.map((each) => filled(each, env)),
  )
  const child = spawn('/bin/sh', ['-c', GUARD, 'push.check', ...argv], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    detached: true,
  })
  await once(child, 'spawn').catch((error: Error) =>
    refuse(`push.check could not be started in ${cwd}: ${error.message}`),
  )
  let output = ''
  for (const stream of [child.stdout!, child.stderr!]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output = (output + text).slice(-OUTPUT_LENGTH_MAX)
    })
  }
  const closed = once(child, 'close')
  const kill = (): void => {
    for (const group of groupsIn(child.pid!)) signalGroup(group, 'SIGKILL')
  }
  const limit = AbortSignal.timeout(timeoutMs)
  const stop = AbortSignal.any([signal, limit])
  if (stop.aborted) kill()
  stop.addEventListener('abort', kill)
  const [code, killer] = (await once(child, 'exit')) as [number | null, string | null]
  const isLate = limit.aborted
  stop.removeEventListener('abort', kill)
  kill()
  await Promise.race([closed, sleep(LINGER_MS, undefined, { ref: false })])
  for (const stream of child.stdio) stream?.destroy()
  if (code === 0) return { output }
  const failure = isLate
    ? `took over ${milliseconds(timeoutMs)} (push.checkTimeoutMs)`
    : `ended with ${killer ?? `code ${code}`}`
  return { output, failure, lacksProgram: code === NOT_FOUND }
}

/** Replaces the variables of an argument, which no shell sees. */
function filled(argument: string, env: NodeJS.ProcessEnv): string {
  const { text, problems } = interpolate(argument, env)
  return problems.length === 0 ? text : refuse(`push.check: ${problems[0]}`)
}
