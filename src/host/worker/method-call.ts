/** Calls of a worker's methods from outside. */
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { limitError } from '../../base/limits.ts'
import { encodeStream, isStream, RESULT_STREAM } from '../../worker/result-stream.ts'
import { decodeValue, encodeValue } from '../../worker/section.ts'
import { Worker } from '../../worker/worker.ts'
import { METHOD_NAME } from '../../worker/workers.ts'
import { messageOf } from '../authors/author-errors.ts'
import { isPromise } from './turns/turn.ts'

/** Methods of `Worker` that a class can replace by methods for callers. */
const REPLACEABLE: ReadonlySet<string> = new Set(['delete', 'waitUntil'])
/** Methods that callers may not call, even if a class overrides them. */
const NOT_FOR_CALLERS: ReadonlySet<string> = new Set([
  ...Object.getOwnPropertyNames(Object.prototype),
  ...Object.getOwnPropertyNames(Worker.prototype).filter((name) => !REPLACEABLE.has(name)),
  'fetch',
  'start',
  'stop',
  'alarm',
  'migrate',
  'then',
  'toJSON',
])
/** Session handlers, including future ones. */
const HANDLER = /^(webSocket|tcp)[A-Z]/

interface MethodCall {
  /** The encoded arguments. */
  readonly body: Uint8Array | undefined
  readonly answerBytesMax: number
  /** Gets the error of a result that is a stream, after its turn. Undefined: the caller cannot read streams. */
  readonly onStreamFailed: ((thrown: unknown) => void) | undefined
}

type Method = (this: Worker, ...args: unknown[]) => unknown

/** Throws `ARIES_E_CALL_UNKNOWN`, and `ARIES_E_ANSWER_TOO_LARGE` while the turn can still be undone. */
export function callMethod(
  instance: Worker,
  name: string,
  { body, answerBytesMax, onStreamFailed }: MethodCall,
): Response | Promise<Response> {
  const method = methodOf(instance, name)
  const answer = (value: unknown): Response =>
    onStreamFailed && isStream(value)
      ? streamed(instance, value, answerBytesMax, onStreamFailed)
      : answerOf(name, value, answerBytesMax)
  const result = method.apply(instance, argumentsOf(body))
  return isPromise(result) ? result.then(answer) : answer(result)
}

function streamed(
  { className, key }: Worker,
  values: AsyncIterable<unknown>,
  valueBytesMax: number,
  onFailed: (thrown: unknown) => void,
): Response {
  const failed = (thrown: unknown): AriesError => {
    onFailed(thrown)
    if (thrown instanceof AriesError && thrown.code === 'ARIES_E_ANSWER_TOO_LARGE') return thrown
    const message = `${formatWorkerId({ class: className, key })}: ${messageOf(thrown)}`
    return new AriesError('ARIES_E_WORKER_FAILED', message, { cause: thrown })
  }
  const body = encodeStream(values, { valueBytesMax, failed })
  return new Response(body, { headers: { 'content-type': RESULT_STREAM } })
}

/** Finds methods of the classes between the instance and `Worker`, without running a getter. */
function methodOf(instance: Worker, name: string): Method {
  if (METHOD_NAME.test(name) && !NOT_FOR_CALLERS.has(name) && !HANDLER.test(name)) {
    let prototype: object | null = Object.getPrototypeOf(instance) as object | null
    while (prototype && prototype !== Worker.prototype && prototype !== Object.prototype) {
      const property = Object.getOwnPropertyDescriptor(prototype, name)
      if (property) {
        if (typeof property.value === 'function') return property.value as Method
        break
      }
      prototype = Object.getPrototypeOf(prototype) as object | null
    }
  }
  const message = `the class ${instance.className} has no public method "${name}"`
  throw new AriesError('ARIES_E_CALL_UNKNOWN', message)
}

function argumentsOf(body: Uint8Array | undefined): unknown[] {
  try {
    const args: unknown = decodeValue(body ?? new Uint8Array())
    if (Array.isArray(args)) return args
  } catch {
    // Falls through: `workersBy` did not encode this.
  }
  throw new AriesError(
    'ARIES_E_BAD_REQUEST',
    'the body of a call must be an encoded array of arguments',
  )
}

function answerOf(name: string, value: unknown, bytesMax: number): Response {
  let body: Uint8Array
  try {
    body = encodeValue(value)
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new Error(`the result of ${name} cannot be copied to its caller: ${why}`, {
      cause: error,
    })
  }
  if (body.length > bytesMax) {
    throw limitError(
      'host.bodyBytesMax',
      'ARIES_E_ANSWER_TOO_LARGE',
      `the result of ${name} has ${body.length} bytes; the limit is ${bytesMax} (host.bodyBytesMax)`,
    )
  }
  return new Response(body as Uint8Array<ArrayBuffer>)
}
