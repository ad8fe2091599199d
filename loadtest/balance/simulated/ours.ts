/** The balancing of a front with its defaults: the real chooser, pickers, retries and ejections. */
import { AriesError } from '../../../src/base/errors.ts'
import { createLogger } from '../../../src/base/log.ts'
import { balanceSchema } from '../../../src/config/schema/balance.ts'
import { outliersSchema } from '../../../src/config/schema/health.ts'
import { Balancing } from '../../../src/front/balance/balancing.ts'
import { Board } from '../../../src/front/balance/board.ts'
import { Nodes } from '../../../src/front/balance/nodes.ts'
import { UpstreamPicker } from '../../../src/front/balance/upstreams.ts'
import { retriedStatusesOf } from '../../../src/front/forward/retries.ts'
import { REFUSED_INTERVAL_MS } from '../../../src/front/health/health.ts'
import { Meters } from '../../../src/front/metrics/meters.ts'
import { emptyStats } from '../../../src/front/metrics/metrics.ts'
import type { Target } from '../../../src/front/plan/target.ts'
import { Outliers } from '../../../src/front/upstreams/outliers.ts'
import type { Upstreams } from '../../../src/front/upstreams/upstreams.ts'
import type { RequestHead } from '../../../src/route/request.ts'
import type { Call, Policy, PolicyInit } from './policy.ts'

const log = createLogger({ role: 'front', id: 'simulated' }, 'error')
const OUTLIERS = outliersSchema.parse({})
/** The queue of a front waits in real time, so here no server is full. */
const LIMITS = balanceSchema.parse({ queueMax: 0, inFlightMax: 1_000_000 })
const REFUSED = new AriesError('ARIES_E_BAD_GATEWAY', 'the connection was refused')
/** Shards report their results this often. */
const REPORT_MS = 500

export const ours: Policy = (init) => {
  const addresses = Array.from({ length: init.servers }, (_, port) => {
    return { url: `http://127.0.0.1:${port}`, host: '127.0.0.1', port, scheme: 'http' as const }
  })
  const board = new Board()
  const meters = new Meters()
  const { random } = init
  const balancing: Balancing = new Balancing(
    {
      log,
      random,
      board,
      nodes: new Nodes({ board, random }),
      stats: emptyStats(),
      meters,
      onPoolFailed: () => {},
      onUpstreamFailed: (url) => health.refused(url),
      onUpstreamInRow: (url) => health.failedInRow(url),
      onUpstreamRecovered: (url) => health.recovered(url),
    },
    LIMITS,
  )
  balancing.upstreams.setRules(OUTLIERS)
  balancing.upstreams.set(addresses)
  const health = new Health(
    init,
    balancing.upstreams,
    addresses.map(({ url }) => url),
  )
  const item = { upstreams: addresses, weight: undefined, priority: 0, drain: false }
  const group = balancing.openGroup({ items: [item], forwarder: 'aries' })
  const bound = {
    group,
    affinity: undefined,
    retried: retriedStatusesOf({}),
    meter: meters.route('/*'),
  }
  return (path) => {
    const head = { method: 'GET', path } as RequestHead
    return callOf(new UpstreamPicker(balancing.upstreamBalance, bound, head))
  }
}

/** Calls the picker as an exchange does. */
function callOf(picker: UpstreamPicker): Call {
  let target: Target
  let isRetried = false
  return {
    pick(isRefused) {
      const phase = isRefused ? 'connect' : 'refused'
      try {
        const failure =
          isRefused || isRetried ? ({ target, phase, error: REFUSED } as const) : undefined
        target = picker.pick(failure) as Target
        return target.port
      } catch (thrown) {
        if (thrown instanceof AriesError) return undefined
        throw thrown
      }
    },
    answered({ status, load, retryAfterSeconds }) {
      const outcome = {
        target,
        status,
        waitedMs: 0,
        load,
        retryAfter: retryAfterSeconds?.toString(),
      }
      if (status >= 500 && picker.refused(outcome, !isRetried) !== undefined) {
        isRetried = true
        return false
      }
      picker.answered(outcome)
      return true
    },
    lasts: () => picker.lasts(),
    done: () => picker.resign(),
  }
}

/** Stands in for the main thread of the front, which checks servers and ejects outliers. */
class Health {
  readonly #init: PolicyInit
  readonly #upstreams: Upstreams
  readonly #urls: readonly string[]
  readonly #outliers = new Outliers()
  readonly #down = new Set<string>()

  constructor(init: PolicyInit, upstreams: Upstreams, urls: readonly string[]) {
    this.#init = init
    this.#upstreams = upstreams
    this.#urls = urls
    this.#outliers.set(new Map(urls.map((url) => [url, { rules: OUTLIERS, groups: ['route'] }])))
    this.#compare()
  }

  refused(url: string): void {
    if (this.#down.has(url)) return
    this.#down.add(url)
    const check = (): void => {
      if (this.#init.isDown(this.#urls.indexOf(url)))
        this.#init.clock.after(REFUSED_INTERVAL_MS, check)
      else this.#down.delete(url)
      this.#publish()
    }
    this.#init.clock.after(REFUSED_INTERVAL_MS, check)
  }

  failedInRow(url: string): void {
    this.#outliers.failedInRow(url, '', this.#init.clock.nowMs())
    this.#init.clock.after(0, () => this.#publish())
  }

  recovered(url: string): void {
    this.#outliers.recovered(url, this.#init.clock.nowMs())
    this.#init.clock.after(0, () => this.#publish())
  }

  #compare(): void {
    const { clock } = this.#init
    for (const { url, requests, failed } of this.#upstreams.outcomes()) {
      this.#outliers.count(url, requests, failed)
    }
    this.#outliers.restored(clock.nowMs())
    this.#outliers.compare(clock.nowMs())
    this.#publish()
    clock.after(REPORT_MS, () => this.#compare())
  }

  #publish(): void {
    for (const url of this.#urls) {
      this.#upstreams.setHealth(url, this.#down.has(url) ? 'unhealthy' : this.#outliers.health(url))
    }
  }
}
