/** Every name in the generated references and schemas of the last release is in today's, or in an upgrade step. */
import { globSync } from 'node:fs'
import { basename } from 'node:path'
import type { Test } from 'tap'
import { isNamedInSteps } from './changelog.ts'
import { type Build, read } from './releases.ts'

/** A name after the names that it belongs to, such as a command and its option. */
type Name = readonly string[]

interface Schema {
  readonly type?: string | string[]
  readonly const?: unknown
  readonly enum?: unknown[]
  readonly default?: unknown
  readonly properties?: Record<string, Schema>
  readonly additionalProperties?: Schema | boolean
  readonly items?: Schema
  readonly anyOf?: Schema[]
  readonly oneOf?: Schema[]
}

/** The settings below `path`, with their choices and their defaults. */
function* settingsOf(schema: Schema, path: Name): Generator<Name> {
  const { properties = {}, additionalProperties: others, items, anyOf = [], oneOf = [] } = schema
  yield path
  for (const choice of schema.enum ?? [schema.const ?? []].flat())
    yield [...path, `takes ${choice}`]
  // The defaults of an object are those of its keys.
  if (schema.default !== undefined && schema.properties === undefined) {
    yield [...path, `has the default ${JSON.stringify(schema.default)}`]
  }
  for (const [key, each] of Object.entries(properties)) yield* settingsOf(each, [...path, key])
  for (const each of [others, items, ...anyOf, ...oneOf]) {
    if (typeof each === 'object') yield* settingsOf(each, path)
  }
}

const all = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, group]) => group!)

/** The name alone, and with each of its parts. */
const withParts = (name: string, parts: readonly string[]): Name[] => [
  [name],
  ...parts.map((part) => [name, part]),
]

/** The pages of 0.9.0 have the help texts, and tables. */
function commandsInHelp(page: string): Name[] {
  return page
    .split(/^(?=Usage: )/m)
    .slice(1)
    .flatMap((help) => {
      const [name] = /aries( [a-z-]+)*/.exec(help)!
      return withParts(name, all(help, /(?<=^ {2}(?:-\w, )?)(-[\w-]+)/gm))
    })
}

function metricsInTables(page: string): Name[] {
  const rows = page.matchAll(/^\| `(\w+)` \| (\w+) \|(.*?)\|/gm)
  return Array.from(rows).flatMap(([, name, kind, labels]) =>
    withParts(name!, [`is a ${kind}`, ...all(labels!, /(\w+)/g)]),
  )
}

function commandsIn(page: string): Name[] {
  if (/^Usage: /m.test(page)) return commandsInHelp(page)
  const flagsIn = (text = ''): string[] => all(text, /(?<![\w-])(--?[a-z][\w-]*)/gi)
  const optionsIn = (text: string): string[][] => all(text, /^- `(-.*?)`:/gm).map(flagsIn)
  const [program, shared, ...commands] = page.split(/^## /m)
  const everywhere = flagsIn(/^Every command takes (.*)/m.exec(program!)?.[1])
  const usual = Array.from(shared!.matchAll(/^- `(-\S+?)[ `].*All commands have it, except (.*)/gm))
  const names = commands.map((section) => section.split('\n')[0]!)
  return [`aries\n${program}`, ...commands].flatMap((section) => {
    const name = section.split('\n')[0]!
    const isGroup = names.some((other) => other.startsWith(`${name} `))
    const named = [
      ...flagsIn(/^- \[Shared\].*?: (.*)/m.exec(section)?.[1]),
      ...usual
        .filter(
          ([, , others]) => !isGroup && !others!.includes(`\`${name.slice('aries '.length)}\``),
        )
        .map(([, flag]) => flag),
    ]
    const common = optionsIn(shared!).filter((flags) => named.includes(flags.at(-1)!))
    return withParts(name, [everywhere, ...optionsIn(section), ...common].flat())
  })
}

function metricsIn(page: string): Name[] {
  if (/^\| metric /m.test(page)) return metricsInTables(page)
  const items = page.matchAll(/^- \*\*`(\w+)`\*\*(?: \((\w+)?(.*?)\))?:/gm)
  return Array.from(items).flatMap(([, name = '', marked, labels = '']) => {
    const kind = marked ?? (name.endsWith('_total') ? 'counter' : 'gauge')
    const parts = [`is a ${kind}`, ...all(labels, /(\w+)/g)]
    if (kind !== 'histogram') return withParts(name, parts)
    return [
      ...withParts(`${name}_bucket`, [...parts, 'le']),
      ...withParts(`${name}_sum`, parts),
      ...withParts(`${name}_count`, parts),
    ]
  })
}

function fieldsIn(page: string): Name[] {
  const shapes = [...page.matchAll(/^interface (\w+)(.*)\n(.*\n)*?\}/gm)]
  const of = (shape: string): string[] =>
    shapes
      .filter(([, name]) => name === shape)
      .flatMap(([text, , parents]) => [
        ...all(text, /^ {2}(\w+)\??:/gm),
        ...all(parents!, /(\w+)/g).flatMap(of),
      ])
  return shapes.flatMap(([, name]) => withParts(name!, of(name!)))
}

export function namesOf({ folder }: Pick<Build, 'folder'>): Record<string, Name[]> {
  const page = (name: string): string => read(folder, `docs/reference/${name}.md`)
  const api = globSync('docs/{reference/http-api,internals/admin-api}.md', { cwd: folder })
    .map((file) => read(folder, file))
    .join('')
  const matches = (text: string, pattern: RegExp): Name[] =>
    Array.from(text.matchAll(pattern)).flatMap(([, own, ...parts]) => withParts(own!, parts))
  return {
    settings: globSync('config/*.schema.json', { cwd: folder }).flatMap((file) => [
      ...settingsOf(JSON.parse(read(folder, file)) as Schema, [basename(file, '.schema.json')]),
    ]),
    commands: commandsIn(page('cli')),
    variables: matches(page('cli'), /\b(ARIES_(?!E_)\w+)/g),
    errors: matches(page('errors'), /^[-|] \**`(ARIES_E_\w+)`\W+(\d+)/gm),
    metrics: metricsIn(page('metrics')),
    routes: matches(api, /^## ([A-Z]+ \/.*)/gm),
    fields: fieldsIn(api),
  }
}

/** How an upgrade step quotes the name: a choice with its setting, and a default or a kind by what has it. */
function quoted(path: string): string {
  const [own, parent] = path.split(' > ').reverse()
  if (own!.startsWith('takes ')) return own!.replace('takes', `${parent}:`)
  return /^(?:has the default|is a) /.test(own!) ? parent! : own!
}

export function checkNames(t: Test, release: Build, today: Build): void {
  const todays = namesOf(today)
  for (const [kind, promised] of Object.entries(namesOf(release))) {
    t.ok(promised.length > 0, `${release.version} has ${promised.length} ${kind}`)
    const present = new Set(todays[kind]!.map((name) => name.join(' > ')))
    // What belongs to a lost name needs no step of its own.
    const lost = promised.flatMap((name) => {
      const paths = name.map((_, i) => name.slice(0, i + 1).join(' > '))
      return paths.find((path) => !present.has(path)) ?? []
    })
    t.same(
      [...new Set(lost)].filter((path) => !isNamedInSteps(quoted(path))),
      [],
      `its ${kind} exist, or an upgrade step in CHANGELOG.md says to remove, replace or delete them`,
    )
  }
}
