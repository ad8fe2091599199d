import type { ConfigFile } from '../../config/schema.ts'
import type { Reply } from '../../route/reply.ts'
import type { RequestHead } from '../../route/request.ts'
import type { Priority, Step, Terms } from '../../route/step.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import { chainFilters } from './filter-chain.ts'
import type { BodyLimit } from './target.ts'
import { type ForwardTimes, timesOf } from './time-limits.ts'

/** Applies the route's edits to a response that the front creates itself, including errors. */
export type ReplyEdit = (reply: Reply, head: RequestHead) => Reply

/**
 * The steps of a route as an exchange runs them: one function for each phase of `Step` after the checks. It is
 * undefined if no step has that phase, so that a route without options pays nothing for them.
 */
export class RouteSteps {
  /** Undefined: no route matches. */
  readonly meter: RouteMeter | undefined
  readonly terms: Terms
  /** Undefined: those of the front. */
  readonly times: ForwardTimes | undefined
  readonly bodyLimit: BodyLimit | undefined
  readonly priority: Priority
  readonly attemptsMax: number
  readonly bufferBytes: number | undefined
  readonly request: Step['request']
  readonly forward: Step['forward']
  readonly response: Step['response']
  readonly review: Step['review']
  readonly body: Step['body']
  /** The phases `page` and `reply`. */
  readonly editReply: ReplyEdit | undefined

  /** `front`: has the default limits. `ofTargets`: the largest body that they accept. */
  constructor(
    steps: readonly Step[],
    meter?: RouteMeter,
    front?: ConfigFile['front'],
    ofTargets?: BodyLimit,
  ) {
    const terms: Terms = Object.assign({}, ...steps.map((step) => step.terms))
    this.meter = meter
    this.terms = terms
    this.times = front && terms.limits && timesOf(front, terms.limits)
    this.bodyLimit = front && bodyLimitOf(front, terms, ofTargets)
    this.priority = terms.priority ?? 'normal'
    this.attemptsMax = terms.attemptsMax ?? Number.POSITIVE_INFINITY
    this.bufferBytes = terms.bufferBytes
    this.request = inTurn(phaseOf(steps, 'request'))
    this.forward = inTurn(phaseOf(steps, 'forward'))
    this.response = inTurn(phaseOf(steps, 'response'))
    this.review = untilResult(phaseOf(steps, 'review'))
    this.body = chainFilters(phaseOf(steps, 'body'))
    this.editReply = chained([...phaseOf(steps, 'page'), ...phaseOf(steps, 'reply')])
  }
}

export const NO_ROUTE = new RouteSteps([])

type Phase = Exclude<keyof Step, 'terms' | 'guardedHeaders'>

/** The functions that `steps` have for a phase. */
export function phaseOf<P extends Phase>(steps: readonly Step[], phase: P): NonNullable<Step[P]>[] {
  return steps.flatMap((step) => step[phase]?.bind(step) ?? []) as NonNullable<Step[P]>[]
}

function inTurn<A extends unknown[]>(
  all: readonly ((...parts: A) => void)[],
): ((...parts: A) => void) | undefined {
  if (all.length < 2) return all[0]
  return (...parts) => {
    for (const one of all) one(...parts)
  }
}

function untilResult<A extends unknown[], R>(
  all: readonly ((...parts: A) => R | undefined)[],
): ((...parts: A) => R | undefined) | undefined {
  if (all.length < 2) return all[0]
  return (...parts) => {
    for (const one of all) {
      const result = one(...parts)
      if (result !== undefined) return result
    }
    return undefined
  }
}

/** Gives each edit the result of the one before. */
export function chained(edits: readonly ReplyEdit[]): ReplyEdit | undefined {
  if (edits.length < 2) return edits[0]
  return (reply, head) => edits.reduce((edited, edit) => edit(edited, head), reply)
}

function bodyLimitOf(
  front: ConfigFile['front'],
  { limits }: Terms,
  ofTarget: BodyLimit | undefined,
): BodyLimit {
  const own: BodyLimit =
    limits?.bodyBytesMax === undefined
      ? { bytesMax: front.bodyBytesMax, setting: 'front.bodyBytesMax' }
      : {
          bytesMax: limits.bodyBytesMax,
          setting: 'routes[].limits.bodyBytesMax',
          name: 'limits.bodyBytesMax of the route',
        }
  return ofTarget !== undefined && ofTarget.bytesMax < own.bytesMax ? ofTarget : own
}
