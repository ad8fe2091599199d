/** A regular expression as the path of a route. It sees the decoded path, and its groups keep their encoding. Pure. */
import type { Spelling } from '../../route/path-spelling.ts'
import { Regex } from '../../route/regex.ts'
import { isRegexPath, REGEX_MARK } from './key-parts.ts'
import { type PathMatcher, type PathParts, PathPattern } from './path-pattern.ts'

export function compilePath(path: string): PathMatcher {
  return isRegexPath(path) ? new PathRegex(path) : new PathPattern(path)
}

export class PathRegex implements PathMatcher {
  /** An index of routes offers it every path that has one of its `literals`. */
  readonly segments = []
  readonly isOpen = true
  readonly only = undefined
  readonly #regex: Regex
  /** The number of each group, by `$1` and by its name. */
  readonly groups: ReadonlyMap<string, number>
  #anyCase: Regex | undefined

  constructor(path: string) {
    this.#regex = new Regex(path.slice(REGEX_MARK.length))
    const numbered = Array.from(
      { length: this.#regex.compiled.groupCount() },
      (_, i) => [`$${i + 1}`, i + 1] as const,
    )
    this.groups = new Map([...numbered, ...Object.entries(this.#regex.compiled.namedGroups())])
  }

  get literals(): readonly string[] | undefined {
    return this.#regex.literals
  }

  match(path: string): PathParts | undefined {
    return this.#match(this.#regex, path)
  }

  matchAny(spelling: Spelling, protects: boolean): PathParts | undefined {
    for (const path of new Set(protects ? spelling.suspected : spelling.all)) {
      const parts = this.match(path)
      if (parts !== undefined) return parts
    }
    return undefined
  }

  matchLoosely(path: string): PathParts | undefined {
    const other = path.endsWith('/') ? path.slice(0, -1) || '/' : `${path}/`
    this.#anyCase ??= new Regex(this.#regex.compiled.pattern(), true)
    return this.#match(this.#anyCase, path) ?? this.#match(this.#anyCase, other)
  }

  isAsExactAs(): boolean {
    return false
  }

  #match(regex: Regex, path: string): PathParts | undefined {
    const matcher = regex.find(decodePath(path))
    if (matcher === undefined) return undefined
    const parts: Record<string, string> = {}
    for (const [name, group] of this.groups) {
      const start = matcher.start(group)
      parts[name] =
        start < 0 ? '' : path.slice(offsetIn(path, start), offsetIn(path, matcher.end(group)))
    }
    return parts
  }
}

const TAIL = '(?:%[89ab][\\da-f])'
/** One character of valid UTF-8 (RFC 3629 §4). */
const ENCODED = new RegExp(
  [
    '%[0-7][\\da-f]',
    `%(?:c[2-9a-f]|d[\\da-f])${TAIL}`,
    `%(?!e0%[89]|ed%[ab])e[\\da-f]${TAIL}{2}`,
    `%(?!f0%8|f4%[9ab])f[0-4]${TAIL}{3}`,
  ].join('|'),
  'gi',
)

/** All expressions ask for the same few spellings of a request's path. */
const decodedPaths = new Map<string, string>()
const DECODED_PATHS_MAX = 64

export function decodePath(path: string): string {
  if (!path.includes('%')) return path
  const text = decodedPaths.get(path) ?? path.replace(ENCODED, decode)
  if (decodedPaths.size >= DECODED_PATHS_MAX) decodedPaths.clear()
  decodedPaths.set(path, text)
  return text
}

/** Slashes stay encoded, because `Spelling` has the readings in which they are not. */
function decode(encoded: string): string {
  const character = decodeURIComponent(encoded)
  return character === '/' || character === '\\' ? encoded.toUpperCase() : character
}

/** The offset in `path` that belongs to one in its decoded form. */
function offsetIn(path: string, decodedOffset: number): number {
  let offset = decodedOffset
  if (!path.includes('%')) return offset
  for (const { 0: encoded, index } of path.matchAll(ENCODED)) {
    if (index >= offset) break
    offset += encoded.length - decode(encoded).length
  }
  return offset
}
