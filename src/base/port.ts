/**
 * Calls between two threads or processes. Each side serves a table of methods, and the type of that table is all that
 * the other side needs. Messages arrive in the order in which they were sent, whether they are called or told.
 */
import { AriesError, type ErrorBody, fromBody, toAriesError } from './errors.ts'
import type { Clock, TimerHandle } from './world.ts'

/** A thread, a `MessagePort`, or the IPC channel of a process. */
export interface Channel {
  postMessage(message: object, transfer?: never): void
}

/** The parameters of a method stand beside these fields, and so cannot have their names. */
export interface Message {
  readonly type: string
  /** Set if the sender waits for an answer, and in that answer. */
  readonly call?: number
}

type Answer =
  | { readonly type: 'done'; readonly call: number; readonly result: unknown }
  | { readonly type: 'failed'; readonly call: number; readonly error: ErrorBody }

/** It takes one object or nothing. `handle`: that of a socket which another process has transferred. */
type Method = (params: never, handle: never) => unknown

export type MethodName<Methods> = keyof Methods & string

export type Arguments<M> = M extends () => unknown
  ? []
  : M extends (params: infer Params, handle: never) => unknown
    ? [params: Params, transfer?: readonly object[]]
    : never

export type Result<M> = M extends (...args: never[]) => infer R ? Awaited<R> : never

interface CallTimeout {
  readonly clock: Clock
  readonly ms: number
  readonly error: () => Error
}

interface PendingCall {
  readonly method: string
  readonly resolve: (result: never) => void
  readonly reject: (error: Error) => void
  readonly timer: TimerHandle | undefined
}

/** One end of a channel. `Methods`: what the other end serves. Its owner passes the channel's messages to `receive`. */
export class Port<Methods> {
  readonly #channel: Channel
  readonly #timeout: CallTimeout | undefined
  readonly #served = new Map<string, Method>()
  readonly #pending = new Map<number, PendingCall>()
  #lastCall = 0
  #closedBy: Error | undefined
  /** Sees the errors that are sent to callers, with their causes and stacks. */
  onCallFailed: ((error: unknown) => void) | undefined

  constructor(channel: Channel, timeout?: CallTimeout) {
    this.#channel = channel
    this.#timeout = timeout
  }

  /** Resolves with the result of the method. Rejects with an `AriesError` that has the code and message of its error. */
  call<Name extends MethodName<Methods>>(
    name: Name,
    ...args: Arguments<Methods[Name]>
  ): Promise<Result<Methods[Name]>>
  call(method: string, params?: unknown, transfer?: unknown): Promise<unknown> {
    if (this.#closedBy) return Promise.reject(this.#closedBy)
    const call = ++this.#lastCall
    return new Promise((resolve, reject) => {
      const timeout = this.#timeout
      const timer = timeout?.clock.after(timeout.ms, () =>
        this.#take(call)?.reject(timeout.error()),
      )
      this.#pending.set(call, { method, resolve, reject, timer })
      try {
        this.#channel.postMessage({ ...(params as object), type: method, call }, transfer as never)
      } catch (error) {
        this.#take(call)?.reject(error as Error)
      }
    })
  }

  /** Runs the method without an answer. What it throws is an uncaught exception at the other end. */
  tell<Name extends MethodName<Methods>>(name: Name, ...args: Arguments<Methods[Name]>): void
  tell(method: string, params?: unknown, transfer?: unknown): void {
    this.#channel.postMessage({ ...(params as object), type: method }, transfer as never)
  }

  /** Adds methods that the other end may call or tell. */
  serve<Own extends { [Name in keyof Own]: Method }>(methods: Own): void {
    for (const [name, method] of Object.entries<Method>(methods)) this.#served.set(name, method)
  }

  /** Rejects the pending calls and all later ones. Messages that are still on their way here are served. */
  close(error: Error): void {
    this.#closedBy ??= error
    for (const call of this.#pending.keys()) this.#take(call)?.reject(error)
  }

  /** Rejects the pending calls of these methods. The other end may still run them. */
  abandon(methods: readonly MethodName<Methods>[], error: Error): void {
    for (const [call, { method }] of this.#pending) {
      if ((methods as readonly string[]).includes(method)) this.#take(call)?.reject(error)
    }
  }

  /** Ignores what is meant for no method: the code of authors can send over the same channel. */
  readonly receive = (received: unknown, handle?: unknown): void => {
    const message = (received ?? {}) as Message
    const { type, call } = message
    const method = this.#served.get(type)
    if (call === undefined) method?.(message as never, handle as never)
    else if (type === 'done' || type === 'failed') this.#settle(message as Answer)
    else if (method) this.#answer(call, () => method(message as never, handle as never))
  }

  #answer(call: number, run: () => unknown): void {
    const sendResult = (result: unknown): void => {
      this.#channel.postMessage({ type: 'done', call, result } satisfies Answer)
    }
    const sendError = (thrown: unknown): void => {
      this.onCallFailed?.(thrown)
      const error = toAriesError(thrown).toBody()
      this.#channel.postMessage({ type: 'failed', call, error } satisfies Answer)
    }
    try {
      const result = run()
      if (result instanceof Promise) result.then(sendResult, sendError)
      else sendResult(result)
    } catch (thrown) {
      sendError(thrown)
    }
  }

  #settle(answer: Answer): void {
    const pending = this.#take(answer.call)
    if (answer.type === 'done') pending?.resolve(answer.result as never)
    else pending?.reject(errorOf(answer.error))
  }

  #take(call: number): PendingCall | undefined {
    const pending = this.#pending.get(call)
    this.#pending.delete(call)
    pending?.timer?.cancel()
    return pending
  }
}

/** The error that another thread or process has sent. */
export function errorOf(body: ErrorBody): AriesError {
  return fromBody(body) ?? new AriesError('ARIES_E_INTERNAL', body.error.message)
}
