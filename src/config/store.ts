/** Parses the `store` setting. */
import { libpqWarnings } from '../store/drivers/postgres/libpq.ts'
import {
  isPostgres,
  lastingParts,
  parsePostgresUrl,
  urlWarnings,
} from '../store/drivers/postgres/url.ts'
import type { Environment } from './text/interpolate.ts'

const SQLITE = 'sqlite:'

/** Explains why `text` is not a valid store, without quoting it: it may contain a password. */
export function storeProblem(text: string): string | undefined {
  if (text.startsWith(SQLITE)) {
    const file = text.slice(SQLITE.length)
    if (file === '') return 'needs a file after `sqlite:`'
    if (file.startsWith(':'))
      return 'must be a file, because every process of a node opens the store; an in-memory database cannot be shared'
    return undefined
  }
  if (isPostgres(text)) {
    try {
      // The variables of the computer that pushes are not those of the nodes.
      parsePostgresUrl(text, {})
      return undefined
    } catch (error) {
      return (error as Error).message
    }
  }
  return 'must be `sqlite:<file>` or `postgres://user:password@host/db`'
}

/** Why the connections to a valid store would not be encrypted as they should. Asks its servers. `allowsPlain`: as a start does. */
export async function storeTlsProblem(
  store: string,
  environment: Environment,
  { allowsPlain = false } = {},
): Promise<string | undefined> {
  if (!isPostgres(store)) return undefined
  const { plainTextProblem } = await import('../store/drivers/postgres/tls-offer.ts')
  return plainTextProblem(store, environment, allowsPlain).catch((error: Error) => error.message)
}

/** What Aries ignores in a valid store. */
export function storeWarnings(store: string, environment: Environment = process.env): string[] {
  if (!isPostgres(store)) return []
  const warnings = [...urlWarnings(store), ...libpqWarnings(store, environment)]
  return warnings.map((words) => `store ${words}`)
}

/** Makes the path of an SQLite file absolute. */
export function resolveStore(text: string, absolute: (path: string) => string): string {
  const file = sqliteFile(text)
  return file === undefined ? text : SQLITE + absolute(file)
}

/** The part that a node reads only at startup. User, password and certificates may change. */
export function storeAtStart(store: string): string {
  return isPostgres(store) ? lastingParts(store) : store
}

/** The file of an SQLite store. Undefined for other stores. */
export function sqliteFile(store: string): string | undefined {
  return store.startsWith(SQLITE) ? store.slice(SQLITE.length) : undefined
}
