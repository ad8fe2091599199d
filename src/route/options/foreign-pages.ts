/**
 * Keeps pages of other sites from opening a WebSocket with the login of their visitor. Browsers add passwords and
 * cookies to a handshake by themselves, and let any page read the messages, because CORS does not apply to WebSockets.
 */
import { isLoopback } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { denied } from '../logins/login.ts'
import { routeOption } from '../option.ts'
import { replyError } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { Step } from '../step.ts'
import { type CorsConfig, originTest } from './cors.ts'

interface Route {
  readonly auth?: unknown
  readonly cors?: CorsConfig
  /** The conditions of the route. */
  readonly headers?: object
}

export const foreignPages = routeOption({
  on: 'all',
  schema: () => ({}),
  step(route): Step | undefined {
    const { auth, cors, headers = {} } = route as Route
    const choosesOrigins = Object.keys(headers).some((name) => name.toLowerCase() === 'origin')
    if (auth === undefined || choosesOrigins) return undefined
    const isListed = cors?.credentials ? originTest(cors.origins) : () => false
    return {
      admit(head) {
        const origin = head.upgrade === undefined ? undefined : head.header('origin')
        if (origin === undefined || isListed(origin)) return undefined
        if (!mayHaveBrowserLogin(head) || !isOtherSite(origin, head.publicHost)) return undefined
        const why = 'a page of another site may not open a WebSocket with the login of its visitor'
        return denied(replyError(new AriesError('ARIES_E_ORIGIN_REFUSED', why)))
      },
    }
  },
  inherit: (own, exact) => own ?? exact,
})

/** No browser adds a bearer token to a handshake. */
function mayHaveBrowserLogin(head: RequestHead): boolean {
  const authorization = head.header('authorization')
  if (authorization === undefined) return head.header('cookie') !== undefined
  return !/^bearer /i.test(authorization)
}

/** `null` is the origin of a sandboxed frame, which any page can make. Other schemes are those of installed apps. */
function isOtherSite(origin: string, host: string): boolean {
  if (origin === 'null') return true
  return /^https?:/.test(origin) && siteOf(origin) !== siteOf(`http://${host}`)
}

/** Endings such as `.co.uk` and `.com.au`, below which strangers register their names. */
const SHARED_ENDING = /\.(?:ac|com?|edu|gov?|net?|org?)\.[a-z]{2}$/

/** All loopback addresses are one site: the server of a page in development often has another name than Aries. */
function siteOf(url: string): string | undefined {
  const name = URL.parse(url)?.hostname.replace(/\.$|[[\]]/g, '')
  if (name !== undefined && isLoopback(name)) return 'localhost'
  if (name === undefined || /^[\d.]+$/.test(name)) return name
  return name
    .split('.')
    .slice(SHARED_ENDING.test(name) ? -3 : -2)
    .join('.')
}
