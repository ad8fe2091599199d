/** What the text of a module shows without running it: its format, its syntax errors and its imports. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { findPackageJSON, stripTypeScriptTypes } from 'node:module'
import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'
import vm from 'node:vm'
import { describeLoadError } from './author-errors.ts'

export interface Import {
  readonly name: string
  /** Its offset in the module. */
  readonly at: number
  readonly isRequire: boolean
  /** It is an `import` or `export` statement. */
  readonly isStatic: boolean
  /** Whether the module fails to load if the imported module does. False when in doubt. */
  isCertain(): boolean
}

export interface ModuleText {
  /** As Node's module hooks call it. */
  readonly format: string
  /** The text with spaces in place of its types. */
  readonly code: string
  readonly imports: readonly Import[]
}

/** It also matches in comments and strings, which only adds a file to the fingerprint. */
const CALL = /(?<![\w$])(?<![^.]\.)(import|require)\s*\(\s*(['"`])([^'"`$\\\n]+)\2\s*[,)]/g
/** What may precede a `require` that always runs, on its line: `const a = `, `exports.a = ` or `app.use('/a', `. */
const PLAIN_START =
  /^(?:(?:const|let|var)\s[^=/]+=\s*|[\w$.]+\s*=\s*)?(?:[\w$.]+\((?:(['"])[^'"]*\1,\s*)?)?$/
/** A statement that may end a CommonJS module early. */
const EARLY_RETURN =
  /^(?:(?:if|else)\b.*)?\breturn\b|^(?:if|else)\b.*\n(?:[ \t].*\n)*?[ \t]+return\b/m
/** `() => import('./server.js').then((module) => module.server)` */
const ONLY_PICKS =
  /^(?:async\s*)?\(\)\s*=>\s*import\([^()]+\)\s*\.then\(\s*(?:\([^()]*\)|[\w$]+)\s*=>\s*[\w$.]+\s*\)$/
const CONDITION = /\b(?:if|switch|for|while|function)\b|=>|[?&|]|\/[/*]/
const MODULE_SYNTAX = /outside a module|token 'export'|await is only valid|already been declared/
const CHECK_TIMEOUT_MS = 5_000
const COMMON_JS_NAMES = ['exports', 'require', 'module', '__filename', '__dirname']

const HOOKS =
  /\bregisterHooks\b|\brequire\.extensions\b|\._extensions\b|\b_resolveFilename\b|\b[mM]odule['")]*\.register\(|\bregister\b[^;()]{0,200}(?:from |require\()['"](?:node:)?module['"]/
const PACKAGE_WITH_HOOKS =
  /^(?!\.).*\bregister\b|^(?:tsx|ts-node|esm|jiti|module-alias|tsconfig-paths)(?:\/|$)/

/** Throws a `SyntaxError`. Undefined: Node has no format for such a file. */
export function parseModule(url: string, source: string): ModuleText | undefined {
  const file = fileURLToPath(url)
  const ending = extname(file)
  const text = source.replace(/^\uFEFF/, '')
  if (ending === '.json') {
    JSON.parse(text)
    return { format: 'json', code: '', imports: [] }
  }
  if (!/^(?:\.[cm]?[jt]s)?$/.test(ending)) return undefined
  const isTyped = ending.endsWith('ts')
  const code = isTyped ? stripTypeScriptTypes(text, { sourceUrl: url }) : text
  const statements = statementsOf(file, code, typeOf(url, ending))
  const format = (statements ? 'module' : 'commonjs') + (isTyped ? '-typescript' : '')
  const calls = Array.from(code.matchAll(CALL), ({ 1: call, 3: name, index: at }): Import => {
    const isRequire = call === 'require'
    const isCertain = (): boolean => isRequire && !statements && alwaysRuns(code, at)
    return { name: name!, at, isRequire, isStatic: false, isCertain }
  })
  const statics = (statements ?? []).map((name): Import => {
    const at = Math.max(code.indexOf(`'${name}'`), code.indexOf(`"${name}"`), 0)
    return { name, at, isRequire: false, isStatic: true, isCertain: () => true }
  })
  return { format, code, imports: [...statics, ...calls] }
}

/** Undefined: Node detects it from the text. */
function typeOf(url: string, ending: string): unknown {
  if (ending.startsWith('.m')) return 'module'
  if (ending.startsWith('.c')) return 'commonjs'
  return ending === '' ? undefined : packageOf(url).type
}

/** The names in the `import` and `export` statements. Undefined: the module is CommonJS. Throws a `SyntaxError`. */
function statementsOf(file: string, code: string, type: unknown): string[] | undefined {
  let commonJsError: Error | undefined
  if (type !== 'module') {
    try {
      vm.compileFunction(code, COMMON_JS_NAMES, { filename: file })
      return undefined
    } catch (error) {
      if (type === 'commonjs') throw error
      commonJsError = error as Error
    }
  }
  try {
    return new vm.SourceTextModule(code).moduleRequests.map(({ specifier }) => specifier)
  } catch (error) {
    if (commonJsError && !MODULE_SYNTAX.test(commonJsError.message)) throw commonJsError
    throw Object.assign(error as Error, { moduleCode: code })
  }
}

/** Returns `<file>:<line>: <message>` for an error of `parseModule`. */
export async function describeSyntaxError(file: string, error: SyntaxError): Promise<string> {
  const { moduleCode: input } = error as { moduleCode?: string }
  if (input === undefined) return describeLoadError(file, error)
  // Only Node's own report has the line in an ES module. It gets the code as input, because it would not strip the types of a file.
  const options = { input, encoding: 'utf8', timeout: CHECK_TIMEOUT_MS } as const
  const { stderr } = spawnSync(process.execPath, ['--check', '--input-type=module'], options)
  return `${file}${/^\S+(:\d+)$/m.exec(stderr)?.[1] ?? ''}: ${error.message}`
}

/** Whether the `require` at this offset runs whenever its CommonJS module loads. */
function alwaysRuns(code: string, at: number): boolean {
  const before = code.slice(0, code.lastIndexOf('\n', at) + 1)
  if (!PLAIN_START.test(code.slice(before.length, at)) || EARLY_RETURN.test(before)) return false
  try {
    // The text before the line is complete only if the line is in no block, expression, comment or string.
    vm.compileFunction(before)
    return true
  } catch {
    return false
  }
}

/** Whether the loader function imports one module, before it calls anything that could build or write files. */
export function onlyImports(loader: string): boolean {
  const [first, ...others] = loader.matchAll(CALL)
  if (!first || others.length > 0) return false
  return !/[\w$]\(/.test(loader.slice(bodyStart(loader), first.index))
}

/** The offset of that import, if the loader function always makes it, and passes its error on. */
export function certainImport(loader: string): number | undefined {
  if (ONLY_PICKS.test(loader)) return loader.indexOf('import')
  if (/\b(?:catch|then)\b/.test(loader)) return undefined
  const [{ 1: call, index: at }] = [...loader.matchAll(CALL)] as [RegExpExecArray]
  const before = loader.slice(bodyStart(loader), at)
  const isAwaited = call === 'require' || /\bawait\s*$/.test(before)
  return isAwaited && !CONDITION.test(before) ? at : undefined
}

function bodyStart(loader: string): number {
  return /^[^)]*\)\s*(?:=>)?/.exec(loader)?.[0].length ?? 0
}

/** Whether the module may teach Node other syntax or other names, as tsx and `@babel/register` do. */
export function changesLoading(text: string, imports: readonly Import[] = []): boolean {
  return HOOKS.test(text) || imports.some(({ name }) => PACKAGE_WITH_HOOKS.test(name))
}

/** The nearest package.json of a module. Empty: there is none, or it is invalid. */
export function packageOf(url: string): { readonly type?: unknown; readonly version?: string } {
  try {
    const file = findPackageJSON(url)
    if (!file?.endsWith('package.json')) return {}
    return JSON.parse(readFileSync(file, 'utf8').replace(/^\uFEFF/, '')) as object
  } catch {
    return {}
  }
}
