import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { findPackageJSON } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { isOwnModule } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { decodeText } from '../../base/text.ts'

/** Author modules that fail to load, by the name of their class or task. Each failure is logged only once. */
export class FailedModules {
  readonly #log: Logger
  readonly #reasons = new Map<string, string>()

  constructor(deps: { readonly log: Logger }) {
    this.#log = deps.log
  }

  add(name: string, why: string): void {
    if (this.#reasons.get(name) === why) return
    this.#reasons.set(name, why)
    this.#log.error(why)
  }

  /** The module has loaded, or is no longer declared. */
  delete(name: string): void {
    this.#reasons.delete(name)
  }

  /** Shown in the notes of the node. */
  get reasons(): readonly string[] {
    return [...this.#reasons.values()]
  }
}

/** Time for `node --check`. */
const CHECK_TIMEOUT_MS = 5_000

/**
 * Returns `<file>:<line>: <message>`, or `<file>: <message>` with the loaded module if the location
 * is unknown. The stack contains the location, except for syntax errors in plain JavaScript: for
 * those Node checks the file once more.
 */
export async function describeLoadError(file: string, error: unknown): Promise<string> {
  if (error instanceof AriesError) return `${file}: ${error.message}`
  if (!(error instanceof Error)) return `${file}: ${String(error)}`
  const stack = error.stack ?? ''
  const place =
    placeIn(stack) ?? (error instanceof SyntaxError ? await syntaxErrorPlace(file) : undefined)
  const hint = error instanceof SyntaxError ? commonJsHint(file, error) : ''
  return `${place ?? file}: ${error.message.split('\n')[0]}${hint}`
}

/** `npm init` writes a package.json that makes Node load modules as CommonJS. */
function commonJsHint(file: string, { message }: SyntaxError): string {
  if (!/outside a module|Unexpected token 'export'|await is only valid/.test(message)) return ''
  const packageFile = findPackageJSON(pathToFileURL(file))
  if (packageFile === undefined) return ''
  const { type } = JSON.parse(decodeText(readFileSync(packageFile))) as { type?: unknown }
  return type === 'commonjs' ? `; set "type": "module" in ${packageFile}` : ''
}

const PLACES = /(?<=^|[\s(])((?:file:\/\/)?\/[^\s()]+?):(\d+)(?::\d+)?(?=[\s)]|$)/gm

/**
 * Whether the stack shows that Aries' own code has failed. Callbacks of authors can run without a context that names
 * them, and they may pass on an error that Aries gave them.
 */
export function isOwnFailure(thrown: unknown): boolean {
  if (!(thrown instanceof Error) || thrown instanceof AriesError || thrown instanceof DOMException)
    return false
  const stack = String(thrown.stack)
  // Code that was compiled from a text, such as a template, has no file.
  if (/<anonymous>:\d/.test(stack)) return false
  const places = [...stack.matchAll(PLACES)]
  return places.length > 0 && places.every(([, path = '']) => isOwnModule(path))
}

/** The first `file:line` in the stack that belongs to the author's code. */
function placeIn(stack: string): string | undefined {
  for (const [, path = '', line] of stack.matchAll(PLACES)) {
    // The stack of every failed import contains Aries' own module hooks.
    if (isOwnModule(path)) continue
    return `${path.startsWith('file:') ? fileURLToPath(path) : path}:${line}`
  }
  return undefined
}

function syntaxErrorPlace(file: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const options = { timeout: CHECK_TIMEOUT_MS, env: { ...process.env, NODE_OPTIONS: '' } }
    execFile(process.execPath, ['--check', file], options, (_error, _out, stderr) => {
      resolve(placeIn(stderr))
    })
  })
}

/** The message of a value that author code threw. It may not be an Error. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error
    ? thrown.message
    : `${kindOf(thrown)} was thrown instead of an Error`
}

/** A short description of the value: its type or class, or the text of a string. */
export function kindOf(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value.slice(0, 200))
  if (typeof value !== 'object') return typeof value
  return value === null ? 'null' : (value.constructor?.name ?? 'an object')
}
