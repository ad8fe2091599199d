/** One run of `push.check` on the computer that pushes. */

import { StringDecoder } from 'node:string_decoder'
import { milliseconds } from '../../admin/text.ts'
import { ENVIRONMENT_FILE } from '../../base/environment-file.ts'
import type { CommandLine } from '../../config/schema/command.ts'
import { interpolate } from '../../config/text/interpolate.ts'
import { commandEnvironment } from '../../node/commands/environment.ts'
import { argvOf } from '../../programs/launch.ts'
import { Program } from '../../programs/program.ts'
import { refuse } from '../shared/manifest.ts'
import type { RunResult } from './owner-check.ts'

const OUTPUT_LENGTH_MAX = 16_384
/** The exit code of a shell that does not find a program. */
const NOT_FOUND = 127
/**
 * Through this shell, a list reports a missing program as a string does. It waits for a line, which comes when the guard knows
 * the run. This process has a low priority, so the check could otherwise be far ahead of that.
 */
const SHELL = ['/bin/sh', '-c', 'read -r _ && exec "$@" </dev/null', 'push.check']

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
  let output = ''
  const start = { argv: [...SHELL, ...argv], cwd, env, hasInput: true, sparesDaemons: true }
  const program = await Program.start(start, async (_, chunks) => {
    const decoder = new StringDecoder()
    for await (const chunk of chunks)
      output = (output + decoder.write(chunk)).slice(-OUTPUT_LENGTH_MAX)
  }).catch((error: Error) => refuse(`push.check could not be started in ${cwd}: ${error.message}`))
  program.input?.end('\n')
  const kill = (): void => void program.end()
  const limit = AbortSignal.timeout(timeoutMs)
  const stop = AbortSignal.any([signal, limit])
  if (stop.aborted) kill()
  stop.addEventListener('abort', kill)
  const { exitCode: code, signal: killer, cause } = await program.exited
  const isLate = limit.aborted
  stop.removeEventListener('abort', kill)
  await program.end()
  await program.closeOutput()
  if (cause) output += `${cause}\n`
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
