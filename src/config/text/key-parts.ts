/** Parses references to path parts in configuration texts: `:name` and a final `*`. Pure. */

/** Literal text, or a placeholder: `:name` or `*`. */
type KeyPart = string | { readonly place: string }

const PLACEHOLDER = /\\([:*{])|:[A-Za-z_]\w*|\*$/g

/** Stands before a regular expression in the `path` of a loaded route. Other paths begin with a slash. */
export const REGEX_MARK = '~'

export function isRegexPath(path: string): boolean {
  return path.startsWith(REGEX_MARK)
}

/** Whether `path` ends with the placeholder `*`. */
export function hasRest(path: string): boolean {
  return path.endsWith('*') && !isRegexPath(path)
}

/** The named segments or groups of `path`, each with its colon. */
export function namesIn(path: string): ReadonlySet<string> {
  if (isRegexPath(path))
    return new Set(path.match(/(?<=\(\?P?<)\w+(?=>)/g)?.map((name) => `:${name}`))
  return new Set(path.match(/(?<=\/):[A-Za-z_]\w*/g))
}

/**
 * Splits the worker key `key` of a route with `path` into parts. A backslash escapes a placeholder.
 * A colon within a word (`room:lobby`) is literal if the path has no named segments.
 */
export function keyParts(key: string, path: string): KeyPart[] {
  const hasNames = namesIn(path).size > 0
  const parts: KeyPart[] = []
  let text = ''
  let end = 0
  for (const { 0: found, 1: escaped, index } of key.matchAll(PLACEHOLDER)) {
    text += key.slice(end, index)
    end = index + found.length
    const isWithinWord = found.startsWith(':') && /[\w:]$/.test(key.slice(0, index))
    if (escaped !== undefined) text += escaped
    else if (isWithinWord && !hasNames) text += found
    else {
      if (text !== '') parts.push(text)
      parts.push({ place: found })
      text = ''
    }
  }
  text += key.slice(end)
  if (text !== '' || parts.length === 0) parts.push(text)
  return parts
}
