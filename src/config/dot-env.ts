/** Reads `.env` and `.dev.vars` with dotenv, as wrangler and most frameworks do. Node's `parseEnv` cuts JSON off at its first quote. */
import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import { parse } from 'dotenv'
import { decodeText, EncodingError, isGarbled } from '../base/text.ts'

/** Undefined if there is no such file. Throws an `EncodingError`, or the error of the system. */
export function readDotEnv(file: string): Record<string, string> | undefined {
  try {
    const bytes = readFileSync(file)
    const text = decodeText(bytes)
    const values = parse(text)
    if (isUtf8(bytes) && !text.includes('\0')) return values
    // dotenv skips the lines that have zero bytes in their names.
    const garbled = text.includes('\0') ? '\0' : Object.values(values).find(isGarbled)
    if (garbled === undefined) return values
    const at = text.indexOf(garbled.split(/[\r\n]/).find(isGarbled)!)
    throw new EncodingError(file, text.slice(0, at))
  } catch (error) {
    // Python projects have a folder with the name `.env`.
    if (['ENOENT', 'EISDIR'].includes((error as NodeJS.ErrnoException).code!)) return undefined
    throw error
  }
}
