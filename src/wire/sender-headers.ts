/**
 * The headers by which an application may know its users. Any name may serve for that, so all count but those that are
 * known to change between the attempts of one sender. To count one too many only refuses a retry.
 */
const wordsOf = (list: string): string => `(?:${list.trim().split(/\s+/).join('|')})`

/** These never count. `credentialsIn` decides about the first three. */
const NEVER = new RegExp(
  `^${wordsOf('authorization x-api-key cookie idempotency-key aries-.* sec-.* .*user-agent .*[cx]srf.*')}$`,
)
/** Such a word outweighs those below, as in `X-Forwarded-User`. */
const OF_USERS =
  /auth|token|jwt|secret|session|user|mail|account|tenant|customer|principal|identity|cert|key|client-id|login|\buid\b/
/** The beginnings of the names of HTTP itself, and of proxies. */
const OF_TRANSPORT = wordsOf(`
  accept content if cache-control pragma range prefer priority origin referer host connection keep-alive te trailer
  transfer-encoding expect upgrade max-forwards early-data dnt dpop digest repr-digest save-data requested-with grpc
  via forwarded original cdn cf cloudfront fastly akamai varnish timer fly envoy azure fd vercel amz-cf amz-sdk
  stainless goog-api-client`)
/** Words of tracing, of retries and of the client's state, anywhere in a name. */
const OF_ATTEMPTS = wordsOf(String.raw`
  \w*trac(?:e|ing)\w* span\w* baggage b3 sw8 datadog newrelic instana correlation\w* req(?:uest)?-?id
  request-(?:start|context) queue-start invocation retry\w* retries attempts? delivery redelivery
  unique-id log-id rndr-id dtpc date time timestamp timeout deadline nonce \w\w+-signature ip version`)
const HARMLESS = new RegExp(`^(?:x-)?${OF_TRANSPORT}(?:-|$)|(?:^|-)${OF_ATTEMPTS}(?:-|$)`)

/** Cookies that may be a login. Those of well-known analytics have such names, too, and change all the time. */
const LOGIN_COOKIE =
  /^(?!_(?:hj|uet|_stripe)|ai_|.*[cx]srf).*(?:sess|sid$|auth|token|jwt|user|log(?:in|ged)|identity)/i

/** No longer name is harmless, and the search in one would be slow. */
const NAME_LENGTH_MAX = 64
const VERDICTS_MAX = 256

/** By name in lower case. */
const verdicts = new Map<string, boolean>()

function isLogin(cookie: string): boolean {
  return LOGIN_COOKIE.test(cookie.slice(0, NAME_LENGTH_MAX).split('=')[0]!)
}

function counts(name: string): boolean {
  return !NEVER.test(name) && (!HARMLESS.test(name) || OF_USERS.test(name))
}

/** `flat`: names and values alternate. The result depends on neither their order nor the case of names. */
export function senderHeadersIn(flat: readonly string[]): string {
  if (verdicts.size > VERDICTS_MAX) verdicts.clear()
  const lines: string[] = []
  const cookies: string[] = []
  let hasSharedCredentials = false
  for (let i = 0; i < flat.length; i += 2) {
    const name = flat[i]!.toLowerCase()
    const value = flat[i + 1]!
    if (name.length > NAME_LENGTH_MAX || verdicts.getOrInsertComputed(name, counts))
      lines.push(`${name}: ${value}`)
    else if (name === 'cookie') cookies.push(...value.split(';').map((each) => each.trim()))
    else if (name === 'x-api-key' || (name === 'authorization' && /^basic /i.test(value)))
      hasSharedCredentials = true
  }
  // The password of a whole site and the API key of a page are the same for all its users.
  if (hasSharedCredentials) lines.push(...cookies.filter(isLogin))
  return lines.sort().join('\n')
}
