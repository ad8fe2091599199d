import { setTimeout as sleep } from 'node:timers/promises'
import type * as Jose from 'jose'
import { AriesError } from '../../base/errors.ts'
import type { HttpClient } from '../option.ts'
import { unavailable } from './login.ts'

/** Older keys are loaded again before a token is checked, so that withdrawn ones stop working. */
const FRESH_MS = 600_000
/** From this age on, keys are loaded in the background, so that no request of a busy route waits. */
const REFRESH_MS = FRESH_MS - 60_000
/** How long the last known keys are used while no new ones can be loaded. */
const STALE_MS = 86_400_000
/** Minimum time between two loads, whether they succeed or fail. */
const COOLDOWN_MS = 30_000
/** Longest wait of requests with old keys for a provider that has failed the last time. */
const RETRY_WAIT_MS = 1_000

interface KeySetDeps {
  readonly client: HttpClient
  readonly jose: typeof Jose
}

interface Load {
  readonly ended: Promise<void>
  /** Resolves when requests should go on with the old keys. */
  readonly overdue: Promise<void>
}

/** The public keys of an issuer. */
export class KeySet {
  readonly #deps: KeySetDeps
  readonly #url: string
  #keys: Jose.JWTVerifyGetKey | undefined
  #loadedMs = Number.NEGATIVE_INFINITY
  #triedMs = Number.NEGATIVE_INFINITY
  #running: Load | undefined
  /** Why the last load failed. */
  #failure: AriesError | undefined

  constructor(deps: KeySetDeps, url: string) {
    this.#deps = deps
    this.#url = url
  }

  /**
   * Returns the claims of a token. Throws `ARIES_E_AUTH_UNAVAILABLE` when its key cannot be loaded, and another kind
   * of error when the token is not valid. `timeoutMs`: for a load.
   */
  async verify(
    token: string,
    timeoutMs: number,
    options: Jose.JWTVerifyOptions,
  ): Promise<Jose.JWTPayload> {
    const { JWKSNoMatchingKey, JWSSignatureVerificationFailed } = this.#deps.jose.errors
    let used: Jose.JWTVerifyGetKey | undefined
    const find: Jose.JWTVerifyGetKey = async (...parts) => {
      used = await this.#currentKeys(timeoutMs)
      return used(...parts)
    }
    try {
      return await this.#verify(token, find, options)
    } catch (thrown) {
      const isUnknown = thrown instanceof JWKSNoMatchingKey
      // A new key may have no id, or that of the old one.
      if (!isUnknown && !(thrown instanceof JWSSignatureVerificationFailed)) throw thrown
      await this.#load(timeoutMs)?.ended
      if (this.#keys !== used) return await this.#verify(token, find, options)
      throw (isUnknown && this.#failure) || thrown
    }
  }

  /** Tries each key that may have signed the token. */
  async #verify(
    token: string,
    find: Jose.JWTVerifyGetKey,
    options: Jose.JWTVerifyOptions,
  ): Promise<Jose.JWTPayload> {
    const { errors, jwtVerify } = this.#deps.jose
    try {
      return (await jwtVerify(token, find, options)).payload
    } catch (thrown) {
      if (!(thrown instanceof errors.JWKSMultipleMatchingKeys)) throw thrown
      for await (const key of thrown) {
        try {
          return (await jwtVerify(token, key, options)).payload
        } catch (refused) {
          // jose throws a `TypeError` for a key that is too short.
          const isOtherKey =
            refused instanceof errors.JWSSignatureVerificationFailed || refused instanceof TypeError
          if (!isOtherKey) throw refused
        }
      }
      throw new errors.JWSSignatureVerificationFailed()
    }
  }

  async #currentKeys(timeoutMs: number): Promise<Jose.JWTVerifyGetKey> {
    const ageMs = msSince(this.#loadedMs)
    if (ageMs < REFRESH_MS) return this.#keys!
    const load = this.#load(timeoutMs)
    if (ageMs >= FRESH_MS) await (ageMs < STALE_MS ? load?.overdue : load?.ended)
    if (msSince(this.#loadedMs) < STALE_MS) return this.#keys!
    throw this.#failure
  }

  /** Returns the running load, or begins one. Undefined: the last one is too recent. */
  #load(timeoutMs: number): Load | undefined {
    if (this.#running !== undefined || msSince(this.#triedMs) < COOLDOWN_MS) return this.#running
    const ended = this.#fetch(timeoutMs).finally(() => {
      this.#running = undefined
    })
    const overdue =
      this.#failure === undefined
        ? ended
        : Promise.race([ended, sleep(RETRY_WAIT_MS, undefined, { ref: false })])
    this.#running = { ended, overdue }
    return this.#running
  }

  async #fetch(timeoutMs: number): Promise<void> {
    const { client, jose } = this.#deps
    const isFirst = this.#keys === undefined && this.#failure === undefined
    try {
      const { status, body } = await client.get(
        this.#url,
        ['accept', 'application/json'],
        timeoutMs,
      )
      if (status !== 200) throw new Error(`the identity provider responded with status ${status}`)
      this.#keys = jose.createLocalJWKSet(JSON.parse(body.toString()))
      this.#loadedMs = Date.now()
      this.#failure = undefined
    } catch (thrown) {
      this.#failure = thrown instanceof AriesError ? thrown : unavailable(this.#url, thrown)
      // Without any keys, one mishap would lock all users out for the whole pause.
      if (isFirst) return
    }
    this.#triedMs = Date.now()
  }
}

/** By the wall clock, which also counts while the machine is suspended. A clock that is set back makes things old. */
function msSince(ms: number): number {
  return Math.abs(Date.now() - ms)
}
