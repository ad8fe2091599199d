/** Routes: conditions on requests, and what happens to those that match. */

import { domainToASCII } from 'node:url'
import { z } from 'zod'
import { parseAddress } from '../../base/address.ts'
import { isWorkerKey, KEY_BYTES_MAX } from '../../base/identity.ts'
import { METHODS } from '../../base/node-http.ts'
import { OWN_HEADERS, TOKEN } from '../../route/headers.ts'
import { routeCommandKeys } from './command.ts'
import { filesTerms } from './files.ts'
import { optionKeys } from './option-keys.ts'
import { backendKeys, backendName, copyKeys } from './upstreams.ts'
import {
  asciiHost,
  fieldName,
  fieldValue,
  integer,
  label,
  oneOrMore,
  regex,
  text,
} from './values.ts'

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

/** The target of a redirect. A client must not choose its host, so `{host}` needs `host` or `anyHost`. */
const REDIRECT = /^(\/|https?:\/\/(\{host\}|[a-z0-9.-]+|\[[0-9a-f:.]+\])(:\d+)?(\/|$))[!-~]*$/i

/** Methods are case-sensitive (RFC 9110 §9.1), and registered methods are in capitals. */
function normalMethod(text: string): string {
  const capitals = text.toUpperCase()
  return METHODS.includes(capitals) ? capitals : text
}

const plainPath = z
  .string()
  .refine((path) => path.startsWith('/'), {
    error: ({ input }) =>
      `must begin with \`/\`${/^[~^]/.test(String(input)) ? "; write a regular expression as `{ regex: '…' }`" : ''}`,
  })
  .meta({ pattern: '^/' })

const host = z
  .string()
  .overwrite(asciiHost)
  .refine(isRouteHost, { error: ({ input }) => routeHostWords(String(input)) })

const wantedValue = z.union([z.string(), regex])

export type WantedValue = z.output<typeof wantedValue>

const routeBase = {
  ...optionKeys('all'),
  path: z
    .union([
      plainPath,
      regex,
      z
        .array(z.union([plainPath, regex]))
        .min(1)
        .max(100),
    ])
    .describe(
      'Path pattern, or a list of alternatives. `:name` matches one non-empty segment; a final `*` matches the rest of the path. `{ regex: … }` matches the decoded path; its groups are `$1` to `$9`, and `:name` for `(?<name>…)`.',
    ),
  host: oneOrMore(host, 100)
    .optional()
    .describe('Matches only these hosts. `*.example.com` matches every name below `example.com`.'),
  listener: oneOrMore(label, 100)
    .optional()
    .describe('Matches only at listeners with these names. Default: all.'),
  scheme: z
    .enum(['http', 'https'])
    .optional()
    .describe('Matches only this scheme. Behind a trusted proxy, that of the client counts.'),
  methods: z
    .array(z.string().regex(TOKEN, 'is not a valid method').overwrite(normalMethod))
    .min(1)
    .optional()
    .describe('Matches only these methods.'),
  headers: z
    .record(fieldName, wantedValue)
    .optional()
    .describe(
      'Matches only with these headers and values. A value can be `*` for any, or `{ regex: … }`.',
    ),
  cookies: z.record(fieldName, wantedValue).optional().describe('Like `headers`, for cookies.'),
  query: z.record(text, wantedValue).optional().describe('Like `headers`, for query parameters.'),
  public: z
    .boolean()
    .optional()
    .describe(
      'The route is meant to serve clients without the guards of other routes to the same place, and without a client certificate that another listener requires. Its own guards still apply. Absent: a configuration with such a gap is refused.',
    ),
}

const forwarding = optionKeys('forwarding')

const rewrite = z
  .string()
  .regex(/^\/[!-"$-~]*$/, 'must begin with / and be printable ASCII without # or ?')
  .refine((text) => !text.includes('?'), 'must not have a query: the original query is kept')
  .optional()

const proxying = {
  rewrite: rewrite.describe(
    'Path for the upstreams, with the `:name`, `*` or groups of `path`. `/api/*` with `/*` strips the prefix. The query is kept. Default: the original path.',
  ),
  upstreamHost: z
    .string()
    .regex(
      /^(upstream|[a-z0-9_.-]+(:\d+)?|\[[0-9a-f:.]+\](:\d+)?)$/i,
      'is not a valid host; write `upstream`, or a name or an address with an optional port',
    )
    .optional()
    .describe(
      '`Host` header for the upstreams, or `upstream` for their own address. Default: that of the client.',
    ),
  ...forwarding,
  ...optionKeys('upstreams'),
  tryFiles: text
    .optional()
    .describe(
      'Folder, relative to this file. If the folder has a file at the path that the upstreams would get, the front serves that file for GET and HEAD. Folders, hidden files and scripts such as `*.php` are left to the upstreams.',
    ),
  forwarder: z
    .enum(['aries', 'http-proxy'])
    .default('aries')
    .describe(
      'The proxy engine. The library `http-proxy` is several times slower, for applications that depend on its exact behaviour.',
    ),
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
    .describe('Runs a task on the node where it costs least.'),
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
          'Key of the worker, with the `:name` or `*` of `path`: `:id`, `:org/:room`. Absent: the path segment `:key`. Write `\\:` for a literal colon.',
        ),
      ...forwarding,
    })
    .describe('Sends the request to a worker, which the first request creates.'),
  z
    .strictObject({
      ...routeBase,
      ...backendKeys,
      ...proxying,
    })
    .describe('Forwards requests to servers that Aries does not manage.'),
  z
    .strictObject({
      ...routeBase,
      ...filesTerms,
      rewrite: rewrite.describe(
        'Path of the file in the folder, with the placeholders of `path`. Absent: what `*` matches, or the whole path for a regular expression.',
      ),
      ...forwarding,
    })
    .describe('Serves the files of a folder, with types, ranges and ETags.'),
  z
    .strictObject({
      ...routeBase,
      redirect: z
        .string()
        .regex(REDIRECT, 'must be a path, or an http or https URL with a literal host')
        .describe(
          'A path or URL, with the `:name`, `*` or groups of `path`. The query is kept. `https://{host}/*` redirects to the requested host; the route must then set `host` or `anyHost`.',
        ),
      anyHost: z
        .boolean()
        .optional()
        .describe(
          'Allows `{host}` to be whatever host the client names, as for a redirect of all sites to HTTPS. Default: `false`.',
        ),
      status: z
        .union([z.literal(301), z.literal(302), z.literal(303), z.literal(307), z.literal(308)])
        .default(308)
        .describe('The statuses 307 and 308 preserve the method; clients may cache 301 and 308.'),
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
              fieldName.refine(
                (name) => !OWN_HEADERS.test(name),
                'can only be set by the front; remove this header',
              ),
              fieldValue,
            )
            .default({})
            .describe('Headers of the response.'),
          body: z.string().max(1_048_576).default('').describe('Body of the response, as text.'),
        })
        .describe('The response.'),
    })
    .describe('Returns a fixed response.'),
  z
    .strictObject({ ...routeBase, backend: backendName, ...proxying })
    .describe('Forwards requests to a named group of servers.'),
  z
    .strictObject({
      ...routeBase,
      file: z
        .string()
        .regex(
          /(?:^|\/)[^./][^/]*$/,
          'must be a file that is not hidden; for a folder, write `files`',
        )
        .describe(
          'The file to serve, relative to the configuration. If it is a symbolic link, its target must be in the same folder.',
        ),
      ...forwarding,
    })
    .describe('Serves one file for all paths of the route.'),
  z
    .strictObject({ ...routeBase, ...routeCommandKeys, ...copyKeys, ...proxying })
    .describe(
      'Forwards requests to a program, of which each node runs one copy. An entry of `backends` has further settings.',
    ),
])
