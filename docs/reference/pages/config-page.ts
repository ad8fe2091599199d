import { z } from 'zod'
import { mapSchema } from '../../../src/config/schema/map.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { anchorOf, markdownTable, page } from './markdown.ts'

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

/** The section that describes each key, by `identityOf`, and each section by its name. */
type Printed = Map<string, string>

/** Sections that come first, because many others repeat their keys. */
const FIRST = ['health', 'outliers', 'backends', 'routes', 'listeners']

/** Generates `docs/reference/config.md`: every key with its type, default and meaning. */
export function configPage(): string {
  const printed: Printed = new Map()
  return page('Configuration', [
    `Aries reads two YAML files: the configuration, \`config/aries.yaml\`, and the cluster file that it names, \`config/cluster.yaml\`. A single front needs only the first. Unknown keys are errors. Entries can share settings by YAML aliases (\`*name\`) and merge keys (\`<<: *name\`), also those of a top-level key that begins with \`x-\`. \`\${VAR}\` and \`\${VAR:-default}\` in a value are replaced with environment variables; write \`$\${\` for a literal \`\${\`. Relative paths are relative to the file that contains them. Where the type has \`units\`, a value can be a text with units: \`500ms\`, \`30s\`, \`1h30m\`, \`2d\`; \`10MB\` (10⁶ bytes each), \`10MiB\` (2²⁰). \`aries check\` validates both files. A running cluster applies valid changes and rejects an invalid file as a whole.`,
    ...section('config/aries.yaml', jsonOf(configSchema), printed),
    ...section('config/cluster.yaml', jsonOf(mapSchema), printed),
  ])
}

function jsonOf(schema: z.ZodType): Schema {
  return z.toJSONSchema(schema, { io: 'input', target: 'draft-07' }) as Schema
}

const linkTo = (name: string): string => `[\`${name}\`](#${anchorOf(name)})`
const identityOf = ([key, { description }]: Entry): string => `${key} ${description}`
const entriesOf = (schema: Schema): Entry[] => Object.entries(schema.properties ?? {})

/** The table of one object, and the sections of the objects in it. The keys of `without` are described above. */
function section(
  name: string,
  schema: Schema,
  printed: Printed,
  without: readonly Entry[] = [],
): string[] {
  if (printed.has(name)) return []
  printed.set(name, name)
  const isFile = name.endsWith('.yaml')
  const entries = entriesOf(schema).filter(([key]) => !without.some(([other]) => other === key))
  const byPlace = Map.groupBy(entries, (entry) => printed.get(identityOf(entry)) ?? name)
  const own = byPlace.get(name) ?? []
  byPlace.delete(name)
  for (const entry of own) printed.set(identityOf(entry), name)
  const pathOf = (key: string): string => (isFile ? key : `${name.replace(/ with .*/, '')}.${key}`)
  const rank = ([key]: Entry): number =>
    isFile && FIRST.includes(key) ? FIRST.indexOf(key) : FIRST.length
  const below = new Map(
    own
      .toSorted((a, b) => rank(a) - rank(b))
      .map(([key, each]) => [key, nested(pathOf(key), each, printed)]),
  )
  const rows = own.map(([key, each]) => {
    const heading = below.get(key)![0]?.replace('### ', '')
    const type = heading ? `[${typeOf(each)}](#${anchorOf(heading)})` : typeOf(each)
    return [`\`${key}\``, type, ...defaultAndMeaning(each, schema.required?.includes(key))]
  })
  const shared = Array.from(
    byPlace,
    ([place, keys]) => `As in ${linkTo(place)}: ${keys.map(([key]) => `\`${key}\``).join(', ')}.`,
  )
  return [
    isFile ? `## ${name}` : `### \`${name}\``,
    ...(rows.length > 0 ? [markdownTable(['key', 'type', 'default', 'meaning'], rows)] : []),
    ...shared,
    ...[...below.values()].flat(),
  ]
}

/** The sections of a value. Alternatives get one for their common keys, and one each for the rest. */
function nested(name: string, schema: Schema, printed: Printed): string[] {
  const { items, additionalProperties: named, anyOf = [] } = schema
  if (schema.properties) return section(name, schema, printed)
  if (typeof named === 'object') return nested(`${name}.<name>`, named, printed)
  if (items) return nested(`${name}[]`, items, printed)
  const branches = anyOf.filter((branch) => branch.properties)
  const [first] = branches
  if (first === undefined) return []
  const common = entriesOf(first).filter((entry) =>
    branches.every((branch) => entriesOf(branch).map(identityOf).includes(identityOf(entry))),
  )
  const shared = section(name, { ...first, properties: Object.fromEntries(common) }, printed)
  if (branches.length === 1) return shared
  const names = branches.map(({ required = [] }) => {
    const marks = required.filter((key) => !common.some(([other]) => other === key))
    return `${name} with ${marks.join(', ')}`
  })
  return [
    ...shared.toSpliced(1, 0, `One of: ${names.map(linkTo).join(', ')}.`),
    ...branches.flatMap((branch, i) =>
      section(names[i]!, branch, printed, common).toSpliced(
        1,
        0,
        ...(branch.description ? [branch.description] : []),
      ),
    ),
  ]
}

function typeOf(schema: Schema): string {
  const choices = schema.enum ?? [schema.const ?? []].flat()
  if (choices.length > 0) return choices.map((value) => `\`${String(value)}\``).join(', ')
  if (schema.anyOf) return [...new Set(schema.anyOf.map(typeOf))].join(' or ')
  if (schema.type === 'array') return schema.items?.type === 'string' ? 'list of strings' : 'list'
  if (schema.type === 'object') return schema.properties ? 'section' : 'names and values'
  const { minimum, maximum } = schema
  const [type = 'any', withUnits] = [schema.type ?? []].flat()
  if (minimum === undefined) return type
  const top = maximum === undefined || maximum >= Number.MAX_SAFE_INTEGER ? '' : ` to ${maximum}`
  return `${type}, ${minimum}${top === '' ? ' or more' : top}${withUnits ? '; units' : ''}`
}

/** A default that is no fixed value stands in the description, where editors show it. Here it moves to its column. */
function defaultAndMeaning(schema: Schema, isRequired = false): [string, string] {
  const { description = '' } = schema
  if (isRequired) return ['required', description]
  if (schema.default !== undefined) {
    return [
      schema.properties ? 'those of its keys' : `\`${JSON.stringify(schema.default)}\``,
      description,
    ]
  }
  const [sentence, stated] = /(?:Default|Absent): (.*?)\.(?: |$)/.exec(description) ?? []
  if (sentence) return [stated!, description.replace(sentence, '').trim()]
  const named = /`\w+`(?= \(default\))|(?<=^Overrides )`\S+`/.exec(description)?.[0]
  return [named ?? 'none', description.replace(' (default)', '')]
}
