/**
 * Finds valid values that mean something else in nginx or HAProxy. One is refused if each meaning that it may have can
 * be written in another way. The others get warnings. A message does not quote the value, which may be a secret.
 */
import type { ConfigDocument } from './document.ts'
import { looseMatchWarnings } from './loose-matches.ts'
import { positionOf } from './routes.ts'
import type { Route } from './schema.ts'
import { hasRest, isRegexPath } from './text/key-parts.ts'
import { formatPath, type KeyPath } from './text/problems.ts'

/** The sections that have counterparts in other proxies. */
const SECTIONS = [
  'listeners',
  'routes',
  'backends',
  'front',
  'balance',
  'health',
  'outliers',
  'pool',
  'host',
  'accessLog',
]

/** `$host` and `$1` of nginx, `%[src]`, `%ci` and `\1` of HAProxy, and `%{HTTP_HOST}` of Apache. */
const VARIABLE =
  /\$(?:[a-z][a-z_\d]+|\d(?![\d.,]))|%\[[^\]]+\]|%\{[^}]+\}|%(?:[cfs][ip]|ID|H[MPQUV]|Ts)\b|\\\d/g

const PLACEHOLDERS: readonly (readonly [variable: RegExp, placeholder: string])[] = [
  [/^(?:\$remote_addr|%\[src\]|%ci)$/, '{client}'],
  [/^\$(?:host|http_host|server_name)$/, '{host}'],
  [/^\$scheme$/, '{scheme}'],
  [/^\$request_method$/, '{method}'],
  [/^\$uri$/, '{path}'],
  [/^\$request_uri$/, '{path}?{query}'],
  [/^\$(?:args|query_string)$/, '{query}'],
  [/^\$http_|^%\[(?:req\.)?hdr/, '{header:<name>}'],
  [/^\$cookie_/, '{cookie:<name>}'],
]

/** Anchors, alternatives, classes, escapes and repetitions of regular expressions. */
const EXPRESSION = /^\/?\^|\$$|\||\[[^\]:]+\]|\\[.dwsb]|[.)]\+|\(\?|\{\d+,?\d*\}/
/** Wildcards within a text, and modifiers such as `~*`, `!` and `-i`. */
const WILDCARD_OR_MODIFIER = /^(?!\*\/\*$)(?:.+\*|\*.)|^[~!]|^(?:=|-[imf]) /

/** The settings with which requests or responses are compared. */
const COMPARED =
  /^routes\.\d+\.(?:host$|(?:host|headers|cookies|query|methods)\.)|\.(?:remove|exposeHeaders)\.\d+$|\.(?:forward|cors)\.headers\.|\.claims\.|\.expect(?:Text|Body)$/
const TAKES_REGEX = /^routes\.\d+\.(?:headers|cookies|query|\w+\.remove)\./
/** Any characters are usual in secrets, and `$` is in the names of modules. */
const OPAQUE = /\.users\.|\.(?:secret|task|worker|regex)$|\.externalAccount\.|\.export\.headers\./

/** A text is a warning. */
type Finding = string | { readonly refusal: string } | undefined

/** Adds the refusals to the document, and returns the warnings. */
export function checkForeignValues(document: ConfigDocument, routes: readonly Route[]): string[] {
  const withUnit = new Set(document.conversions.map((line) => line.split(': ')[0]))
  const warnings: string[] = []
  const report = (path: KeyPath, finding: Finding): void => {
    if (typeof finding === 'string') warnings.push(`${formatPath(path)}: ${finding}`)
    else if (finding) document.addUnlessStored(path, finding.refusal)
  }
  const certificateHeaders = new Set<string>()
  const withPlainPath = new Set(
    routes.flatMap((route, i) => (isRegexPath(route.path) ? [] : positionOf(route, i))),
  )
  const visit = (value: unknown, path: KeyPath): void => {
    if (typeof value === 'string') {
      if (/\.clientAuth\.\w+Header$/.test(path.join('.')))
        certificateHeaders.add(value.toLowerCase())
      const hasGroups =
        /^(?:rewrite|redirect)$/.test(String(path[2])) && !withPlainPath.has(Number(path[1]))
      report(path, inText(hasGroups ? value.replace(/\$[1-9]/g, '') : value, path))
    } else if (typeof value === 'number') {
      if (!withUnit.has(formatPath(path))) report(path, inNumber(value, path.join('.')))
    } else {
      report(path, inSection(Object(value), path.join('.')))
      for (const [key, each] of Object.entries(value ?? {})) {
        visit(each, [...path, Array.isArray(value) ? Number(key) : key])
      }
    }
  }
  for (const name of SECTIONS) visit(document.setting(name), [name])
  const paths = new Set(routes.map(({ path }) => path))
  for (const [i, route] of routes.entries()) {
    for (const warning of routeWarnings(route, paths, certificateHeaders))
      warnings.push(`routes[${positionOf(route, i)}].${warning}`)
  }
  return [...warnings, ...looseMatchWarnings(routes)]
}

function inSection(
  { ciphers, minVersion, sameSite, secure, allow, deny }: Record<string, unknown>,
  setting: string,
): Finding {
  if (/^(?:routes|listeners)\.\d+$/.test(setting) && Array.isArray(allow) && Array.isArray(deny)) {
    const all = deny.filter((subnet: string) => subnet.endsWith('/0'))
    if (
      all.some((subnet: string) =>
        allow.some((one: string) => one.includes(':') === subnet.includes(':')),
      )
    ) {
      return {
        refusal:
          'the entry of `deny` that ends in `/0` also refuses the addresses in `allow`, unlike a final `deny all` of nginx; remove it, because `allow` alone refuses all others',
      }
    }
  }
  if (/^listeners\.\d+\.tls$/.test(setting) && typeof ciphers === 'string') {
    if (minVersion === 'TLSv1.3' || !ciphers.split(':').every((name) => /^!?TLS_|^$/.test(name)))
      return undefined
    return '`ciphers` has only suites of TLS 1.3, which switches TLS 1.2 off; add suites for TLS 1.2, such as `ECDHE+AESGCM`, or set `minVersion: TLSv1.3`'
  }
  return setting.includes('.cookieFlags.') && sameSite === 'none' && String(secure) !== 'true'
    ? 'browsers reject a cookie with `sameSite: none` that is not secure; write `secure: true`'
    : undefined
}

function inText(text: string, path: KeyPath): Finding {
  const setting = path.join('.')
  if (OPAQUE.test(setting)) return undefined
  if (/^routes\.\d+\.path(?:\.\d+)?$/.test(setting)) {
    return EXPRESSION.test(text)
      ? {
          refusal:
            'looks like a regular expression, but is compared as plain text; use `:name`, a final `*`, a list of paths, or `{ regex: … }`, which can also match these signs as text',
        }
      : undefined
  }
  if (/^routes\.\d+\.host(?:\.\d+)?$|\.names\.\d+$/.test(setting)) {
    if (text === '_')
      return { refusal: 'matches only the name `_`; to match every host, leave the condition out' }
    if (text.startsWith('*.')) return undefined
  }
  if (COMPARED.test(setting)) {
    const isPattern = EXPRESSION.test(text) || WILDCARD_OR_MODIFIER.test(text)
    const isInName = String(path.at(-1)).includes('*')
    if (isPattern || isInName || (text === '*' && path.at(-2) === 'remove')) {
      const words = 'looks like a pattern, but is compared as plain text; name each value in full'
      return TAKES_REGEX.test(setting) && !isInName
        ? {
            refusal: `${words}, or write \`{ regex: … }\`, which can also match these signs as text`,
          }
        : words
    }
  }
  if (/\.(?:index|fallback)$/.test(setting) && /\.\w+ \S|^[@=]/.test(text)) {
    return 'is the name of one file, not a list, a location or a status as in nginx; write a single name, such as `index.html`'
  }
  if (setting === 'accessLog.file' && /^(?:off$|syslog:)/.test(text)) {
    return {
      refusal:
        'is taken as the name of a file; to write no access log, remove `accessLog`; for a file of that name, begin with `./`',
    }
  }
  if (text === '' && setting.includes('Headers.set.')) {
    return 'sends an empty header, where nginx sends none; to send no header, list its name in `remove`'
  }
  return inVariables(text.match(VARIABLE) ?? [], setting)
}

function inVariables(variables: readonly string[], setting: string): Finding {
  const words =
    'seems to have a variable of another proxy, which is not replaced but used as plain text'
  const placeholder = PLACEHOLDERS.find(([pattern]) =>
    variables.some((one) => pattern.test(one)),
  )?.[1]
  if (/Headers\.(?:set|add)\./.test(setting)) {
    if (placeholder) return { refusal: `${words}; write \`${placeholder}\`` }
    if (variables.includes('$proxy_add_x_forwarded_for'))
      return { refusal: `${words}; remove the line, because Aries always sends X-Forwarded-For` }
  }
  if (/\.(?:redirect|rewrite)$/.test(setting) && placeholder?.startsWith('{path}'))
    return { refusal: `${words}; write \`*\` for the rest of the path; the query is kept` }
  // A body may have prices and scripts.
  const isUnusual = (variable: string): boolean => /_|^%\[/.test(variable)
  if (setting.endsWith('.body') && !placeholder && !variables.some(isUnusual)) return undefined
  return variables.length > 0 ? words : undefined
}

function inNumber(value: number, setting: string): Finding {
  if (value === 0) {
    if (setting.endsWith('bodyBytesMax')) {
      return {
        refusal:
          '0 refuses every body, where nginx allows all; write a size such as `1TB`, or `0B` if you mean to refuse all bodies',
      }
    }
    return /queue(?:Max|\.max)$/.test(setting)
      ? '0 lets no request wait, whereas HAProxy reads 0 as no limit; write a number above 0 if requests should wait'
      : undefined
  }
  // 300 and 3600 are whole minutes if they are seconds, and unusual as milliseconds.
  const looksLikeSeconds = value < 100 || (value % 60 === 0 && value % 500 !== 0)
  return looksLikeSeconds &&
    /(?:timeout|interval|window|slowStart|ejection|maxAge)Ms$/i.test(setting)
    ? {
        refusal: `${value} means milliseconds, where nginx means seconds; write \`${value}s\` or \`${value}ms\``,
      }
    : undefined
}

/** Each warning begins with the key of the route that it is about. `paths`: those of all routes. */
function* routeWarnings(
  route: Route,
  paths: ReadonlySet<string>,
  certificateHeaders: ReadonlySet<string>,
): Generator<string> {
  const { path } = route
  const isRefusal = 'respond' in route && route.respond.status >= 400
  if (
    !isRegexPath(path) &&
    path.endsWith('/') &&
    ('upstreams' in route || isRefusal) &&
    !paths.has(`${path}*`)
  ) {
    yield `path: matches only this path, where nginx also matches the paths below it; to match those too, write \`${path}*\``
  }
  if ('upstreams' in route && hasRest(path) && route.rewrite?.endsWith('/')) {
    yield 'rewrite: replaces the whole path, where nginx replaces its prefix; to keep the rest, append `*`'
  }
  const removed = 'requestHeaders' in route ? route.requestHeaders?.remove : undefined
  if (
    removed?.some((name) => typeof name === 'string' && certificateHeaders.has(name.toLowerCase()))
  ) {
    yield 'requestHeaders.remove: also removes the header that `clientAuth` has set; clients cannot forge that header, so leave it out of the list'
  }
}
