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

function commandsIn(page: string): Name[] {
  return page
    .split(/^(?=Usage: )/m)
    .slice(1)
    .flatMap((help) => {
      const [name] = /aries( [a-z-]+)*/.exec(help)!
      return withParts(name, all(help, /(?<=^ {2}(?:-\w, )?)(-[\w-]+)/gm))
    })
}

function metricsIn(page: string): Name[] {
  const rows = page.matchAll(/^\| `(\w+)` \| (\w+) \|(.*?)\|/gm)
  return Array.from(rows).flatMap(([, name, kind, labels]) =>
    withParts(name!, [`is a ${kind}`, ...all(labels!, /(\w+)/g)]),
  )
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

function namesOf({ folder }: Build): Record<string, Name[]> {
  const page = (name: string): string => read(folder, `docs/reference/${name}.md`)
  const matches = (name: string, pattern: RegExp): Name[] =>
    Array.from(page(name).matchAll(pattern)).flatMap(([, own, ...parts]) => withParts(own!, parts))
  return {
    settings: globSync('config/*.schema.json', { cwd: folder }).flatMap((file) => [
      ...settingsOf(JSON.parse(read(folder, file)) as Schema, [basename(file, '.schema.json')]),
    ]),
    commands: commandsIn(page('cli')),
    variables: matches('cli', /\b(ARIES_(?!E_)\w+)/g),
    errors: matches('errors', /^\| `(ARIES_E_\w+)` \| (\d+)/gm),
    metrics: metricsIn(page('metrics')),
    routes: matches('http-api', /^## ([A-Z]+ \/.*)/gm),
    fields: fieldsIn(page('http-api')),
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
