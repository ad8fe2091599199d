/**
 * Selects the one row whose unique `column` is `value`. While a snapshot is held, as by `pg_dump`, the index has an entry
 * for each old version of a row, and a look-up by `=` visits them all. Equal entries are in the order of the table's pages,
 * so a backward scan nearly always meets the current version first. With `=`, the planner would ignore the order.
 */
export function newestWith(column: string, value: string): string {
  return `${column} BETWEEN ${value} AND ${value} ORDER BY ${column} DESC LIMIT 1`
}

/** The row of the node `id`, if that incarnation is active. */
export function activeNode(id: string, incarnation: string): string {
  return `SELECT n.id FROM aries_nodes n
    WHERE n.incarnation = ${incarnation} AND n.status = 'active' AND ${newestWith('n.id', id)}`
}

const WORKER_OF_ITEM = `FROM aries_workers w WHERE w.class = i.class AND ${newestWith('w.key', 'i.key')}`

/** The worker of each row `i`. LATERAL forces one look-up by key for each. */
export const WORKER = `LATERAL (SELECT ctid, xmin, * ${WORKER_OF_ITEM}) w`

/** Like `WORKER`, and locks the row. */
export const LOCKED_WORKER = `LATERAL (SELECT * ${WORKER_OF_ITEM} FOR UPDATE) w`

/**
 * Joins `aries_workers w` to the very version `h` that `WORKER` has found. An UPDATE skips the row if another transaction
 * has changed it since the statement began. So the statement also sees the current sections of the workers that it updates.
 */
export const IS_UNCHANGED = 'w.ctid = h.ctid AND w.xmin = h.xmin'

/** Columns of an `OwnerRecord`, from the worker `w`. */
export const OWNER = `w.class, w.key, w.node, w.incarnation, w.host, w.epoch, w.seq, w.version,
    (${activeNode('w.node', 'w.incarnation')}) IS NOT NULL AS active`

/** PostgreSQL knows the time of the transaction that wrote the worker `w`, if it is told to keep that. */
export const CHANGED_MS = `CASE WHEN $1 AND current_setting('track_commit_timestamp')::boolean THEN
    (extract(epoch FROM pg_xact_commit_timestamp(w.xmin)) * 1000)::bigint
  END`

/** Columns of a `ListedWorker` except `changed_ms`. PostgreSQL knows the size of a value without reading it. */
export const LISTED = `${OWNER},
    CASE WHEN $1 THEN (
      SELECT coalesce(sum(length(name) + octet_length(value)), 0)
      FROM aries_sections WHERE worker = w.id
    ) END AS bytes`
