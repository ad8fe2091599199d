/** The rate limits of a route: counts requests, and refuses those above a limit. */

import { limitError } from '../../base/limits.ts'
import type { HeaderPairs } from '../headers.ts'
import { routeOption, type Settings, type Values } from '../option.ts'
import type { LimitState, Rate, RateTable } from '../rate-table.ts'
import { replyError } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import { compileRequestKey, REQUEST_KEY, type RequestKey } from '../request-key.ts'
import type { Step, Verdict } from '../step.ts'
import { type AccessConfig, userHeaders } from './access.ts'

/** A `REQUEST_KEY`, or `route` for all requests of the route. */
const RATE_KEY = new RegExp(`^route$|${REQUEST_KEY.source}`)

const schema = ({ z, integer, ms }: Values) => ({
  rateLimits: z
    .array(
      z.strictObject({
        by: z
          .string()
          .regex(
            RATE_KEY,
            'must be `address`, `route`, `path`, `host`, `header:<name>`, `cookie:<name>` or `query:<name>`',
          )
          .default('address')
          .describe(
            'Requests share a limit if they have the same client `address` (for IPv6, /64), `route`, `path`, `host`, `header:<name>`, `cookie:<name>` or `query:<name>`. Requests without the value share one limit. Limits apply before authentication, except those by a header that `auth` sets.',
          ),
        requests: integer(1, 1_000_000).describe('Requests allowed per window.'),
        windowMs: ms.default(1_000).describe('Length of the window in milliseconds.'),
        burst: integer(1, 1_000_000)
          .optional()
          .describe('Maximum burst of requests after a pause. Default: `requests`.'),
      }),
    )
    .min(1)
    .max(8)
    .optional()
    .describe(
      'Rate limits, across all shards of a front. Requests above a limit get 429 with `Retry-After`.',
    ),
})

type RateLimitConfig = NonNullable<Settings<typeof schema>['rateLimits']>[number]

export const rateLimits = routeOption({
  on: 'all',
  schema,
  /** Limits by a header that the login sets apply after it, all others before. */
  step(
    { rateLimits, auth }: Settings<typeof schema> & AccessConfig,
    { rates, routeName },
  ): Step | undefined {
    if (rateLimits === undefined) return undefined
    const byLogin = userHeaders([auth]).map((name) => `header:${name}`)
    const limitsOf = (isAfterLogin: boolean): RateLimits | undefined => {
      const some = rateLimits.filter(
        ({ by }) => byLogin.includes(by.toLowerCase()) === isAfterLogin,
      )
      return some.length === 0 ? undefined : new RateLimits(rates, routeName, some)
    }
    const [early, late] = [limitsOf(false), limitsOf(true)]
    return {
      ...(early && { admit: (request) => early.check(request) }),
      ...(late && {
        authorize: (request, headers) => request.login && late.check(request, headers),
      }),
    }
  },
  inherit(own, _, limiter) {
    if (limiter?.admit === undefined) return own
    const admit = (request: RequestHead): Verdict => {
      const first = limiter.admit!(request)!
      const then = first.refusal === undefined ? own?.admit?.(request) : undefined
      if (then === undefined || then.refusal !== undefined) return then ?? first
      return { answerHeaders: [...first.answerHeaders!, ...then.answerHeaders!] }
    }
    return { ...own, admit }
  },
})

interface Limit {
  readonly rate: Rate
  readonly by: string
  readonly keyOf: RequestKey
  /** `name` and `policy` are serialized structured fields. */
  readonly name: string
  readonly policy: string
  /** Prepended to each key, so that limits do not share buckets. */
  readonly prefix: string
}

class RateLimits {
  readonly #table: RateTable
  readonly #limits: readonly Limit[]
  readonly #policies: readonly [string, string]

  /** `route`: separates its buckets from those of other routes. It stays the same after a reload. */
  constructor(table: RateTable, route: string, limits: readonly RateLimitConfig[]) {
    this.#table = table
    const names = limits.map(({ by }, i) => nameOf(by, limits.slice(0, i)))
    this.#limits = limits.map((limit, i) => ({
      name: names[i]!,
      policy: `${names[i]};q=${limit.requests};w=${secondsOf(limit.windowMs)}`,
      rate: { ...limit, burst: limit.burst ?? limit.requests },
      by: limit.by,
      keyOf: limit.by === 'route' ? () => '' : compileRequestKey(limit.by),
      prefix: `${route}\n${JSON.stringify(limit)}\n`,
    }))
    const policies = this.#limits.map(({ policy }) => policy)
    this.#policies = ['ratelimit-policy', policies.join(', ')]
  }

  /** The headers are those of draft-ietf-httpapi-ratelimit-headers-10. `earlier`: a refusal has them, too. */
  check(head: RequestHead, earlier?: HeaderPairs): Verdict {
    let left = ''
    for (const limit of this.#limits) {
      const taken = this.#table.take(limit.prefix + (limit.keyOf(head) ?? ''), limit.rate)
      if (taken.waitMs > 0) return refusal(limit, taken, earlier)
      left += `${left === '' ? '' : ', '}${leftText(limit, taken)}`
    }
    return { answerHeaders: [this.#policies, ['ratelimit', left]] }
  }
}

/** Policy names must be unique: a second limit with the same `by` gets the suffix 2. */
function nameOf(by: string, before: readonly RateLimitConfig[]): string {
  const same = before.filter((other) => other.by === by).length
  return `"${by.replace(/["\\]/g, '')}${same === 0 ? '' : ` ${same + 1}`}"`
}

function refusal(limit: Limit, taken: LimitState, earlier: HeaderPairs = []): Verdict {
  const { requests, windowMs } = limit.rate
  const why = `more than ${requests} requests in ${windowMs} ms by ${limit.by}`
  return {
    refusal: replyError(limitError('routes[].rateLimits', 'ARIES_E_RATE_LIMITED', why), [
      ...earlier,
      ['retry-after', String(secondsOf(taken.waitMs))],
      ['ratelimit-policy', limit.policy],
      ['ratelimit', leftText(limit, taken)],
    ]),
  }
}

function leftText({ name }: Limit, { left, moreMs }: LimitState): string {
  return `${name};r=${left};t=${secondsOf(moreMs)}`
}

function secondsOf(ms: number): number {
  return Math.max(1, Math.ceil(ms / 1_000))
}
