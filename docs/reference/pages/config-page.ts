import { z } from 'zod'
import { mapSchema } from '../../../src/config/schema/map.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { markdownTable, page } from './markdown.ts'

/** The parts of a JSON schema that appear on the page. */
interface Schema {
  /** An array for a number that can have units. */
  readonly type?: string | readonly string[]
  readonly description?: string
  readonly default?: unknown
  readonly enum?: readonly unknown[]
  readonly minimum?: number
  readonly maximum?: number
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  readonly items?: Schema
  readonly anyOf?: readonly Schema[]
  /** Set for a section whose keys are names. */
  readonly additionalProperties?: Schema | boolean
}

/** The first section for each key with the same content. Later ones refer to it. */
type Printed = Map<string, string>

/** Generates `docs/reference/config.md`: every key with its type, default and meaning. */
export function configPage(): string {
  const printed: Printed = new Map()
  return page('Configuration', [
    `Aries reads two YAML files: the configuration, \`config/aries.yaml\`, and the cluster map that it names, \`config/cluster.yaml\`. A single front needs only the first. Unknown keys are errors. Entries can share settings by YAML aliases (\`*name\`) and merge keys (\`<<: *name\`), also those of a top-level key that begins with \`x-\`. \`\${VAR}\` and \`\${VAR:-default}\` in a value are replaced with environment variables; write \`$\${\` for a literal \`\${\`. Relative paths are relative to the file that contains them. Where the type has \`units\`, a value can be a text with units: \`500ms\`, \`30s\`, \`1h30m\`, \`2d\`; \`10MB\` (10⁶ bytes each), \`10MiB\` (2²⁰). \`aries check\` validates both files. A running cluster applies valid changes and rejects an invalid file as a whole.`,
    ...section('config/aries.yaml', jsonOf(configSchema), 2, printed),
    ...section('config/cluster.yaml', jsonOf(mapSchema), 2, printed),
  ])
}

function jsonOf(schema: z.ZodType): Schema {
  return z.toJSONSchema(schema, { io: 'input', target: 'draft-07' }) as Schema
}

function section(name: string, schema: Schema, level: number, printed: Printed): string[] {
  const properties = Object.entries(schema.properties ?? {}).map(([key, each]) => {
    const own = level === 2 ? key : `${name}.${key}`
    const text = `${key} ${JSON.stringify(each)}`
    const before = printed.get(text)
    if (before === undefined) printed.set(text, own)
    return { key, each, own, before }
  })
  const heading = level === 2 ? name : `\`${name}\``
  return [
    `${'#'.repeat(level)} ${heading}`,
    ...(schema.description ? [schema.description] : []),
    markdownTable(
      ['key', 'type', 'default', 'meaning'],
      properties.map(({ key, each, before }) =>
        row(key, each, schema.required?.includes(key) ?? false, before),
      ),
    ),
    ...properties.flatMap(({ own, each, before }) =>
      before === undefined ? nested(own, each, printed) : [],
    ),
  ]
}

function nested(name: string, schema: Schema, printed: Printed): string[] {
  if (schema.properties) return section(name, schema, 3, printed)
  const { items, additionalProperties: named, anyOf } = schema
  if (typeof named === 'object') {
    return named.properties ? section(`${name}.<name>`, named, 3, printed) : []
  }
  if (items?.properties) return section(`${name}[]`, items, 3, printed)
  const [list, branches] = items?.anyOf ? ['[]', items.anyOf] : ['', anyOf ?? []]
  return branches
    .filter((branch) => branch.properties !== undefined)
    .flatMap((branch) => section(`${name}${list}: ${markOf(branch)}`, branch, 3, printed))
}

/** The key that identifies an alternative: its first required key that is not common to all. */
function markOf(branch: Schema): string {
  return branch.required?.find((key) => key !== 'path') ?? ''
}

/** `before`: the key whose section describes this one, too. */
function row(key: string, schema: Schema, required: boolean, before?: string): string[] {
  const type = typeOf(schema)
  const where = before === undefined ? type : type.replace('see below', `see \`${before}\``)
  return [`\`${key}\``, where, defaultOf(schema, required), schema.description ?? '']
}

function typeOf(schema: Schema): string {
  if (schema.enum) return schema.enum.map((value) => `\`${String(value)}\``).join(', ')
  if (schema.type === 'array') {
    return schema.items?.type === 'string' ? 'list of strings' : 'list, see below'
  }
  const branches = schema.anyOf?.filter((branch) => branch.properties !== undefined) ?? []
  const below = schema.properties ?? branches[0] ?? schema.additionalProperties
  if (typeof below === 'object')
    return below === schema.additionalProperties && !below.properties
      ? 'names and values'
      : 'see below'
  const { minimum, maximum } = schema
  const [type = '', withUnits] = [schema.type ?? []].flat()
  if (minimum === undefined) return type
  const top = maximum === undefined || maximum >= Number.MAX_SAFE_INTEGER ? '' : ` to ${maximum}`
  return `${type}, ${minimum}${top === '' ? ' or more' : top}${withUnits ? '; units' : ''}`
}

function defaultOf(schema: Schema, required: boolean): string {
  if (schema.properties) return ''
  if (schema.default === undefined) return required ? 'required' : 'see meaning'
  return `\`${JSON.stringify(schema.default)}\``
}
