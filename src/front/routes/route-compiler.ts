/** Makes the steps of routes from their options. */
import type { Logger } from '../../base/log.ts'
import type { Random } from '../../base/world.ts'
import type { StepContext } from '../../route/option.ts'
import { OPTIONS, type OptionField } from '../../route/options/list.ts'
import type { RateTable } from '../../route/rate-table.ts'
import type { Step } from '../../route/step.ts'
import type { Balancing } from '../balance/balancing.ts'
import type { RouteMeter } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { Target } from '../plan/target.ts'
import { type Names, serversOf, upstreamAddress } from '../upstreams/addresses.ts'
import { targetOf } from '../upstreams/upstreams.ts'
import { AuthClient } from './auth-client.ts'
import type { CompiledRoute } from './routes.ts'

export interface CompilerDeps {
  readonly log: Logger
  readonly random: Random
  readonly rates: RateTable
  readonly stats: ShardStats
  readonly balancing: Balancing
}

/** The step of each option, in the order of `OPTIONS`. Undefined: the route does not use it. */
export type StepsByOption = readonly (Step | undefined)[]

export class RouteCompiler {
  readonly #deps: CompilerDeps
  readonly #http = new AuthClient()
  readonly #shared = new Map<unknown, unknown>()

  constructor(deps: CompilerDeps) {
    this.#deps = deps
  }

  stepsOf(route: CompiledRoute, meter: RouteMeter): StepsByOption {
    const { log, random, rates, stats } = this.#deps
    const context: StepContext<OptionField> = {
      routeName: route.name,
      log,
      random,
      rates,
      http: this.#http,
      count(field) {
        if (field in stats) stats[field] += 1
        meter.count(field)
      },
      servers: (urls) => this.#servers(urls),
      shared: <T>(Kind: new () => T): T => {
        if (!this.#shared.has(Kind)) this.#shared.set(Kind, new Kind())
        return this.#shared.get(Kind) as T
      },
    }
    return OPTIONS.map((option) => option.step(route, context))
  }

  #servers(urls: readonly string[]): () => readonly Target[] {
    const addresses = urls.map((url) => upstreamAddress(url, 'http'))
    let targets: readonly Target[] = []
    let resolvedWith: Names | undefined
    return () => {
      const { names } = this.#deps.balancing.upstreams
      if (names !== resolvedWith) {
        resolvedWith = names
        targets = [...serversOf(addresses, names).values()].map((server) => targetOf(server))
      }
      return targets
    }
  }
}

/** The steps whose checks apply to a request that a server may take for one of other routes: see `Match`. */
export function inheritedSteps(
  own: StepsByOption,
  exact: StepsByOption = [],
  limiter: StepsByOption = [],
): Step[] {
  return OPTIONS.flatMap(
    (option, i) => option.inherit?.(own[i], exact[i], limiter[i]) ?? own[i] ?? [],
  )
}
