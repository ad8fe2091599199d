/** Reads what test files assert, and under which settings, in a form that ignores layout, types, comments and messages. */
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import * as ts from 'typescript/ast'
import { Declarations, type Files, nameOf, nodesOf, parseFiles, textOf } from '../unused/sources.ts'

export interface Assertion {
  readonly file: string
  readonly line: number
  /** The title of its case, or the name of its function. Empty at the top of a file. */
  readonly scope: string
  /** As it is written. */
  readonly text: string
  /** Equal for two assertions that demand the same. */
  readonly demand: string
  /** The settings that its case and the rest of its file give. */
  readonly settings: string
}

/** Tap's assertions, by the number of their arguments before the message. */
const OPERANDS = new Map<string, number>([
  ...['pass', 'fail'].map((name) => [name, 0] as const),
  ...['ok', 'notOk', 'error', 'resolves', 'doesNotThrow'].map((name) => [name, 1] as const),
  ...`equal not same notSame strictSame strictNotSame has notHas hasStrict notHasStrict hasProp hasProps hasOwnProp
    hasOwnProps match notMatch matchOnly matchStrict matchOnlyStrict type throws rejects resolveMatch emits`
    .split(/\s+/)
    .map((name) => [name, 2] as const),
])
const CASES = ['test', 'skip', 'todo', 'only']
const LOOPS = ['map', 'flatMap', 'forEach']

const SETTING_NAMES = new Set(
  ['aries', 'cluster'].flatMap((name) => {
    const schema = readFileSync(
      new URL(`../../config/${name}.schema.json`, import.meta.url),
      'utf8',
    )
    const names: string[] = []
    JSON.parse(schema, (key, value) => {
      if (key === 'properties') names.push(...Object.keys(value))
      return value
    })
    return names
  }),
)
/** Requests, responses and the options of helpers have these keys, too. */
const COMMON_KEYS =
  /^(body|headers|method|status|name|id|key|path|host|port|type|url|query|nodes|fronts|env|to|from)$/
const YAML_ENTRY = /^ *(?:- )?(\w+): +(\S.*)$/gm

/** The assertions of the files, which are given relative to `folder`. Names are followed only among these files. */
export function readAssertions(folder: string, files: readonly string[]): Map<string, Assertion[]> {
  if (files.length === 0) return new Map()
  using parsed = parseFiles(files.map((file) => join(folder, file)))
  const reader = new Reader(parsed)
  return new Map(files.map((file) => [file, reader.read(file, parsed.get(join(folder, file))!)]))
}

/** What stays of the name of a test when it moves, or becomes long. */
export const stemOf = (file: string): string => basename(file).split('.')[0]!

/**
 * Those of `wanted` for which `present` has no equal assertion in a file of that name, or in a case of that title. An
 * assertion that stood there twice has to be there twice.
 */
export function missing(
  wanted: readonly Assertion[],
  present: readonly Assertion[],
  keyOf: (assertion: Assertion) => string,
): Assertion[] {
  const keys = new Set(wanted.map(keyOf))
  const unused = Map.groupBy(
    present.filter((each) => keys.has(keyOf(each))),
    keyOf,
  )
  type Rule = (a: Assertion, b: Assertion) => boolean
  const inCase: Rule = (a, b) => a.scope !== '' && a.scope === b.scope
  const inFile: Rule = (a, b) => stemOf(a.file) === stemOf(b.file)
  const inPlace: Rule = (a, b) => a.file === b.file && a.scope === b.scope
  let left = [...wanted]
  for (const isNear of [inPlace, inCase, inFile]) {
    left = left.filter((assertion) => {
      const equals = unused.get(keyOf(assertion)) ?? []
      const at = equals.findIndex((other) => isNear(assertion, other))
      if (at !== -1) equals.splice(at, 1)
      return at === -1
    })
  }
  return left
}

/** The method of a call such as `t.equal(…)`. */
function tapMethodOf(node: ts.Node): string | undefined {
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression))
    return undefined
  const { expression: object } = node.expression
  return (textOf(object) ?? nameOf(object))?.replace('#', '') === 't'
    ? nameOf(node.expression)
    : undefined
}

const isCase = (node: ts.Node): node is ts.CallExpression => CASES.includes(tapMethodOf(node) ?? '')
const isFunction = (node: ts.Node): boolean =>
  ts.isArrowFunction(node) || ts.isFunctionExpression(node) || ts.isFunctionDeclaration(node)
const isText = (node: ts.Node | undefined): boolean =>
  node !== undefined && (ts.isStringLiteral(node) || ts.isTemplateLiteral(node))

function ancestorsOf(node: ts.Node): ts.Node[] {
  return node.parent ? [node.parent, ...ancestorsOf(node.parent)] : []
}

/** The expression that decides whether the rest of the node runs. */
function conditionOf(node: ts.Node): ts.Node | undefined {
  if (ts.isIfStatement(node) || ts.isWhileStatement(node)) return node.expression
  if (ts.isForStatement(node) || ts.isConditionalExpression(node)) return node.condition
  const isLazy =
    ts.isBinaryExpression(node) && /^(&&|\|\||\?\?)$/.test(node.operatorToken.getText())
  return isLazy ? node.left : undefined
}

/** Whether the statement can skip the rest of its block without a failure. */
function mayLeave(node: ts.Node | undefined): boolean {
  if (node === undefined) return false
  if (ts.isBlock(node)) return node.statements.some(mayLeave)
  if (ts.isIfStatement(node)) return mayLeave(node.thenStatement) || mayLeave(node.elseStatement)
  if (ts.isTryStatement(node))
    return [node.tryBlock, node.catchClause?.block, node.finallyBlock].some(mayLeave)
  return ts.isReturnStatement(node) || ts.isContinueStatement(node) || ts.isBreakStatement(node)
}

function withoutTypes(node: ts.Node): ts.Node {
  const isWrapped =
    ts.isAsExpression(node) ||
    ts.isSatisfiesExpression(node) ||
    ts.isNonNullExpression(node) ||
    ts.isParenthesizedExpression(node)
  return isWrapped ? withoutTypes(node.expression) : node
}

class Reader {
  readonly #declarations: Declarations
  readonly #asserting = new Map<ts.Node, boolean>()
  readonly #values = new Map<ts.Node, ts.Node | undefined>()

  readonly #nodes: ReadonlyMap<ts.Node, ts.Node[]>
  /** The methods of all classes and objects, by their names. Nothing tells which of them a call means. */
  readonly #methods: ReadonlyMap<string | undefined, ts.Node[]>

  constructor(files: Files) {
    this.#declarations = new Declarations(files)
    const sources = Array.from(files.names, (name) => files.get(name)!)
    this.#nodes = new Map(sources.map((source) => [source, nodesOf(source)]))
    const isMethod = (node: ts.Node): boolean =>
      ts.isMethodDeclaration(node) ||
      ts.isShorthandPropertyAssignment(node) ||
      (ts.isPropertyAssignment(node) && isFunction(node.initializer))
    this.#methods = Map.groupBy([...this.#nodes.values()].flat().filter(isMethod), nameOf)
  }

  read(file: string, source: ts.SourceFile): Assertion[] {
    const nodes = this.#nodes.get(source)!
    const calls = nodes.filter((node) => this.#isAssertion(node)) as ts.CallExpression[]
    if (calls.length === 0) return []
    const settings = Map.groupBy(
      nodes.flatMap((node) => this.#settingsIn(node).map((text) => ({ node, text }))),
      ({ node }) => ancestorsOf(node).findLast(isCase),
    )
    const settingsAt = (node: ts.Node): string => {
      const given = [undefined, ancestorsOf(node).findLast(isCase)].flatMap(
        (at) => settings.get(at) ?? [],
      )
      return [...new Set(given.map(({ text }) => text))].toSorted().join()
    }
    const of = (node: ts.Node, demand: string, call: ts.Node = node): Assertion => ({
      file,
      line: source.text
        .slice(0, (node.getSourceFile() === source ? node : call).getStart())
        .split('\n').length,
      scope: this.#scopeOf(call),
      text: node.getText(),
      demand,
      settings: settingsAt(call),
    })
    const tables = new Map(
      calls.flatMap((call) => ancestorsOf(call).map((loop) => [loop, call] as const)),
    )
    return [
      ...calls.map((call) => of(call, this.#conditionsOf(call) + this.#demandOf(call))),
      ...[...tables].flatMap(([loop, call]) =>
        this.#rowsOf(loop).map((row) => of(row, `row ${this.#print(row)}`, call)),
      ),
    ]
  }

  /** An assertion of tap, a wait, or the call of a function or method that has one. */
  #isAssertion(node: ts.Node): boolean {
    if (!ts.isCallExpression(node)) return false
    const method = tapMethodOf(node)
    if (method !== undefined) return OPERANDS.has(method)
    const { expression: called } = node
    const name = textOf(called) ?? nameOf(called) ?? ''
    // The shared helpers wait for their own set-up.
    if (/^until([A-Z]|$)/.test(name))
      return !node.getSourceFile().fileName.includes('/test/helpers/')
    if (ts.isIdentifier(called)) return this.#isAsserting(called)
    const getsTest = node.arguments.some((each) => textOf(each) === 't')
    return getsTest && (this.#methods.get(name) ?? []).some((each) => this.#isAsserting(each))
  }

  /** `named`: a method, or the name of a function. */
  #isAsserting(named: ts.Node): boolean {
    if (ts.isShorthandPropertyAssignment(named)) return this.#isAsserting(named.name)
    if (!ts.isIdentifier(named)) return this.#asserts(named)
    const declared = this.#declarations.of(named)
    const body = declared && ts.isVariableDeclaration(declared) ? declared.initializer : declared
    return body !== undefined && isFunction(body) && this.#asserts(body)
  }

  #asserts(code: ts.Node): boolean {
    if (!this.#asserting.has(code)) {
      // A function may call itself.
      this.#asserting.set(code, false)
      this.#asserting.set(
        code,
        nodesOf(code).some((node) => this.#isAssertion(node)),
      )
    }
    return this.#asserting.get(code)!
  }

  #demandOf(call: ts.CallExpression): string {
    const method = tapMethodOf(call)
    const given = [...call.arguments]
    const name = method ?? textOf(call.expression) ?? nameOf(call.expression)
    // A wait may take longer, and say something else.
    let operands = name === 'until' ? given.slice(1, 2) : given.slice(0, OPERANDS.get(method ?? ''))
    // A text in the place of the expected error is the message.
    if (/^(throws|rejects)$/.test(method ?? '') && isText(operands[1]))
      operands = operands.slice(0, 1)
    // The assertions of a callback count by themselves.
    const printed = operands.map((each) =>
      isFunction(each) && this.#asserts(each) ? '…' : this.#print(each),
    )
    const skips = given.slice(operands.length).flatMap((each) => this.#skipsIn(each))
    return `${name}(${[...printed, ...skips].join()})`
  }

  /** The entries `skip` and `todo` of tap's options, and what may bring one. */
  #skipsIn(options: ts.Node): string[] {
    const value = this.#resolve(options)
    if (!ts.isObjectLiteralExpression(value)) return []
    const skips = value.properties.filter((entry) => /^(skip|todo|)$/.test(nameOf(entry) ?? ''))
    return skips.map((each) => this.#print(each))
  }

  /** What decides whether the assertion is made at all. */
  #conditionsOf(call: ts.Node): string {
    const conditionsAround = (child: ts.Node): string[] => {
      const node = child.parent
      if (node === undefined) return []
      if (ts.isBlock(node) || ts.isSourceFile(node)) {
        const before = node.statements.slice(0, node.statements.indexOf(child as ts.Statement))
        return before
          .filter(mayLeave)
          .map((each) => `not ${ts.isIfStatement(each) ? this.#print(each.expression) : ''}`)
      }
      if (isCase(node)) {
        const skips = node.arguments
          .slice(1, -1)
          .flatMap((each) =>
            ts.isObjectLiteralExpression(this.#resolve(each))
              ? this.#skipsIn(each)
              : this.#print(each),
          )
        return tapMethodOf(node) === 'test' ? skips : ['skip']
      }
      const condition = conditionOf(node)
      return condition && condition !== child ? [this.#print(condition)] : []
    }
    return [call, ...ancestorsOf(call)]
      .flatMap(conditionsAround)
      .map((each) => `if ${each}: `)
      .join('')
  }

  #scopeOf(call: ts.Node): string {
    const ancestors = ancestorsOf(call)
    const title = ancestors.find(isCase)?.arguments[0]
    return title ? this.#print(title) : (ancestors.map(nameOf).findLast(Boolean) ?? '')
  }

  /** The rows of the table that the node loops over. Each counts by itself, so that a further row changes nothing. */
  #rowsOf(loop: ts.Node): ts.Node[] {
    const rowsIn = (expression: ts.Node): ts.Node[] => {
      const table = this.#resolve(expression, true)
      if (ts.isCallExpression(table) && ts.isPropertyAccessExpression(table.expression)) {
        if (!/^(entries|values|keys)$/.test(nameOf(table.expression)!)) return []
        return rowsIn(table.arguments[0] ?? table.expression.expression)
      }
      const rows: readonly ts.Node[] = ts.isArrayLiteralExpression(table)
        ? table.elements
        : ts.isObjectLiteralExpression(table)
          ? table.properties
          : []
      return rows.flatMap((row) => {
        const inner =
          ts.isSpreadElement(row) || ts.isSpreadAssignment(row) ? rowsIn(row.expression) : []
        return inner.length > 0 ? inner : [row]
      })
    }
    if (ts.isForOfStatement(loop)) return rowsIn(loop.expression)
    if (!ts.isCallExpression(loop) || !ts.isPropertyAccessExpression(loop.expression)) return []
    return LOOPS.includes(nameOf(loop.expression)!) ? rowsIn(loop.expression.expression) : []
  }

  /** The settings of Aries that the node gives, as a property or as lines of YAML. */
  #settingsIn(node: ts.Node): string[] {
    const isSetting = (name = ''): boolean => SETTING_NAMES.has(name) && !COMMON_KEYS.test(name)
    let found: string[] = []
    if (ts.isPropertyAssignment(node) && isSetting(nameOf(node))) {
      const value = this.#resolve(node.initializer)
      const hasParts = (each: ts.Node): boolean => ts.isObjectLiteralExpression(withoutTypes(each))
      const isSection =
        hasParts(value) || (ts.isArrayLiteralExpression(value) && value.elements.some(hasParts))
      if (!isSection) found = [`${nameOf(node)}: ${this.#print(value)}`]
    } else if (ts.isStringLiteral(node) || ts.isTemplateLiteralToken(node)) {
      const entries = Array.from((node as ts.StringLiteral).text.matchAll(YAML_ENTRY))
      found = entries
        .filter(([, name]) => isSetting(name))
        .map(([, name, value]) => `${name}: ${value}`)
    }
    // What an assertion expects is no setting.
    return found.length > 0 &&
      !ancestorsOf(node).some((each) => OPERANDS.has(tapMethodOf(each) ?? ''))
      ? found
      : []
  }

  /** The value of a constant in the place of its name, if the value is plain data or `isAny`. */
  #resolve(expression: ts.Node, isAny = false): ts.Node {
    const node = withoutTypes(expression)
    const declaration = ts.isIdentifier(node) ? this.#declarations.of(node) : undefined
    if (declaration === undefined || !ts.isVariableDeclaration(declaration)) return node
    const { initializer, parent } = declaration
    if (initializer === undefined || (parent.flags & ts.NodeFlags.Const) === 0) return node
    if (!this.#values.has(initializer)) {
      const isCode = (each: ts.Node): boolean =>
        isFunction(each) ||
        ts.isCallExpression(each) ||
        ts.isNewExpression(each) ||
        ts.isAwaitExpression(each)
      // An empty list or object is filled later, so only its name says what it holds.
      const isData =
        !nodesOf(initializer).some(isCode) && !/^(\[\]|\{\})/.test(initializer.getText())
      this.#values.set(initializer, isData ? initializer : undefined)
    }
    const value = isAny ? initializer : this.#values.get(initializer)
    return value === undefined ? node : this.#resolve(value, isAny)
  }

  #print(original: ts.Node): string {
    const node = this.#resolve(original)
    if (ts.isShorthandPropertyAssignment(node)) return `${nameOf(node)}:${this.#print(node.name)}`
    if (ts.isPropertyAssignment(node)) {
      return `${nameOf(node) ?? this.#print(node.name)}:${this.#print(node.initializer)}`
    }
    // A fixture has another path when its test moves.
    if (isText(node) && textOf(node) !== undefined) {
      return JSON.stringify(textOf(node)!.replace(/^(\.\.?\/)+([\w-]+\/)*(?=[\w-]+\.[jt]s$)/, ''))
    }
    const parts: string[] = []
    node.forEachChild((child) => {
      // `null` is a value, too.
      const isType = ts.isTypeNode(child) && !ts.isLiteralTypeLiteral(child)
      if (!isType) parts.push(this.#print(child))
    })
    const isLeaf =
      ts.isIdentifier(node) || ts.isLiteralExpression(node) || ts.isTemplateLiteralToken(node)
    const own = isLeaf
      ? (node as ts.Identifier).text
      : ((node as ts.PrefixUnaryExpression).operator ?? '')
    return `${node.kind}<${own}>(${parts.join()})`
  }
}
