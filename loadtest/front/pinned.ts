/** Processes that are bound to one core, so that a proxy and its load do not compete for it. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import { isListening } from '../../test/helpers/ports.ts'
import { until } from '../../test/helpers/until.ts'

export const PROXY_CORE = 1
export const LOAD_CORE = 0

export function isCommand(name: string): boolean {
  try {
    execFileSync('sh', ['-c', `command -v ${name}`], { stdio: 'ignore', env: commandEnv() })
    return true
  } catch {
    return false
  }
}

/** Whether processes can be bound to a core, which needs two cores and `taskset`. */
export const canPin = availableParallelism() > 1 && isCommand('taskset')

/** Debian installs servers in a folder that is not on every user's path. */
export function commandEnv(): NodeJS.ProcessEnv {
  return { ...process.env, PATH: `${process.env['PATH'] ?? ''}:/usr/sbin:/usr/local/sbin` }
}

/** Starts `command` on `core`. The child's pid is that of the command. */
export function spawnPinned(core: number, command: readonly string[], ipc = false): ChildProcess {
  const [file = '', ...args] = canPin ? ['taskset', '-c', String(core), ...command] : command
  const stdio = ['ignore', 'ignore', 'inherit', ...(ipc ? (['ipc'] as const) : [])] as const
  return spawn(file, args, { stdio: [...stdio], env: commandEnv() })
}

/** Starts a module with Node on `core` and returns its first message. */
export async function forkPinned<T>(
  core: number,
  file: string,
  args: readonly string[] = [],
): Promise<{ child: ChildProcess; told: T }> {
  const child = spawnPinned(core, [process.execPath, file, ...args], true)
  return { child, told: await nextMessage<T>(child) }
}

/** Rejects when the child ends instead. */
export function nextMessage<T>(child: ChildProcess): Promise<T> {
  return new Promise((resolve, reject) => {
    const ended = (): void => reject(new Error(`${child.spawnargs.join(' ')} ended`))
    child.once('exit', ended)
    child.once('message', (message) => {
      child.off('exit', ended)
      resolve(message as T)
    })
  })
}

/**
 * Rejects when the child ends instead. `adminPort`: that of a front, which is asked instead, because a front opens and
 * closes its ports once before it serves.
 */
export async function untilListening(
  child: ChildProcess,
  port: number,
  adminPort?: number,
): Promise<ChildProcess> {
  const command = child.spawnargs.join(' ')
  const isUp = async (): Promise<boolean> =>
    adminPort === undefined
      ? isListening(port)
      : (await fetch(`http://127.0.0.1:${adminPort}/readyz`)).ok
  await until(`${command} to listen`, async () => child.exitCode !== null || isUp(), 90_000)
  if (child.exitCode !== null) throw new Error(`${command}: exit ${child.exitCode}`)
  return child
}

export async function stopProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const ended = once(child, 'exit')
  child.kill('SIGTERM')
  const cut = setTimeout(() => child.kill('SIGKILL'), 5_000)
  await ended
  clearTimeout(cut)
}
