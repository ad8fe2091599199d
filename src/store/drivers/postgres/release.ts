import { lastNodeHash, wakeText } from '../../released.ts'
import type { Release } from '../../store.ts'
import { DURABLE } from './durable.ts'
import { LOCKED_WORKER } from './records.ts'
import type { Session } from './session.ts'

/** Locks the workers in order of their names, as commits and claims do. */
const RELEASE = {
  text: `WITH item AS (
    SELECT * FROM unnest($1::text[], $2::text[], $3::bigint[], $4::text[], $5::bigint[], $6::text[], $7::bigint[])
      AS t (class, key, epoch, node, incarnation, wake, host)
  ), held AS MATERIALIZED (
    SELECT w.id, i.wake, i.host, w.epoch = i.epoch AND w.node = i.node AND w.incarnation = i.incarnation AS ok
    FROM (SELECT * FROM item ORDER BY class, key) i,
      ${LOCKED_WORKER}
  )
  UPDATE aries_workers w SET epoch = w.epoch + 1, node = h.wake, incarnation = 0, host = h.host
  FROM held h WHERE w.id = h.id AND h.ok AND ${DURABLE}`,
}

/** See `Store.release`. */
export async function releaseAll(session: Session, releases: readonly Release[]): Promise<void> {
  await session.query(RELEASE, [
    releases.map(({ id }) => id.class),
    releases.map(({ id }) => id.key),
    releases.map(({ epoch }) => epoch),
    releases.map(({ node }) => node),
    releases.map(({ incarnation }) => incarnation),
    releases.map(({ wakeMs }) => wakeText(wakeMs)),
    releases.map(({ node }) => lastNodeHash(node)),
  ])
}
