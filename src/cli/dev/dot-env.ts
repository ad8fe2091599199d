/** Loads `.env` for the members of `aries dev`, as frameworks do during development. */
import { type Stats, unwatchFile, watchFile } from 'node:fs'
import { resolve } from 'node:path'
import { readDotEnv } from '../../config/dot-env.ts'

const POLL_MS = 1000

/** Variables that are already set take precedence. Returns a function that stops watching the file. */
export function loadDotEnv(tell: (line: string) => void): () => void {
  const file = resolve('.env')
  try {
    for (const [name, value] of Object.entries(readDotEnv(file) ?? {})) {
      process.env[name] ??= value
    }
  } catch (error) {
    tell(`.env has no effect, because it cannot be read: ${(error as Error).message}`)
  }
  const listener = (now: Stats, before: Stats): void => {
    // Node also calls it once for a file that does not exist.
    if (now.mtimeMs === before.mtimeMs) return
    tell('.env changed: start `aries dev` again to use it')
  }
  watchFile(file, { persistent: false, interval: POLL_MS }, listener)
  return () => unwatchFile(file, listener)
}
