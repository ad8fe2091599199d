/** WebSockets that a worker or task opens to other workers. */
import type { PlainAnswer, SessionPlace } from '../wire/sessions/session-frames.ts'
import type { Workers } from './calls.ts'
import type { ForwardTarget } from './forward-target.ts'

/** A message, or the end of a WebSocket. */
export type MessageOrClose = string | Uint8Array | Closing

export interface Closing {
  readonly code: number
  readonly reason: string
}

/** One end of a WebSocket, which receives the messages of the other end. */
export interface MessageReceiver {
  receive(message: MessageOrClose): void
}

/** The called worker's end, as the code that opened the WebSocket uses it. */
export interface Connection extends MessageReceiver {
  /** Delivers the worker's messages to `end`, including earlier ones. The close comes last. */
  deliverTo(end: MessageReceiver): void
  /** Lets another end attach to the session. Only before `deliverTo`, and while the worker has not closed it. */
  detach?: (() => SessionPlace | undefined) | undefined
}

export interface OpenedConnection {
  readonly connection: Connection
  /** Headers of the 101 response. */
  readonly headers: PlainAnswer['headers']
}

/** Resolves with a response if the worker does not open the WebSocket. Rejects with a `CallError`. */
export type Connect = (to: ForwardTarget) => Promise<OpenedConnection | PlainAnswer>

const outgoing = new WeakMap<Workers, Outgoing>()

/** Functions with which a runtime on top of workers and tasks opens WebSockets for its code. */
export interface Outgoing {
  readonly connect: Connect
  /** Keeps the running code in memory until it calls the returned function, or `end` is called. */
  keep(end: () => void): () => void
}

export function setOutgoing(workers: Workers, functions: Outgoing): Workers {
  outgoing.set(workers, functions)
  return workers
}

export function outgoingOf(workers: Workers): Outgoing {
  return outgoing.get(workers)!
}
