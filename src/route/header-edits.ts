/** What `requestHeaders` and `responseHeaders` share: headers to remove, set and add, with variables of the request. */
import type { z } from 'zod'
import type { HeaderFields } from './headers.ts'
import type { RouteProblems, Values } from './option.ts'
import { Regex, renewRegexSteps } from './regex.ts'
import type { RequestHead } from './request.ts'
import { cookieOf } from './request-key.ts'

/** Variables in header values. `{{` is an escaped brace. */
const VARIABLE =
  /\{\{|\{(client|scheme|host|method|path|query|(?:header|cookie):[!#$%&'*+.^_`|~0-9A-Za-z-]+)\}/g

/** `isOwn`: whether only the front may write that header. `remedy` ends the message that says so. */
export function editSchema(
  { z, fieldName, fieldValue, regex }: Values,
  isOwn: (name: string) => boolean,
  remedy = 'leave it out',
) {
  const fieldTemplate = fieldValue.refine(
    (text) => !text.replace(VARIABLE, '').includes('{'),
    'has a `{` that does not start a variable; write `{{` for a literal brace',
  )
  const name = fieldName.refine((text) => !isOwn(text), `can only be set by the front; ${remedy}`)
  const lines = z.record(name, fieldTemplate).optional()
  return z.strictObject({
    set: lines.describe(
      'Headers to set. They replace headers of the same name. Values can contain `{client}`, `{scheme}`, `{host}`, `{method}`, `{path}`, `{query}`, `{header:<name>}` and `{cookie:<name>}` of the request; write `{{` for a literal brace.',
    ),
    add: lines.describe('Headers to add beside those of the same name, with values as in `set`.'),
    remove: z
      .array(z.union([name, regex]))
      .max(100)
      .optional()
      .describe(
        'Headers to remove, before `set` and `add` apply. `{ regex: ^x-debug- }` removes all headers whose name matches, ignoring case, except headers that only the front may set.',
      ),
  })
}

export type EditConfig = z.output<ReturnType<typeof editSchema>>

/** Reports placeholders of the path in the values of the option `key`. */
export function checkEdits(
  key: string,
  config: EditConfig | undefined,
  problems: RouteProblems,
): void {
  for (const action of ['set', 'add'] as const) {
    for (const [name, text] of Object.entries(config?.[action] ?? {})) {
      // A header may contain the whole pattern as the name of the route.
      problems.checkPlainText([key, action, name], text.replaceAll(problems.path, ''))
    }
  }
}

/** The list `remove` of an option. */
export class Removals {
  readonly #names: readonly string[]
  readonly #patterns: readonly Regex[]
  readonly #isOwn: (name: string) => boolean

  constructor({ remove = [] }: EditConfig, isOwn: (name: string) => boolean) {
    this.#names = remove.flatMap((each) => (typeof each === 'string' ? each.toLowerCase() : []))
    this.#patterns = remove.flatMap((each) =>
      typeof each === 'string' ? [] : new Regex(each.regex, true),
    )
    this.#isOwn = isOwn
  }

  /** Returns a test for the names of one head, in lower case. */
  newTest(): (name: string) => boolean {
    renewRegexSteps()
    return (name) => this.#names.includes(name) || this.#matches(name)
  }

  #matches(name: string): boolean {
    // Some servers read `_` as `-`.
    const dashed = name.replaceAll('_', '-')
    if (this.#isOwn(dashed)) return false
    try {
      return this.#patterns.some(
        (each) => each.find(name) ?? (dashed !== name && each.find(dashed)),
      )
    } catch {
      // Long names must not let a header slip through.
      return true
    }
  }

  /** Patterns leave the `guarded` headers, which the front has set itself. */
  applyTo(fields: HeaderFields, guarded?: readonly string[]): void {
    for (const name of this.#names) fields.remove(name)
    if (this.#patterns.length === 0) return
    const isRemoved = this.newTest()
    for (const [name] of fields.pairs()) {
      const lower = name.toLowerCase()
      if (isRemoved(lower) && !guarded?.includes(lower)) fields.remove(lower)
    }
  }
}

export type Value = (request: RequestHead) => string

export function compileValue(text: string): Value {
  const parts: (string | Value)[] = []
  let at = 0
  for (const match of text.matchAll(VARIABLE)) {
    parts.push(text.slice(at, match.index))
    parts.push(match[1] === undefined ? '{' : compileVariable(match[1]))
    at = match.index + match[0].length
  }
  parts.push(text.slice(at))
  return (request) => {
    let value = ''
    for (const part of parts) value += typeof part === 'string' ? part : part(request)
    return value.trim()
  }
}

function compileVariable(named: string): Value {
  const colon = named.indexOf(':')
  const name = named.slice(colon + 1)
  switch (colon < 0 ? named : named.slice(0, colon)) {
    case 'client':
      return ({ remoteAddress }) => remoteAddress
    case 'scheme':
      return ({ scheme }) => scheme
    case 'host':
      return (request) => request.header('host') ?? ''
    case 'method':
      return ({ method }) => method
    case 'path':
      return ({ path }) => path
    case 'query':
      return ({ target, path }) => target.slice(path.length + 1)
    case 'cookie':
      return (request) => cookieOf(request, name) ?? ''
    default: {
      const lower = name.toLowerCase()
      return (request) => request.header(lower) ?? ''
    }
  }
}
