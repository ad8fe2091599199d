import { createRequire } from 'node:module'
import type * as Jose from 'jose'
import type { z } from 'zod'
import { isLoopback } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { COOKIE_NAME } from '../headers.ts'
import type { HttpClient, RouteProblems, Values } from '../option.ts'
import { replyError } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import { cookiesOf } from '../request-key.ts'
import type { Verdict } from '../step.ts'
import { KeySet } from './key-set.ts'
import {
  type Auth,
  denied,
  headerText,
  loginByHeaders,
  loginRequired,
  loginValues,
  PASSED,
} from './login.ts'

/** One provider, or a list. */
export function jwtSchema(values: Values) {
  const { z, text } = values
  const { passedName, timeout, urlSchema } = loginValues(values)
  /** One text, or several of which one has to match. */
  const oneOf = z.union([text, z.array(text).min(1).max(100)]).optional()

  const provider = z.strictObject({
    jwks: urlSchema.describe(
      'URL of the JSON Web Key Set of the issuer. It is loaded at the first request, and again after 10 minutes.',
    ),
    plainHttp: z
      .boolean()
      .optional()
      .describe(
        'Allows a `jwks` with `http://` on another machine. Whoever can change that traffic can then forge tokens.',
      ),
    issuer: oneOf.describe('Allowed values of `iss`. Required unless `anyIssuer` is set.'),
    anyIssuer: z
      .boolean()
      .optional()
      .describe(
        'Accepts tokens with any `iss`, or with none. Providers such as Microsoft Entra sign the tokens of all tenants with the same keys.',
      ),
    audience: oneOf.describe('Allowed values of `aud`. Required unless `anyAudience` is set.'),
    anyAudience: z
      .boolean()
      .optional()
      .describe(
        'Accepts tokens with any `aud`, or with none. That includes the tokens for other services, unless `claims` tells them apart.',
      ),
    claims: z
      .record(text, z.string())
      .optional()
      .describe(
        'Claims that the token must have, with their values. A claim that is a list, or a space-separated string like `scope`, must contain the value. Dots select nested claims: `realm_access.roles`.',
      ),
    cookie: z
      .string()
      .regex(COOKIE_NAME, 'is not a valid cookie name')
      .optional()
      .describe(
        'Cookie with the token, for requests without `Authorization: Bearer`. Browsers cannot send that header with a WebSocket.',
      ),
    headers: z
      .record(passedName, text)
      .default({})
      .describe('Request headers for the target, each with the claim that gives its value.'),
    timeoutMs: timeout.describe('Maximum time to load the keys.'),
  })

  /** With several, the issuer of a token says whose keys have signed it. */
  const list = z
    .array(provider)
    .min(1)
    .max(20)
    .superRefine((all, context) => {
      for (const [index, { issuer }] of all.entries()) {
        if (issuer !== undefined || all.length === 1) continue
        const message = 'is required with several providers'
        context.addIssue({ code: 'custom', path: [index, 'issuer'], message })
      }
    })

  return z.union([provider, list])
}

type JwtConfig = Exclude<z.output<ReturnType<typeof jwtSchema>>, unknown[]>

/** Refuses a provider that would let in the tokens of strangers, unless its settings ask for that. */
export function checkJwt(jwt: JwtConfig | JwtConfig[], problems: RouteProblems): void {
  for (const [index, config] of [jwt].flat().entries()) {
    const at = Array.isArray(jwt) ? ['auth', 'jwt', index] : ['auth', 'jwt']
    if ((config.audience ?? config.claims?.['aud']) === undefined && !config.anyAudience) {
      problems.addUnlessStored(
        at,
        'has no `audience`, so Aries cannot tell the tokens for this service from those for other services; write the `aud` of your tokens as `audience`, or `anyAudience: true` to accept them all',
      )
    }
    if ((config.issuer ?? config.claims?.['iss']) === undefined && !config.anyIssuer) {
      problems.addUnlessStored(
        at,
        'has no `issuer`, so it accepts the tokens of other tenants of the provider; write the `iss` of your tokens as `issuer`, or `anyIssuer: true` if the keys sign only your tokens',
      )
    }
    if (config.anyAudience && config.audience !== undefined)
      problems.add([...at, 'anyAudience'], 'contradicts `audience`; remove one of them')
    if (config.anyIssuer && config.issuer !== undefined)
      problems.add([...at, 'anyIssuer'], 'contradicts `issuer`; remove one of them')
    const { protocol, hostname } = new URL(config.jwks)
    if (protocol === 'http:' && !isLoopback(hostname.replace(/[[\]]/g, '')) && !config.plainHttp) {
      problems.addUnlessStored(
        [...at, 'jwks'],
        'is plain HTTP to another machine, so whoever can change that traffic can forge tokens; use `https://`, or write `plainHttp: true` beside it if you trust the network',
      )
    }
  }
}

const require = createRequire(import.meta.url)

const CLOCK_TOLERANCE_S = 5
/** Most cookies of one name that are checked. */
const COOKIES_MAX = 4

interface Provider {
  readonly config: JwtConfig
  readonly keys: KeySet
}

interface JwtDeps {
  readonly client: HttpClient
  readonly keySets: Map<string, KeySet>
}

/** Signed tokens (RFC 7519) of identity providers. */
export class JwtAuth implements Auth {
  readonly #jose: typeof Jose
  readonly #providers: readonly Provider[]

  /** `configs`: one for each provider, with its `issuer` if there are several. */
  constructor({ client, keySets }: JwtDeps, configs: readonly JwtConfig[]) {
    // Load jose only when a route uses it.
    this.#jose = require('jose') as typeof Jose
    this.#providers = configs.map((config) => {
      const keys = keySets.get(config.jwks) ?? new KeySet({ client, jose: this.#jose }, config.jwks)
      keySets.set(config.jwks, keys)
      return { config, keys }
    })
  }

  async check(head: RequestHead): Promise<Verdict> {
    const bearer = /^bearer +(\S+)$/i.exec(head.header('authorization') ?? '')?.[1]
    let refused: Verdict | undefined
    let isForeign = false
    for (const provider of this.#providers) {
      const { cookie } = provider.config
      const sent = bearer !== undefined ? [bearer] : cookie ? cookiesOf(head, cookie) : []
      for (const token of sent.filter((one) => one !== '').slice(0, COOKIES_MAX)) {
        if (this.#providers.length > 1 && !this.#isIssuer(provider, token)) {
          isForeign = true
          continue
        }
        const verdict = await this.#checkToken(head, provider, token)
        if (verdict.refusal === undefined) return verdict
        // A 403 for a missing claim is more specific than a 401.
        if (refused?.refusal?.status !== 403) refused = verdict
      }
    }
    if (refused !== undefined) return refused
    return isForeign
      ? invalidToken('the token is not valid: its issuer (iss) is unknown')
      : loginRequired('Bearer', 'the request has no token')
  }

  #isIssuer({ config: { issuer } }: Provider, token: string): boolean {
    try {
      return [issuer].flat().includes(this.#jose.decodeJwt(token).iss)
    } catch {
      return false
    }
  }

  async #checkToken(
    head: RequestHead,
    { config, keys }: Provider,
    token: string,
  ): Promise<Verdict> {
    const { claims = {}, headers, issuer, audience } = config
    let payload: Jose.JWTPayload
    try {
      payload = await keys.verify(token, config.timeoutMs, {
        ...(issuer === undefined ? {} : { issuer }),
        ...(audience === undefined ? {} : { audience }),
        requiredClaims: ['exp'],
        clockTolerance: CLOCK_TOLERANCE_S,
      })
    } catch (thrown) {
      if (thrown instanceof AriesError) throw thrown
      const why =
        thrown instanceof this.#jose.errors.JWTExpired
          ? 'the token has expired'
          : `the token is not valid: ${(thrown as Error).message}`
      return invalidToken(why)
    }
    for (const [name, wanted] of Object.entries(claims)) {
      if (valuesOf(payload, name).includes(wanted)) continue
      const error = new AriesError(
        'ARIES_E_CLAIM_MISSING',
        `the route requires a claim with a certain value, but the token has no ${name} ${wanted}`,
      )
      return denied(replyError(error))
    }
    for (const [name, claim] of Object.entries(headers)) {
      const text = textOf(claimOf(payload, claim))
      head.setHeader(name, text && headerText(text))
    }
    const subject = textOf(payload.sub)
    head.login = subject
      ? { user: `jwt ${payload.iss} ${subject}`, credentials: '' }
      : loginByHeaders(head, Object.keys(headers), token)
    return PASSED
  }
}

function invalidToken(why: string): Verdict {
  return loginRequired('Bearer error="invalid_token"', why)
}

/** `name` may be a path with dots. Some providers have dots in the names themselves. */
function claimOf(payload: Jose.JWTPayload, name: string): unknown {
  if (Object.hasOwn(payload, name)) return payload[name]
  return name.split('.').reduce<unknown>((value, part) => {
    const isObject = typeof value === 'object' && value !== null && Object.hasOwn(value, part)
    return isObject ? (value as Record<string, unknown>)[part] : undefined
  }, payload)
}

function valuesOf(payload: Jose.JWTPayload, name: string): readonly string[] {
  const claim = claimOf(payload, name)
  const text = textOf(claim)
  if (text === undefined) return []
  return Array.isArray(claim) ? claim.map(String) : [text, ...text.split(' ')]
}

/** Undefined when the claim is missing or an object. */
function textOf(claim: unknown): string | undefined {
  if (Array.isArray(claim)) return claim.map(String).join(',')
  if (typeof claim === 'string') return claim
  return typeof claim === 'number' || typeof claim === 'boolean' ? String(claim) : undefined
}
