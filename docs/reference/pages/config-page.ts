import { z } from 'zod'
import {
  AT_START,
  BOTH_AT_START,
  FRONT_AT_START,
  HOST_RELOADED,
  OWN_ENTRY,
} from '../../../src/config/restart.ts'
import { mapSchema } from '../../../src/config/schema/map.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { EXAMPLES } from './config-examples.ts'
import { anchorOf, code, page, quoted, withLinks, withUnit } from './markdown.ts'

/** The parts of a JSON schema that appear on the page. */
interface Schema {
  /** An array for a number that can have units. */
  readonly type?: string | readonly string[]
  readonly description?: string
  readonly default?: unknown
  readonly enum?: readonly unknown[]
  readonly const?: unknown
  readonly minimum?: number
  readonly maximum?: number
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  readonly items?: Schema
  readonly anyOf?: readonly Schema[]
  /** Set for a section whose keys are names. */
  readonly additionalProperties?: Schema | boolean
}

type Entry = readonly [key: string, schema: Schema]

/** The section that describes each key, by `identityOf`. The names of the sections are keys, too. */
type Printed = Map<string, string>

/** The sections of a value, and the sentence that leads to them from its key. */
interface Nested {
  readonly parts: readonly string[]
  readonly pointer: string
}

/** Sections that come first, because many others repeat their keys. */
const FIRST = ['health', 'outliers', 'backends', 'routes', 'listeners']
/** Sections that describe their first alternative themselves. The other alternatives refer to its keys. */
const WITH_USUAL_KIND = ['schedules.<name>', 'backends.<name>']
/** A fixed default that only the description knows. */
const STATED_DEFAULT = / (?:Default|Absent): `?(true|false|\d+)`?\.$/
const DAY_MS = 86_400_000

const SYNTAX = `- Unknown keys are errors, and a member that finds a mistake keeps its last valid configuration. \`aries check\` validates both files.
- A key that names no type takes a value like its default, or else text. A range without a type or unit is one of integers.
- A *duration* is written \`500ms\`, \`30s\`, \`1h30m\` or \`1d\`, and is at most a day unless its key says otherwise. A *size* is written \`10MB\` (10⁶ bytes each) or \`10MiB\` (2²⁰). A bare number has the unit that ends the name of its key, such as milliseconds for \`timeoutMs\`.
- \`\${VAR}\` and \`\${VAR:-default}\` are replaced with environment variables. Write \`$\${\` for a literal \`\${\`.
- Paths are relative to the file that contains them.
- Entries can share settings by YAML aliases (\`*name\`) and merge keys (\`<<: *name\`). Top-level keys that begin with \`x-\` are ignored, so define shared settings under such a key.`

/** Generates `docs/reference/config.md`: every section with an example, and every key with its type, default and meaning. */
export function configPage(): string {
  const printed: Printed = new Map()
  return page('Configuration', [
    'Aries reads two YAML files: [the configuration](#configariesyaml) says what to serve, and [the cluster file](#configclusteryaml) lists the members. A single front needs only the first.',
    SYNTAX,
    ...restartParts(),
    ...section('config/aries.yaml', jsonOf(configSchema), printed).parts,
    ...section('config/cluster.yaml', jsonOf(mapSchema), printed).parts,
  ])
}

function restartParts(): string[] {
  const ofFront = [...AT_START.front, ...FRONT_AT_START.map((key) => `front.${key}`)]
  return [
    '## Settings that need a restart',
    'Members apply a saved file while they serve, except for these settings. `aries status` names a change that waits for `aries restart`.',
    [
      `- **Fronts:** ${quoted(ofFront)}.`,
      `- **Nodes:** ${quoted(AT_START.node)}. But ${quoted(HOST_RELOADED.map((key) => `host.${key}`))}, and the user, password and TLS settings of \`store\` apply at once.`,
      `- **Every member:** ${[OWN_ENTRY, ...BOTH_AT_START.map(({ description }) => description)].join('; ')}.`,
    ].join('\n'),
  ]
}

function jsonOf(schema: z.ZodType): Schema {
  return z.toJSONSchema(schema, { io: 'input', target: 'draft-07' }) as Schema
}

const linkTo = (name: string, text = `\`${name}\``): string => `[${text}](#${anchorOf(name)})`
const identityOf = ([key, { description }]: Entry): string => `${key} ${description}`
const entriesOf = (schema: Schema): Entry[] => Object.entries(schema.properties ?? {})

/**
 * The keys of one object, and the sections of the objects in it. The keys of `without` are described above. An object gets no
 * section if other sections describe all its keys, unless it is one of several alternatives, which have an `intro`.
 */
function section(
  name: string,
  schema: Schema,
  printed: Printed,
  { without = [], intro }: { without?: readonly Entry[]; intro?: string } = {},
): Nested {
  if (printed.has(name)) return { parts: [], pointer: '' }
  printed.set(name, '')
  const isFile = name.endsWith('.yaml')
  const entries = entriesOf(schema).filter(([key]) => !without.some(([other]) => other === key))
  const byPlace = Map.groupBy(entries, (entry) => printed.get(identityOf(entry)) ?? name)
  const own = byPlace.get(name) ?? []
  byPlace.delete(name)
  const shared = Array.from(byPlace, ([place, keys]) => {
    if (keys[0]![0] === 'regex') return linkTo(place, 'regular expressions')
    const there = [...printed]
      .filter(([, each]) => each === place)
      .map(([key]) => key.split(' ')[0]!)
    const lacking = there.filter((key) => !(key in schema.properties!))
    if (keys.length <= lacking.length + 2) {
      return `${quoted(keys.map(([key]) => key))} of ${linkTo(place)}`
    }
    return `the keys of ${linkTo(place)}${lacking.length > 0 ? ` except ${quoted(lacking)}` : ''}`
  }).join('; ')
  if (own.length === 0 && intro === undefined) {
    return { parts: [], pointer: shared && `Accepts ${shared}.` }
  }
  for (const entry of own) printed.set(identityOf(entry), name)
  const pathOf = (key: string): string => (isFile ? key : `${name.replace(/ with .*/, '')}.${key}`)
  const rank = ([key]: Entry): number =>
    isFile && FIRST.includes(key) ? FIRST.indexOf(key) : FIRST.length
  const below = new Map(
    own
      .toSorted((a, b) => rank(a) - rank(b))
      .map(([key, each]) => [key, nested(pathOf(key), each, printed)]),
  )
  const items = own.map((entry) =>
    itemOf(entry, below.get(entry[0])!, schema.required?.includes(entry[0])),
  )
  const sections = [...below.values()].flatMap(({ parts }) => parts)
  // An alternative such as `auth: { basic: … }` only wraps one object, whose section stands for it.
  if (intro && entries.length === 1 && sections.length > 0) {
    return { parts: sections.toSpliced(2, 0, intro), pointer: '' }
  }
  const example = EXAMPLES[name]
  if (!example) throw new Error(`add an example of "${name}" to config-examples.ts`)
  const parts = [
    isFile ? `## ${name}` : `### \`${name}\``,
    code(example, 'yaml'),
    intro,
    items.join('\n'),
    shared && `It also accepts ${shared}.`,
  ]
  return { parts: [...parts.filter((part): part is string => !!part), ...sections], pointer: '' }
}

/** The sections of a value. Alternatives get one for their common keys, and one each for the rest. */
function nested(name: string, schema: Schema, printed: Printed): Nested {
  const { items, additionalProperties: named, anyOf = [] } = schema
  if (schema.properties) return section(name, schema, printed)
  if (typeof named === 'object') return nested(`${name}.<name>`, named, printed)
  if (items) return nested(`${name}[]`, items, printed)
  const branches = anyOf.filter((branch) => branch.properties)
  const [first] = branches
  if (first === undefined) return { parts: [], pointer: '' }
  if (branches.length === 1) return section(name, first, printed)
  if (WITH_USUAL_KIND.includes(name)) {
    const parts = branches.flatMap((branch) => {
      const own = branch === first ? name : `${name} with ${branch.required!.join(', ')}`
      return section(own, branch, printed, { intro: branch.description ?? '' }).parts
    })
    return { parts, pointer: '' }
  }
  const all = branches.flatMap(entriesOf)
  if (all.length === branches.length && all.every(([, { type }]) => type === 'string')) {
    const properties = Object.fromEntries(all)
    return section(name, { properties }, printed, { intro: 'Set one of these keys.' })
  }
  const common = entriesOf(first).filter((entry) =>
    branches.every((branch) => entriesOf(branch).map(identityOf).includes(identityOf(entry))),
  )
  const shared = section(name, { ...first, properties: Object.fromEntries(common) }, printed).parts
  const kinds = branches.map((branch) => {
    const marks = (branch.required ?? []).filter((key) => !common.some(([other]) => other === key))
    const options = { without: common, intro: branch.description ?? '' }
    const { parts } = section(`${name} with ${marks.join(', ')}`, branch, printed, options)
    return {
      parts,
      link: linkTo(headingOf(parts), marks.map((key) => `\`${key}\``).join(' with ')),
    }
  })
  const choice = `one of ${kinds.map(({ link }) => link).join(', ')}`
  const parts = kinds.flatMap((kind) => kind.parts)
  if (shared.length === 0) return { parts, pointer: `Needs ${choice}.` }
  const intro = `Each entry needs ${choice}. These keys work with all of them:`
  return { parts: [...shared.toSpliced(2, 0, intro), ...parts], pointer: '' }
}

const headingOf = (parts: readonly string[]): string => parts[0]!.replace('### ', '')

function itemOf([key, schema]: Entry, { parts, pointer }: Nested, isRequired = false): string {
  const type = typeOf(key, schema)
  const name = `**\`${key}\`**`
  const isLinked = parts.length > 0 && pointer === ''
  const [, stated] = STATED_DEFAULT.exec(schema.description ?? '') ?? []
  const [fallback = stated && `default \`${stated}\``] = isRequired ? [] : defaultOf(key, schema)
  const isPlain =
    ['section', 'string'].includes(type) ||
    (fallback && /^(boolean|duration|size|integer)$/.test(type))
  const facts = [
    !isPlain && type.replace(/^(integer|duration|size)(,| (?=from)) ?/, ''),
    isRequired ? 'required' : fallback,
  ].filter(Boolean)
  // Editors need these words. On the page, the type says the unit, and the introduction says where paths begin.
  const meaning = (schema.description ?? '')
    .replace(STATED_DEFAULT, '')
    .replace(/,? in (milliseconds|bytes)(?=[ ,.:;])/, '')
    .replace(/, relative to this file,(?= for )|[,;] relative to this file/, '')
  return [
    `- ${isLinked ? linkTo(headingOf(parts), name) : name}${facts.length > 0 ? ` (${facts.join('; ')})` : ''}:`,
    withLinks(meaning.replace('Absent:', 'Default:')),
    pointer,
  ]
    .join(' ')
    .trim()
}

/** A default that is no fixed value stands in the description. */
function defaultOf(key: string, { default: value, properties }: Schema): string[] {
  const text = typeof value === 'string' ? value : JSON.stringify(value)
  if (value === undefined || properties || ['', '[]', '{}'].includes(text)) return []
  return [`default \`${typeof value === 'number' ? withUnit(key, value) : text}\``]
}

function typeOf(key: string, schema: Schema): string {
  const isChoice = schema.anyOf?.every((each) => each.const !== undefined)
  const choices = isChoice
    ? schema.anyOf!.map((each) => each.const)
    : (schema.enum ?? [schema.const ?? []].flat())
  if (choices.length > 0) return quoted(choices.map(String))
  if (schema.anyOf) return [...new Set(schema.anyOf.map((each) => typeOf(key, each)))].join(' or ')
  if (schema.type === 'array') return 'list'
  if (schema.type === 'object') return schema.properties ? 'section' : 'map'
  const { minimum, maximum = Number.MAX_SAFE_INTEGER } = schema
  const [plain = 'any', hasUnits] = [schema.type ?? []].flat()
  if (minimum === undefined) return plain
  const type = hasUnits ? (/Bytes|^bytes|Mb$|Buffers$/.test(key) ? 'size' : 'duration') : plain
  const [from, to] = [minimum, maximum].map((value) => (hasUnits ? withUnit(key, value) : value))
  if (maximum >= Number.MAX_SAFE_INTEGER || (type === 'duration' && maximum === DAY_MS)) {
    return minimum > 1 || (minimum === 1 && !hasUnits) ? `${type} from ${from}` : type
  }
  return `${type}, ${from} to ${to}`
}
