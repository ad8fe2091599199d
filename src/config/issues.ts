/** Turns zod issues into messages for people who know the file but not the schema. */
import { z } from 'zod'
import { nearest, suggest } from '../base/suggest.ts'
import type { ConfigDocument } from './document.ts'
import { adviceForKey } from './misplaced-keys.ts'
import { unitAt } from './schema/values.ts'
import type { KeyPath } from './text/problems.ts'
import { formatQuantity, quantityForms, type Unit } from './text/units.ts'

// Hints for values of the wrong type that come from a common mistake.

/** Sections that people try to switch on with `true` or a path. */
const EXAMPLES = new Map<unknown, string>([
  ['health', '{ path: /ready }'],
  ['sticky', '{ cookie: srv }'],
  ['accessLog', '{ file: stdout }'],
])

/** The hint, with `; ` before it. `wanted`: the types that zod expects. */
function hintFor(
  wanted: readonly string[],
  value: unknown,
  path: KeyPath,
  document: ConfigDocument,
): string {
  const [expected] = wanted
  if (expected === undefined) return ''
  const isKeys = wanted.length === 1 && (expected === 'object' || expected === 'record')
  if (value === null) return hintForNothing(isKeys, path, document)
  if (Array.isArray(value)) return isKeys ? '; leave out the `- `' : ''
  if (typeof value === 'object') {
    if (expected === 'array') return '; begin each list entry with `- `'
    return expected === 'string' ? '; put a text that begins with `{` in quotes' : ''
  }
  if (expected === 'array') return '; write it between `[` and `]`'
  const isYes = value === true || (typeof value === 'string' && /^(?:yes|on|y)$/i.test(value))
  const example = isKeys ? EXAMPLES.get(path.at(-1)) : undefined
  const isPath = typeof value === 'string' && value.includes('/')
  if (example && (isYes || isPath)) return `; write it like \`${example}\``
  if (isKeys && isYes) return '; write its keys, or `{}` if it needs none'
  if (typeof value !== 'string') return ''
  if (expected === 'boolean' && (isYes || /^(?:no|off|n)$/i.test(value))) {
    return `; write \`${isYes}\``
  }
  if ((expected === 'number' || expected === 'int') && /^[\d_,. ]+$/.test(value)) {
    return '; write only the digits'
  }
  const shown = isKeys ? document.mistakeAt(path) : undefined
  return shown ? `; the line ${shown}` : ''
}

function hintForNothing(isKeys: boolean, path: KeyPath, document: ConfigDocument): string {
  if (path.length === 0) return '; the file is empty'
  if (document.hasCommentAt(path))
    return '; `#` begins a comment: put a text that contains it in quotes'
  return isKeys ? '; indent the keys that belong to it, or remove it' : ''
}

type Issue = z.core.$ZodIssue

/** The parts of a JSON schema that are needed to look up keys. */
interface Shape {
  readonly properties?: Readonly<Record<string, Shape>>
  readonly items?: Shape
  /** Set for a section whose keys are names. */
  readonly additionalProperties?: Shape | boolean
  readonly anyOf?: readonly Shape[]
  readonly required?: readonly string[]
}

/** Validates a document. If it is invalid, returns undefined and adds the problems. */
export function validate<S extends z.ZodType>(
  schema: S,
  document: ConfigDocument,
  manual = 'docs/reference/config.md',
): z.output<S> | undefined {
  let result = schema.safeParse(document.data)
  while (!result.success && coerceAll(result.error.issues, [], schema, document)) {
    result = schema.safeParse(document.data)
  }
  if (result.success) {
    document.recordConversions(document.data, result.data)
    return result.data
  }
  const reader = new IssueReader(document, schema, manual)
  for (const issue of result.error.issues) reader.read(issue, [])
  return undefined
}

/** Converts scalars to the types that the issues expect. Returns whether one changed. */
function coerceAll(
  issues: readonly Issue[],
  base: KeyPath,
  schema: z.ZodType,
  document: ConfigDocument,
): boolean {
  let changed = false
  for (const issue of issues) {
    const path = [...base, ...(issue.path as KeyPath)]
    if (issue.code === 'invalid_union') {
      for (const branch of issue.errors)
        changed = coerceAll(branch, path, schema, document) || changed
      continue
    }
    const type = wantedType(issue)
    const unit = type === 'number' ? unitAt(schema, path) : undefined
    if (unit !== undefined) changed = document.coerceQuantity(path, unit) || changed
    else if (type !== undefined && document.coerce(path, type)) changed = true
  }
  return changed
}

function wantedType(issue: Issue): 'number' | 'boolean' | 'string' | undefined {
  if (issue.code === 'invalid_value') {
    return issue.values.every((each) => typeof each === 'number') ? 'number' : undefined
  }
  if (issue.code !== 'invalid_type') return undefined
  const { expected } = issue
  if (expected === 'int') return 'number'
  const isScalar = expected === 'number' || expected === 'boolean' || expected === 'string'
  return isScalar ? (expected as 'number' | 'boolean' | 'string') : undefined
}

class IssueReader {
  readonly #document: ConfigDocument
  readonly #schema: z.ZodType
  readonly #shape: Shape
  /** The page that describes the keys. */
  readonly #manual: string
  readonly #notIndented = new Set<string>()

  constructor(document: ConfigDocument, schema: z.ZodType, manual: string) {
    this.#manual = manual
    this.#document = document
    this.#schema = schema
    this.#shape = z.toJSONSchema(schema, { io: 'input' }) as Shape
  }

  /** `base` is the path of the enclosing union. */
  read(issue: Issue, base: KeyPath): void {
    const path = [...base, ...(issue.path as KeyPath)]
    if (issue.code === 'invalid_union') this.#readUnion(issue, path)
    else if (issue.code === 'invalid_key') {
      for (const { message } of issue.issues) this.#document.add(path, message)
    } else if (issue.code === 'unrecognized_keys') {
      for (const key of issue.keys) this.#wrongKey(path, key)
    } else {
      const value = valueAt(this.#document.data, path)
      if (value === null && this.#hasUnindentedKeys(path)) return
      const kinds = issue.code === 'invalid_type' ? [issue.expected] : []
      const unit = typeof value === 'object' ? undefined : unitAt(this.#schema, path)
      const problem = (unit && quantityWords(issue, value, unit)) ?? words(issue, value)
      const hint = unit ? '' : hintFor(kinds, value, path, this.#document)
      this.#document.add(path, problem + hint)
    }
  }

  /** Whether the keys of the empty section at `path` are beside it, where they are reported. */
  #hasUnindentedKeys(path: KeyPath): boolean {
    const own = Object.keys(shapeAt(this.#shape, path)?.properties ?? {})
    const siblings = Object.keys(Object(valueAt(this.#document.data, path.slice(0, -1))))
    const known = shapeAt(this.#shape, path.slice(0, -1))?.properties ?? {}
    return siblings.some((key) => own.includes(key) && !(key in known))
  }

  /** Reports the issues of the intended alternative: the one whose distinctive key is present. */
  #readUnion(issue: Extract<Issue, { code: 'invalid_union' }>, path: KeyPath): void {
    const value = valueAt(this.#document.data, path)
    if (value === undefined) {
      this.#document.add(path, 'is missing')
      return
    }
    if (typeof value !== 'object' || value === null || Array.isArray(value)) {
      // Only one alternative accepts this type, so its issues apply.
      const candidates = issue.errors.filter((branch) => !branch.some(isOfAnotherKind))
      const kinds = issue.errors.flatMap((branch) => branch.filter(isOfAnotherKind))
      const wanted = [...new Set(kinds.map(({ expected }) => expected))]
      const names = wanted.map((each) => EXPECTED[each] ?? each).join(' or ')
      if (candidates.length === 1) {
        const [first] = candidates[0]!
        if (first?.code === 'invalid_value' && first.values.length === 1)
          this.#document.add(path, `expected \`${String(first.values[0])}\` or ${names}`)
        else for (const inner of candidates[0]!) this.read(inner, path)
        return
      }
      const problem = `expected ${names}, found ${kind(value)}`
      const hint = hintFor(wanted, value, path, this.#document)
      this.#document.add(path, problem + hint)
      return
    }
    const branches = shapeAt(this.#shape, path)?.anyOf ?? []
    const forObjects = issue.errors.filter((branch) => !branch.some(isOfAnotherKind))
    if (!branches.some(({ required }) => required !== undefined)) {
      // No key tells the alternatives apart, so their types do.
      for (const inner of forObjects[0] ?? issue.errors[0]!) this.read(inner, path)
      return
    }
    const known = new Set(branches.flatMap((branch) => Object.keys(branch.properties ?? {})))
    const unknown = Object.keys(value).filter((key) => !known.has(key))
    for (const key of unknown) this.#unknownKey(path, key)

    const marks = branches.map((branch) => distinctiveKeys(branch, branches))
    const meant = marks.flatMap((mark, index) => (mark.some((key) => key in value) ? [index] : []))
    const isOneKind = new Set(meant.map((index) => marks[index]![0])).size === 1
    // Several alternatives may have the same required key. The intended one lacks the fewest keys, and knows the most.
    const unfit = (index: number): number =>
      Object.keys(value).filter((key) => !(key in (branches[index]!.properties ?? {}))).length
    const missing = (index: number): number => marks[index]!.filter((key) => !(key in value)).length
    const chosen = isOneKind
      ? meant.toSorted((a, b) => missing(a) - missing(b) || unfit(a) - unfit(b))[0]
      : undefined
    if (chosen !== undefined) {
      const issues = issue.errors[chosen] ?? []
      // The misspelling of a required key is one mistake, which the missing key reports.
      const lacksKey = (at: readonly PropertyKey[]): boolean =>
        issues.some(
          (each) =>
            each.path.slice(0, -1).join() === at.join() && valueAt(value, each.path) === undefined,
        )
      for (const inner of issues) {
        if (inner.code !== 'unrecognized_keys') this.read(inner, path)
        else if (inner.path.length === 0) {
          for (const key of inner.keys) if (known.has(key)) this.#wrongKey(path, key)
        } else if (!lacksKey(inner.path)) this.read(inner, path)
      }
      return
    }
    const names = marks.map((mark) => `\`${mark[0]}\``)
    if (meant.length > 1) {
      const both = meant.map((index) => names[index]).join(' and ')
      this.#document.add(path, `has ${both}; only one of them is allowed`)
    } else if (!unknown.some((key) => suggest(key, known))) {
      this.#document.add(
        path,
        `needs one of ${names.filter((_, i) => marks[i]!.length > 0).join(', ')}`,
      )
    }
  }

  #wrongKey(path: KeyPath, key: string): void {
    const branches = shapeAt(this.#shape, path)?.anyOf ?? []
    if (!branches.some((branch) => key in (branch.properties ?? {}))) {
      this.#unknownKey(path, key)
      return
    }
    const value = valueAt(this.#document.data, path) as object
    const marks = branches.flatMap((branch) => distinctiveKeys(branch, branches))
    const excludes = (name: string): boolean =>
      !branches.some(
        ({ required, properties = {} }) => required?.includes(name) && key in properties,
      )
    const present = marks.filter((name) => name in value)
    const mark = present.find(excludes) ?? present[0]
    const isOfServer = key === 'capacity' && mark === 'upstreams'
    const advice = isOfServer ? '; write it beside the `url` of each server' : ''
    this.#document.add([...path, key], `cannot be used with \`${mark}\`${advice}`, 'key')
  }

  #unknownKey(path: KeyPath, key: string): void {
    const shape = shapeAt(this.#shape, path)
    const branches = shape?.anyOf ?? (shape ? [shape] : [])
    const known = branches.flatMap((branch) => Object.keys(branch.properties ?? {}))
    const value = Object(valueAt(this.#document.data, path)) as Record<string, unknown>
    const section = Object.keys(value).find(
      (name) =>
        value[name] === null && key in (shapeAt(this.#shape, [...path, name])?.properties ?? {}),
    )
    // All keys of a section that is not indented have the same cause.
    if (section && this.#notIndented.has(section)) return
    if (section) this.#notIndented.add(section)
    const meant = suggest(key, known)
    const hint = section
      ? `indent it to put it in \`${section}\``
      : meant
        ? `did you mean \`${meant}\`?`
        : knownKeysText(key, [...new Set(known)], path, this.#manual)
    const advice = section ? undefined : adviceForKey([...path, key])
    this.#document.add([...path, key], `is not a known key; ${advice ?? hint}`, 'key')
  }
}

const KEYS_SHOWN_MAX = 8

/** All keys of a small section. Of a large one, the nearest few and where the others are described. */
function knownKeysText(
  key: string,
  known: readonly string[],
  path: KeyPath,
  manual: string,
): string {
  const list = (names: readonly string[]): string => names.map((name) => `\`${name}\``).join(', ')
  if (known.length <= KEYS_SHOWN_MAX) return `known are ${list(known)}`
  const section = path.length === 0 ? '' : ` under \`${path[0]}\``
  return `the most similar are ${list(nearest(key, known, 3))}; ${manual} lists all keys${section}`
}

/** Whether the issue is that the whole value has the wrong type. */
function isOfAnotherKind(issue: Issue): issue is Extract<Issue, { code: 'invalid_type' }> {
  return issue.code === 'invalid_type' && issue.path.length === 0
}

/** The required keys that distinguish a branch from others. */
function distinctiveKeys(branch: Shape, branches: readonly Shape[]): readonly string[] {
  const own = branch.required ?? []
  return own.filter((key) => !branches.every((other) => other.required?.includes(key)))
}

function shapeAt(shape: Shape, path: KeyPath): Shape | undefined {
  let at: Shape | undefined = shape
  for (const step of path) {
    const branches: readonly (Shape | undefined)[] = at?.anyOf ?? [at]
    const found = branches.map((branch) => stepInto(branch, step))
    at = found.find((one) => one !== undefined)
  }
  return at
}

function stepInto(shape: Shape | undefined, step: string | number): Shape | undefined {
  if (typeof step === 'number') return shape?.items
  const named = shape?.additionalProperties
  return shape?.properties?.[step] ?? (typeof named === 'object' ? named : undefined)
}

export function valueAt(data: unknown, path: readonly PropertyKey[]): unknown {
  let at = data
  for (const step of path) at = (at as Record<PropertyKey, unknown> | undefined)?.[step]
  return at
}

function kind(value: unknown): string {
  if (value === null || value === undefined) return 'nothing'
  if (Array.isArray(value)) return 'a list'
  return typeof value === 'object' ? 'keys and values' : `a ${typeof value}`
}

const EXPECTED: Readonly<Record<string, string>> = {
  object: 'keys and values',
  record: 'keys and values',
  array: 'a list',
  int: 'a whole number',
  number: 'a number',
  string: 'text',
  boolean: 'true or false',
}

/** Does not quote the value, which may be a secret. */
export function words(issue: Issue, value: unknown): string {
  switch (issue.code) {
    case 'invalid_type': {
      if (value === undefined) return 'is missing'
      const expected = EXPECTED[issue.expected] ?? issue.expected
      const fraction = issue.expected === 'int' && typeof value === 'number'
      const quote = issue.expected === 'string' && typeof value !== 'object'
      const hint = quote ? '; put it in quotes' : ''
      return `expected ${expected}, found ${fraction ? 'a fraction' : kind(value)}${hint}`
    }
    case 'invalid_value':
      return `expected one of ${issue.values.map((each) => `\`${String(each)}\``).join(', ')}`
    case 'too_small':
      return `expected at least ${size(issue.origin, issue.minimum)}`
    case 'too_big':
      return `expected at most ${size(issue.origin, issue.maximum)}`
    case 'invalid_format':
      return issue.format === 'starts_with'
        ? `must begin with \`${(issue as { prefix?: string }).prefix}\``
        : issue.message
    default:
      return issue.message
  }
}

function quantityWords(issue: Issue, value: unknown, unit: Unit): string | undefined {
  if (issue.code === 'invalid_type' && typeof value === 'string') {
    return `expected ${quantityForms(unit)}`
  }
  if (issue.code !== 'too_small' && issue.code !== 'too_big') return undefined
  const limit = Number(issue.code === 'too_small' ? issue.minimum : issue.maximum)
  const [wanted, found] = [limit, Number(value)].map((each) => {
    const text = formatQuantity(each, unit)
    return text === `${each}${unit}` ? text : `${each} (${text})`
  })
  return `expected at ${issue.code === 'too_small' ? 'least' : 'most'} ${wanted}, found ${found}`
}

function size(origin: string, limit: number | bigint): string {
  if (origin === 'array') return limit === 1 ? '1 entry' : `${limit} entries`
  if (origin === 'string') return limit === 1 ? '1 character' : `${limit} characters`
  return String(limit)
}
