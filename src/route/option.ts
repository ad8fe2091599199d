/**
 * An option of a route: its schema, its check and its step. The loader of the configuration imports all options, and
 * so does each shard. So an option imports neither zod nor the front: it gets what it needs of them as arguments.
 */
import type { z } from 'zod'
import type { Logger } from '../base/log.ts'
import type { Random } from '../base/world.ts'
import type { ConnectionLogin } from './connection-login.ts'
import type { HeaderPairs } from './headers.ts'
import type { RateTable } from './rate-table.ts'
import type { Server, Step } from './step.ts'

/**
 * The routes that may have an option. `forwarding`: those with a task, a worker, upstreams or files. An option of the
 * scope `backend` is written beside the list of upstreams.
 */
export type Scope = 'all' | 'forwarding' | 'upstreams' | 'backend'

export interface RouteOption<
  On extends Scope,
  Keys extends Schema,
  Field extends string,
  Own extends Step,
> {
  readonly on: On
  /** The keys that it adds to a route. Their descriptions become the reference page. */
  readonly schema: Keys
  /** Its metrics, for the whole front and for each route. */
  readonly counters?: readonly Counter<Field>[]
  readonly routeCounters?: readonly Counter<Field>[]
  /** Reports mistakes that the schema cannot see. */
  check?(route: Settings<Keys>, problems: RouteProblems): void
  /** Returns its keys with other paths of files. The loader makes them absolute. */
  mapFiles?(route: Settings<Keys>, change: (path: string) => string): Settings<Keys> | undefined
  /** Returns its keys with other URLs of servers. The loader gives each one spelling, and the front resolves them. */
  mapServers?(route: Settings<Keys>, change: (url: string) => string): Settings<Keys> | undefined
  /** Called in each shard when the routes change. Undefined: the route does not use the option. */
  step(route: Settings<Keys>, context: StepContext<NoInfer<Field>>): Own | undefined
  /**
   * The step whose checks apply if a server may take the path for one of other routes. `exact` and `limiter`: their
   * steps, see `Match`. Absent: `own`.
   */
  inherit?(own: Own | undefined, exact: Own | undefined, limiter: Own | undefined): Step | undefined
}

/** Infers the types of an option. */
export function routeOption<
  On extends Scope,
  Keys extends Schema,
  const Field extends string = never,
  Own extends Step = Step,
>(option: RouteOption<On, Keys, Field, Own>): RouteOption<On, Keys, Field, Own> {
  return option
}

export type Schema = (values: Values) => z.ZodRawShape

/** The values that a route has for the keys of a schema. */
export type Settings<Keys extends Schema> = z.output<z.ZodObject<ReturnType<Keys>>>

/** zod, and the types of values in `src/config/schema/values.ts`. */
export interface Values {
  readonly z: typeof z
  readonly integer: (min: number, max?: number) => z.ZodInt
  readonly quantity: (unit: 'B' | 'ms' | 's', min: number, max?: number) => z.ZodInt
  readonly ms: z.ZodInt
  readonly msOrNone: z.ZodInt
  readonly fraction: z.ZodNumber
  readonly text: z.ZodString
  readonly fieldName: z.ZodString
  readonly fieldValue: z.ZodString
  readonly regex: z.ZodType<{ regex: string }>
  /** An address, a subnet or `unix`. */
  readonly trustable: z.ZodString
}

/** `fields`: one, or a label with a field for each of its values. */
export type Counter<Field extends string> = readonly [
  name: string,
  help: string,
  fields: Field | Readonly<Record<string, Readonly<Record<string, Field>>>>,
]

/** Takes the mistakes of one route. `keys`: lead from the route to the value. */
export interface RouteProblems {
  /** The path pattern of the route. */
  readonly path: string
  /** Whether the route has that key. */
  has(key: string): boolean
  add(keys: readonly (string | number)[], words: string): void
  /** For a rule that an earlier version did not have. A stored release only gets a warning. */
  addUnlessStored(keys: readonly (string | number)[], words: string): void
  /** Reports placeholders of the path in a text where they are not replaced. */
  checkPlainText(keys: readonly string[], text: string): void
  /** Reports invalid URLs in a list of servers. */
  checkServers(keys: readonly string[], urls: readonly string[]): void
  /** Reports each upstream of the route whose URL does not match. */
  checkUpstreams(pattern: RegExp, words: string): void
}

/** What a shard offers to the steps of one route. */
export interface StepContext<Field extends string = never> {
  /** Identifies the route, also after a reload. */
  readonly routeName: string
  readonly log: Logger
  readonly random: Random
  readonly rates: RateTable
  readonly http: HttpClient
  /** Adds 1 to a field of the option's counters. */
  count(field: Field): void
  /** Returns a function for the current servers of these URLs, which `mapServers` must name. */
  servers(urls: readonly string[]): () => readonly Server[]
  /** The shard's one instance of a class, for state that outlasts changes of the routes. */
  shared<T>(kind: new () => T): T
}

/** Asks authentication services, and loads key sets. */
export interface HttpClient {
  /**
   * `headers`: alternating names and values. `login`: of a client that needs a connection of its own. Throws
   * `ARIES_E_AUTH_UNAVAILABLE`.
   */
  get(
    url: string,
    headers: string[],
    timeoutMs: number,
    login?: ConnectionLogin,
  ): Promise<HttpAnswer>
}

export interface HttpAnswer {
  readonly status: number
  readonly headers: HeaderPairs
  readonly body: Buffer
}
