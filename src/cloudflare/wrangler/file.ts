import { isUtf8 } from 'node:buffer'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  findNodeAtLocation,
  getNodeValue,
  type Node,
  type ParseError,
  parseTree,
  printParseErrorCode,
} from 'jsonc-parser'
import { parse as parseToml, TomlError } from 'smol-toml'
import { toAriesError } from '../../base/errors.ts'
import { decodeText, GARBLED_MESSAGE, isGarbled } from '../../base/text.ts'
import { valueAt } from '../../config/issues.ts'
import { formatPath, type KeyPath, type Position } from '../../config/text/problems.ts'

/** The file in which build tools, such as Cloudflare's plugin for Vite, name their wrangler file. */
export function redirectOf(file: string): string {
  return join(dirname(file), '.wrangler/deploy/config.json')
}

/** Wrangler and build tools take paths with backslashes on Windows, and the project must run here unchanged. */
export function withSlashes(path: string): string {
  return path.replaceAll('\\', '/')
}

/** The wrangler file of the built project, if a build tool has written one. */
export function builtFileFor(file: string): string | undefined {
  const redirect = redirectOf(file)
  if (!existsSync(redirect)) return undefined
  const { configPath } = Object(new WranglerFile(redirect).data) as { configPath?: unknown }
  const built =
    typeof configPath === 'string' && resolve(dirname(redirect), withSlashes(configPath))
  return built && existsSync(built) ? built : undefined
}

/** Thrown if the file cannot be read or parsed. */
export class WranglerFileError extends Error {
  readonly file: string
  readonly position: Position | undefined

  constructor(file: string, message: string, position?: Position) {
    super(message)
    this.file = file
    this.position = position
  }
}

/** A wrangler file with the positions of its keys. */
export class WranglerFile {
  readonly file: string
  readonly data: unknown
  readonly #text: string
  readonly #tree: Node | undefined

  /** Throws `WranglerFileError` with the position of the first mistake. */
  constructor(file: string) {
    this.file = file
    const bytes = bytesOf(file)
    this.#text = decodeText(bytes)
    if (this.#text.includes('\0')) throw new WranglerFileError(file, GARBLED_MESSAGE)
    this.#tree = file.endsWith('.toml') ? undefined : this.#parseJson()
    this.data = this.#tree ? getNodeValue(this.#tree) : tomlIn(file, this.#text)
    const garbled = isUtf8(bytes) ? undefined : garbledPath(this.data)
    if (garbled) {
      const words = `${formatPath(garbled)}: ${GARBLED_MESSAGE}`
      throw new WranglerFileError(file, words, this.locate(garbled))
    }
  }

  #parseJson(): Node | undefined {
    const errors: ParseError[] = []
    const tree = parseTree(this.#text, errors, { allowTrailingComma: true })
    const [first] = errors
    if (!first) return tree
    const words = printParseErrorCode(first.error)
      .replace(/\B[A-Z]/g, ' $&')
      .toLowerCase()
    const position = this.#position(first.offset)
    throw new WranglerFileError(this.file, `is not valid JSON: ${words}`, position)
  }

  /** Undefined if it is unknown. In TOML, a key that several tables have is not found. */
  locate(path: KeyPath): Position | undefined {
    if (this.#tree) {
      const node = findNodeAtLocation(this.#tree, [...path])
      return node && this.#position((node.parent?.type === 'property' ? node.parent : node).offset)
    }
    if (path.length === 0) return undefined
    const keys = path.map((key) => String(key).replaceAll(/\W/g, '\\$&'))
    const line = new RegExp(`^[ \\t]*(?:\\[{1,2}[ \\t]*)?${keys.join('\\.')}\\b`, 'm')
    const found = line.exec(this.#text) ?? this.#onlyAssignment(path, keys.at(-1)!)
    return found ? this.#position(found.index) : undefined
  }

  /** A key inside a table of TOML can be found without a parser if no other table has that key. */
  #onlyAssignment(path: KeyPath, key: string): RegExpExecArray | undefined {
    if (valueAt(this.data, path) === undefined) return undefined
    const found = [...this.#text.matchAll(new RegExp(`(?<![\\w-])${key}[ \\t]*[=.]`, 'g'))]
    return found.length === 1 && typeof path.at(-1) === 'string' ? found[0] : undefined
  }

  #position(offset: number): Position {
    const before = this.#text.slice(0, offset).split('\n')
    return { line: before.length, column: before.at(-1)!.length + 1 }
  }
}

/** The path of the first garbled key or value. */
function garbledPath(data: unknown, path: KeyPath = []): KeyPath | undefined {
  // The escape `\u0000` is meant.
  if (typeof data === 'string') return isGarbled(data.replaceAll('\0', '')) ? path : undefined
  return Object.entries(data ?? {})
    .map(([key, value]) =>
      isGarbled(key)
        ? path
        : garbledPath(value, [...path, Array.isArray(data) ? Number(key) : key]),
    )
    .find(Boolean)
}

function tomlIn(file: string, text: string): unknown {
  try {
    return parseToml(text)
  } catch (error) {
    if (!(error instanceof TomlError)) throw error
    const { message, line, column } = error
    throw new WranglerFileError(file, `is not valid TOML: ${reasonIn(message)}`, { line, column })
  }
}

/** The first line of the message. The parser quotes the source below it. */
function reasonIn(message: string): string {
  return message.split('\n')[0]!.replace('Invalid TOML document: ', '')
}

function bytesOf(file: string): Uint8Array {
  try {
    return readFileSync(file)
  } catch (error) {
    throw new WranglerFileError(file, `cannot be read: ${toAriesError(error).message}`)
  }
}
