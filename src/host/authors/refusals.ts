/** A *refusal* is an error that a method seems to throw by design, as for an unknown coupon. A trial excuses it if its caller handles it. */
import { AriesError } from '../../base/errors.ts'
import type { OutgoingCall } from '../../worker/workers.ts'

/** The first place of a stack is in JavaScript itself, as in `Date.toISOString (<anonymous>)`, or in Node. */
const BUILT_IN_PLACE = /\(<anonymous>\)|[ (](?:node|wasm):/
/** JavaScript throws these for faults of the code. */
const FAULT_NAMES: ReadonlySet<string> = new Set(['TypeError', 'ReferenceError', 'SyntaxError'])
const PLAIN_NAMES: ReadonlySet<string> = new Set(['Error', 'RangeError'])
/** The codes of Node and of Aries. */
const FAULT_CODE = /^(ERR|ARIES)_/

/**
 * `marked`: a code, other data or a class of its own tells callers what has happened. `plain`: the error has only a message.
 * Undefined: it is a fault of the code or the system.
 */
export function refusalIn({ code, cause }: AriesError): 'marked' | 'plain' | undefined {
  if (code !== 'ARIES_E_WORKER_FAILED') return undefined
  // The method has passed on the error of its own call.
  if (cause instanceof AriesError) return refusalIn(cause)
  try {
    return cause instanceof Error ? kindOfRefusal(cause) : undefined
  } catch {
    // The properties of an error may run the code of authors.
    return undefined
  }
}

function kindOfRefusal(error: Error & { code?: unknown }): 'marked' | 'plain' | undefined {
  if ('syscall' in error || FAULT_CODE.test(String(error.code))) return undefined
  if (BUILT_IN_PLACE.test(/^ +at .*/m.exec(String(error.stack))?.[0] ?? '')) return undefined
  if (error.code !== undefined || Object.keys(error).length > 0) return 'marked'
  const name = error.name === 'Error' ? error.constructor.name : error.name
  if (FAULT_NAMES.has(name)) return undefined
  return PLAIN_NAMES.has(name) ? 'plain' : 'marked'
}

/** For each running turn or task: how many of its calls have thrown, by the called class. */
const received = new WeakMap<object, Map<string, number>>()

/** `work`: see `CountedTurn`. */
export function noteFailedCall(work: object, { id, calls }: OutgoingCall, thrown: unknown): void {
  const hasThrown = thrown instanceof AriesError && thrown.code === 'ARIES_E_WORKER_FAILED'
  if (calls === undefined || !hasThrown) return
  const counts = received.get(work) ?? new Map<string, number>()
  received.set(work, counts.set(id.class, (counts.get(id.class) ?? 0) + 1))
}

export function takeFailedCalls(work: object): ReadonlyMap<string, number> | undefined {
  const counts = received.get(work)
  received.delete(work)
  return counts
}
