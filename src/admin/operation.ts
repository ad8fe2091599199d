/** The columns of the table of operations. `operations.ts` has its rows. */
import type { ErrorCode } from '../base/errors.ts'
import type { WorkerId } from '../base/identity.ts'

/**
 * Where the function of an operation runs. Any front or node accepts the request and passes it on.
 *
 * | place | runs at | its function is in |
 * | --- | --- | --- |
 * | `member` | the front or node that was asked | `admin/handlers.ts` |
 * | `any-node` | any node, because all of them share the store | `node/operations.ts` |
 * | `named-node` | the node `{id}` of the path | `node/operations.ts` |
 * | `all-nodes` | each node that answers in time; their lists are joined | `node/operations.ts` |
 * | `owner` | the node that owns the worker of the path, after it has opened it | `node/operations.ts` |
 * | `turn` | the host of that worker, as a turn; it follows a worker that moves meanwhile | `host/host.ts` |
 */
export type Place = 'member' | 'any-node' | 'named-node' | 'all-nodes' | 'owner' | 'turn'

type Endpoint = `${'GET' | 'POST'} /${string}`

export type PathParams<Http> = Http extends `${string}{class}/{key}${string}`
  ? WorkerId
  : Http extends `${string}{id}${string}`
    ? { readonly id: string }
    : object

/** What a request to the admin API has, before it is checked. */
export interface Input {
  readonly query: URLSearchParams
  /** Empty unless the request has a JSON body. */
  readonly body: Readonly<Record<string, unknown>>
  /** `{id}` of the path. Empty for other paths. */
  readonly id: string
  /** Returns the id. Throws `ARIES_E_NODE_UNKNOWN` if the cluster has no such node. */
  readonly knownNode: (id: string) => string
}

export interface Operation<
  Http extends Endpoint = Endpoint,
  At extends Place = Place,
  Params = object,
  Result = unknown,
> {
  /** The path may name a worker as `{class}/{key}`, or a member or job as `{id}`. */
  readonly http: Http
  readonly place: At
  /** Checks the query or the body, and returns the parameters that the function gets beside those of the path. */
  params?(input: Input): Params
  /** How long its function may take at a node, if that is longer than a usual call. */
  readonly timeoutMs?: number
  /** It waits for running responses, so `finishTimeoutMs` adds to its time. */
  readonly awaitsResponses?: true
  /** For `all-nodes`: sorts and cuts the joined list. */
  narrow?(joined: Result, params: Params): Result
  /** The body is a file of this content type, and no JSON. */
  readonly upload?: string
  /** The answer has the data of users, which `admin.password` does not show. */
  readonly isPrivate?: true

  // For `docs/reference/http-api.md`.
  /** One sentence. */
  readonly does: string
  /** Description of the query parameters. */
  readonly query?: string
  /** Example of the request body. */
  readonly body?: string
  readonly answers: Answer<Result>
  readonly errors: readonly ErrorCode[]

  /** A command that does no more than ask and print. `cli/program.ts` declares the others. */
  readonly command?: PlainCommand<PathParams<Http> & Partial<Params>, Result>
}

/** Its first argument is the worker, node or job of the path. */
interface PlainCommand<Params = object, Result = unknown> {
  /** Default: the name of the operation. */
  readonly name?: string
  readonly summary: string
  /** The further arguments (`<node>`) and the options (`--entry <name>`), by the parameter that they give. */
  readonly params?: { readonly [K in keyof Params]?: CommandParam }
  readonly notes?: string
  readonly example: string
  /** What it prints without `--json`. */
  text(result: Result, params: Params): string | Promise<string>
}

export type CommandParam = [syntax: string, help: string, parse?: (text: string) => unknown]

interface Answer<Result> {
  readonly description: string
  /** Never set: it carries the type. */
  readonly type?: Result
}

export type Empty = Record<string, never>

/** The body of a successful response. The reference shows `Result` as the row spells it, and what `description` adds. */
export function answer<Result>(description = ''): Answer<Result> {
  return { description }
}

/** Gives a row its type, from which those of its function and of its calls follow. */
export function operation<Http extends Endpoint, At extends Place, Result, Params = object>(
  row: Operation<Http, At, Params, Result>,
): Operation<Http, At, Params, Result> {
  return row
}

export function methodAndPath({ http }: Operation): [method: 'GET' | 'POST', path: string] {
  return http.split(' ') as ['GET' | 'POST', string]
}

/** Parameters that the path does not name go into the JSON body if there is one, else into the query. */
export function requestOf(operation: Operation, params: object = {}) {
  const [method, pattern] = methodAndPath(operation)
  const left = new Map(Object.entries(params).filter(([, value]) => value !== undefined))
  const path = pattern.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = left.get(name)
    left.delete(name)
    return encodeURIComponent(value)
  })
  const { upload } = operation
  if (method === 'POST' && upload === undefined) {
    const body = JSON.stringify(Object.fromEntries(left))
    return { method, path, headers: { 'content-type': 'application/json' }, body }
  }
  const query = new URLSearchParams([...left]).toString()
  return {
    method,
    path: query === '' ? path : `${path}?${query}`,
    ...(upload && { headers: { 'content-type': upload } }),
  }
}
