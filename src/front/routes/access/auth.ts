/** The logins that routes with `auth` require. */
import { hash } from 'node:crypto'
import type { AuthConfig } from '../../../config/schema/auth.ts'
import type { RequestHead } from '../../plan/request.ts'
import { AuthClient } from './auth-client.ts'
import { BasicAuth } from './basic.ts'
import { ForwardAuth } from './forward.ts'
import { JwtAuth } from './jwt.ts'
import type { KeySet } from './key-set.ts'
import { PasswordChecks } from './password-checks.ts'
import type { Auth } from './verdict.ts'

/** State that is kept when the configuration changes: checked passwords and loaded keys. */
export class AuthShared {
  readonly passwords = new PasswordChecks()
  readonly client = new AuthClient()
  /** By URL. */
  readonly keySets = new Map<string, KeySet>()
}

export function compileAuth(config: AuthConfig, shared: AuthShared): Auth {
  if ('basic' in config) return new BasicAuth(shared, config.basic)
  return 'jwt' in config
    ? new JwtAuth(shared, [config.jwt].flat())
    : new ForwardAuth(shared.client, config.forward)
}

/**
 * Makes sure that an upstream gets `Authorization`, because shared caches give the responses to other requests to
 * everybody (RFC 9111 §3.5). Servers with logins of their own ignore an unknown scheme, but would refuse `Basic`
 * without a password. The value differs for each user, for `Vary: Authorization`.
 */
export function showLogin(head: RequestHead): void {
  const user = (): string => JSON.stringify(head.guarded?.map((name) => head.header(name)))
  const value = head.header('authorization') || `Aries-Login ${hash('sha256', user(), 'base64url')}`
  // A client's own line is set again, because its `Connection` may name it.
  head.setHeader('Authorization', value)
}

/** Headers that clients may set on routes without `auth`, because targets have logins of their own. */
const COMMON = ['authorization']

/**
 * Names of the request headers that identify the user to targets, in lower case. They are removed on all routes,
 * because a client could set them on a route without `auth` to the same target.
 */
export function userHeaders(configs: readonly (AuthConfig | undefined)[]): readonly string[] {
  const names = configs.flatMap((config) => {
    if (config === undefined) return []
    if ('basic' in config) return config.basic.userHeader ?? []
    if ('forward' in config) return config.forward.headers
    return [config.jwt].flat().flatMap(({ headers }) => Object.keys(headers))
  })
  return [...new Set(names.map((name) => name.toLowerCase()))].filter(
    (one) => !COMMON.includes(one),
  )
}
