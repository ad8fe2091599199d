import type { z } from 'zod'
import { COOKIE_OF_ONE, PROXY_CLAIM_NAMES } from '../headers.ts'
import type { HttpClient, Values } from '../option.ts'
import type { RequestHead } from '../request.ts'
import type { Verdict } from '../step.ts'
import { type Auth, denied, loginByHeaders, loginValues } from './login.ts'

export function forwardSchema(values: Values) {
  const { z } = values
  const { passedName, timeout, urlSchema } = loginValues(values)
  return z.strictObject({
    url: urlSchema.describe(
      'Gets a GET with the headers of the client, and with `X-Forwarded-Method`, `-Proto`, `-Host`, `-Uri` and `-For`. With 2xx, the request passes. Any other response goes to the client.',
    ),
    headers: z
      .array(passedName)
      .max(100)
      .default([])
      .describe('Response headers of the service that are passed on to the target.'),
    timeoutMs: timeout.describe('Maximum time for the auth service to respond.'),
  })
}

type ForwardConfig = z.output<ReturnType<typeof forwardSchema>>

/** Headers that the service does not get: about connection, body and client, and other forms of the URL. */
const NOT_ASKED =
  /^(aries-.*|connection|content-length|expect|forwarded|host|if-.*|keep-alive|proxy-.*|range|sec-websocket-.*|te|trailer|transfer-encoding|upgrade|x-forwarded-.*|x-original-.*|x-rewrite-url|x-real-ip)$/i
/** Response headers of the service that the client does not get, because the front writes them itself. */
const NOT_ANSWERED =
  /^(aries-.*|connection|content-length|keep-alive|proxy-connection|trailer|transfer-encoding|upgrade)$/i

/** Asks another service about each request. */
export class ForwardAuth implements Auth {
  readonly #client: HttpClient
  readonly #config: ForwardConfig

  constructor(client: HttpClient, config: ForwardConfig) {
    this.#client = client
    this.#config = config
  }

  async check(head: RequestHead): Promise<Verdict> {
    const { url, headers: passed, timeoutMs } = this.#config
    const answer = await this.#client.get(
      url,
      questionHeaders(head),
      timeoutMs,
      head.findConnectionLogin(),
    )
    const { status, headers, body } = answer
    if (status < 200 || status > 299) {
      const own = headers.filter(([name]) => !NOT_ANSWERED.test(name))
      return denied({ status, headers: own, body })
    }
    const sent = head.credentials
    for (const name of passed) {
      const lower = name.toLowerCase()
      const values = headers.filter(([each]) => each.toLowerCase() === lower)
      head.setHeader(name, values.map(([, value]) => value).join(', ') || undefined)
    }
    head.login = loginByHeaders(head, passed, sent)
    // The service may renew its session.
    const cookies = headers.filter(([name]) => name.toLowerCase() === 'set-cookie')
    return { answerHeaders: cookies.length === 0 ? cookies : [...cookies, COOKIE_OF_ONE] }
  }
}

function questionHeaders(head: RequestHead): string[] {
  const own = head.headers.filter(([sent]) => {
    const name = sent.replaceAll('_', '-').toLowerCase()
    if (NOT_ASKED.test(name)) return false
    // The service may believe such a header, so it gets one only from a trusted proxy, as targets do.
    return !PROXY_CLAIM_NAMES.includes(name) || head.passedHeaders.some(([one]) => one === sent)
  })
  return [
    ...own.flat(),
    'X-Forwarded-Method',
    head.method,
    'X-Forwarded-Proto',
    head.scheme,
    'X-Forwarded-Host',
    head.publicHost,
    'X-Forwarded-Uri',
    head.target,
    'X-Forwarded-For',
    head.remoteAddress,
  ]
}
