/** What the kinds of logins share. */
import { AriesError } from '../../base/errors.ts'
import type { Values } from '../option.ts'
import { type Reply, replyError } from '../reply.ts'
import type { Login, RequestHead } from '../request.ts'
import type { Verdict } from '../step.ts'

/** Headers that only the front writes, and those about the body. Many services name the user in `X-Forwarded-User`. */
const NOT_PASSED =
  /^(aries-.*|connection|content-.*|cookie|expect|forwarded|host|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade|via|x-forwarded-(?:for|host|proto))$/i

/** Returns why the front cannot request `text`; undefined when it can. */
function urlWords(text: string): string | undefined {
  const url = URL.parse(text)
  if (url === null || !/^https?:$/.test(url.protocol)) return 'must be an http or https URL'
  if (url.username !== '' || url.password !== '') return 'must not contain a user or password'
  return undefined
}

/** The name of a request header that tells a target about the user. */
export function passedName(fieldName: Values['fieldName']) {
  return fieldName.refine(
    (name) => !NOT_PASSED.test(name),
    'can only be set by the front; choose another name',
  )
}

/** The types of values in their schemas. */
export function loginValues({ z, fieldName, quantity }: Values) {
  return {
    passedName: passedName(fieldName),
    urlSchema: z.string().refine((text) => urlWords(text) === undefined, {
      error: ({ input }) => urlWords(String(input)) ?? '',
    }),
    timeout: quantity('ms', 1, 60_000).default(5_000),
  }
}

export const PASSED: Verdict = {}

/** Decides whether a client may use a route. */
export interface Auth {
  /**
   * Checks the request, and sets its `login` and the headers that tell the target about the user. Throws the
   * `AriesError` to answer with when that is not possible at the moment.
   */
  check(head: RequestHead): Verdict | Promise<Verdict>
}

export function denied(refusal: Reply): Verdict {
  return { refusal, isDenied: true }
}

/** `challenge`: tells the client how to log in (RFC 9110 §11.6.1). */
export function loginRequired(challenge: string, why: string): Verdict {
  const error = new AriesError('ARIES_E_LOGIN_REQUIRED', why)
  return denied(replyError(error, [['www-authenticate', challenge]]))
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
  return { user: line(named), credentials: lines, coversHeaders: true }
}

/** `text` as a header value: in UTF-8, one character for each byte, without control characters. */
export function headerText(text: string): string {
  return Buffer.from(text.replace(/\p{Cc}/gu, ' ').trim()).toString('latin1')
}

/** The client learns only that its login cannot be checked. */
export function unavailable(where: string, cause: unknown): AriesError {
  const { code, message } = cause as NodeJS.ErrnoException
  const words = `${where} cannot be asked to authenticate the request: ${code ?? message}`
  return new AriesError('ARIES_E_AUTH_UNAVAILABLE', words, { cause })
}
