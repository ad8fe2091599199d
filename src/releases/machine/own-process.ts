import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { fileURLToPath } from 'node:url'
import { runningNode } from '../../base/child-process.ts'
import { fromBody } from '../../base/errors.ts'
import { ownFilesForChild } from '../../base/own-files.ts'
import { signalGroup } from '../../base/signals.ts'
import { environmentForCode } from '../../config/environment.ts'
import type { CodeStart } from '../../config/schema/push.ts'
import { endGroupAtExit } from '../../programs/own-groups.ts'
import { refuse } from '../shared/manifest.ts'

const OWN_FILES = 3

/**
 * Starts a module of Aries as a process. `input` is its standard input, which also ends when `input` breaks.
 * `codeStart` is set if it runs the code of users. The processes that it starts then end with it, because they would keep its output open.
 */
export function startProcess(
  entry: URL,
  args: readonly string[],
  input: Readable | Buffer,
  codeStart?: CodeStart,
): ChildProcessWithoutNullStreams {
  const runsUserCode = codeStart !== undefined
  const { NOTIFY_SOCKET: _, ...env } = environmentForCode(codeStart)
  const own = ownFilesForChild(OWN_FILES)
  const child = spawn(runningNode(), [...own.execArgv, fileURLToPath(entry), ...args], {
    cwd: codeStart?.cwd,
    env: { ...env, ...own.env },
    // A low priority counts for other programs only in a session of its own.
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe', own.file ?? 'ignore'],
  }) as ChildProcessWithoutNullStreams
  // The result of the process tells what it has missed.
  child.on('error', () => undefined)
  // A writer that outlived its member would work on the draft of the next one.
  endGroupAtExit(child)
  if (runsUserCode) child.on('exit', () => signalGroup(child.pid!, 'SIGKILL'))
  pipeline(Buffer.isBuffer(input) ? [input] : input, child.stdin).catch(() => undefined)
  return child
}

/** The JSON in the last line that the process prints. Throws the error in it. */
export async function resultOf<T>(child: ChildProcessWithoutNullStreams): Promise<T> {
  const [output, errors] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ])
  let result: unknown
  try {
    result = JSON.parse(output.slice(output.lastIndexOf('\n') + 1))
  } catch {
    const how = child.signalCode ?? `code ${child.exitCode}`
    refuse(`the process that handles the release has ended with ${how}: ${errors.slice(-500)}`)
  }
  const error = fromBody(result)
  if (error) throw error
  return result as T
}
