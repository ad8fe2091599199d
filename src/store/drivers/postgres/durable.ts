/**
 * Keeps a write from being acknowledged before the synchronous standby has it. PostgreSQL commits locally and then waits
 * for the standby. If that wait is cancelled, the statement succeeds with a warning. If the connection or the server is
 * ended, the write becomes visible all the same. In both cases a failover can still lose it.
 */
import type pg from 'pg'

/**
 * Resolves when the standby has all that the connection has seen so far, because the standby receives the log in order.
 * Only a transaction that writes has to wait. The server does not notice that a waiting client has left, so the lock on
 * the row keeps such waits from using up its connections: the next one ends by its statement timeout.
 */
export async function waitForStandby(client: pg.ClientBase): Promise<void> {
  await client.query({
    text: `UPDATE aries_meta SET value = value WHERE name = 'schema' AND ${DURABLE}`,
  })
}

/**
 * A condition that is always true. It makes the server answer only after the transaction is on
 * disk, which every acknowledged write needs. A server, database or user can be configured to
 * answer earlier. Only `off` does that; the other values differ in the standbys that they wait for,
 * and are the operator's choice.
 */
export const DURABLE = `(
    SELECT set_config('synchronous_commit', coalesce(nullif(current_setting('synchronous_commit'), 'off'), 'on'), true)
  ) IS NOT NULL`

/** The warning has no code of its own, and its text is in the language of the server. */
export function isCancelledWait({ routine }: { readonly routine: string | undefined }): boolean {
  return routine === 'SyncRepWaitForLSN'
}
