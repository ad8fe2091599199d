/** Sends copies of a route's requests to other servers and ignores the responses. */

import { limitReached } from '../../base/limits.ts'
import { routeOption, type Settings, type StepContext, type Values } from '../option.ts'
import type { RequestHead } from '../request.ts'
import type { CopyRule, Server, Step, StepExchange } from '../step.ts'

const schema = ({ z, fraction, integer }: Values) => ({
  mirror: z
    .strictObject({
      upstreams: z
        .array(z.string().describe('`http://host:port`.'))
        .min(1)
        .max(64)
        .describe(
          'The servers that receive the mirrored requests, in turn. They are not health-checked.',
        ),
      part: fraction.default(1).describe('Fraction of requests that are mirrored.'),
      inFlightMax: integer(1, 10_000)
        .default(100)
        .describe('Maximum mirrored requests in flight per shard. Further ones are dropped.'),
    })
    .describe(
      'Also sends each request to other servers, and ignores their responses. Upgrades, and bodies above `front.replayBytesMax`, are not mirrored.',
    )
    .optional(),
})

type MirrorConfig = NonNullable<Settings<typeof schema>['mirror']>
type Context = StepContext<'copiesAnswered' | 'copiesFailed' | 'copiesDropped'>

export const mirror = routeOption({
  on: 'upstreams',
  schema,
  counters: [
    [
      'aries_front_mirrored_total',
      'Requests sent to a `mirror`: `answered`, `failed`, or `dropped` (body too large, or too many in flight).',
      { outcome: { answered: 'copiesAnswered', failed: 'copiesFailed', dropped: 'copiesDropped' } },
    ],
  ],
  check({ mirror }, problems) {
    problems.checkServers(['mirror', 'upstreams'], mirror?.upstreams ?? [])
  },
  mapServers: ({ mirror }, change) =>
    mirror && { mirror: { ...mirror, upstreams: mirror.upstreams.map(change) } },
  step: ({ mirror }, context): Step | undefined => mirror && new Mirror(context, mirror),
})

/** Chooses the servers for the copies of one route and limits how many are in flight. */
class Mirror implements Step, CopyRule {
  readonly #context: Context
  readonly #config: MirrorConfig
  readonly #servers: () => readonly Server[]
  #inFlight = 0
  #next = 0

  constructor(context: Context, config: MirrorConfig) {
    this.#context = context
    this.#config = config
    this.#servers = context.servers(config.upstreams)
  }

  forward(exchange: StepExchange, { upgrade }: RequestHead): void {
    if (upgrade !== undefined) return
    const { part } = this.#config
    if (part === 1 || this.#context.random.next() < part) exchange.copy(this)
  }

  begin(): Server | undefined {
    const servers = this.#servers()
    if (this.#inFlight >= this.#config.inFlightMax || servers.length === 0) {
      if (servers.length > 0)
        limitReached(
          'routes[].mirror.inFlightMax',
          'a request was not copied to the `mirror`, because its body was too large or too many copies were in flight',
        )
      this.dropped()
      return undefined
    }
    this.#inFlight += 1
    this.#next = (this.#next + 1) % servers.length
    return servers[this.#next]
  }

  dropped(): void {
    this.#context.count('copiesDropped')
  }

  ended(answered: boolean): void {
    this.#inFlight -= 1
    this.#context.count(answered ? 'copiesAnswered' : 'copiesFailed')
  }
}
