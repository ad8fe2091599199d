/** Routes: conditions on requests, and what happens to those that match. */
import { domainToASCII } from 'node:url'
import { z } from 'zod'
import { parseAddress } from '../../base/address.ts'
import { isWorkerKey, KEY_BYTES_MAX } from '../../base/identity.ts'
import { METHODS } from '../../base/node-http.ts'
import { OWN_HEADERS, TOKEN } from '../../route/headers.ts'
import type { Scope } from '../../route/option.ts'
import { OPTIONS, type OptionKeys } from '../../route/options/list.ts'
import { filesTerms } from './files.ts'
import { routeHealthSchema, routeOutliersSchema } from './health.ts'
import { trustable } from './listeners.ts'
import { upstreamSchema } from './upstreams.ts'
import {
  asciiHost,
  fieldName,
  fieldValue,
  fraction,
  integer,
  ms,
  quantity,
  text,
} from './values.ts'

/** The keys that options add to the routes of a scope. */
function optionKeys<On extends Scope>(scope: On): OptionKeys<On> {
  const values = { z, fieldName, fieldValue, fraction, integer, ms, quantity, text, trustable }
  const options = OPTIONS.filter(({ on }) => on === scope)
  return Object.assign({}, ...options.map(({ schema }) => schema(values)))
}

/** The forms of `host` in a route. */
const HOST = /^(?:(?:\*\.)?[a-z0-9_-]+(?:\.[a-z0-9_-]+)*\.?|\[[0-9a-f:.]+\])$/i

function isRouteHost(text: string): boolean {
  return HOST.test(text)
}

/** Explains why `text` is not a valid host of a route, and suggests a correction if one is close. */
function routeHostWords(text: string): string {
  if (text === '*') return 'must be a host; leave it out to match all hosts'
  const right = nearHost(text)
  const hint = right ? `; write \`${right}\`` : ''
  return `must be a host without a port, or \`*.\` and a domain${hint}`
}

function nearHost(text: string): string | undefined {
  const plain = text.replace(/^[a-z][a-z0-9+.-]*:\/\//i, '').replace(/\/.*$/, '')
  const name = parseAddress(plain.replace('*.', ''))?.host ?? plain.replace(/^\*?\./, '')
  const ascii = name.includes(':') ? `[${name.replace(/[[\]]/g, '')}]` : domainToASCII(name)
  const right = /^\*?\./.test(plain) ? `*.${ascii}` : ascii
  return ascii !== '' && isRouteHost(right) ? right : undefined
}

/** The target of a redirect. A client must not choose its host, so `{host}` needs `host`. */
const REDIRECT = /^(\/|https?:\/\/(\{host\}|[a-z0-9.-]+|\[[0-9a-f:.]+\])(:\d+)?(\/|$))[!-~]*$/i

/** Methods are case-sensitive (RFC 9110 §9.1), and registered methods are in capitals. */
function normalMethod(text: string): string {
  const capitals = text.toUpperCase()
  return METHODS.includes(capitals) ? capitals : text
}

const routeBase = {
  ...optionKeys('all'),
  path: z
    .string()
    .startsWith('/')
    .describe(
      'Path pattern. `:name` matches one non-empty segment; a final `*` matches the rest of the path.',
    ),
  host: z
    .string()
    .overwrite(asciiHost)
    .refine(isRouteHost, { error: ({ input }) => routeHostWords(String(input)) })
    .optional()
    .describe(
      'Matches only requests for this host. `*.example.com` matches every name below `example.com`.',
    ),
  scheme: z
    .enum(['http', 'https'])
    .optional()
    .describe(
      'Matches only requests with this scheme. For requests from a trusted proxy, the scheme that the client used with the proxy counts.',
    ),
  methods: z
    .array(z.string().regex(TOKEN, 'is not a valid method').overwrite(normalMethod))
    .min(1)
    .optional()
    .describe('Matches only requests with one of these methods.'),
  headers: z
    .record(fieldName, z.string())
    .optional()
    .describe(
      'Matches only requests that have these headers with these values; `*` matches any value.',
    ),
  query: z
    .record(text, z.string())
    .optional()
    .describe(
      'Matches only requests that have these query parameters with these values; `*` matches any value.',
    ),
}

const forwarding = optionKeys('forwarding')

export type RouteConditions = {
  readonly [K in 'host' | 'scheme' | 'methods' | 'headers' | 'query']?: z.output<
    (typeof routeBase)[K]
  >
}

export const routeSchema = z.union([
  z
    .strictObject({
      ...routeBase,
      task: z
        .string()
        .describe(
          'Module of a task, relative to this file. Its file name is the name of the task.',
        ),
      ...forwarding,
    })
    .describe('Runs a task on the node with the lowest cost.'),
  z
    .strictObject({
      ...routeBase,
      worker: z
        .string()
        .describe(
          'Module of a worker class, relative to this file. Its file name is the name of the class.',
        ),
      key: z
        .string()
        .refine(isWorkerKey, `must be 1 to ${KEY_BYTES_MAX} bytes of text without NUL`)
        .optional()
        .describe(
          'Key of the worker. It can contain the `:name` segments and the final `*` of the path: `:id`, `:org/:room`. Absent: the path segment `:key`. Write `\\:` for a literal colon.',
        ),
      ...forwarding,
    })
    .describe(
      'Sends the request to the worker with this class and key, on whichever node it runs. The first request creates the worker.',
    ),
  z
    .strictObject({
      ...routeBase,
      upstreams: z
        .array(upstreamSchema)
        .min(1)
        .describe(
          'The upstream servers. Each request goes to the healthy one that is expected to respond first (`balance`). An entry is a URL, or an object with the keys below.',
        ),
      rewrite: z
        .string()
        .regex(/^\/[!-"$-~]*$/, 'must begin with / and be printable ASCII without # or ?')
        .refine((text) => !text.includes('?'), 'must not have a query: the original query is kept')
        .optional()
        .describe(
          'Path to request from the upstreams. It can contain the `:name` segments and the final `*` of the matched path. Absent: the original path. `/api/*` with the rewrite `/*` strips the prefix. The query is kept.',
        ),
      upstreamHost: z
        .string()
        .regex(/^(upstream|[a-z0-9_.-]+(:\d+)?|\[[0-9a-f:.]+\](:\d+)?)$/i, 'is not a valid host')
        .optional()
        .describe(
          '`Host` header for the upstreams: a host, or `upstream` for the address of the upstream itself. Absent: the host that the client requested.',
        ),
      ...forwarding,
      ...optionKeys('upstreams'),
      health: routeHealthSchema.optional(),
      outliers: routeOutliersSchema.optional(),
      forwarder: z
        .enum(['aries', 'http-proxy'])
        .default('aries')
        .describe(
          '`aries`: the built-in proxy engine. `http-proxy`: the http-proxy library, several times slower, for applications that depend on its exact behaviour.',
        ),
    })
    .describe('Forwards requests to servers that Aries does not manage.'),
  z
    .strictObject({ ...routeBase, ...filesTerms, ...forwarding })
    .describe('Serves the files of a folder, with types, ranges and ETags.'),
  z
    .strictObject({
      ...routeBase,
      redirect: z
        .string()
        .regex(REDIRECT, 'must be a path, or an http or https URL with a literal host')
        .describe(
          'Target of the redirect: a path or a URL. It can contain the `:name` segments and the final `*` of the path. The query is kept. `https://{host}/*` redirects to the requested host; the route must then set `host`.',
        ),
      status: z
        .union([z.literal(301), z.literal(302), z.literal(303), z.literal(307), z.literal(308)])
        .default(308)
        .describe(
          'Status of the response. 307 and 308 preserve the method; clients may cache 301 and 308.',
        ),
    })
    .describe('Redirects the client.'),
  z
    .strictObject({
      ...routeBase,
      respond: z
        .strictObject({
          status: integer(200, 599).default(200).describe('Status of the response.'),
          headers: z
            .record(
              fieldName.refine((name) => !OWN_HEADERS.test(name), 'can only be set by the front'),
              fieldValue,
            )
            .default({})
            .describe('Headers of the response.'),
          body: z.string().max(1_048_576).default('').describe('Body of the response, as text.'),
        })
        .describe('The response.'),
    })
    .describe('Returns a fixed response.'),
])
