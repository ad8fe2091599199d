/**
 * The position of a request in a trace (W3C Trace Context). The front begins a trace when the client sends none, and
 * passes it on to targets, workers and the access log.
 */

import type { Random } from '../../base/world.ts'
import type { HeaderFields } from '../../route/headers.ts'

/** The parts of a request that identify it. */
export interface IdentifiedRequest {
  readonly fields: HeaderFields
  requestId: string | undefined
  traceId: string | undefined
  /** Span id of the sender, when it sent one. */
  parentId: string | undefined
  /** Flags of the trace (W3C Trace Context §3.2.2.5): 1 when it is sampled. */
  traceFlags: number
}

/** Version, trace id, parent id, flags. Newer versions add fields after another dash (§3.2). */
const TRACEPARENT =
  /^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}(-.*)?$/
/** Flag of a trace that is exported. */
export const SAMPLED = 1
/** The flags that we know: sampled, and random trace id. */
const KNOWN_FLAGS = 3
/** A member of `tracestate` (§3.3.1.3). The list may have empty members. */
const STATE_MEMBER =
  /^([a-z][a-z0-9_*/-]{0,255}|[a-z0-9][a-z0-9_*/-]{0,240}@[a-z][a-z0-9_*/-]{0,13})=[ -+\--<>-~]{0,255}[!-+\--<>-~]$/
const STATE_MEMBERS_MAX = 32

/** Puts requests into traces. */
export class Traces {
  readonly #random: Random
  readonly #sample: number

  /** `sample`: the fraction of new traces that is exported. */
  constructor(random: Random, sample: number) {
    this.#random = random
    this.#sample = sample
  }

  /** Continues the trace of the client, or begins one. */
  mark(head: IdentifiedRequest): void {
    // Several lines are ambiguous. `list` joins them to a value that is not a valid trace.
    const brought = head.fields.list('traceparent')
    if (brought !== undefined && isTraceparent(brought)) {
      head.traceId = brought.slice(3, 35)
      head.parentId = brought.slice(36, 52)
      head.traceFlags = Number.parseInt(brought.charAt(54), 16) & KNOWN_FLAGS
      const state = head.fields.list('tracestate')
      if (state !== undefined && !isTracestate(state)) head.fields.remove('tracestate')
      return
    }
    // Without a parent, `tracestate` means nothing (§3.3.1).
    head.fields.remove('traceparent')
    head.fields.remove('tracestate')
    head.traceId = randomHex(this.#random, 4)
    head.traceFlags = this.#random.next() < this.#sample ? SAMPLED : 0
    head.fields.add('traceparent', traceparent(head, randomHex(this.#random, 2)))
  }
}

/** The header `traceparent` for a target. `parentId`: the span that sends the request. */
export function traceparent(
  { traceId, traceFlags }: Pick<IdentifiedRequest, 'traceId' | 'traceFlags'>,
  parentId: string,
): string {
  return `00-${traceId}-${parentId}-0${traceFlags}`
}

/** Version 00 has exactly four parts. */
function isTraceparent(text: string): boolean {
  return TRACEPARENT.test(text) && (!text.startsWith('00') || text.length === 55)
}

function isTracestate(text: string): boolean {
  const members = text.split(',').map((member) => member.trim())
  const present = members.filter((member) => member !== '')
  return present.length <= STATE_MEMBERS_MAX && present.every((member) => STATE_MEMBER.test(member))
}

/** `words`: number of groups of eight digits. Ids must be unique, not secret. */
export function randomHex(random: Random, words: number): string {
  let hex = ''
  for (let i = 0; i < words; i++) {
    hex += ((random.next() * 0x1_0000_0000) >>> 0).toString(16).padStart(8, '0')
  }
  return hex
}
