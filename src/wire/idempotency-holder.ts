/**
 * Who sent a request with an `Idempotency-Key`. Only they get its reply again. Users with a name have keys of their own.
 * Other credentials may be another user's or the same user's renewed ones, so a request with them is refused: neither a
 * new run nor the reply would be right for both.
 */
import { hash } from 'node:crypto'
import { HEADER } from './headers.ts'
import { senderHeadersIn } from './sender-headers.ts'

/** All parts are digests, or empty. */
export interface KeyHolder {
  /** The user that the front has identified, by a login or a certificate. */
  readonly user: string
  /** What else the sender has shown. */
  readonly credentials: string
  /** For a call: the key of the request, if that is so short that the call's key may contain it by chance. */
  readonly shortKey?: string | undefined
  /**
   * The other headers by which an application may know its users. Undefined: they do not count, or 0.9.0 has named the
   * holder or stored the reply. They are never part of `user`, so a retry that differs in them cannot run a second time.
   */
  readonly headers?: string | undefined
}

interface Headers {
  list(name: string): string | undefined
  flat(): readonly string[]
}

/** In base64: 132 bits. A worker saves a thousand of them. */
const DIGEST_LENGTH = 22
/** A key of this length is not part of another one by chance. */
const LONG_KEY_LENGTH = 16

/** The digests differ for each key, so stored replies do not show which have the same sender. */
export function keyHolder(
  key: string,
  user: string,
  credentials: string,
  headers?: string,
): KeyHolder {
  const digest = (text: string): string =>
    text === '' ? '' : hash('sha256', `${key}\n${text}`, 'base64').slice(0, DIGEST_LENGTH)
  return {
    user: digest(user),
    credentials: digest(credentials),
    headers: headers && digest(headers),
  }
}

/** What an application may know its users by. Cookies count last, because they also change for other reasons. */
export function credentialsIn(headers: Pick<Headers, 'list'>): string {
  const tokens = [headers.list('authorization'), headers.list('x-api-key')]
  if (tokens.some((token) => token !== undefined)) return tokens.join('\n')
  return headers.list('cookie') ?? ''
}

export function formatHolder({ user, credentials, shortKey = '', headers }: KeyHolder): string {
  return `${user};${credentials};${shortKey}${headers === undefined ? '' : `;${headers}`}`
}

/** Whether a reply that was stored for one may go to the other. */
export function mayShareReply(a: KeyHolder | undefined, b: KeyHolder | undefined): boolean {
  if (!a || !b) return true
  // Requests with different keys have led to the same key of a call, so that is the application's own.
  if (a.shortKey && b.shortKey && a.shortKey !== b.shortKey) return true
  if (a.headers !== undefined && b.headers !== undefined && a.headers !== b.headers) return false
  return a.user === b.user && a.credentials === b.credentials
}

/** The holder of the key of a request. Undefined: code of the application calls with a key of its own. */
export function holderIn(headers: Headers, key: string, isCall: boolean): KeyHolder | undefined {
  const named = headers.list(HEADER.holder)
  if (named !== undefined) {
    const [user = '', credentials = '', shortKey, others] = named.split(';')
    return { user, credentials, shortKey: shortKey || undefined, headers: others }
  }
  const credentials = credentialsIn(headers)
  if (!isCall) return keyHolder(key, '', credentials, senderHeadersIn(headers.flat()))
  return credentials === '' ? undefined : keyHolder(key, '', credentials)
}

/** A request with a key, for which code makes calls. */
export interface KeyedRequest {
  readonly key: string
  /** Path and query. */
  readonly target: string
  readonly holder: KeyHolder | undefined
}

/**
 * The holder of the key of a call, if that was made from the key of the request. Only a request that is passed on runs
 * for each user: otherwise users could choose a key of the application, and have its call applied once for each of them.
 */
export function holderOfCall(
  call: { readonly key: string; readonly url: string },
  { key, target, holder }: KeyedRequest,
): KeyHolder | undefined {
  if (holder === undefined || !call.key.includes(key)) return undefined
  if (call.key === key && call.url === target) return holder
  const isShort = key.length < LONG_KEY_LENGTH && key !== call.key
  const shortKey =
    holder.shortKey ?? (isShort ? keyHolder(call.key, '', key).credentials : undefined)
  return {
    user: '',
    credentials: holder.user + holder.credentials,
    shortKey,
    headers: holder.headers,
  }
}
