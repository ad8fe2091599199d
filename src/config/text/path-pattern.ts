/**
 * Compiled path patterns, and templates filled from their matches. `:name` matches one non-empty
 * segment; a final `*` matches the rest, which may be empty. Patterns match all spellings of a
 * path: see `path-spelling.ts`. Pure.
 */
import { AriesError } from '../../base/errors.ts'
import {
  canonicalPath,
  encodePath,
  mergeSlashes,
  type Spelling,
} from '../../route/path-spelling.ts'
import { hasRest, isRegexPath, namesIn } from './key-parts.ts'

/** The parts of a path that a pattern matched, by name; the rest is under `REST`. */
export type PathParts = Readonly<Record<string, string>>

/** The result for a pattern without names and `*`. */
export const NO_PARTS: PathParts = {}

/** Characters that have only one spelling once unreserved characters are decoded. */
const PLAIN = /^[\w.~/-]*/

/** The path of a route: a `PathPattern`, which describes these members, or a `PathRegex`. */
export type PathMatcher = Pick<PathPattern, keyof PathPattern> & {
  /** Each path that matches contains one of these, in any case. */
  readonly literals?: readonly string[] | undefined
}

export class PathPattern {
  /** The canonical text of each segment; undefined for a name. The last one is left out if it ends with `*`. */
  readonly segments: readonly (string | undefined)[]
  /** Whether the pattern ends with `*`. */
  readonly isOpen: boolean
  /** The only path that the pattern matches; undefined if there are others. */
  readonly only: string | undefined
  /** The literal prefix of the pattern. Most paths are rejected by it alone. */
  readonly #prefix: string
  /** Undefined if the pattern is `#prefix`, or that and a final `*`, as most patterns are. */
  readonly #regExp: RegExp | undefined
  readonly #hasNames: boolean
  readonly #written: string
  /** For `matchLoosely`. Compiled on first use, because few patterns need it. */
  #loose: RegExp | undefined

  /** Throws `ARIES_E_CONFIG` when a name is used twice. */
  constructor(written: string) {
    const pattern = mergeSlashes(encodePath(written))
    const segments = pattern.split('/').slice(1)
    this.#written = pattern
    this.isOpen = pattern.endsWith('*')
    this.segments = (this.isOpen ? segments.slice(0, -1) : segments).map((segment) =>
      NAME.test(segment) ? undefined : canonicalPath(segment),
    )
    this.#hasNames = this.segments.includes(undefined)
    this.#prefix = PLAIN.exec(pattern)![0]
    if (this.#prefix === pattern) this.only = pattern
    if (this.#prefix === pattern || pattern === `${this.#prefix}*`) return
    const source = this.isOpen
      ? `${sourceOf(pattern.slice(0, -1))}(?<${REST}>.*)`
      : sourceOf(pattern)
    try {
      this.#regExp = new RegExp(`^${source}$`, 's')
    } catch {
      throw new AriesError(
        'ARIES_E_CONFIG',
        `route ${written}: a name is used twice; give each placeholder of the path its own name`,
      )
    }
  }

  /** Returns undefined if the path does not match. Unreserved characters in `path` must be decoded. */
  match(path: string): PathParts | undefined {
    if (this.only !== undefined) return path === this.only ? NO_PARTS : undefined
    if (!path.startsWith(this.#prefix)) return undefined
    if (this.#regExp === undefined) return { [REST]: path.slice(this.#prefix.length) }
    const found = this.#regExp.exec(path)
    return found === null ? undefined : (found.groups ?? NO_PARTS)
  }

  /**
   * Like `match`, for the first interpretation of the path that matches. `protects`: the route rejects requests, so
   * it must also match what lenient servers would read.
   */
  matchAny(spelling: Spelling, protects: boolean): PathParts | undefined {
    // A named segment may contain encoded slashes: `/projects/:id` matches
    // `/projects/group%2Fproject`. But a route that protects a server must also match the paths of
    // servers that decode them.
    const { closed, all } = spelling
    for (const path of protects ? spelling.suspected : this.#hasNames ? closed : all) {
      const parts = this.match(path)
      if (parts !== undefined) return parts
    }
    return undefined
  }

  /** Like `match`, but ignores case and a slash at the end, as Express, IIS and others do. */
  matchLoosely(path: string): PathParts | undefined {
    this.#loose ??= compileLoose(this.#written)
    const found = this.#loose.exec(path)
    return found === null ? undefined : (found.groups ?? NO_PARTS)
  }

  /**
   * Whether this pattern is at least as specific as `other`: it has as many segments, and is literal wherever `other`
   * is. `/admin` is as exact as `/admin/*`, and `/:page` is not.
   */
  isAsExactAs(other: PathMatcher): boolean {
    if (!(other instanceof PathPattern)) return !this.isOpen && !this.#hasNames
    const { segments } = this
    const isPartial = other.isOpen && !other.#written.endsWith('/*')
    const wanted = isPartial ? [...other.segments, ''] : withoutLastSlash(other.segments)
    return wanted.every(
      (segment, i) => i < segments.length && (segment === undefined || segments[i] !== undefined),
    )
  }
}

const NAME = /^:[A-Za-z_]\w*$/

/** A regular expression for a path with named segments. */
function sourceOf(pattern: string): string {
  return pattern
    .split('/')
    .map((segment) => (NAME.test(segment) ? `(?<${segment.slice(1)}>[^/]+)` : spellings(segment)))
    .join('/')
}

function compileLoose(pattern: string): RegExp {
  const isFolder = pattern.endsWith('/*')
  const source = sourceOf(pattern.replace(/\/?\*?$/, ''))
  if (pattern.endsWith('*') && !isFolder) return new RegExp(`^${source}(?<${REST}>.*)$`, 'is')
  return new RegExp(`^${source}/?${isFolder ? `(?<${REST}>(?<=/).*|)` : ''}$`, 'is')
}

function withoutLastSlash<T>(segments: readonly T[]): readonly T[] {
  return segments.at(-1) === '' ? segments.slice(0, -1) : segments
}

/** A regular expression for all spellings of a segment: `@` and `%40`, `%C3` and `%c3`. */
function spellings(segment: string): string {
  return segment.replace(/%[\da-f]{2}|[^\w.~-]/gi, (text) => {
    const character = canonicalPath(text)
    if (character.length > 1 || character === ';') return anyCase(character)
    const encoded = `%${character.charCodeAt(0).toString(16).padStart(2, '0')}`
    return `(?:${RegExp.escape(character)}|${anyCase(encoded)})`
  })
}

function anyCase(encoded: string): string {
  return encoded.replace(/[a-f]/gi, (digit) => `[${digit.toLowerCase()}${digit.toUpperCase()}]`)
}

/** The key for the match of the final `*`. Names of segments never begin with a dollar. */
export const REST = '$rest'

/** The placeholders in a template: `:name`, the `*` at the end of its path, and `$1` to `$9`. */
const PLACES = /:([A-Za-z_]\w*)|\*(?=\?|$)|\$[1-9]/g

/**
 * Replaces the placeholders in `template` with the matched parts, and appends the query of
 * `target`. A resulting path never starts with `//host` or `/\host`, which browsers would interpret
 * as another host.
 */
export function fillTemplate(template: string, parts: PathParts, target: string): string {
  const filled = template.replace(PLACES, (text, name: string | undefined, offset: number) => {
    const part = text === '*' ? (parts[REST] ?? '') : (parts[name ?? text] ?? text)
    // These are plain characters in a path, but would change or end the value of a parameter.
    const isValue = /^[^#?]*\?[^#]*=[^&#]*$/.test(template.slice(0, offset))
    return isValue ? part.replace(/[+&;]/g, encodeURIComponent) : part
  })
  const own = filled.startsWith('/') ? filled.replace(/^[/\\]+/, '/') : filled
  const at = target.indexOf('?')
  if (at < 0) return own
  return `${own}${own.includes('?') ? '&' : '?'}${target.slice(at + 1)}`
}

/** The placeholders in `template` that `pattern` does not have, including `*`, but not `$1`. */
export function unknownNames(template: string, pattern: string): string[] {
  const known = new Set<string>(
    isRegexPath(pattern) ? namesIn(pattern) : pattern.match(/:[A-Za-z_]\w*/g),
  )
  if (hasRest(pattern)) known.add('*')
  return (template.match(PLACES) ?? []).filter((name) => !known.has(name) && !name.startsWith('$'))
}
