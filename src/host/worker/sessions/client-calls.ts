/**
 * Calls of clients (`aries/client`) to the methods that a class opens to them in `static clientMethods`. Call and
 * answer are text messages of the session: U+0001, then `[id, '', args, method]` or `[id, result, code, 1]`, written
 * by `pack`. Running clients and hosts of 0.9.0 expect the second place of a call and the last place of a failure.
 */
import type { AriesError } from '../../../base/errors.ts'
import { pack, unpack } from '../../../worker/client-values.ts'
import { isStream } from '../../../worker/result-stream.ts'
import type { WorkerSocket } from '../../../worker/web-socket.ts'
import type { Worker } from '../../../worker/worker.ts'
import { isPromise } from '../turns/turn.ts'

const CALL = '\u0001'

type Method = (socket: WorkerSocket, ...args: unknown[]) => unknown

export interface ClientCall {
  readonly id: number
  readonly method: string
  readonly args: readonly unknown[]
}

/** The methods that a class opens to clients. Undefined: none. */
export function clientMethodsOf(worker: Worker): readonly unknown[] | undefined {
  const { clientMethods } = worker.constructor as { clientMethods?: unknown }
  return Array.isArray(clientMethods) ? clientMethods : undefined
}

/** Undefined: the message is for `webSocketMessage`. */
export function clientCallIn(worker: Worker, message: string | Uint8Array): ClientCall | undefined {
  if (typeof message !== 'string' || !message.startsWith(CALL)) return undefined
  if (!clientMethodsOf(worker)) return undefined
  try {
    const [id, , args, method] = unpack(message.slice(CALL.length)) as [number, '', unknown, string]
    return Number.isSafeInteger(id) && Array.isArray(args) ? { id, method, args } : undefined
  } catch {
    return undefined
  }
}

export function answer(worker: Worker, socket: WorkerSocket, call: ClientCall): unknown {
  const { id, method, args } = call
  const target = (worker as unknown as Record<string, Method | undefined>)[method]
  if (!clientMethodsOf(worker)?.includes(method) || typeof target !== 'function') {
    socket.send(failure(call, 'ARIES_E_BAD_REQUEST'))
    return undefined
  }
  const reply = (result: unknown): void => {
    if (isStream(result)) {
      throw new TypeError(
        `${method} returns a stream, which clients cannot get: send messages instead`,
      )
    }
    socket.send(CALL + pack([id, result]))
  }
  const result = target.call(worker, socket, ...args)
  return isPromise(result) ? result.then(reply) : reply(result)
}

/** The answer when the turn of a call was undone. Clients get the code of an error, never its text. */
export function failedCall(call: ClientCall, { code, cause }: AriesError): string {
  const ownCode = (cause as { readonly code?: unknown } | undefined)?.code
  const isFromWorker =
    code === 'ARIES_E_WORKER_FAILED' && typeof ownCode === 'string' && /^\w{1,80}$/.test(ownCode)
  return failure(call, isFromWorker ? ownCode : code)
}

function failure({ id }: ClientCall, code: string): string {
  return CALL + JSON.stringify([id, null, code, 1])
}
