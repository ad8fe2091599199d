/** The code that the tests of the contract reach, as syntax trees. */
import { dirname, parse, resolve } from 'node:path'
import * as ts from 'typescript/ast'
import { API } from 'typescript/sync'

/** Parses the files, without what they import. */
export function parseFiles(files: readonly string[]): Files {
  const api = new API()
  const program = api.createProgram(files, { noResolve: true, noLib: true, types: [] })
  const names = new Set(files)
  return {
    names,
    get: (name) => (names.has(name) ? program.getSourceFile(name) : undefined),
    [Symbol.dispose]: () => api.close(),
  }
}

export interface Files extends Disposable {
  readonly names: ReadonlySet<string>
  get(name: string): ts.SourceFile | undefined
}

/** The node and all below it. */
export function nodesOf(node: ts.Node, nodes: ts.Node[] = []): ts.Node[] {
  nodes.push(node)
  node.forEachChild((child) => void nodesOf(child, nodes))
  return nodes
}

/** A node decodes its text anew each time that it is asked. */
const texts = new WeakMap<ts.Node, string | undefined>()

/** The text of a name or of a string. */
export function textOf(node: ts.Node | undefined): string | undefined {
  if (node === undefined || texts.has(node)) return node && texts.get(node)
  const isName = ts.isIdentifier(node) || ts.isPrivateIdentifier(node)
  const isString = ts.isStringLiteral(node) || ts.isNoSubstitutionTemplateLiteral(node)
  texts.set(node, isName || isString ? node.text : undefined)
  return texts.get(node)
}

export function nameOf(node: ts.Node): string | undefined {
  return textOf((node as { name?: ts.Node }).name)
}

/** The package or the path that an import names. */
export function moduleOf(specifier: ts.ImportSpecifier): string {
  return textOf((specifier.parent.parent.parent as ts.ImportDeclaration).moduleSpecifier)!
}

/**
 * Has the whole of each test file and of each fixture that a string names. Of a helper it has only the declarations
 * that these use, however indirectly.
 */
export class Sources {
  readonly nodes: ts.Node[] = []
  readonly #files: Files
  readonly #declarations: Declarations
  readonly #reached = new Set<ts.Node>()

  /** `files`: the tests of the contract, and all helpers and fixtures. */
  constructor(files: Files, contract: string) {
    this.#files = files
    this.#declarations = new Declarations(files)
    const tests = [...files.names].filter((name) => name.endsWith('.test.ts'))
    const others = [...files.names].filter((name) => !name.endsWith('.test.ts'))
    const byStem = Map.groupBy(others, (name) => parse(name).name)
    for (const name of tests) this.#reachFile(name)
    // The list grows meanwhile.
    for (const node of this.nodes) {
      if (ts.isIdentifier(node)) this.#reach(this.declarationOf(node))
      else if (ts.isStringLiteral(node)) {
        const folder = dirname(node.getSourceFile().fileName)
        for (const name of byStem.get(parse(node.text).name) ?? []) {
          const isNear = name.startsWith(contract) || name.startsWith(`${folder}/fixtures/`)
          if (isNear || name === resolve(folder, node.text)) this.#reachFile(name)
        }
      }
    }
  }

  #reachFile(name: string): void {
    for (const statement of this.#files.get(name)!.statements) this.#reach(statement)
  }

  #reach(declaration: ts.Node | undefined): void {
    let statement = declaration
    while (statement?.parent && !ts.isSourceFile(statement.parent)) statement = statement.parent
    if (statement === undefined || this.#reached.has(statement)) return
    this.#reached.add(statement)
    if (!ts.isImportDeclaration(statement)) nodesOf(statement, this.nodes)
  }

  declarationOf(identifier: ts.Identifier): ts.Node | undefined {
    return this.#declarations.of(identifier)
  }
}

/** Finds where the names of the files are declared. */
class Declarations {
  readonly #files: Files
  readonly #found = new Map<ts.Node, ts.Node | undefined>()
  readonly #scopes = new Map<ts.Node, Map<string | undefined, ts.Node>>()

  constructor(files: Files) {
    this.#files = files
  }

  /** Follows imports of files. For a name of a package, it is the specifier of the import. */
  of(identifier: ts.Identifier): ts.Node | undefined {
    if (!this.#found.has(identifier)) this.#found.set(identifier, this.#find(identifier))
    return this.#found.get(identifier)
  }

  #find(identifier: ts.Identifier): ts.Node | undefined {
    const { parent } = identifier
    const isLabel = (parent as { name?: ts.Node }).name === identifier
    if (isLabel && !ts.isShorthandPropertyAssignment(parent)) return undefined
    const { text } = identifier
    for (let scope = parent; scope; scope = scope.parent) {
      const found = this.#declaredIn(scope).get(text)
      if (found === undefined) continue
      if (!ts.isImportSpecifier(found) || !moduleOf(found).startsWith('.')) return found
      const name = textOf(found.propertyName ?? found.name)
      return this.#exportOf(found, moduleOf(found), name)
    }
    return undefined
  }

  #exportOf(from: ts.Node, path: string, name: string | undefined): ts.Node | undefined {
    const file = this.#files.get(resolve(dirname(from.getSourceFile().fileName), path))
    return file && this.#declaredIn(file).get(name)
  }

  #declaredIn(scope: ts.Node): Map<string | undefined, ts.Node> {
    let names = this.#scopes.get(scope)
    if (names !== undefined) return names
    names = new Map()
    this.#scopes.set(scope, names)
    const visit = (node: ts.Node): void => {
      if (DECLARATIONS.has(node.kind) && nameOf(node)) names.set(nameOf(node)!, node)
      else if (HOLDERS.has(node.kind)) node.forEachChild(visit)
    }
    if (!HOLDERS.has(scope.kind)) scope.forEachChild(visit)
    return names
  }
}

const kinds = (...names: (keyof typeof ts.SyntaxKind)[]): ReadonlySet<ts.SyntaxKind> =>
  new Set(names.map((name) => ts.SyntaxKind[name]))

const DECLARATIONS = kinds(
  'VariableDeclaration',
  'Parameter',
  'BindingElement',
  'ImportSpecifier',
  'FunctionDeclaration',
  'ClassDeclaration',
  'InterfaceDeclaration',
  'TypeAliasDeclaration',
)

/** What declares names for the scope around it. */
const HOLDERS = kinds(
  'VariableStatement',
  'VariableDeclarationList',
  'VariableDeclaration',
  'Parameter',
  'ObjectBindingPattern',
  'ArrayBindingPattern',
  'BindingElement',
  'ImportDeclaration',
  'ImportClause',
  'NamedImports',
)
