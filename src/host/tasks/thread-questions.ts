/** Passes the questions of task threads on to the control loop, and tells the threads what calls depend on. */

import type { MessagePort } from 'node:worker_threads'
import type { MemberCredentials } from '../../base/keys.ts'
import { Port } from '../../base/port.ts'
import type { CallerInit } from '../calls/caller.ts'
import type { ServedToPool } from '../control/control-loop.ts'
import type { ServedToCaller } from './task-thread-ipc.ts'
import type { CallerMethods } from './thread-caller.ts'

export class ThreadQuestions {
  readonly #controlLoop: Port<ServedToPool>
  readonly #init: CallerInit
  readonly #threads = new Set<Port<CallerMethods>>()
  readonly #dead = new Set<string>()
  #tokens: MemberCredentials

  constructor(controlLoop: Port<ServedToPool>, init: CallerInit, tokens: MemberCredentials) {
    this.#controlLoop = controlLoop
    this.#init = init
    this.#tokens = tokens
  }

  /** A thread makes its first call. */
  connect(channel: MessagePort): void {
    const thread = new Port<CallerMethods>(channel)
    this.#threads.add(thread)
    thread.serve<ServedToCaller>({
      resolve: (question) => this.#controlLoop.call('resolve', question),
      list: (question) => this.#controlLoop.call('list', question),
    })
    channel.on('message', thread.receive).on('close', () => this.#threads.delete(thread))
    thread.tell('begin', { init: this.#init, tokens: this.#tokens, dead: [...this.#dead] })
  }

  setTokens(tokens: MemberCredentials): void {
    this.#tokens = tokens
    for (const thread of this.#threads) thread.tell('tokens', { tokens })
  }

  /** Gossip reports the node as dead or alive again. */
  setDead(node: string, dead: boolean): void {
    if (dead) this.#dead.add(node)
    else this.#dead.delete(node)
    for (const thread of this.#threads) thread.tell('node', { node, dead })
  }
}
