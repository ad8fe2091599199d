/** Who may use a route: clients with certain addresses (`allow`, `deny`), and those with a login (`auth`). */
import { hash } from 'node:crypto'
import { AriesError } from '../../base/errors.ts'
import { AddressList } from '../address-list.ts'
import { BasicAuth, basicSchema } from '../logins/basic.ts'
import { ForwardAuth, forwardSchema } from '../logins/forward.ts'
import { checkJwt, JwtAuth, jwtSchema } from '../logins/jwt.ts'
import type { KeySet } from '../logins/key-set.ts'
import { type Auth, denied } from '../logins/login.ts'
import { PasswordChecks } from '../logins/password-checks.ts'
import { routeOption, type Settings, type StepContext, type Values } from '../option.ts'
import { replyError } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { Step, Verdict } from '../step.ts'

/** The most entries of one list of addresses. */
const ADDRESSES_MAX = 10_000

/** Where the proxies in front of Aries usually are. A proxy with a public address is rather that of an office. */
const PRIVATE = new AddressList([
  'unix',
  '127.0.0.0/8',
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '100.64.0.0/10',
  '169.254.0.0/16',
  '::1',
  'fc00::/7',
  'fe80::/10',
])

const schema = (values: Values) => {
  const { z, trustable } = values
  return {
    allow: z
      .array(trustable)
      .min(1)
      .max(ADDRESSES_MAX)
      .optional()
      .describe(
        'Addresses and subnets (IPv4, IPv6) that may use the route; `unix`: clients on a Unix socket. Others get 403. Behind `front.trustedProxies`, the reported address counts. Default: all.',
      ),
    allowForwarded: z
      .boolean()
      .optional()
      .describe(
        'Lets a proxy whose private or loopback address is in `allow` bring in all its clients. Default: what it forwards gets 403, unless it is in `front.trustedProxies` and reports an allowed client.',
      ),
    deny: z
      .array(trustable)
      .min(1)
      .max(ADDRESSES_MAX)
      .optional()
      .describe('Addresses and subnets that get 403, even if `allow` contains them.'),
    satisfy: z
      .enum(['all', 'any'])
      .optional()
      .describe(
        '`all` (default): a client needs both an allowed address and authentication. `any`: either is enough.',
      ),
    auth: z
      .union([
        z
          .strictObject({ basic: basicSchema(values).describe('Users with passwords.') })
          .describe('Asks for a user name and a password (HTTP Basic).'),
        z
          .strictObject({
            jwt: jwtSchema(values).describe(
              'Which tokens are accepted. With several providers, a list.',
            ),
          })
          .describe('Requires a signed token (JWT) of an identity provider.'),
        z
          .strictObject({ forward: forwardSchema(values).describe('The service that decides.') })
          .describe('Asks another service about each request, such as Authelia or oauth2-proxy.'),
      ])
      .optional()
      .describe('Who may use the route. Absent: everyone.'),
  }
}

export type AccessConfig = Settings<typeof schema>
type AuthConfig = NonNullable<AccessConfig['auth']>

export const access = routeOption({
  on: 'all',
  schema,
  check({ satisfy, auth, allow, allowForwarded, deny }, problems) {
    if (auth && 'jwt' in auth) checkJwt(auth.jwt, problems)
    if (allowForwarded && !allow) problems.add(['allowForwarded'], 'needs `allow`')
    if (satisfy && !(auth && (allow ?? deny))) {
      problems.add(['satisfy'], 'needs `auth`, and `allow` or `deny`')
    }
  },
  step(route, context) {
    if (accessRulesOf(route) === undefined) return undefined
    const auth = route.auth && compileAuth(route.auth, context)
    return new Access(
      compileAddressCheck(route),
      auth,
      route.satisfy === 'any',
      userHeaders([route.auth]),
    )
  },
  /** Adds the rules of `exact` that the route does not have itself. */
  inherit(own: Access | undefined, exact: Access | undefined) {
    if (own === undefined || exact === undefined) return own ?? exact
    // Then its address rules only exempt clients from its login.
    const inherited = exact.isEither ? undefined : exact.checkAddress
    return new Access(own.checkAddress ?? inherited, own.auth ?? exact.auth, own.isEither)
  },
})

/** Deeply equal for routes that let the same clients in. Undefined: the route lets everyone in. */
export function accessRulesOf(route: AccessConfig): unknown[] | undefined {
  const { auth, allow, allowForwarded, deny, satisfy } = route
  if ((auth ?? allow ?? deny) === undefined) return undefined
  return [auth, allow, deny, satisfy, ...(allowForwarded ? [true] : [])]
}

class Access implements Step {
  readonly checkAddress: AddressCheck | undefined
  readonly auth: Auth | undefined
  /** Clients need either an accepted address or a login, not both. */
  readonly isEither: boolean
  readonly guardedHeaders: readonly string[]

  constructor(
    checkAddress: AddressCheck | undefined,
    auth: Auth | undefined,
    isEither: boolean,
    guardedHeaders: readonly string[] = [],
  ) {
    this.checkAddress = checkAddress
    this.auth = auth
    this.isEither = isEither
    this.guardedHeaders = guardedHeaders
  }

  screen(head: RequestHead): Verdict | undefined {
    const error = this.isEither ? undefined : this.checkAddress?.(head.remoteAddress, head)
    return error && denied(replyError(error))
  }

  authorize(head: RequestHead): Verdict | Promise<Verdict> | undefined {
    const isExempt = this.isEither && this.checkAddress?.(head.remoteAddress, head) === undefined
    return isExempt ? undefined : this.auth?.check(head)
  }
}

export type AddressCheck = (address: string, head?: RequestHead) => AriesError | undefined

/** Returns undefined when the route accepts all addresses. */
export function compileAddressCheck(
  { allow, allowForwarded, deny }: AccessConfig,
  owner = 'route',
): AddressCheck | undefined {
  if (allow === undefined && deny === undefined) return undefined
  const allowed = allow && new AddressList(allow)
  const denied = deny && new AddressList(deny)
  const refusal = (who: string): AriesError =>
    new AriesError('ARIES_E_ADDRESS_REFUSED', `the ${owner} does not accept ${who}`)
  const refusesProxies = !allowForwarded && allow?.every((subnet) => !subnet.endsWith('/0'))
  return (address, head) => {
    // A client that reset its connection before it was accepted has no address, but its request can be read.
    const isDenied = address === '' || denied?.has(address) === true
    if (isDenied || allowed?.has(address) === false)
      return refusal(address || 'a client without an address')
    if (!refusesProxies || head?.isOfUnknownClient !== true || !PRIVATE.has(address))
      return undefined
    return refusal(
      'a request that a proxy has forwarded, unless the proxy is in front.trustedProxies and names its client in X-Forwarded-For',
    )
  }
}

/** Loaded keys by URL. Like checked passwords, they are kept when the configuration changes. */
class KeySets extends Map<string, KeySet> {}

export function compileAuth(
  config: AuthConfig,
  context: Pick<StepContext, 'http' | 'shared'>,
): Auth {
  if ('basic' in config) return new BasicAuth(context.shared(PasswordChecks), config.basic)
  if ('forward' in config) return new ForwardAuth(context.http, config.forward)
  return new JwtAuth(
    { client: context.http, keySets: context.shared(KeySets) },
    [config.jwt].flat(),
  )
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
