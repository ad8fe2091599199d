/** The rules of `_headers` and `_redirects`: https://developers.cloudflare.com/workers/static-assets/ */
import { GARBLED_MESSAGE, isGarbled } from '../../base/text.ts'

/** Matches a request. Returns the values of `*` (`splat`) and the placeholders. */
type Matches = (url: URL) => Readonly<Record<string, string>> | undefined

export interface HeaderRule {
  readonly matches: Matches
  readonly set: readonly (readonly [name: string, value: string])[]
  readonly removed: readonly string[]
}

export interface Redirect {
  readonly matches: Matches
  readonly to: string
  /** 200: the file at `to` is shown in place. */
  readonly status: number
}

export interface Parsed<T> {
  readonly rules: readonly T[]
  readonly mistakes: readonly { readonly line: number; readonly words: string }[]
}

const TWICE = 'uses `*` or the same placeholder twice'
const STATUSES: ReadonlySet<number> = new Set([200, 301, 302, 303, 307, 308])

export function parseHeaders(text: string): Parsed<HeaderRule> {
  const rules: HeaderRule[] = []
  const mistakes: { line: number; words: string }[] = []
  let rule: { set: [string, string][]; removed: string[] } | undefined
  for (const { line, words } of linesOf(text)) {
    if (isGarbled(words)) mistakes.push({ line, words: GARBLED_MESSAGE })
    if (/^(?:\/|\S+:\/\/)/.test(words)) {
      const matches = matcherOf(words)
      rule = { set: [], removed: [] }
      if (matches) rules.push({ matches, ...rule })
      else mistakes.push({ line, words: TWICE })
      continue
    }
    const [, name, value] = /^([^\s:]+):\s*(\S.*)$/.exec(words) ?? []
    if (isGarbled(words)) continue
    if (rule === undefined)
      mistakes.push({ line, words: 'is a header that stands before the first path' })
    else if (words.startsWith('! ')) rule.removed.push(words.slice(2).trim())
    else if (name === undefined)
      mistakes.push({ line, words: 'is neither a path nor `name: value`' })
    else addTo(rule.set, name.toLowerCase(), value!)
  }
  return { rules, mistakes }
}

/** A repeated name gets both values. */
function addTo(set: [string, string][], name: string, value: string): void {
  const known = set.find(([each]) => each === name)
  if (known) known[1] += `, ${value}`
  else set.push([name, value])
}

export function parseRedirects(text: string, hasHtmlHandling: boolean): Parsed<Redirect> {
  const rules: Redirect[] = []
  const mistakes: { line: number; words: string }[] = []
  for (const { line, words } of linesOf(text)) {
    const parts = words.replace(/\s+#.*$/, '').split(/\s+/)
    const [from = '', to = '', code = '302'] = parts
    const status = Number(code)
    const matches = matcherOf(from)
    const written = { from, to, status, parts: parts.length, hasHtmlHandling }
    const wrong = redirectMistake(written) ?? (matches ? undefined : TWICE)
    if (matches && !wrong) rules.push({ matches, to: escaped(to), status })
    else mistakes.push({ line, words: wrong! })
  }
  return { rules, mistakes }
}

interface RuleText {
  readonly from: string
  readonly to: string
  readonly status: number
  readonly parts: number
  readonly hasHtmlHandling: boolean
}

function redirectMistake(written: RuleText): string | undefined {
  const { from, to, status, parts, hasHtmlHandling } = written
  if (isGarbled(from + to)) return GARBLED_MESSAGE
  if (parts < 2 || parts > 3) return 'needs a source, a target and optionally a status'
  if (!from.startsWith('/')) return 'does not begin with a path'
  if (!/^(?:\/|https?:\/\/)/.test(to)) return 'does not lead to a path or a URL'
  if (!STATUSES.has(status)) return `has a status other than ${[...STATUSES].join(', ')}`
  if (status === 200 && !to.startsWith('/'))
    return 'with status 200, it can only lead to a file of this project'
  const isIndex = to.startsWith('/') && /\/index(?:\.html)?$/.test(to)
  const isLoop = isIndex && (from.endsWith('/*') || (from.endsWith('/') && hasHtmlHandling))
  return isLoop
    ? 'the rule leads back to itself: its target, an index page, is served at a path that the rule matches again'
    : undefined
}

function* linesOf(text: string): Generator<{ readonly line: number; readonly words: string }> {
  for (const [index, each] of text.split('\n').entries()) {
    const words = each.trim()
    if (words !== '' && !words.startsWith('#')) yield { line: index + 1, words }
  }
}

/** `*` matches any text, `:name` a segment. Undefined if one of them occurs twice. */
function matcherOf(rule: string): Matches | undefined {
  const [, host, path] = /^https:\/\/([^/]+)(\/.*)?$/.exec(rule) ?? [undefined, undefined, rule]
  try {
    const hosts = host === undefined ? /^/ : patternOf(host, '[^/.]+')
    const paths = patternOf(escaped(path ?? '/'), '[^/]+')
    return ({ hostname, pathname }) => {
      const [inHost, inPath] = [hosts.exec(hostname), paths.exec(pathname)]
      return inHost && inPath ? { ...inHost.groups, ...inPath.groups } : undefined
    }
  } catch {
    return undefined
  }
}

/** Spells other characters than ASCII as URLs do. */
function escaped(address: string): string {
  return address.replace(/\P{ASCII}+/gu, encodeURI)
}

function patternOf(text: string, segment: string): RegExp {
  const pattern = text.replace(/(\*)|:([A-Za-z]\w*)|[\\^$.+?()[\]{}|]/g, (found, star, name) => {
    if (star) return '(?<splat>.*)'
    return name ? `(?<${name}>${segment})` : `\\${found}`
  })
  return new RegExp(`^${pattern}$`)
}

/** Replaces `:name` by the values that a rule matched. */
export function filledIn(text: string, found: Readonly<Record<string, string>>): string {
  return text.replace(/:([A-Za-z]\w*)/g, (whole, name: string) => found[name] ?? whole)
}

/** Whether one of the patterns of `run_worker_first` matches the path. */
export function isOneOf(patterns: readonly string[], pathname: string): boolean {
  return patterns.some((each) => {
    const parts = each.split('*').map((part) => RegExp.escape(part))
    return new RegExp(`^${parts.join('.*')}$`).test(pathname)
  })
}
