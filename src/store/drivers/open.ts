import { existsSync, statSync } from 'node:fs'
import { isAbsolute, normalize } from 'node:path'
import { createSecureContext } from 'node:tls'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { newThread } from '../../base/threads.ts'
import type { Store } from '../store.ts'
import { parsePostgresUrl, postgresDescription } from './postgres/url.ts'
import { SqliteStore } from './sqlite/store.ts'

interface OpenDeps {
  readonly log: Logger
  /** How often an SQLite file is polled for evictions. */
  readonly pollMs?: number | undefined
  /** Resolves before a server is connected; `Store.connect` waits for that. */
  readonly connectsLater?: boolean
  /** Lowers the default number of connections to a server. */
  readonly connectionsMax?: number | undefined
  /** A module that runs in another thread of this process: in that of the store, if there is one. */
  readonly beside?: URL | undefined
}

/**
 * Opens the store at `url`: `sqlite:/absolute/path` or `postgres://user:password@host/db`. Creates
 * a missing schema. Throws `ARIES_E_CONFIG` for any other URL, and `ARIES_E_STORE` when the store
 * cannot be reached, is not a store, or was written by a newer Aries. Messages and logs never
 * contain the password. `refusal` is called when the SQLite file is missing. It returns why the
 * file must not be created, which throws `ARIES_E_STORE_OTHER`, or undefined when it may be.
 */
export async function openStore(
  deps: OpenDeps,
  url: string,
  refusal: () => Promise<string | undefined> = async () => undefined,
): Promise<Store> {
  const scheme = url.slice(0, Math.max(0, url.indexOf(':')))
  switch (scheme) {
    case 'sqlite': {
      const path = sqlitePath(url.slice('sqlite:'.length))
      const mode = (await mayCreateFile(path, refusal)) ? 'rwc' : 'rw'
      return SqliteStore.open(deps, path, mode)
    }
    case 'postgres':
    case 'postgresql':
      return openPostgres(deps, url)
    default:
      // Show only the scheme: a malformed URL may contain a password anywhere.
      throw new AriesError(
        'ARIES_E_CONFIG',
        `store: "${scheme}:" is not supported; use sqlite:<file> or postgres://user:password@host/database`,
      )
  }
}

/** Loads the PostgreSQL driver only when it is used. */
async function openPostgres(deps: OpenDeps, url: string): Promise<Store> {
  checkPostgres(url)
  const { PostgresStore } = await import('./postgres/store.ts')
  const store = new PostgresStore(deps, { url, description: postgresDescription(url) })
  if (deps.beside)
    newThread(deps.beside)
      .on('error', () => undefined)
      .unref()
  if (deps.connectsLater) return store
  try {
    await store.connect()
  } catch (error) {
    await store.close()
    throw error
  }
  return store
}

function sqlitePath(path: string): string {
  if (isAbsolute(path) && !path.endsWith('/') && !path.includes('\0')) return normalize(path)
  throw new AriesError('ARIES_E_CONFIG', `store: "${path}" is not the absolute path of a file`)
}

function checkPostgres(url: string): void {
  let context = 'store'
  try {
    const { ssl } = parsePostgresUrl(url)
    context = 'store: sslcert and sslkey cannot be used'
    if (ssl) createSecureContext(ssl)
  } catch (error) {
    throw new AriesError('ARIES_E_CONFIG', `${context}: ${(error as Error).message}`)
  }
}

/**
 * Whether a missing database may be created at `path`. Throws `ARIES_E_STORE_OTHER` when `refusal` returns why not:
 * while other nodes run, an empty store would look as if all state were lost.
 */
async function mayCreateFile(
  path: string,
  refusal: () => Promise<string | undefined>,
): Promise<boolean> {
  if (!isMissing(path)) return false
  const isCutOff = existsSync(`${path}-wal`) && isMissing(path)
  const why =
    (await refusal()) ??
    (isCutOff
      ? `${path}-wal has writes that belong to it; restore the database file, or remove the -wal file too to start with an empty store`
      : '')
  // A running node may have created the file in the meantime.
  if (why === '') return true
  if (!isMissing(path)) return false
  throw new AriesError('ARIES_E_STORE_OTHER', `${path} does not exist and is not created: ${why}`)
}

/** An empty file counts as missing, because a new database starts as one. */
function isMissing(path: string): boolean {
  return !existsSync(path) || statSync(path, { throwIfNoEntry: false })?.size === 0
}
