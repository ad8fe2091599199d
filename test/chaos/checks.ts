/** What an answer promises, and whether the history of a worker keeps these promises. */

import { isAlive } from '../helpers/exit.ts'
import type { Client } from '../helpers/load.ts'
import {
  checkHistory,
  type FinalState,
  type Operation,
  type Outcome,
  type Violation,
} from './history.ts'

/** A relaxed worker acknowledges nothing more when a turn has waited this long for its commit. */
const BACKLOG_MS_MAX = 1_000
/** Answers that promise that nothing was applied. */
const NOT_APPLIED: ReadonlySet<string> = new Set([
  'ARIES_E_NO_TARGET',
  'ARIES_E_OVERLOADED',
  'ARIES_E_FENCED',
  'ARIES_E_STORE',
  'ARIES_E_NODE_UNREACHABLE',
])
/** Answers that a client may get while something is broken. */
export const ALLOWED: ReadonlySet<string> = new Set([
  ...NOT_APPLIED,
  'ARIES_E_OUTCOME_UNKNOWN',
  'ARIES_E_BAD_GATEWAY',
  'ARIES_E_PROCESS_DIED',
  'ARIES_E_TIMEOUT',
])

export interface Sent {
  /** 0: no answer came; `body` is why. */
  readonly status: number
  readonly body: string
  readonly node?: string | undefined
}

export function ask(client: Client, ...request: Parameters<Client['send']>): Promise<Sent> {
  return client
    .send(...request)
    .catch(({ code, message }: NodeJS.ErrnoException) => ({ status: 0, body: code ?? message }))
}

export function codeOf(body: string): string {
  return /"code":"(ARIES_E_\w+)"/.exec(body)?.[1] ?? ''
}

function outcomeOf({ status, body }: Sent): Outcome {
  if (status === 200) return 'ok'
  if (status === 0) return body === 'ECONNREFUSED' ? 'failed' : 'unknown'
  const isRefused = NOT_APPLIED.has(codeOf(body)) || /nothing was applied(?!, unless)/i.test(body)
  return isRefused ? 'failed' : 'unknown'
}

/** What an operation on the worker at `path` has of its answer, which has just come. */
export function answered(path: string, sent: Sent) {
  const { status, body, node = '-' } = sent
  const { value = 0, pid } = status === 200 ? (JSON.parse(body) as Partial<Operation>) : {}
  return {
    endMs: performance.now(),
    outcome: outcomeOf(sent),
    value,
    answer: `${status} ${node} ${body.slice(0, 500)}`,
    pid: path.includes('relaxed') ? pid : undefined,
  }
}

/** Whether a relaxed worker may have lost what the operation wrote or saw. */
export function mayBeLost({ pid }: Operation): boolean {
  return pid !== undefined && !isAlive(pid)
}

export function isMissing(op: Operation, list: readonly number[] | undefined): boolean {
  return op.kind === 'write' && op.outcome === 'ok' && list?.[op.value - 1] !== op.n
}

/** Everything that is wrong with the history of one worker. */
export function violationsOf(history: readonly Operation[], final: FinalState): Violation[] {
  const isVoid = (op: Operation): boolean =>
    (op.kind === 'read' || isMissing(op, final.list)) && mayBeLost(op)
  const voids = new Set(history.filter(isVoid))
  const kept = history.map((op): Operation => (voids.has(op) ? { ...op, outcome: 'unknown' } : op))
  const violations = checkHistory(kept, final)
  const lost = [...voids].filter(({ kind }) => kind === 'write')
  for (const op of lost) {
    const late = lost.find(
      ({ pid, startMs }) => pid === op.pid && startMs > op.endMs + BACKLOG_MS_MAX,
    )
    if (late) violations.push({ what: 'lost more than the last second', operations: [op, late] })
  }
  return violations
}
