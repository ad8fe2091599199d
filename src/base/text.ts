/** Reads what users save, as editors and shells of Linux, Windows and macOS write it. */
import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { AriesError } from './errors.ts'

/** Stands for a character in another encoding. The bytes do not tell which one it is, so it is never guessed. */
export const UNREADABLE = '\ufffd'
export const UNREADABLE_MESSAGE =
  'has a character in an older encoding such as Windows-1252; save the file as UTF-8'
export const ZERO_MESSAGE =
  'contains zero bytes, so it is probably UTF-32 or a mix of encodings; save the file as UTF-8'

/** By kind of file: matches its comments, which may be in any encoding, and in the first group its quoted texts. */
const SYNTAX = {
  /** Only whole lines are comments. */
  lines: /()^[ \t]*#.*/gm,
  /** TOML and `.env`. */
  settings: /("""[\s\S]*?"""|"(?:\\.|[^"\\])*"|'[^']*')|#.*/g,
  /** JSON, JavaScript and TypeScript. */
  script: /("(?:\\.|[^"\\\r\n])*"|'(?:\\.|[^'\\\r\n])*'|`[^`]*`)|\/\/.*|\/\*[\s\S]*?\*\//g,
  sql: /('[^']*'|"[^"]*")|--.*|\/\*[\s\S]*?\*\//g,
  html: /()<!--[\s\S]*?-->/g,
} as const

export type Syntax = keyof typeof SYNTAX

/** A file whose text would be garbled. */
export class EncodingError extends AriesError {
  readonly file: string
  readonly position: { readonly line: number; readonly column: number }
  /** The message without the file and the position. */
  readonly words: string

  /** `before`: the text up to the character. */
  constructor(file: string, before: string, words: string) {
    const lines = before.split(/\r\n?|\n/)
    super('ARIES_E_CONFIG', `${file}:${lines.length}: ${words}`)
    this.file = file
    this.position = { line: lines.length, column: lines.at(-1)!.length + 1 }
    this.words = words
  }
}

/** Rejects with the error of the system, or with an `EncodingError`. See `textOf`. */
export async function readText(file: string, syntax?: Syntax): Promise<string> {
  return textOf(await readFile(file), file, syntax)
}

export function readTextSync(file: string, syntax?: Syntax): string {
  return textOf(readFileSync(file), file, syntax)
}

/**
 * Decodes UTF-8 and UTF-16. Lines end with LF or CRLF. Throws an `EncodingError` for a character in another encoding,
 * unless it is in a comment of `syntax`.
 */
export function textOf(bytes: Uint8Array, file: string, syntax?: Syntax): string {
  const text = decoded(bytes)
  const tokens = syntax && SYNTAX[syntax]
  const zero = text.indexOf('\0')
  if (zero >= 0) throw new EncodingError(file, text.slice(0, zero), ZERO_MESSAGE)
  if (text.includes(UNREADABLE) && !isValid(bytes)) {
    const blank = (token: string, quoted?: string): string => quoted || ' '.repeat(token.length)
    const at = (tokens ? text.replace(tokens, blank) : text).indexOf(UNREADABLE)
    if (at >= 0) throw new EncodingError(file, text.slice(0, at), UNREADABLE_MESSAGE)
  }
  // A carriage return in a text of SQL is data.
  if (syntax !== 'sql' || !LONE_CR.test(text)) return withLineFeeds(text)
  return text.replace(new RegExp(`${SYNTAX.sql.source}|${LONE_CR.source}`, 'g'), (token, quoted) =>
    quoted ? token : withLineFeeds(token),
  )
}

/** Like `textOf`, for a parser that finds `UNREADABLE` in its values by itself. */
export function decodeText(bytes: Uint8Array): string {
  return withLineFeeds(decoded(bytes))
}

const LONE_CR = /\r(?!\n)/

function withLineFeeds(text: string): string {
  return text.split(LONE_CR).join('\n')
}

/** Files that were joined have a byte-order mark at the start of each part. */
function decoded(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes).replace(/^\ufeff+/gm, '')
}

function isValid(bytes: Uint8Array): boolean {
  try {
    new TextDecoder(encodingOf(bytes), { fatal: true }).decode(bytes)
    return true
  } catch {
    return false
  }
}

/** Detects UTF-16 by the byte-order mark or by the first character, which is nearly always ASCII in these files. */
function encodingOf([first, second]: Uint8Array): string {
  if ((first === 0xff && second === 0xfe) || (first && second === 0)) return 'utf-16le'
  if ((first === 0xfe && second === 0xff) || (first === 0 && second)) return 'utf-16be'
  return 'utf-8'
}

/** The value of an environment variable, without what a file from Windows has left at its ends. */
export function cleanValue(value: string): string {
  const line = value.replace(/^\ufeff/, '')
  // Several lines keep their last line end.
  return line.replace(/\n./.test(line) ? /\r$/ : /\r+\n?$/, '')
}

/** Explains why the value of an environment variable is garbled, without showing it. */
export function valueProblem(name: string, value: string): string | undefined {
  if (!value.includes(UNREADABLE)) return undefined
  return `the environment variable ${name} has a character in an older encoding such as Windows-1252; set it in UTF-8`
}

/** Whether macOS or Windows has put the file, or a folder in its path, beside those of the user. */
export function isSystemFile(path: string): boolean {
  return /(?:^|[\\/])(?:\._[^\\/]*|\.DS_Store|__MACOSX|Thumbs\.db|desktop\.ini|Icon\r|[^\\/]*Zone\.Identifier)(?:$|[\\/])/i.test(
    path,
  )
}
