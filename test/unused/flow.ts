/** Which literals an expression can have as its value. A list stands for its elements, in their order. */
import * as ts from 'typescript/ast'
import { nameOf, nodesOf, type Sources, textOf } from './sources.ts'

export type Call = ts.CallExpression | ts.NewExpression
type Code = ts.Node & { readonly parameters: readonly ts.Node[]; readonly body?: ts.Node }

/** A node with the nodes from which it gets its values. */
interface Step {
  readonly origins: readonly (ts.Node | undefined)[]
  readonly isValue: boolean
}

const isCode = (node: ts.Node): node is Code =>
  'parameters' in node && node.parameters !== undefined
const isCall = (node: ts.Node): node is Call =>
  ts.isCallExpression(node) || ts.isNewExpression(node)
const isAssignment = (node: ts.Node): node is ts.BinaryExpression =>
  ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.EqualsToken

export class Flow {
  readonly calls: readonly Call[]
  readonly #sources: Sources
  readonly #followsParameters: boolean
  readonly #methods: Map<string | undefined, ts.Node[]>
  /** What is assigned or pushed to a variable, by its declaration, or to a field, by its file and name. */
  readonly #stored = new Map<ts.Node | string | undefined, ts.Node[]>()
  /** The properties of each object literal, with their names. */
  readonly #entries = new Map<ts.Node, (readonly [string | undefined, ts.Node])[]>()
  #values = new Map<ts.Node, readonly ts.Node[]>()
  readonly #steps = new Map<ts.Node, Step>()
  readonly #callees = new Map<Call, Code[]>()
  /** What the round before has found. It answers a question that comes up again while it is being answered. */
  #earlier = new Map<ts.Node, readonly ts.Node[]>()
  #callers: Map<ts.Node, { call: Call }[]> | undefined

  /** `followsParameters`: a parameter has the values of all calls, and the variable of a loop those of all rounds. */
  constructor(sources: Sources, followsParameters: boolean) {
    this.#sources = sources
    this.#followsParameters = followsParameters
    this.calls = sources.nodes.filter(isCall)
    const methods = sources.nodes.filter((node) => {
      const isHeld = ts.isPropertyAssignment(node) && isCode(node.initializer)
      return isHeld || ts.isMethodDeclaration(node) || ts.isShorthandPropertyAssignment(node)
    })
    this.#methods = Map.groupBy(methods, nameOf)
    for (const literal of sources.nodes.filter(ts.isObjectLiteralExpression)) {
      const entries = Array.from(literal.properties, (each) => [nameOf(each), each] as const)
      this.#entries.set(literal, entries)
    }
    for (const node of sources.nodes) {
      if (isAssignment(node)) this.#store(this.#placeOf(node.left), [node.right])
      else if (ts.isPropertyDeclaration(node) && node.initializer) {
        this.#store(fieldOf(node), [node.initializer])
      } else if (ts.isCallExpression(node) && nameOf(node.expression) === 'push') {
        const list = (node.expression as ts.PropertyAccessExpression).expression
        this.#store(this.#placeOf(list), node.arguments)
      }
    }
  }

  #store(place: ts.Node | string | undefined, values: readonly ts.Node[]): void {
    if (place) this.#stored.set(place, [...(this.#stored.get(place) ?? []), ...values])
  }

  #placeOf(node: ts.Node): ts.Node | string | undefined {
    if (ts.isIdentifier(node)) return this.#sources.declarationOf(node)
    const isField = ts.isPropertyAccessExpression(node) && ts.isPrivateIdentifier(node.name)
    return isField ? fieldOf(node) : undefined
  }

  /** Asks until the answers grow no more: values flow in circles through helpers that many tests share. */
  settle(ask: () => void): void {
    for (;;) {
      ask()
      const isKnown = ([node, { length }]: [ts.Node, readonly ts.Node[]]): boolean =>
        length <= (this.#earlier.get(node)?.length ?? 0)
      if ([...this.#values].every(isKnown)) return
      this.#earlier = new Map([
        ...this.#earlier,
        ...[...this.#values].filter((each) => !isKnown(each)),
      ])
      this.#values = new Map()
      this.#steps.clear()
    }
  }

  /** Literals and functions, and the expressions that cannot be followed further. */
  valuesOf(start: ts.Node): readonly ts.Node[] {
    const known = this.#values.get(start)
    if (known !== undefined) return known
    const values: ts.Node[] = []
    this.#values.set(start, this.#earlier.get(start) ?? [])
    const seen = new Set<ts.Node>()
    // The ways through all contract tests are too long for the call stack.
    const pending: (ts.Node | undefined)[] = [start]
    while (pending.length > 0) {
      const node = pending.pop()
      if (node === undefined || seen.has(node)) continue
      seen.add(node)
      const { origins, isValue } = this.#steps.get(node) ?? this.#stepOf(node)
      if (isValue) values.push(node)
      for (const origin of origins.toReversed()) pending.push(origin)
    }
    this.#values.set(start, values)
    return values
  }

  #stepOf(node: ts.Node): Step {
    const origins = this.#originsOf(node)
    const step = { origins, isValue: origins.length === 0 || ts.isObjectLiteralExpression(node) }
    this.#steps.set(node, step)
    return step
  }

  /** The functions that a call can run. Methods are told apart by their names only. */
  calleesOf(call: Call): Code[] {
    let callees = this.#callees.get(call)
    if (callees !== undefined) return callees
    const method = nameOf(call.expression)
    const methods = method !== undefined && method in [] ? [] : this.#methods.get(method)
    const named = method === undefined ? [call.expression] : (methods ?? [])
    callees = named.flatMap((node) => this.#codeOf(node))
    this.#callees.set(call, callees)
    return callees
  }

  #codeOf(node: ts.Node | undefined): Code[] {
    if (node === undefined) return []
    if (isCode(node)) return [node]
    if (ts.isIdentifier(node)) return this.#codeOf(this.#sources.declarationOf(node))
    if (ts.isShorthandPropertyAssignment(node)) return this.#codeOf(node.name)
    if (ts.isClassDeclaration(node)) return node.members.filter(ts.isConstructorDeclaration)
    if (ts.isBindingElement(node)) {
      const methods = this.#methods.get(nameOf(node)) ?? []
      return methods.filter((each) => !ts.isShorthandPropertyAssignment(each)).flatMap(heldCode)
    }
    return heldCode(node)
  }

  #originsOf(node: ts.Node): readonly (ts.Node | undefined)[] {
    if (ts.isIdentifier(node)) return [this.#sources.declarationOf(node)].filter(Boolean)
    if (ts.isObjectLiteralExpression(node)) return node.properties.filter(ts.isSpreadAssignment)
    if (ts.isArrayLiteralExpression(node)) return node.elements
    if (ts.isConditionalExpression(node)) return [node.whenTrue, node.whenFalse]
    if (ts.isBinaryExpression(node)) return [node.left, node.right]
    if (ts.isPropertyAssignment(node)) return [node.initializer]
    if (ts.isShorthandPropertyAssignment(node)) return [node.name]
    if (isCall(node)) return this.#resultsOf(node)
    if (ts.isPropertyAccessExpression(node)) {
      return this.#stored.get(this.#placeOf(node)) ?? this.#propertiesOf(node.expression, node.name)
    }
    if (ts.isElementAccessExpression(node)) {
      const key = node.argumentExpression
      const named = this.#propertiesOf(node.expression, ts.isStringLiteral(key) ? key : undefined)
      return ts.isStringLiteral(key) ? named : [node.expression, ...named]
    }
    if (ts.isBindingElement(node)) {
      const whole = node.parent.parent
      const isPart = ts.isObjectBindingPattern(node.parent) && !node.dotDotDotToken
      const parts = isPart ? this.#propertiesOf(whole, node.propertyName ?? node.name) : [whole]
      return [...parts, node.initializer]
    }
    if (ts.isVariableDeclaration(node)) {
      const loop = node.parent.parent
      if (ts.isForOfStatement(loop)) return this.#followsParameters ? [loop.expression] : []
      return [node.initializer, ...(this.#stored.get(node) ?? [])]
    }
    if (ts.isParameterDeclaration(node)) {
      return this.#followsParameters ? [node.initializer, ...this.#argumentsFor(node)] : []
    }
    // Parentheses, `as`, `!`, `await` and `...`.
    return [(node as { expression?: ts.Node }).expression].filter(Boolean)
  }

  /** Without `name`, all of them. */
  #propertiesOf(object: ts.Node, name: ts.Node | undefined): ts.Node[] {
    const text = textOf(name)
    const found: ts.Node[] = []
    for (const value of this.valuesOf(object)) {
      for (const [key, property] of this.#entries.get(value) ?? []) {
        if (name === undefined || key === text) found.push(property)
      }
    }
    return found
  }

  /** A function of a library may return what it is given, and what its callbacks return. */
  #resultsOf(call: Call): (ts.Node | undefined)[] {
    const { expression, arguments: given = [] } = call
    const method = nameOf(expression)
    if (method === 'entries' || method === 'values') {
      return given.flatMap((table) => this.#propertiesOf(table, undefined))
    }
    const callees = this.calleesOf(call)
    if (callees.length > 0) return callees.flatMap(returnsOf)
    const isMapped = method === 'map' || method === 'flatMap'
    const kept =
      ts.isPropertyAccessExpression(expression) && !isMapped ? [expression.expression] : []
    const results = given.flatMap((each) => {
      const callbacks = this.#codeOf(each)
      return callbacks.length > 0 ? callbacks.flatMap(returnsOf) : [each]
    })
    return [...kept, ...results]
  }

  #argumentsFor(parameter: ts.ParameterDeclaration): (ts.Node | undefined)[] {
    const code = parameter.parent as Code
    const at = code.parameters.indexOf(parameter)
    if (ts.isCallExpression(code.parent) && ts.isPropertyAccessExpression(code.parent.expression)) {
      return at === 0 ? [code.parent.expression.expression] : []
    }
    this.#callers ??= Map.groupBy(
      this.calls.flatMap((call) => this.calleesOf(call).map((callee) => ({ call, callee }))),
      ({ callee }) => callee,
    )
    return (this.#callers.get(code) ?? []).flatMap(({ call }) =>
      [...(call.arguments ?? [])].slice(at, parameter.dotDotDotToken ? undefined : at + 1),
    )
  }
}

function fieldOf(node: ts.Node): string {
  return `${node.getSourceFile().fileName} ${nameOf(node)}`
}

function heldCode(node: ts.Node): Code[] {
  return [(node as { initializer?: ts.Node }).initializer ?? node].filter(isCode)
}

function returnsOf({ body }: Code): (ts.Node | undefined)[] {
  if (body === undefined || !ts.isBlock(body)) return [body]
  return nodesOf(body).filter(ts.isReturnStatement)
}
