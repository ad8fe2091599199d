import { AriesError } from '../../../base/errors.ts'
import { credentialsIn } from '../../../wire/idempotency-holder.ts'
import type { Reply } from '../../plan/plan.ts'
import { replyError } from '../../plan/reply.ts'
import type { Login, RequestHead } from '../../plan/request.ts'

export interface AuthVerdict {
  /** The response to a request that may not pass. */
  readonly refusal?: Reply | undefined
  /** Headers to add to the response of the target. */
  readonly answerHeaders?: readonly (readonly [string, string])[] | undefined
}

export const PASSED: AuthVerdict = {}

/** Decides whether a client may use a route. */
export interface Auth {
  /**
   * Checks the request, and sets its `login` and the headers that tell the target about the user. Throws the
   * `AriesError` to answer with when that is not possible at the moment.
   */
  check(head: RequestHead): AuthVerdict | Promise<AuthVerdict>
}

/** `challenge`: tells the client how to log in (RFC 9110 §11.6.1). */
export function loginRequired(challenge: string, why: string): AuthVerdict {
  const error = new AriesError('ARIES_E_LOGIN_REQUIRED', why)
  return { refusal: replyError(error, [['www-authenticate', challenge]]) }
}

/** As in `Remote-User`, `X-User-Id`, `X-Auth-Request-Email` and `X-authentik-uid`. */
const NAMES_USER = /(?:^|[-_])(?:user(?:[-_]?(?:id|name))?|uid|sub(?:ject)?|e?mail)$/i

/**
 * The login of a request that has got the headers `names`. Not all of them name the user: groups are the same for many
 * users, and a token differs for one. `sent`: the credentials of the client, which count if no header does.
 */
export function loginByHeaders(head: RequestHead, names: readonly string[], sent: string): Login {
  const given = names.map((name) => name.toLowerCase()).filter((name) => head.header(name))
  const line = (name: string): string => `${name}: ${head.header(name)}`
  const lines = given.toSorted().map(line).join('\n')
  const named = given.toSorted().find((name) => NAMES_USER.test(name))
  if (named === undefined) return { user: undefined, credentials: `${lines}\n${sent}` }
  return { user: line(named), credentials: lines }
}

/** Call it before the login changes the headers. */
export function credentialsOf(head: RequestHead): string {
  const list = (name: string): string | undefined =>
    head.headers.flatMap(([each, value]) => (each.toLowerCase() === name ? [value] : [])).join() ||
    undefined
  return credentialsIn({ list })
}

/** `text` as a header value: in UTF-8, one character for each byte, without control characters. */
export function headerText(text: string): string {
  return Buffer.from(text.replace(/\p{Cc}/gu, ' ').trim()).toString('latin1')
}
