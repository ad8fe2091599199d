/** All options of routes. Their order is that of their steps in each phase, and of their rows in the reference. */
import type { RouteOption, Schema, Scope } from '../option.ts'
import type { Step } from '../step.ts'
import { access } from './access.ts'
import { compress } from './compress.ts'
import { cookieFlags } from './cookie-flags.ts'
import { cors } from './cors.ts'
import { encodedSlashes } from './encoded-slashes.ts'
import { errorPages } from './error-pages.ts'
import { foreignPages } from './foreign-pages.ts'
import { grpcWeb } from './grpc-web.ts'
import { hedge } from './hedge.ts'
import { idempotency } from './idempotency.ts'
import { latencyTarget } from './latency-target.ts'
import { limits } from './limits.ts'
import { mirror } from './mirror.ts'
import { priority } from './priority.ts'
import { queue } from './queue.ts'
import { rateLimits } from './rate-limits.ts'
import { requestBuffers } from './request-buffers.ts'
import { requestHeaders } from './request-headers.ts'
import { responseHeaders } from './response-headers.ts'
import { retry } from './retry.ts'
import { sticky } from './sticky.ts'

const LIST = [
  access,
  latencyTarget,
  priority,
  cors,
  foreignPages,
  errorPages,
  rateLimits,
  responseHeaders,
  encodedSlashes,
  limits,
  requestHeaders,
  cookieFlags,
  idempotency,
  queue,
  sticky,
  retry,
  hedge,
  mirror,
  requestBuffers,
  grpcWeb,
  // Other filters need the plain body.
  compress,
] as const

type Listed = (typeof LIST)[number]

/** The fields of all their counters. */
export type OptionField = FieldOf<Listed>
type FieldOf<O> = O extends RouteOption<Scope, infer _Keys, infer Field, infer _Own> ? Field : never

/** The schemas of all keys that options add to the routes of a scope. */
export type OptionKeys<On extends Scope> = AllOf<ReturnType<Extract<Listed, { on: On }>['schema']>>
type AllOf<Union> = (Union extends unknown ? (each: Union) => void : never) extends (
  all: infer All,
) => void
  ? All
  : never

export const OPTIONS: readonly RouteOption<Scope, Schema, OptionField, Step>[] = LIST

/** `route` with other paths of files, or other URLs of servers, in all its options. */
export function mapOptions<Route extends Record<string, unknown>>(
  route: Route,
  what: 'mapFiles' | 'mapServers',
  change: (text: string) => string,
): Route {
  return Object.assign({}, route, ...OPTIONS.map((option) => option[what]?.(route, change)))
}

/** The URLs of the servers that the options of a route name. */
export function optionServers(route: Record<string, unknown>): string[] {
  const urls: string[] = []
  mapOptions(route, 'mapServers', (url) => {
    urls.push(url)
    return url
  })
  return urls
}
