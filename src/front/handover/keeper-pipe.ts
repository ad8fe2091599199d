/**
 * The keeper without `--supervise`. A supervisor such as systemd tracks the process that it started: its pid and exit
 * code. So that process runs as long as the front does, even after another one has replaced it. It is then the keeper,
 * and forwards signals. A pipe connects it to its child, and each successor inherits the pipe. When the last process has
 * closed it, the front has ended. The keeper of jobs is another process, of a node.
 */

import { Socket } from 'node:net'
import { createInterface } from 'node:readline'
import type { Duplex } from 'node:stream'
import { sendSignal } from '../../base/signals.ts'
import { KEEPER_FD } from './handover.ts'

type TurnOutput =
  /** This process now accepts the clients. */
  | { readonly type: 'serves'; readonly pid: number }
  | { readonly type: 'ends'; readonly code: number }

/** The pipe's end in the process that was started first. */
export class SuccessorPipe {
  /** Pid of the process that accepts the clients. */
  pid: number
  /** The exit code of the front; 1 when its process ended unexpectedly. */
  readonly ended: Promise<number>

  /** `pipe`: this end. `pid`: that of the child. */
  constructor(pipe: Duplex, pid: number) {
    this.pid = pid
    pipe.on('error', () => pipe.destroy())
    this.ended = new Promise((resolve) => {
      createInterface(pipe).on('line', (text) => {
        const said = JSON.parse(text) as TurnOutput
        if (said.type === 'serves') this.pid = said.pid
        else resolve(said.code)
      })
      pipe.once('close', () => resolve(1))
    })
  }

  /** Sends a signal to the process that accepts the clients, if it still runs. */
  signal(signal: NodeJS.Signals): void {
    sendSignal(this.pid, signal)
  }
}

/** The pipe's end in a successor. */
export class KeeperPipe {
  readonly #socket = new Socket({ fd: KEEPER_FD, readable: true, writable: true })

  /** `onKeeperExit`: called when the keeper has ended. This process must then end, too. */
  constructor(onKeeperExit: () => void) {
    this.#socket.on('error', () => {})
    this.#socket.once('close', onKeeperExit)
    this.#socket.resume()
    this.#socket.unref()
  }

  /** Closes the pipe, so that the exit of this process does not end the keeper. */
  leave(): void {
    this.#socket.removeAllListeners('close')
    this.#socket.destroy()
  }

  say(said: TurnOutput): Promise<void> {
    return new Promise((resolve) => {
      if (this.#socket.destroyed) resolve()
      else this.#socket.write(`${JSON.stringify(said)}\n`, () => resolve())
    })
  }
}
