/** Gives the statements of a connection their settings, without changing those of other programs behind a pooler. */
import pg from 'pg'
import type { Pooling } from './pooler.ts'
import type { PostgresOptions } from './url.ts'

/** Locked rows show their newest version only at this level. */
const ISOLATION = 'read committed'
/** Begins a transaction of several statements. */
export const BEGIN = `BEGIN ISOLATION LEVEL ${ISOLATION}`
/** Sets the level for the statements that are sent together with this statement. */
export const SET_ISOLATION = `SET transaction_isolation = '${ISOLATION}'`

/**
 * The settings are set by a statement and not in the startup packet, because poolers refuse settings
 * there. The statement returns no row.
 *
 * Statements over arrays use a generic plan, which is made once for any number of items: planning
 * costs as much as 50 items. The plan is made while the tables are still empty, and for an empty
 * table the planner prefers a sequential scan. With `enable_seqscan` off it looks rows up by key,
 * which is right at every size. A bitmap scan would visit all old versions of a row; see `newestWith`.
 * Where only a sequential scan is possible, its penalty would make the server compile the statement. A server that is set to send only errors would hide the warning
 * that `isCancelledWait` looks for.
 */
function settings({ statementTimeoutMs }: PostgresOptions, isLocal: boolean): string {
  const values = {
    plan_cache_mode: 'force_generic_plan',
    enable_seqscan: 'off',
    enable_bitmapscan: 'off',
    jit: 'off',
    default_transaction_isolation: ISOLATION,
    client_min_messages: 'warning',
    statement_timeout: statementTimeoutMs,
    idle_in_transaction_session_timeout: statementTimeoutMs,
  }
  const set = Object.entries(values).map(
    ([name, value]) => `set_config('${name}', '${value}', ${isLocal})`,
  )
  return `SELECT WHERE concat(${set.join(', ')}) IS NULL`
}

/**
 * A direct connection is set up once. No test can prove that a pooler keeps sessions apart, so behind any
 * pooler the settings go with each statement, and end with its transaction. Statements that are given as
 * plain text, such as `COMMIT`, go without them.
 */
export async function applySettings(
  client: pg.Client,
  options: PostgresOptions,
  pooling: Pooling,
): Promise<void> {
  if (pooling === 'none') {
    await client.query(settings(options, false))
    return
  }
  const inTransaction = [settings(options, true)]
  const alone = [SET_ISOLATION, ...inTransaction]
  const send = client.query.bind(client)
  const query = (statement: string | pg.QueryConfig, values?: unknown[]): Promise<unknown> => {
    if (typeof statement === 'string') return send(statement, values)
    const first = client.getTransactionStatus() === 'I' ? alone : inTransaction
    // A named statement would stay on a connection that other programs get.
    const config = { ...statement, ...(pooling === 'transaction' && { name: '' }) }
    return new Promise((resolve, reject) => {
      const done = (error: Error | undefined, result: unknown): void => {
        // The driver takes the confirmation that the settings were parsed for that of the statement.
        if (error && config.name)
          delete (client.connection as Connection).parsedStatements[config.name]
        if (error) reject(error)
        else resolve(result)
      }
      send(queryAfter(first, config, done))
    })
  }
  client.query = query as typeof client.query
}

type Connection = pg.Connection & { readonly parsedStatements: Record<string, string> }

/** The members of `pg.Query` that its types do not have. */
interface QueryInternals {
  queryMode: 'extended'
  hasBeenParsed(connection: pg.Connection): boolean
  prepare(connection: pg.Connection): void
  handleCommandComplete(message: unknown, connection: pg.Connection): void
}

/**
 * Sends the statements `first`, which return no rows, in the same round trip and transaction as the query. With `BEGIN`
 * and `COMMIT` in round trips of their own, a process that stalls between them would keep its locks.
 */
function queryAfter(
  first: readonly string[],
  config: pg.QueryConfig,
  callback: (error: Error | undefined, result: unknown) => void,
): pg.Query {
  const query = new pg.Query(config, callback) as pg.Query & QueryInternals
  const prepare = query.prepare.bind(query)
  const complete = query.handleCommandComplete.bind(query)
  let completed = 0
  query.queryMode = 'extended'
  query.prepare = (connection) => {
    for (const text of first) {
      connection.parse({ name: '', text, types: [] }, true)
      connection.bind({}, true)
      connection.execute({}, true)
    }
    // After an error, the server may or may not have the statement. Closing a missing statement is allowed.
    if (config.name && !query.hasBeenParsed(connection))
      connection.close({ type: 'S', name: config.name }, true)
    prepare(connection)
  }
  query.handleCommandComplete = (message, connection) => {
    if (++completed > first.length) complete(message, connection)
  }
  return query
}
