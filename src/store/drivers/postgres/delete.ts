import type { Change } from '../../arguments.ts'
import { LAST_EPOCH } from '../../common.ts'
import type { Incarnation } from '../../store.ts'
import { DURABLE } from './durable.ts'
import { activeNode, LOCKED_WORKER } from './records.ts'
import type { Row, Session } from './session.ts'

/**
 * Deletes workers, guarded like a commit. Lock order as in `claim.ts`: first the highest epoch of
 * deleted workers, which keeps new workers out until it is raised, then the node, then the workers
 * by name.
 */
const DELETE = {
  text: `WITH item AS (
    SELECT * FROM unnest($3::text[], $4::text[], $5::bigint[], $6::bigint[])
      WITH ORDINALITY AS t (class, key, epoch, seq, item)
  ), last AS MATERIALIZED (
    SELECT name FROM aries_meta WHERE name = '${LAST_EPOCH}' FOR UPDATE
  ), active AS MATERIALIZED (
    SELECT FROM (${activeNode('$1', '$2')} FOR KEY SHARE) n
    WHERE (SELECT count(*) FROM last) = 1 -- locks it first
  ), held AS MATERIALIZED (
    SELECT i.item, w.id, w.epoch,
      w.epoch = i.epoch AND w.seq = i.seq AND w.node = $1 AND w.incarnation = $2 AS ok
    FROM active, (SELECT * FROM item ORDER BY class, key) i,
      ${LOCKED_WORKER}
  ), deleted AS (
    DELETE FROM aries_workers w USING held h WHERE w.id = h.id AND h.ok
    RETURNING w.id, w.epoch, h.item
  ), sections AS (
    DELETE FROM aries_sections s USING deleted d WHERE s.worker = d.id
  ), raised AS (
    UPDATE aries_meta SET value = d.epoch::text
    FROM (SELECT max(epoch) AS epoch FROM deleted) d
    WHERE name = '${LAST_EPOCH}' AND value::bigint < d.epoch
  )
  SELECT item FROM deleted WHERE ${DURABLE}`,
}

/** Deletes the workers of these changes, whose turns were applied. Returns the changes whose worker was deleted. */
export async function deleteWorkers(
  session: Session,
  node: string,
  incarnation: Incarnation,
  changes: readonly Change[],
): Promise<Change[]> {
  const values = [
    node,
    incarnation,
    changes.map(({ id }) => id.class),
    changes.map(({ id }) => id.key),
    changes.map(({ epoch }) => epoch),
    changes.map(({ lastSeq }) => lastSeq),
  ]
  // If an earlier attempt worked and its answer was lost, the row is missing. Its owner takes that for a refusal.
  const rows = await session.use(async (client) => {
    return (await client.query<Row>({ ...DELETE, values })).rows
  })
  return rows.map(({ item }) => changes[Number(item) - 1]!)
}
