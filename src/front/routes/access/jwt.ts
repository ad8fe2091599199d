import { createRequire } from 'node:module'
import type * as Jose from 'jose'
import { AriesError } from '../../../base/errors.ts'
import type { JwtConfig } from '../../../config/schema/auth.ts'
import { replyError } from '../../plan/reply.ts'
import type { RequestHead } from '../../plan/request.ts'
import { cookiesOf } from '../../plan/request-key.ts'
import { type AuthClient, unavailable } from './auth-client.ts'
import {
  type Auth,
  type AuthVerdict,
  headerText,
  loginByHeaders,
  loginRequired,
  PASSED,
} from './verdict.ts'

const require = createRequire(import.meta.url)

/** Keys are loaded again after this time, so that removed ones stop working. */
const REFRESH_MS = 600_000
/** How long the last known keys are used while no new ones can be loaded. */
const STALE_MS = 86_400_000
/** Minimum time between two loads that unknown keys cause. */
const COOLDOWN_MS = 30_000
const CLOCK_TOLERANCE_S = 5
/** Most cookies of one name that are checked. */
const COOKIES_MAX = 4

interface KeySetDeps {
  readonly client: AuthClient
  readonly jose: typeof Jose
}

/** The public keys of an issuer. */
export class KeySet {
  readonly #url: string
  readonly #jose: typeof Jose
  readonly #keys: ReturnType<typeof Jose.createRemoteJWKSet>
  #refreshAtMs = 0

  constructor({ client, jose }: KeySetDeps, { jwks, timeoutMs }: JwtConfig) {
    this.#url = jwks
    this.#jose = jose
    const load = async (url: string): Promise<Response> => {
      const { status, body } = await client.get(url, ['accept', 'application/json'], timeoutMs)
      const json = async (): Promise<unknown> => JSON.parse(body.toString())
      return { status, json } as Response
    }
    this.#keys = jose.createRemoteJWKSet(new URL(jwks), {
      timeoutDuration: timeoutMs,
      cooldownDuration: COOLDOWN_MS,
      cacheMaxAge: STALE_MS,
      [jose.customFetch]: load,
    })
  }

  /**
   * Returns the claims of a token. Throws an error of jose when the token is not valid, and
   * `ARIES_E_AUTH_UNAVAILABLE` when no keys can be loaded.
   */
  async verify(token: string, options: Jose.JWTVerifyOptions): Promise<Jose.JWTPayload> {
    const { JWSSignatureVerificationFailed } = this.#jose.errors
    try {
      return await this.#verify(token, options)
    } catch (thrown) {
      // A token without `kid` does not tell whether its key is a new one.
      const mayBeNew =
        thrown instanceof JWSSignatureVerificationFailed &&
        this.#jose.decodeProtectedHeader(token).kid === undefined &&
        !this.#keys.coolingDown
      if (!mayBeNew || !(await this.#reload())) throw thrown
      return await this.#verify(token, options)
    }
  }

  /** Tries each key that may have signed the token. */
  async #verify(token: string, options: Jose.JWTVerifyOptions): Promise<Jose.JWTPayload> {
    const { JWKSMultipleMatchingKeys, JWSSignatureVerificationFailed } = this.#jose.errors
    try {
      return (await this.#jose.jwtVerify(token, this.#find, options)).payload
    } catch (thrown) {
      if (!(thrown instanceof JWKSMultipleMatchingKeys)) throw thrown
      for await (const key of thrown) {
        try {
          return (await this.#jose.jwtVerify(token, key, options)).payload
        } catch (refused) {
          if (!(refused instanceof JWSSignatureVerificationFailed)) throw refused
        }
      }
      throw new JWSSignatureVerificationFailed()
    }
  }

  readonly #find: Jose.JWTVerifyGetKey = async (header, token) => {
    this.#refresh()
    try {
      return await this.#keys(header, token)
    } catch (thrown) {
      const { JWKSNoMatchingKey, JWKSMultipleMatchingKeys, JOSENotSupported } = this.#jose.errors
      const ofToken = [JWKSNoMatchingKey, JWKSMultipleMatchingKeys, JOSENotSupported]
      if (ofToken.some((kind) => thrown instanceof kind)) throw thrown
      throw thrown instanceof AriesError ? thrown : unavailable(this.#url, thrown)
    }
  }

  /** Loads the keys again in the background. If that fails, the known ones stay in use. */
  #refresh(): void {
    const nowMs = performance.now()
    if (nowMs < this.#refreshAtMs) return
    const isFirst = this.#refreshAtMs === 0
    this.#refreshAtMs = nowMs + REFRESH_MS
    if (isFirst) return
    void this.#reload().then((isLoaded) => {
      if (!isLoaded) this.#refreshAtMs = nowMs + COOLDOWN_MS
    })
  }

  #reload(): Promise<boolean> {
    return this.#keys.reload().then(
      () => true,
      () => false,
    )
  }
}

interface Provider {
  readonly config: JwtConfig
  readonly keys: KeySet
}

interface JwtDeps {
  readonly client: AuthClient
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
      const keys = keySets.get(config.jwks) ?? new KeySet({ client, jose: this.#jose }, config)
      keySets.set(config.jwks, keys)
      return { config, keys }
    })
  }

  async check(head: RequestHead): Promise<AuthVerdict> {
    const bearer = /^bearer +(\S+)$/i.exec(head.header('authorization') ?? '')?.[1]
    let refused: AuthVerdict | undefined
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
  ): Promise<AuthVerdict> {
    const { claims = {}, headers, issuer, audience } = config
    let payload: Jose.JWTPayload
    try {
      payload = await keys.verify(token, {
        ...(issuer === undefined ? {} : { issuer }),
        ...(audience === undefined ? {} : { audience }),
        requiredClaims: ['exp'],
        clockTolerance: CLOCK_TOLERANCE_S,
      })
    } catch (thrown) {
      const { JOSEError, JWTExpired } = this.#jose.errors
      if (!(thrown instanceof JOSEError)) throw thrown
      const why =
        thrown instanceof JWTExpired
          ? 'the token has expired'
          : `the token is not valid: ${thrown.message}`
      return invalidToken(why)
    }
    for (const [name, wanted] of Object.entries(claims)) {
      if (valuesOf(payload, name).includes(wanted)) continue
      const error = new AriesError('ARIES_E_CLAIM_MISSING', `the token has no ${name} ${wanted}`)
      return { refusal: replyError(error) }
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

function invalidToken(why: string): AuthVerdict {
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
