/** Every name in the generated references and schemas of a release is in today's. Other tests keep those current. */
import { existsSync, globSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Test } from 'tap'
import { type Build, read } from './releases.ts'
import { judge } from './verdict.ts'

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
function* settingsOf(schema: Schema, path: string): Generator<string> {
  const { properties = {}, additionalProperties: others, items, anyOf = [], oneOf = [] } = schema
  yield path
  for (const choice of schema.enum ?? [schema.const ?? []].flat()) yield `${path} takes ${choice}`
  // The defaults of an object are those of its keys.
  if (schema.default !== undefined && schema.properties === undefined) {
    yield `${path} defaults to ${JSON.stringify(schema.default)}`
  }
  for (const [key, each] of Object.entries(properties)) yield* settingsOf(each, `${path}.${key}`)
  if (typeof others === 'object') yield* settingsOf(others, `${path}.*`)
  if (items) yield* settingsOf(items, `${path}[]`)
  for (const each of [...anyOf, ...oneOf]) yield* settingsOf(each, path)
}

const all = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, ...groups]) => groups.join(' '))

/** The name alone, and with each of its parts. */
const withParts = (name: string, parts: readonly string[]): string[] => [
  name,
  ...parts.map((part) => `${name} ${part}`),
]

function commandsIn(page: string): string[] {
  return page
    .split(/^(?=Usage: )/m)
    .slice(1)
    .flatMap((help) => {
      const [name] = /aries( [a-z-]+)*/.exec(help)!
      return withParts(name, all(help, /(?<=^ {2}(?:-\w, )?)(-[\w-]+)/gm))
    })
}

function metricsIn(page: string): string[] {
  const rows = page.matchAll(/^\| `(\w+)` \| (\w+) \|(.*?)\|/gm)
  return Array.from(rows).flatMap(([, name, kind, labels]) => {
    // 0.1.0 calls the series of a histogram counters.
    const kinds = /_(bucket|sum|count)$/.test(name!) ? [] : [`is a ${kind}`]
    return withParts(name!, [...kinds, ...all(labels!, /(\w+)/g)])
  })
}

function fieldsIn(page: string): string[] {
  const shapes = [...page.matchAll(/^interface (\w+)(.*)\n(.*\n)*?\}/gm)]
  const of = (shape: string): string[] =>
    shapes
      .filter(([, name]) => name === shape)
      .flatMap(([text, , parents]) => [
        ...all(text, /^ {2}(\w+)\??:/gm),
        ...all(parents!, /(\w+)/g).flatMap(of),
      ])
  return shapes.flatMap(([, name]) => of(name!).map((field) => `${name}.${field}`))
}

/** The defaults that depend on the edition, which the schemas do not have. A release before 0.8.0 has no editions. */
function editionDefaultsOf(folder: string): string[] {
  const page = join(folder, 'docs/reference/editions.md')
  const rows = existsSync(page)
    ? read(page).matchAll(/^\| \[`(\w+)`\]\S+ \| (.*?) \| (.*?) \|/gm)
    : []
  return Array.from(rows).flatMap(([, name, ...defaults]) =>
    defaults.map((value, i) => `${name} defaults to ${value} in edition ${i + 1}`),
  )
}

function namesOf({ folder }: Build): Record<string, string[]> {
  const page = (name: string): string => read(folder, `docs/reference/${name}.md`)
  return {
    setting: globSync('config/*.schema.json', { cwd: folder })
      .flatMap((file) => [
        ...settingsOf(JSON.parse(read(folder, file)) as Schema, basename(file, '.schema.json')),
      ])
      .concat(editionDefaultsOf(folder)),
    command: commandsIn(page('cli')),
    variable: all(page('cli'), /\b(ARIES_(?!E_)\w+)/g),
    error: all(page('errors'), /^\| `(ARIES_E_\w+)` \| (\d+)/gm),
    metric: metricsIn(page('metrics')),
    route: all(page('http-api'), /^## ([A-Z]+ \/.*)/gm),
    field: fieldsIn(page('http-api')),
  }
}

export function checkNames(t: Test, releases: readonly Build[], today: Build): void {
  const promised = releases.map(namesOf)
  const lost = new Map<string, string>()
  t.ok(
    editionDefaultsOf(releases[0]!.folder).length > 0,
    'the last release has defaults of editions',
  )
  for (const [kind, present] of Object.entries(namesOf(today))) {
    const lists = promised.map((names) => new Set(names[kind]))
    const counts = lists.map(({ size }) => size)
    t.notOk(
      counts.includes(0),
      `the releases have ${counts.join(', ')} names of the kind "${kind}"`,
    )
    for (const name of lists.flatMap((list) => [...list])) {
      if (!present.includes(name)) lost.set(`${kind} ${name}`, 'is gone')
    }
  }
  judge(t, lost)
}
