/**
 * The workers that wait for a call, outermost first, as `formatWorkerId` writes them, without commas. A call back to
 * one would deadlock, unless it interleaves. Its entry then starts with this mark, which no name has.
 */

import { limitReached } from '../base/limits.ts'
import { CallError } from './call-error.ts'

const INTERLEAVING_MARK = '~'

export function interleavingCaller(worker: string): string {
  return INTERLEAVING_MARK + worker
}

export function callerIn(chain: readonly string[]): string | undefined {
  return withoutMark(chain.at(-1))
}

function withoutMark<T extends string | undefined>(entry: T): T {
  return (entry?.startsWith(INTERLEAVING_MARK) ? entry.slice(INTERLEAVING_MARK.length) : entry) as T
}

/** A longer chain is a recursion, or would soon exceed the size limit of request headers. */
const CHAIN_MAX = 16

export function formatChain(chain: readonly string[]): string {
  return chain.join(',')
}

export function parseChain(text: string | undefined): readonly string[] {
  return text === undefined || text === '' ? [] : text.split(',')
}

/** Throws `ARIES_E_CALL_CYCLE` when the last worker of `chain` may not call `worker`. */
export function checkChain(chain: readonly string[], worker: string): void {
  const isCycle = chain.includes(worker)
  if (!isCycle && chain.length < CHAIN_MAX) return
  const why = isCycle
    ? `${worker} is itself waiting for this call`
    : `${CHAIN_MAX} workers are already waiting in this chain of calls`
  const path = [...chain.map(withoutMark), worker].join(' → ')
  if (!isCycle) limitReached('fixed.callDepth', why)
  throw new CallError('ARIES_E_CALL_CYCLE', worker, `${why}: ${path}`)
}
