/** Checks placeholders in the texts of a route. Text that looks like a placeholder must be valid. */

import { suggest } from '../base/suggest.ts'
import type { ConfigDocument } from './document.ts'
import type { Route } from './schema.ts'
import { hasRest, isRegexPath, keyParts, namesIn } from './text/key-parts.ts'
import { unknownNames } from './text/path-pattern.ts'
import { PathRegex } from './text/path-regex.ts'
import type { KeyPath } from './text/problems.ts'

/** Checks the texts of the route at `at`. Its path may be invalid. `listHasRest`: another one has a `*`, which is empty here. */
export function checkPlaces(
  document: ConfigDocument,
  route: Route,
  at: KeyPath,
  listHasRest: boolean,
): void {
  const add = (keys: KeyPath, words: Iterable<string>): void => {
    for (const each of words) document.add([...at, ...keys], each)
  }
  const { path } = route
  if ('worker' in route && route.key !== undefined) add(['key'], keyProblems(route.key, path))
  if ('redirect' in route) add(['redirect'], templateProblems(route.redirect, path, listHasRest))
  if ('rewrite' in route) add(['rewrite'], templateProblems(route.rewrite ?? '', path, listHasRest))
  for (const [keys, text] of plainTexts(route))
    checkPlainText(document, route, [...at, ...keys], text)
}

/** Checks the text at `at`, in which a placeholder of the route would be used literally. */
export function checkPlainText(
  document: ConfigDocument,
  { path }: Route,
  at: KeyPath,
  text: string,
): void {
  const name = [...namesIn(path)].find((each) => new RegExp(`${each}(?!\\w)`).test(text))
  if (name)
    document.add(
      at,
      `has \`${name}\`, but placeholders are not replaced here; write the value itself`,
    )
}

/** Whether the worker key `key` on a route with `path` contains `place`. */
export function hasPlaceholder(key: string, place: string, path: string): boolean {
  return keyParts(key, path).some((part) => typeof part !== 'string' && part.place === place)
}

function* keyProblems(key: string, path: string): Generator<string> {
  yield* foreignProblems(key, path)
  if (isRegexPath(path) && /\$[1-9]/.test(key))
    yield 'can use only named groups of the regular expression; write `(?<id>…)` and `:id`'
  const known = placesIn(path)
  let before = ''
  for (const part of keyParts(key, path)) {
    const place = typeof part === 'string' ? '' : part.place
    if (place !== '' && !known.includes(place)) {
      yield `${unknown(place, known)}; to use it as text, write \`\\${place}\``
    } else if (place !== '' && before !== '') {
      yield `needs text between \`${before}\` and \`${place}\`; otherwise two paths could give the same key`
    }
    before = place
  }
  if (known.includes('*') && /(?<!\\)\*./.test(key))
    yield 'has a `*` that is not at the end; move it to the end of the key, or write `\\*` to use it as text'
}

function* templateProblems(
  template: string,
  path: string,
  listHasRest: boolean,
): Generator<string> {
  let text = template.replace('//{host}', '//')
  if (isRegexPath(path)) {
    const { groups } = new PathRegex(path)
    for (const [group] of template.matchAll(/\$[1-9]/g)) {
      if (!groups.has(group))
        yield `has \`${group}\`, which the path does not have; put that part of the regular expression in parentheses`
    }
    text = text.replace(/\$[1-9]/g, '')
  }
  yield* foreignProblems(text, path)
  for (const place of unknownNames(template, path)) {
    if (place !== '*' || !listHasRest) yield unknown(place, placesIn(path))
  }
}

function unknown(place: string, known: readonly string[]): string {
  const meant = suggest(place, known)
  return `has \`${place}\`, which the path does not have${meant ? `; did you mean \`${meant}\`?` : ''}`
}

/** The placeholders of the path: every `:name`, and the final `*`. */
function placesIn(path: string): string[] {
  return [...namesIn(path), ...(hasRest(path) ? ['*'] : [])]
}

/** Placeholders in the syntax of other products: `{id}`, `${id}`, `<id>`, `[id]`, `$id`, `$1`. */
const FOREIGN = /(?<!\\)(?:\$?\{+([^{}]*)\}+|<(?:\w+:)?(\w+)>|\[(\w+)\]|\$([A-Za-z_]\w*|[1-9]))/g

function* foreignProblems(text: string, path: string): Generator<string> {
  const known = placesIn(path)
  for (const [written, braced, ...others] of text.matchAll(FOREIGN)) {
    const name = others.find((each) => each !== undefined) ?? ''
    const meant = /^\d$/.test(name) ? known[Number(name) - 1] : `:${name}`
    // Braces are rarely literal text. The other forms are, unless the path has that name.
    if (braced !== undefined) yield `has \`${written}\`; write \`${rightPlace(braced)}\``
    else if (meant && known.includes(meant)) yield `has \`${written}\`; write \`${meant}\``
  }
}

/** Converts a segment of another product, such as `{id}`, to ours. Undefined if it is not one. */
export function rightSegment(segment: string): string | undefined {
  const inner = /^(?:\$?\{+([^{}]*)\}+|<(.*)>|\[+([^[\]]*)\]+)$/.exec(segment)
  const text = inner?.slice(1).find((each) => each !== undefined)
  return text === undefined ? undefined : rightPlace(text)
}

/** `id`, `id:int`, `int:id`; `*path`, `path*`, `...path`, `path:path` for the rest. */
function rightPlace(inner: string): string {
  if (/\*|\.\.\.|^path:/.test(inner)) return '*'
  const name =
    /^(?:int|str|string|uuid|slug|float):(\w+)$/.exec(inner)?.[1] ?? /\w+/.exec(inner)?.[0]
  return `:${name && /^\d/.test(name) ? 'name' : (name ?? 'name')}`
}

/** Texts without placeholders, apart from those of options. */
function* plainTexts(route: Route): Generator<[KeyPath, string]> {
  if ('respond' in route) {
    for (const [name, text] of Object.entries(route.respond.headers)) {
      if (/^(content-)?location$/i.test(name)) yield [['respond', 'headers', name], text]
    }
  }
  if ('upstreams' in route && route.health?.path) yield [['health', 'path'], route.health.path]
}

/** Problems of a listener's worker key, whose placeholders are `:address` and `:port`. */
export function* listenerKeyProblems(key: string): Generator<string> {
  const known = [':address', ':port']
  const rest = key.replace(/\\:|:(?:address|port)/g, 'x')
  for (const { 0: place, index } of rest.matchAll(/:[A-Za-z_]\w*/g)) {
    const isWithinWord = /[\w:]$/.test(rest.slice(0, index))
    if (isWithinWord && !suggest(place, known)) continue
    yield `has \`${place}\`; a listener has \`:address\` and \`:port\`, and no other placeholders; to use it as text, write \`\\${place}\``
  }
  const foreign = /^\*$|\$?\{+(?:address|port|\w*ip|client|remote\w*)\}+/i.exec(key)?.[0]
  if (foreign)
    yield `has \`${foreign}\`, which is not a placeholder in the key of a listener; write \`:address\` or \`:port\``
}
