/** What a transfer of rows needs of PostgreSQL. Both stores have the same tables, with the same columns in the same order. */
import type { ClientBase } from 'pg'
import type { Logger } from '../../../base/log.ts'
import { Connector } from '../postgres/connector.ts'
import { Session } from '../postgres/session.ts'
import { STANDBY_NOTE, WATCHER_NOTE } from '../postgres/standby-watch.ts'
import { postgresDescription } from '../postgres/url.ts'

export const TABLES = ['meta', 'nodes', 'jobs', 'workers', 'sections'].map(
  (name) => `aries_${name}`,
)

/** The note of a database that a move has opened. See `ARRIVING` for the time before. */
export const ARRIVED = 'arrived'
/** The note that seals an SQLite file. */
export const MOVED = 'moved'
/** The notes about a store itself, which a copy does not get. */
export const OWN_NOTES = `('schema', 'id', '${ARRIVED}', '${MOVED}', '${STANDBY_NOTE}', '${WATCHER_NOTE}')`

/** Limits for the rows of one statement. */
export const ROWS_MAX = 1_000
export const BYTES_MAX = 4 * 2 ** 20

export async function withSession<T>(
  { log, check }: { log: Logger; check: (client: ClientBase) => Promise<unknown> },
  url: string,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const session = new Session(
    { log, connector: new Connector({ log }, url), connectionsMax: 1 },
    {
      description: postgresDescription(url),
      check: async (client) => void (await check(client)),
      serverChanged: () => undefined,
    },
  )
  try {
    return await work(session)
  } finally {
    await session.close()
  }
}
