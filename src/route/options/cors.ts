/** Cross-origin requests of browsers (the CORS protocol of the Fetch standard). */

import { TOKEN, withLine } from '../headers.ts'
import { routeOption, type Settings, type Values } from '../option.ts'
import type { Reply } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { ResponseHead, Step } from '../step.ts'

const ANY_ORIGIN = '*'

/** `https://app.example`, `https://*.example:8443`, `capacitor://localhost`. */
const ORIGIN =
  /^[a-z][a-z0-9+.-]*:\/\/(?:\*\.)?(?:[a-z0-9_-]+(?:\.[a-z0-9_-]+)*|\[[0-9a-f:.]+\])(?::\d{1,5})?$/

/** Returns why no browser sends `text` as its origin; undefined when it is valid. */
function originWords(text: string): string | undefined {
  if (text === ANY_ORIGIN) return undefined
  const url = URL.parse(text.replace('://*.', '://'))
  const isWeb = url?.protocol === 'http:' || url?.protocol === 'https:'
  const right = isWeb ? url.origin.replace('://', text.includes('://*.') ? '://*.' : '://') : text
  if (ORIGIN.test(text) && right === text) return undefined
  const hint = right !== text && ORIGIN.test(right) ? `; write \`${right}\`` : ''
  return `must be an origin as browsers send it, like https://app.example${hint}`
}

const schema = ({ z, fieldName, quantity }: Values) => ({
  cors: z
    .strictObject({
      origins: z
        .array(
          z.string().refine((text) => originWords(text) === undefined, {
            error: ({ input }) => originWords(String(input)) ?? '',
          }),
        )
        .min(1)
        .max(1_000)
        .describe(
          'Origins whose pages may read the responses. `https://*.example` allows every name below `example`; `*` allows all.',
        ),
      methods: z
        .array(z.string().regex(TOKEN, 'is not a valid method').toUpperCase())
        .min(1)
        .max(100)
        .optional()
        .describe('Methods that the pages may use. Absent: all that the route accepts.'),
      headers: z
        .array(fieldName)
        .max(100)
        .optional()
        .describe('Request headers that the pages may set. Absent: all.'),
      exposeHeaders: z
        .array(fieldName)
        .max(100)
        .default([])
        .describe('Further response headers that the pages may read.'),
      credentials: z
        .boolean()
        .default(false)
        .describe(
          'Allows requests with the cookies and passwords of the user. Cannot be used with the origin `*`.',
        ),
      maxAgeMs: quantity('ms', 0, 86_400_000)
        .default(600_000)
        .describe('How long browsers may cache a preflight response.'),
    })
    .refine(({ origins, credentials }) => !credentials || !origins.includes(ANY_ORIGIN), {
      path: ['credentials'],
      error:
        'cannot be used with the origin `*`: every web page could act as the user; list the allowed origins',
    })
    .describe(
      'Lets pages of other origins use the route. The front answers preflight requests, and replaces the `Access-Control-…` headers of the target.',
    )
    .optional(),
})

export type CorsConfig = NonNullable<Settings<typeof schema>['cors']>

export const cors = routeOption({
  on: 'all',
  schema,
  step: ({ cors }): Step | undefined => cors && new Cors(cors),
})

const ALLOW_ORIGIN = 'access-control-allow-origin'
/** Headers that targets must not set themselves: browsers refuse a response with duplicates. */
const OWN = [
  ALLOW_ORIGIN,
  'access-control-allow-credentials',
  'access-control-allow-methods',
  'access-control-allow-headers',
  'access-control-expose-headers',
  'access-control-max-age',
]

class Cors implements Step {
  readonly #config: CorsConfig
  readonly #isOpen: boolean
  readonly #allows: (origin: string) => boolean

  constructor(config: CorsConfig) {
    this.#config = config
    this.#isOpen = config.origins.includes(ANY_ORIGIN)
    this.#allows = originTest(config.origins)
  }

  preflight(head: RequestHead, requestedMethod: string): Reply {
    const { methods = [requestedMethod], headers: names, maxAgeMs } = this.#config
    const headers = this.#headers(head)
    if (headers.some(([name]) => name === ALLOW_ORIGIN)) {
      const allowed = names?.join(', ') ?? head.header('access-control-request-headers')
      headers.push(['access-control-allow-methods', methods.join(', ')])
      if (allowed) headers.push(['access-control-allow-headers', allowed])
      headers.push(['access-control-max-age', String(Math.floor(maxAgeMs / 1_000))])
      // Some caches keep responses to OPTIONS.
      headers.push(['vary', 'Access-Control-Request-Method, Access-Control-Request-Headers'])
    }
    return { status: 204, headers, body: '' }
  }

  response({ fields }: ResponseHead, head: RequestHead): void {
    for (const name of OWN) fields.remove(name)
    for (const [name, value] of this.#headers(head)) fields.add(name, value)
  }

  reply(reply: Reply, head: RequestHead): Reply {
    let headers: Reply['headers'] = reply.headers.filter(
      ([name]) => !OWN.includes(name.toLowerCase()),
    )
    for (const [name, value] of this.#headers(head)) headers = withLine(headers, name, value)
    return { ...reply, headers }
  }

  #headers(head: RequestHead): [string, string][] {
    const { credentials, exposeHeaders } = this.#config
    const origin = head.header('origin')
    const isAllowed = this.#isOpen || (origin !== undefined && this.#allows(origin))
    const headers: [string, string][] = []
    if (isAllowed) {
      headers.push([ALLOW_ORIGIN, this.#isOpen ? '*' : origin!])
      if (credentials) headers.push(['access-control-allow-credentials', 'true'])
      if (exposeHeaders.length > 0) {
        headers.push(['access-control-expose-headers', exposeHeaders.join(', ')])
      }
    }
    // Caches must not give one page the response for another.
    if (!this.#isOpen) headers.push(['vary', 'Origin'])
    return headers
  }
}

/** Returns a test for whether `origins` list an origin, by its name or by a wildcard. */
export function originTest(origins: readonly string[]): (origin: string) => boolean {
  const exact = new Set(origins)
  const below = origins.flatMap((origin) => {
    const at = origin.indexOf('*.')
    return at < 0 ? [] : [[origin.slice(0, at), origin.slice(at + 1)] as const]
  })
  return (origin) =>
    exact.has(origin) ||
    below.some(
      ([scheme, end]) =>
        origin.startsWith(scheme) &&
        origin.endsWith(end) &&
        /^[a-z0-9_.-]+$/.test(origin.slice(scheme.length, -end.length)),
    )
}
