/** What Aries offers, and what of it the tests use. Each thing has a name such as `setting front.shards`. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import * as ts from 'typescript/ast'
import { parse } from 'yaml'
import { ERRORS } from '../../src/base/errors.ts'
import { buildProgram } from '../../src/cli/program.ts'
import { EXCUSED } from './excused.ts'
import { type Call, Flow } from './flow.ts'
import { moduleOf, nameOf, nodesOf, parseFiles, Sources, textOf } from './sources.ts'

const ROOT = join(import.meta.dirname, '../..')
const readJson = (file: string): unknown => JSON.parse(readFileSync(join(ROOT, file), 'utf8'))

interface Schema {
  readonly type?: string | readonly string[]
  readonly enum?: readonly unknown[]
  readonly minimum?: number
  readonly maximum?: number
  readonly properties?: Readonly<Record<string, Schema>>
  readonly additionalProperties?: Schema | false
  readonly items?: Schema
  readonly anyOf?: readonly Schema[]
  readonly oneOf?: readonly Schema[]
}

const FILES = [
  ['setting ', readJson('config/aries.schema.json') as Schema],
  ['map ', readJson('config/cluster.schema.json') as Schema],
] as const

/** `missing` need a test or a reason. `needless` have a reason, but are used or do not exist. */
export function gaps(): Record<'all' | 'unused' | 'missing' | 'needless', string[]> {
  const [all, uses] = [[...offered()], used(join(ROOT, 'test'))]
  const unused = all.filter((name) => !uses.has(name))
  const missing = unused.filter((name) => !(name in EXCUSED))
  const needless = Object.keys(EXCUSED).filter((name) => !unused.includes(name))
  return { all, unused, missing, needless }
}

function offered(): Set<string> {
  return new Set([
    ...FILES.flatMap(([kind, schema]) => pathsOf([schema], kind)),
    ...commandsOf(buildProgram()).flatMap(([name, options]) => [
      `command ${name}`,
      ...options.map((option) => `command ${name} ${option}`),
    ]),
    ...Object.keys(ERRORS).map((code) => `error ${code}`),
    ...exportedNames(),
  ])
}

/** By the tests in `contract/` of the folder. */
export function used(folder: string): Set<string> {
  const paths = globSync('**/*.ts', { cwd: folder }).filter(
    (path) => path.startsWith('contract/') || !path.endsWith('.test.ts'),
  )
  using files = parseFiles(paths.map((path) => join(folder, path)))
  const sources = new Sources(files, join(folder, 'contract/'))
  return new Set([
    ...usedSettings(sources),
    ...usedCommands(sources),
    ...sources.nodes.flatMap(expectedCodes),
    ...sources.nodes.flatMap((node) => importedName(sources, node)),
  ])
}

// Settings: those that are written as YAML or to a file as JSON, or stand in a text of YAML, with an allowed value.

/** The forms that a value or an element of a list may have. */
function formsOf(schema: Schema): Schema[] {
  const forms = schema.anyOf ?? schema.oneOf ?? (schema.items && [schema.items])
  return forms?.flatMap(formsOf) ?? [schema]
}

/** The keys of a section. `*` stands for names that users choose. */
function keysOf(schemas: readonly Schema[]): Map<string, [string, Schema][]> {
  const keys = schemas
    .flatMap(formsOf)
    .flatMap(({ properties = {}, additionalProperties: any }) => {
      return Object.entries(any ? { '*': any } : properties)
    })
  return Map.groupBy(keys, ([key]) => key)
}

function pathsOf(schemas: readonly Schema[], before: string): string[] {
  return [...keysOf(schemas)].flatMap(([key, found]) => {
    const inner = found.map(([, schema]) => schema)
    return [...(key === '*' ? [] : [before + key]), ...pathsOf(inner, `${before}${key}.`)]
  })
}

/** Stands in a text for a value that only the running test knows. */
const UNKNOWN = 'UNKNOWN'

function allows(schema: Schema, value: unknown): boolean {
  if (typeof value === 'object' || (typeof value === 'string' && value.includes(UNKNOWN)))
    return true
  const { type = typeof value, minimum = -Infinity, maximum = Infinity } = schema
  if (
    !String(type)
      .replace('integer', 'number')
      .includes(typeof value)
  )
    return false
  if (typeof value === 'number' && (value < minimum || value > maximum)) return false
  return schema.enum?.includes(value) ?? true
}

function usedSettings(sources: Sources): string[] {
  const flow = new Flow(sources, true)
  const paths: string[] = []
  const marked = new Map<string, Set<unknown>>()
  const entriesOf = (value: unknown): [key: string, values: readonly unknown[]][] => {
    if (typeof value !== 'object' || value === null) return []
    if (!('forEachChild' in value)) return Object.entries(value).map(([k, v]) => [k, [v].flat()])
    if (!ts.isObjectLiteralExpression(value as ts.Node)) return []
    return (value as ts.ObjectLiteralExpression).properties
      .filter((property) => !ts.isSpreadAssignment(property))
      .map((property) => [nameOf(property) ?? UNKNOWN, flow.valuesOf(property).map(plainValue)])
  }
  const mark = (value: unknown, schemas: readonly Schema[], before: string): void => {
    const done = marked.get(before) ?? new Set()
    if (done.has(value)) return
    marked.set(before, done.add(value))
    const keys = keysOf(schemas)
    const entries = entriesOf(value).filter(([key]) => keys.has('*') || key !== UNKNOWN)
    // With an unknown key, it is refused or it is something else.
    if (!keys.has('*') && entries.some(([key]) => !keys.has(key))) return
    for (const [name, values] of entries) {
      const key = keys.has(name) ? name : '*'
      const inner = keys.get(key)!.flatMap(([, schema]) => formsOf(schema))
      const allowed = values.filter((each) => inner.some((form) => allows(form, each)))
      if (allowed.length > 0 || values.length === 0) paths.push(before + key)
      for (const each of allowed) mark(each, inner, `${before}${key}.`)
    }
  }
  const isWritten = ({ expression, parent }: Call): boolean =>
    nameOf(expression) === 'stringify'
      ? ts.isCallExpression(parent) && parent.expression.getText().startsWith('writeFile')
      : importedName(sources, expression)[0] === 'export yaml stringify'
  const writes = flow.calls.filter(isWritten)
  const texts = sources.nodes.flatMap(yamlOf)
  flow.settle(() => {
    marked.clear()
    const written = writes.flatMap((call) => flow.valuesOf(call.arguments![0]!))
    for (const value of [...written, ...texts]) {
      for (const [kind, schema] of FILES) mark(value, [schema], kind)
    }
  })
  return paths
}

/** A node is slow to tell its kind, and most are the value of many properties. */
const plainValues = new WeakMap<ts.Node, unknown>()

function plainValue(node: ts.Node): unknown {
  let value = plainValues.get(node)
  if (value !== undefined) return value
  value = ts.isStringLiteral(node)
    ? node.text
    : ts.isNumericLiteral(node)
      ? Number(node.text)
      : node
  plainValues.set(node, value)
  return value
}

function stringOf(node: ts.Node): string | undefined {
  if (ts.isStringLiteral(node) || ts.isNoSubstitutionTemplateLiteral(node)) return node.text
  if (!ts.isTemplateExpression(node)) return undefined
  return [node.head, ...node.templateSpans.map((span) => span.literal)]
    .map((part) => part.text)
    .join(UNKNOWN)
}

/** Only whole files count: tests append parts to a file to have it refused. */
function yamlOf(node: ts.Node): unknown[] {
  const text = stringOf(node)
  if (text === undefined || !/^(listeners|cluster):\s/m.test(text)) return []
  // An unknown line may be anything. So may a variable of the environment.
  const known = text.replaceAll(/^(UNKNOWN)+/gm, '').replaceAll(/\$\{.*?\}/g, UNKNOWN)
  try {
    return [parse(known, { logLevel: 'error' })]
  } catch {
    return []
  }
}

// Commands and options: the strings that reach a process of `bin.js`.

function commandsOf(parent: Command, before = ''): [name: string, options: string[]][] {
  return parent.commands.flatMap((command): [string, string[]][] => {
    const name = before + command.name()
    if (command.commands.length > 0) return commandsOf(command, `${name} `)
    return [[name, command.options.map((option) => option.long!)]]
  })
}

function usedCommands(sources: Sources): string[] {
  const flow = new Flow(sources, false)
  const commands = commandsOf(buildProgram()).map(([name]) => name)
  const commandOf = (words: readonly string[]): string | undefined =>
    commands.find((name) => `${words.join(' ')} `.startsWith(`${name} `))
  const callsIn = new Map<ts.Node, Call[]>()
  const lines = new Map<Call, string[] | undefined>()
  /** The words that the call gives to `aries`, with those that helpers add on the way. */
  const lineOf = (call: Call): string[] | undefined => {
    if (lines.has(call)) return lines.get(call)
    lines.set(call, undefined)
    const given = [...(call.arguments ?? [])].flatMap((each) => flow.valuesOf(each))
    const words = given.flatMap((node) => stringOf(node) ?? [])
    const main = words.findIndex((word) => word.endsWith('cli/bin.js'))
    const throughHelpers = flow.calleesOf(call).flatMap((callee) => {
      const passesOn = (callee.parameters.at(-1) as ts.ParameterDeclaration | undefined)
        ?.dotDotDotToken
      if (!callsIn.has(callee)) callsIn.set(callee, nodesOf(callee).filter(ts.isCallExpression))
      return callsIn
        .get(callee)!
        .map(lineOf)
        .flatMap((line) => {
          if (line === undefined) return []
          if (commandOf(line) === undefined) return [[...words, ...line]]
          return passesOn ? [[...line, ...words]] : []
        })
    })
    lines.set(call, main === -1 ? throughHelpers[0] : words.slice(main + 1))
    return lines.get(call)
  }
  return flow.calls.flatMap((call) => {
    const line = lineOf(call) ?? []
    const name = commandOf(line)
    if (name === undefined || line.includes('--help')) return []
    const options = line.filter((word) => word.startsWith('--'))
    return [`command ${name}`, ...options.map((option) => `command ${name} ${option}`)]
  })
}

// Error codes: those that a test expects.

const DENIALS = /^(not|notMatch|notSame|notOk|strictNotSame|doesNotMatch)$/

function expectedCodes(node: ts.Node): string[] {
  const text = ts.isRegularExpressionLiteral(node) ? node.text : stringOf(node)
  const codes = text?.match(/ARIES_E_[A-Z_]+/g) ?? []
  // Of several that are allowed, none has to arise.
  if (codes.length === 0 || /ARIES_E_\w+\||\|ARIES_E_/.test(text!)) return []
  const { parent } = node
  if (ts.isBinaryExpression(parent) && parent.operatorToken.getText().startsWith('!=')) return []
  if (ts.isCallExpression(parent)) {
    const method = nameOf(parent.expression) ?? ''
    const isName = method === 'test' || parent.arguments.indexOf(node as ts.Expression) === 2
    if (DENIALS.test(method) || (isName && parent.expression.getText().startsWith('t.'))) return []
  }
  if (ts.isArrayLiteralExpression(parent) && !ts.isCallExpression(parent.parent)) {
    if (parent.elements.every((each) => textOf(each)?.startsWith('ARIES_E_'))) return []
  }
  return codes.map((code) => `error ${code}`)
}

// Exported names: those that are imported from the package, and then used.

function exportedNames(): string[] {
  const { exports } = readJson('package.json') as { exports: Record<string, { default: string }> }
  const entries = Object.entries(exports).map(([path, { default: built }]) => {
    return [`aries${path.slice(1)}`, join(ROOT, built.replace(/dist\/(.*)\.js/, '$1.ts'))] as const
  })
  using files = parseFiles(entries.map(([, file]) => file))
  return entries.flatMap(([name, file]) =>
    files
      .get(file)!
      .statements.filter((statement) => statement.getText().startsWith('export '))
      .flatMap((statement): ts.Node[] => {
        const isList = ts.isExportDeclaration(statement) || ts.isVariableStatement(statement)
        if (!isList) return [statement]
        return nodesOf(statement).filter(
          (n) => ts.isExportSpecifier(n) || ts.isVariableDeclaration(n),
        )
      })
      .map((node) => `export ${name} ${nameOf(node)}`),
  )
}

function importedName(sources: Sources, node: ts.Node): string[] {
  if (ts.isExportSpecifier(node) && nameOf(node) === 'default') {
    const { moduleSpecifier } = node.parent.parent as ts.ExportDeclaration
    return [`export ${textOf(moduleSpecifier)} ${textOf(node.propertyName)}`]
  }
  const found = ts.isIdentifier(node) ? sources.declarationOf(node) : undefined
  if (found === undefined || !ts.isImportSpecifier(found)) return []
  return [`export ${moduleOf(found)} ${textOf(found.propertyName ?? found.name)}`]
}
