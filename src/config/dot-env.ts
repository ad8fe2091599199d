/** Reads `.env` and `.dev.vars` as the package dotenv does, which wrangler and most frameworks use. */
import { readTextSync } from '../base/text.ts'

const NAME = String.raw`^\s*(?:export\s+)?(?<name>[\w.-]+)(?:\s*=|:\s)`
const QUOTED = ["'", '"', '`'].map((quote) => `${quote}(?:\\\\${quote}|[^${quote}])*${quote}`)
/** Quotes can hold `#` and several lines, if only a comment follows them. Other values end at `#` or with their line. */
const ASSIGNMENT = new RegExp(
  String.raw`${NAME}(?<value>\s*(?:${QUOTED.join('|')})|[^#\n]*)\s*(?:#.*)?$`,
  'gm',
)

/** Undefined if there is no such file. Throws an `EncodingError`, or the error of the system. */
export function readDotEnv(file: string): Record<string, string> | undefined {
  try {
    return valuesIn(readTextSync(file, 'settings').replaceAll('\r\n', '\n'))
  } catch (error) {
    // Python projects have a folder with the name `.env`.
    if (['ENOENT', 'EISDIR'].includes((error as NodeJS.ErrnoException).code!)) return undefined
    throw error
  }
}

/** Node's `parseEnv` ends a value at its first inner quote, which cuts JSON off. */
function valuesIn(text: string): Record<string, string> {
  return Object.fromEntries(
    Array.from(text.matchAll(ASSIGNMENT), ({ groups }) => {
      const written = groups!['value']!.trim()
      const value = /^(['"`])[\s\S]*\1$/.test(written) ? written.slice(1, -1) : written
      const hasEscapes = written.startsWith('"')
      return [
        groups!['name'],
        hasEscapes ? value.replaceAll('\\n', '\n').replaceAll('\\r', '\r') : value,
      ]
    }),
  )
}
