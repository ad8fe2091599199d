/** Where Aries differs from its peers on purpose. A test checks that each sentence is in its page. */
import type { Case, Exchange } from './cases.ts'
import { ROUTES } from './proxies.ts'

/** What was seen of one exchange, by name. */
export type Facts = Readonly<Record<string, string | undefined>>

export type When = (context: Case & Exchange & { readonly ours: Facts }) => unknown
/** `difference` matches `fact: what the peers do → what Aries does`. */
type Choice = readonly [page: string, says: string, difference: RegExp, when?: When]

const HEADERS = 'reference/request-headers.md'
const UPSTREAMS = 'reference/upstreams.md'
const FAILURES = 'reference/failures.md'
const FILES = 'reference/files.md'
const ACCESS = 'reference/access.md'
const RULES = 'internals/requests.md'

const sends =
  (text: string): When =>
  ({ request }) =>
    request.fields?.join().includes(text)
const isFile: When = ({ route }) => route === 'files'
const isForged: When = (context) => context.balancer && sends('Forwarded')(context)
const isNoOffer: When = ({ request: { isOld, upgrade = '' }, route }) =>
  isOld || /^(TLS|h2c)/.test(upgrade) || (route === 'library' && upgrade === 'tcp')
const isRepeated: When = ({ request, response, ours }) =>
  response.quits && !/^P(OST|ATCH)/.test(request.method ?? '') && Number(ours['attempts']) > 1
const isZipped: When = ({ ours }) => ours['client content-encoding']
const isResumed: When = ({ route, request, ours }) =>
  route === 'compress' && request.fields?.join().includes('If-Range') && ours['attempts'] === '2'
const onlyEnds: When = ({ request }) => request.leaves === 'close'
const hasTwoHosts: When = ({ h2, request }) => h2 && request.form === 'host twice'
const isWebDav: When = ({ request, response }) => request.method === 'PROPFIND' && response.quits
const leavesQueue: When = ({ route, request }) => route === 'queue' && request.leaves
const needsNo100: When = ({ request }) => request.expects !== 'and waits'

export const CHOICES: readonly Choice[] = [
  [HEADERS, '`-Proto`, `-Host` | always', /^server x-forwarded-(proto|host): none/],
  [HEADERS, 'else a new one of 32 hex digits', /^server x-request-id: none/],
  [HEADERS, 'is continued in any case', /^server (forwarded|x-forwarded-for)/, sends('Forwarded:')],
  [HEADERS, 'any other chain is dropped', /^server (x-)?forwarded/, isForged],
  [RULES, 'an IPv4 address without `::ffff:`', /-for: (.*)::ffff:(.*) → \1\2$/],
  [UPSTREAMS, 'only if it ends within 150 ms', /^server knows the length: false/],
  [
    HEADERS,
    'are not passed on in either direction',
    /^(server (te|proxy-connection)|client upgrade): .* → none$/,
  ],
  [RULES, '`Max-Forwards` is counted down', /^server max-f|^status.*204$/, sends('Max-Forwards')],
  [
    RULES,
    '`Max-Forwards` is counted down',
    /^attempts: 1 → 0$/,
    (is) => sends('Max-Forwards: 0')(is) && is.ours['status'] === '204',
  ],
  [
    HEADERS,
    'that a trusted proxy names in `X-Forwarded-Host`',
    /^location: .* → https:..other\.test/,
    (is) => !is.balancer && sends('other.test')(is),
  ],
  [RULES, 'without `Host` gets the address of the upstream', /^server host: none → 127/],
  [HEADERS, 'is served as an ordinary request', /^server upgrade.*none$|^status: 101/, isNoOffer],
  [ACCESS, 'it is `Aries-Login HASH`', /^server authorization: (none|Basic.*) → Aries-Login/],
  [ACCESS, 'The target learns the user', /^server x-user: none → ann$/],
  [RULES, 'only to a client that waits for it', /^interim: 100/, needsNo100],
  [RULES, '`http://` becomes `https://`', /location: http(:.*) → https\1$/, ({ tls }) => tls],
  [RULES, 'is sent again on a new connection', /^(status: 502|attempts: \d) → \d/, isRepeated],
  [RULES, 'both connections are closed', /^connection: kept/, (is) => is.response.isEarly],
  [FAILURES, 'or the response was 502 to 504', /^status: 503/, ({ route }) => route === 'spare'],
  [RULES, 'trailers only with a body that has no length', /^\w+ trailers: none → x-sum: 1$/],
  [RULES, 'get `Vary: Accept-Encoding`', /^client vary: .*Accept-Encoding$/],
  [
    RULES,
    'the connection of an HTTP/1 client closes, too',
    /^connection: kept/,
    (is) => is.response.endsByClose,
  ],
  [
    'reference/config.md',
    'depend on its exact behaviour',
    /^(interim|server cookie|\w+ trailers)|^request: (.*)\? → \2$/,
    ({ route }) => route === 'library',
  ],
  [FILES, 'is compressed with zstd', /^(client (content-enc|etag|accept-r)|length of)/, isZipped],
  [RULES, 'the target is asked a second time', /^(attempts|status)/, isResumed],
  [
    UPSTREAMS,
    'only half-closes the connection gets the response',
    /^server: is relieved → waits/,
    onlyEnds,
  ],
  [UPSTREAMS, 'the request is cancelled, also at the upstream', /^server body: true → false$/],
  [RULES, 'of HTTP/1.0 get neither', /^client trailers.*none$/, (is) => is.request.isOld],
  [FAILURES, 'mistaking a partial body', /^client body.*cut$/, (is) => is.response.quits],
  [RULES, 'A malformed `Range` for a file is ignored', /^status: 416 → 200$/, sends('bytes=9-1')],
  [FILES, 'Ranges and conditional requests work', /^client accept-ranges: none → bytes$/, isFile],
  [FILES, 'The `ETag` is made from the content', /^client etag: ".* → "/, isFile],
  [FILES, 'have `Cache-Control: no-cache`', /^client cache-control: none → no-cache$/, isFile],
  [RULES, 'percent-encoded before routing', /^request: (.*)\xc3\xbc(.*) → \1%C3%BC\2$/],
  ['reference/tls.md', 'A status above 599 becomes 500', /^status: 999 → 500$/, ({ h2 }) => h2],
  [RULES, 'name different hosts', /^status: \d+ → 400$/, hasTwoHosts],
  [FAILURES, 'Any other request is never sent twice', /^status: \d+ → 502$/, isWebDav],
  [UPSTREAMS, 'the request is cancelled, also at the upstream', /^attempts: 0 → 1$/, leavesQueue],
  [RULES, 'Every answer names its sender in `aries-node`', /^client aries-node: none/],
]

type Quirk = readonly [what: string, difference: RegExp, when: When]

const isOfNginx: When = ({ route }) => !('haproxy' in ROUTES[route])
const isOfHaproxy: When = ({ route }) => !('nginx' in ROUTES[route])
const isWhole: When = ({ ours, response }) =>
  ours['client body']?.startsWith(`${response.bytes} bytes`)

/** Where the only peer of a route is no measure: it is wrong, or the standard allows both. */
export const QUIRKS: readonly Quirk[] = [
  [
    'nginx refuses Host beside :authority',
    /^status: 400/,
    (is) => isOfNginx(is) && hasTwoHosts(is),
  ],
  [
    'nginx takes a 100 that it has not asked for as the response',
    /^/,
    (is) => isOfNginx(is) && is.response.interim,
  ],
  ['nginx keeps only the last Content-Type', /^client content-type: (.*) → .*, \1$/, isOfNginx],
  [
    'nginx drops the Content-Type of a 204',
    /^client content-type: none/,
    (is) => isOfNginx(is) && is.ours['status'] === '204',
  ],
  [
    'nginx heeds only the last Connection',
    /^(connection: kept|close: none)/,
    (is) => isOfNginx(is) && sends('Connection: close')(is),
  ],
  ['nginx sends no 100 when the body has begun', /^interim: none → 100$/, isOfNginx],
  [
    'each proxy has its own boundary between ranges',
    /^length of HEAD/,
    ({ ours }) => ours['client content-type']?.startsWith('multipart/'),
  ],
  ['HAProxy drops a default port of :authority', /^server host: (.*) → \1:(80|443)$/, isOfHaproxy],
  [
    'HAProxy cuts a slow body that follows a 100',
    /^client body/,
    (is) => isOfHaproxy(is) && is.response.interim && isWhole(is),
  ],
  [
    'HAProxy drops the offer of an upgrade that has chunks',
    /^status: \d+ → 101$/,
    (is) => isOfHaproxy(is) && is.request.chunks,
  ],
  [
    'HAProxy passes Expect on for a client that does not wait',
    /^server expect: 100-continue → none$/,
    (is) => isOfHaproxy(is) && (!is.request.bytes || needsNo100(is)),
  ],
]
