/** One run of a member or of the demo upstreams, from its start to its end. */

import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { DEV_V8_FLAGS } from '../../base/child-process.ts'
import { signalGroup } from '../../base/signals.ts'
import { DEV, DEV_CODE } from '../../config/running.ts'
import { GIVEN_ENV, type GivenConfig, giveConfig } from '../members/given-config.ts'
import type { MemberMessage } from '../members/member.ts'
import { RESTART_CODE_ENV } from '../members/self-restart.ts'

/** Exit code of a member that requests an immediate restart: `EX_TEMPFAIL` of sysexits. */
export const RESTART_CODE = 75
/** A smaller young generation saves 15 MB in each member. */
export const V8_FLAGS = ['--max-semi-space-size=2', ...DEV_V8_FLAGS]

export interface End {
  /** Null: it was ended by a signal, or never started. */
  readonly code: number | null
  readonly how: string
}

export interface Run {
  readonly pid: number | undefined
  readonly ended: Promise<End>
  /** Returns false when it cannot receive messages. */
  send(message: MemberMessage): boolean
  /** Sends SIGTERM, for processes that cannot receive messages. */
  terminate(): void
  /** Kills the process and all its child processes. */
  kill(): void
}

interface ProcessInit {
  /** Module and its arguments. */
  readonly args: readonly string[]
  readonly logFile: string
  readonly config?: GivenConfig | undefined
  /** Descriptor of a code image. */
  readonly code?: number | undefined
}

export class ProcessRun implements Run {
  readonly ended: Promise<End>
  readonly #process: ChildProcess

  constructor({ args, logFile, config, code }: ProcessInit) {
    const log = openSync(logFile, 'a')
    // A process group of its own, so that Ctrl-C reaches it only in the order of the shutdown.
    const child = spawn(process.execPath, [...V8_FLAGS, ...args], {
      detached: true,
      stdio: [config ? 'pipe' : 'ignore', log, log, 'ipc', code ?? 'ignore'],
      env: {
        ...process.env,
        [DEV]: '1',
        [RESTART_CODE_ENV]: String(RESTART_CODE),
        ...(config && GIVEN_ENV),
        ...(code !== undefined && { [DEV_CODE]: '4' }),
      },
    })
    if (config && child.stdin) giveConfig(child.stdin, config)
    closeSync(log)
    this.#process = child
    this.ended = new Promise((resolve) => {
      const end = (code: number | null, how: string): void => {
        // A host process in an endless loop does not notice the end of its node, so the whole group is killed.
        this.kill()
        resolve({ code, how })
      }
      child.once('error', (error) => end(null, error.message))
      child.once('exit', (code, signal) => {
        end(code, signal === null ? `ended with code ${code}` : `was ended by ${signal}`)
      })
    })
  }

  get pid(): number | undefined {
    return this.#process.pid
  }

  send(message: MemberMessage): boolean {
    if (!this.#process.connected) return false
    // The exit handler deals with a process that has ended meanwhile.
    this.#process.send(message, () => {})
    return true
  }

  terminate(): void {
    this.#process.kill('SIGTERM')
  }

  kill(): void {
    if (this.pid !== undefined) signalGroup(this.pid, 'SIGKILL')
  }
}
