/** Decides when a request gets a second attempt: after a fixed delay, or after a latency quantile. */
import { routeOption, type Settings, type StepContext, type Values } from '../option.ts'
import type { RequestHead } from '../request.ts'
import type { LateListener, RaceRule, Step, StepExchange } from '../step.ts'

const schema = ({ z, ms }: Values) => ({
  hedge: z
    .strictObject({
      afterMs: ms
        .optional()
        .describe(
          'Time in milliseconds after which a response is late. Absent: determined by `quantile`.',
        ),
      quantile: z
        .number()
        .min(0.5)
        .max(0.999)
        .default(0.95)
        .describe('A response is late after this quantile of recent response times.'),
    })
    .describe(
      'Sends a late GET or HEAD without a body to a second upstream, within `balance.retryRatio`. The first response wins.',
    )
    .optional(),
})

type HedgeConfig = NonNullable<Settings<typeof schema>['hedge']>
type Counts = Pick<StepContext<'hedgesMade' | 'hedgesWon'>, 'count'>

export const hedge = routeOption({
  on: 'upstreams',
  schema,
  counters: [
    [
      'aries_front_hedges_total',
      'Second attempts for late requests (`hedge`): all that were `made`, and those that `won`.',
      { what: { made: 'hedgesMade', won: 'hedgesWon' } },
    ],
  ],
  routeCounters: [
    [
      'aries_front_route_hedges_total',
      'Second attempts for late requests (`hedge`): all that were `made`, and those that `won` by answering first.',
      { what: { made: 'hedgesMade', won: 'hedgesWon' } },
    ],
  ],
  step: ({ hedge }, context): Step | undefined => hedge && new Hedging(context, hedge),
})

/** Responses needed before the quantile is used. */
const ANSWERS_MIN = 20
/** Relative step by which one response moves the quantile estimate, before weighting by the quantile. */
const STEP = 0.05

/** One timer is enough for all requests of the route, because they become due in the order of arrival. */
export class Hedging implements Step, RaceRule {
  readonly #counts: Counts
  readonly #afterMs: number | undefined
  readonly #quantile: number
  readonly #due = new Map<LateListener, number>()
  #timer: NodeJS.Timeout | undefined
  #answers = 0
  #quantileMs = 0

  constructor(counts: Counts, config: HedgeConfig) {
    this.#counts = counts
    this.#afterMs = config.afterMs
    this.#quantile = config.quantile
  }

  forward(exchange: StepExchange, { method, upgrade }: RequestHead): void {
    if ((method === 'GET' || method === 'HEAD') && upgrade === undefined) exchange.race(this)
  }

  /** Delay after which a response counts as late. */
  get delayMs(): number {
    if (this.#afterMs !== undefined) return this.#afterMs
    return this.#answers < ANSWERS_MIN ? Number.POSITIVE_INFINITY : Math.max(1, this.#quantileMs)
  }

  wait(late: LateListener): void {
    const { delayMs } = this
    if (delayMs === Number.POSITIVE_INFINITY) return
    this.#due.set(late, performance.now() + delayMs)
    if (this.#timer === undefined) this.#timer = this.#check(delayMs)
  }

  cancel(late: LateListener): void {
    this.#due.delete(late)
  }

  began(): void {
    this.#counts.count('hedgesMade')
  }

  answered(ms: number, bySecond: boolean): void {
    if (bySecond) this.#counts.count('hedgesWon')
    this.#answers += 1
    if (this.#answers <= ANSWERS_MIN) this.#quantileMs = Math.max(this.#quantileMs, ms)
    else {
      const pull = ms > this.#quantileMs ? this.#quantile : this.#quantile - 1
      this.#quantileMs *= 1 + STEP * pull
    }
  }

  #check(ms: number): NodeJS.Timeout {
    return setTimeout(() => {
      this.#timer = undefined
      const nowMs = performance.now()
      for (const [late, dueMs] of this.#due) {
        if (dueMs > nowMs) {
          this.#timer = this.#check(dueMs - nowMs)
          return
        }
        this.#due.delete(late)
        late.late()
      }
    }, Math.ceil(ms))
  }
}
