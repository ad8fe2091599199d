/** Runs a program as systemd runs the shipped units: `Restart=on-failure`, `RestartSec=1`, `KillMode=mixed` and the priority. */
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { exitOf, signalTree } from '../../test/helpers/exit.ts'
import { leash } from '../../test/helpers/leash.ts'

const RESTART_MS = 1_000
/** The default of systemd. */
const STOP_TIMEOUT_SECONDS = 90
const RESET_ON_FORK = ['chrt', '--reset-on-fork', '--other', '0']

/** The `TimeoutStopSec` of a unit file in `config/deploy/`. */
export function stopTimeoutMsOf(file: string): number {
  return 1_000 * Number(settingOf(file, 'TimeoutStopSec') ?? STOP_TIMEOUT_SECONDS)
}

function settingOf(file: string, name: string): string | undefined {
  const unit = readFileSync(join(import.meta.dirname, '../../config/deploy', file), 'utf8')
  return new RegExp(`^${name}=(.*)$`, 'm').exec(unit)?.[1]
}

export interface UnitInit {
  /** The shipped unit file, relative to `config/deploy/`. */
  readonly file: string
  readonly command: readonly string[]
  readonly cwd: string
  readonly env: NodeJS.ProcessEnv
  readonly logFile: string
}

export class Unit {
  readonly #init: UnitInit
  #child: ChildProcess | undefined
  #restart: NodeJS.Timeout | undefined

  constructor(init: UnitInit) {
    this.#init = init
  }

  /** Of the main process. Undefined: the unit does not run. */
  get pid(): number | undefined {
    return this.#child?.pid
  }

  start(): void {
    const { file, command, cwd, env, logFile } = this.#init
    const log = openSync(logFile, 'a')
    const stdio = ['ignore' as const, log, log]
    const nice = settingOf(file, 'Nice') ?? '0'
    const resets = settingOf(file, 'CPUSchedulingResetOnFork') === 'yes'
    const args = ['-n', nice, ...(resets ? RESET_ON_FORK : []), ...command]
    const child = spawn('nice', args, { cwd, env, stdio, detached: true })
    closeSync(log)
    leash(child)
    this.#child = child
    child.once('exit', (code) => {
      killGroup(child.pid!)
      if (this.#child !== child) return
      this.#child = undefined
      if (code !== 0) this.#restart = setTimeout(() => this.start(), RESTART_MS)
    })
  }

  /** Resolves when the main process has ended. */
  async stop(): Promise<void> {
    const child = this.#letGo()
    if (!child?.kill('SIGTERM')) return
    const timer = setTimeout(() => killGroup(child.pid!), stopTimeoutMsOf(this.#init.file))
    await exitOf(child)
    clearTimeout(timer)
  }

  /** Ends all processes, without giving any of them the time to notice the end of another. */
  cutPower(): void {
    const pid = this.#letGo()?.pid
    if (pid === undefined) return
    for (const signal of ['SIGSTOP', 'SIGKILL'] as const) signalTree(pid, signal)
  }

  #letGo(): ChildProcess | undefined {
    const child = this.#child
    this.#child = undefined
    clearTimeout(this.#restart)
    return child
  }
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch {
    // No process is left.
  }
}
