/** Sends the calls of one task thread. It asks the control loop for owners and keys, through the main thread. */
import { formatWorkerId } from '../../base/identity.ts'
import { Tokens } from '../../base/keys.ts'
import { realWorld } from '../../base/world.ts'
import { nodeTransport } from '../../net/node-transport.ts'
import { Links } from '../../wire/links.ts'
import type { PlainAnswer } from '../../wire/sessions/session-frames.ts'
import { CallError } from '../../worker/call-error.ts'
import type { OpenedConnection } from '../../worker/connection.ts'
import type { ForwardTarget } from '../../worker/forward-target.ts'
import type { CallAnswer, KeyPage, OutgoingCall } from '../../worker/workers.ts'
import { Caller, whenOver } from '../calls/caller.ts'
import { IpcRequests } from '../calls/ipc-requests.ts'
import type { FromThread, ToThread } from './messages.ts'

type Begin = Extract<ToThread, { type: 'begin' }>

/** The main thread has the log. A task hears how its WebSockets end. */
const LOG = { info: () => undefined, error: () => undefined }

export class ThreadCaller {
  readonly #caller: Caller
  readonly #links: Links
  readonly #lists = new IpcRequests<{ readonly keys: readonly string[] }>(realWorld.clock)
  readonly #send: (message: FromThread) => void
  readonly #tokens: Tokens
  readonly #callsMax: number
  #running = 0

  constructor(send: (message: FromThread) => void, { init, tokens, dead }: Begin) {
    const { clock } = realWorld
    this.#tokens = new Tokens(tokens)
    this.#links = new Links(nodeTransport, this.#tokens)
    this.#send = send
    this.#caller = new Caller({ log: LOG, clock, links: this.#links, send }, init)
    this.#callsMax = init.calls.perWorkerMax
    for (const node of dead) this.#caller.setDead(node, true)
  }

  onMessage(message: Exclude<ToThread, Begin>): void {
    if (message.type === 'resolved') this.#caller.resolved(message)
    else if (message.type === 'listed') this.#lists.settle(message.call, message.result)
    else if (message.type === 'tokens') {
      this.#tokens.set(message.tokens)
      this.#links.renew()
    } else this.#caller.setDead(message.node, message.dead)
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
      const listed = this.#lists.request((call) => this.#send({ type: 'list', call, page }))
      return [...(await listed).keys]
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
      throw new CallError('ARIES_E_OVERLOADED', name, message)
    }
    this.#running++
  }
}
