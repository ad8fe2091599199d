/** What `npm run bench -- peers` needs of a system that keeps objects: something with a key, a state and WebSockets. */
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { exitOf } from '../../test/helpers/exit.ts'
import { leash } from '../../test/helpers/leash.ts'
import { treeOf } from '../processes.ts'

/** All run in a network namespace of their own, so their ports are free. They store in `folder`. */
export interface System {
  readonly name: string
  /** Whether it moves objects from one of its processes to another. */
  readonly canMove: boolean
  /** `willGrow`: `grow` follows. */
  start(folder: string, willGrow: boolean): Running
}

export interface Running {
  /** All of its processes so far. */
  readonly children: readonly ChildProcess[]
  /** `POST` adds one to the object's counter and answers when that is durable. */
  url(key: string): string
  /** Sends each message back. */
  webSocket(key: string): { readonly url: string; readonly protocols: readonly string[] }
  /** Starts a second process for objects. The existing ones stay in the first. */
  grow?(): Promise<void>
  /** Moves an object to another process. */
  move?(key: string): Promise<void>
  /** Ends the process with the objects by `kill -9`. */
  kill(): Promise<void>
}

/** Starts a command that logs to `folder` and ends with this process. */
export function run(
  folder: string,
  command: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): ChildProcess {
  const log = openSync(join(folder, 'processes.log'), 'a')
  // With RUST_BACKTRACE Rivet's engine is ten times slower.
  const { RUST_BACKTRACE: _backtrace, NODE_OPTIONS: _options, ...inherited } = process.env
  const child = spawn(command, args, {
    cwd: folder,
    env: { ...inherited, ...env },
    stdio: ['ignore', log, log],
  })
  closeSync(log)
  // Without a listener, a command that is not there would end the run.
  child.on('error', () => undefined)
  leash(child)
  return child
}

/** Ends a process and its descendants at once. */
export async function killTree(child: ChildProcess): Promise<void> {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return
  const gone = exitOf(child)
  for (const pid of treeOf([child.pid])) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // It has ended.
    }
  }
  await gone
}
