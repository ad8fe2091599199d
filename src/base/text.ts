/** Reads what users save, as editors and shells of Linux, Windows and macOS write it. */
import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'
import { AriesError } from './errors.ts'

export const GARBLED_MESSAGE =
  'has a character in another encoding, such as Windows-1252 or UTF-16 without a byte-order mark; save the file as UTF-8'

/** For the formats that Aries has no parser for: matches their comments, and in the first group their quoted texts. */
const COMMENTS = {
  lines: /()^[ \t]*#.*/gm,
  sql: /('[^']*'|"[^"]*")|--.*|\/\*[\s\S]*?\*\//g,
  html: /()<!--[\s\S]*?-->/g,
} as const

export type Syntax = keyof typeof COMMENTS

/** A file with a garbled value. */
export class EncodingError extends AriesError {
  readonly file: string
  readonly position: { readonly line: number; readonly column: number }

  /** `before`: the text up to the value. */
  constructor(file: string, before: string) {
    const lines = before.split('\n')
    super('ARIES_E_CONFIG', `${file}:${lines.length}: ${GARBLED_MESSAGE}`)
    this.file = file
    this.position = { line: lines.length, column: lines.at(-1)!.length + 1 }
  }
}

/** Decodes UTF-8, or the encoding that a byte-order mark names. Check the values in the text with `isGarbled`. */
export function decodeText(bytes: Uint8Array): string {
  return withPlainLines(legacyHookDecode(bytes))
}

/** A lone carriage return ends a line. Files that were joined have a byte-order mark at the start of each part. */
function withPlainLines(text: string): string {
  return text.replace(/\r(?!\n)/g, '\n').replace(/^\ufeff+/gm, '')
}

/** Like `decodeText`, but the quoted texts are data, and stay as they are. */
function decodeSql(bytes: Uint8Array): string {
  const tokens = new RegExp(`${COMMENTS.sql.source}|\\r\\n?|^\ufeff+`, 'gm')
  return legacyHookDecode(bytes).replace(tokens, (token, quoted) => quoted || withPlainLines(token))
}

/** U+FFFD stands for bytes that were not decoded. Zero bytes come from UTF-16 that was read as UTF-8. */
export function isGarbled(value: string): boolean {
  return /[\0\ufffd]/.test(value)
}

/** Decodes a file that is all values, except for the comments of `syntax`. Throws an `EncodingError`. */
export function textOf(bytes: Uint8Array, file: string, syntax?: Syntax): string {
  const text = syntax === 'sql' ? decodeSql(bytes) : decodeText(bytes)
  const blank = (token: string, quoted?: string): string => quoted || ' '.repeat(token.length)
  // Valid UTF-8 may have U+FFFD as data, as the dump of a database does.
  const at = (syntax ? text.replace(COMMENTS[syntax], blank) : text).search(
    isUtf8(bytes) ? /\0/ : /[\0\ufffd]/,
  )
  if (at >= 0) throw new EncodingError(file, text.slice(0, at))
  return text
}

/** Rejects with the error of the system, or with an `EncodingError`. See `textOf`. */
export async function readText(file: string, syntax?: Syntax): Promise<string> {
  return textOf(await readFile(file), file, syntax)
}

export function readTextSync(file: string, syntax?: Syntax): string {
  return textOf(readFileSync(file), file, syntax)
}

/** The value of an environment variable, without what a file from Windows has left at its ends. */
export function cleanValue(value: string): string {
  const line = value.replace(/^\ufeff/, '')
  // Several lines keep their last line end.
  return line.replace(/\n./.test(line) ? /\r$/ : /\r+\n?$/, '')
}

/** Explains why the value of an environment variable is garbled, without showing it. */
export function valueProblem(name: string, value: string): string | undefined {
  if (!isGarbled(value)) return undefined
  return `the environment variable ${name} has a character in an older encoding such as Windows-1252; set it in UTF-8`
}

/** Whether macOS or Windows has put the file, or a folder in its path, beside those of the user. */
export function isSystemFile(path: string): boolean {
  return /(?:^|[\\/])(?:\._[^\\/]*|\.DS_Store|__MACOSX|Thumbs\.db|desktop\.ini|Icon\r|[^\\/]*Zone\.Identifier)(?:$|[\\/])/i.test(
    path,
  )
}
