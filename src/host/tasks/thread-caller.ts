/** Sends the calls of one task thread. It asks the control loop for owners and keys, through the main thread. */
import type { MessagePort } from 'node:worker_threads'
import { formatWorkerId } from '../../base/identity.ts'
import { type MemberCredentials, Tokens } from '../../base/keys.ts'
import { limitReached } from '../../base/limits.ts'
import type { Port } from '../../base/port.ts'
import { realWorld } from '../../base/world.ts'
import { nodeTransport } from '../../net/node-transport.ts'
import { Links } from '../../wire/links.ts'
import type { PlainAnswer } from '../../wire/sessions/session-frames.ts'
import { CallError } from '../../worker/call-error.ts'
import type { OpenedConnection } from '../../worker/connection.ts'
import type { ForwardTarget } from '../../worker/forward-target.ts'
import type { CallAnswer, KeyPage, OutgoingCall } from '../../worker/workers.ts'
import { Caller, type CallerInit, type ResolveOwner, whenOver } from '../calls/caller.ts'
import type { ChildMethods } from '../control/child-ipc.ts'
import { controlLoopPort } from '../control/control-loop.ts'
import type { ServedToCaller } from './task-thread-ipc.ts'

interface CallerSetup {
  readonly init: CallerInit
  readonly tokens: MemberCredentials
  /** The nodes that gossip found dead. */
  readonly dead: readonly string[]
}

export interface CallerMethods extends Pick<ChildMethods, 'tokens' | 'node'> {
  /** The first message. */
  begin(setup: CallerSetup): void
}

/** The main thread has the log. A task hears how its WebSockets end. */
const LOG = { info: () => undefined, error: () => undefined }

export class ThreadCaller {
  readonly #caller: Caller
  readonly #links: Links
  readonly #mainThread: Port<ServedToCaller>
  readonly #tokens: Tokens
  readonly #callsMax: number
  #running = 0

  static open(channel: MessagePort): Promise<ThreadCaller> {
    const mainThread = controlLoopPort<ServedToCaller>(channel, realWorld.clock)
    channel.on('message', mainThread.receive)
    return new Promise((resolve) => {
      mainThread.serve<Pick<CallerMethods, 'begin'>>({
        begin: (setup) => resolve(new ThreadCaller(mainThread, setup)),
      })
    })
  }

  private constructor(mainThread: Port<ServedToCaller>, { init, tokens, dead }: CallerSetup) {
    const { clock } = realWorld
    this.#tokens = new Tokens(tokens)
    this.#links = new Links(nodeTransport, this.#tokens)
    this.#mainThread = mainThread
    const resolve: ResolveOwner = (id, suspect) => mainThread.call('resolve', { id, suspect })
    this.#caller = new Caller({ log: LOG, clock, links: this.#links, resolve }, init)
    this.#callsMax = init.calls.perWorkerMax
    for (const node of dead) this.#caller.setDead(node, true)
    mainThread.serve<Omit<CallerMethods, 'begin'>>({
      tokens: ({ tokens }) => void this.#tokens.set(tokens),
      node: ({ node, dead }) => this.#caller.setDead(node, dead),
    })
  }

  async call(call: OutgoingCall, signal: AbortSignal | undefined): Promise<CallAnswer> {
    this.#begin(formatWorkerId(call.id))
    let answer: CallAnswer | undefined
    try {
      answer = await this.#caller.call(call, { chain: [], signal, passesOn: true })
      return answer
    } finally {
      whenOver(call, answer, () => this.#running--)
    }
  }

  async list(page: KeyPage): Promise<string[]> {
    this.#begin(page.class)
    try {
      return await this.#mainThread.call('list', { page })
    } finally {
      this.#running--
    }
  }

  connect(to: ForwardTarget): Promise<OpenedConnection | PlainAnswer> {
    return this.#caller.connections.open(to)
  }

  #begin(name: string): void {
    if (this.#running >= this.#callsMax) {
      const message = `${this.#callsMax} calls of the task are already running (calls.perWorkerMax)`
      limitReached('calls.perWorkerMax', message)
      throw new CallError('ARIES_E_OVERLOADED', name, message)
    }
    this.#running++
  }
}
