import type { PoolClient } from 'pg'
import { AriesError } from '../../../base/errors.ts'
import { formatWorkerId } from '../../../base/identity.ts'
import { claimRefusal, LAST_EPOCH, refusedClaim, toOwner } from '../../common.ts'
import type { ClaimRequest, ClaimResult } from '../../store.ts'
import { DURABLE } from './durable.ts'
import { activeNode, LOCKED_WORKER, newestWith, OWNER, WORKER } from './records.ts'
import type { Row, Session } from './session.ts'

/**
 * Lock order as in `commit.ts`: first the highest epoch of deleted workers (only to create
 * workers), then the claimers, then the workers by name. The first lock keeps deletions out, so a
 * new worker begins above all of them. The state of the last
 * owner is read without a lock. An ended incarnation never becomes active again, and if one ends at
 * this moment, the claimer only has to retry.
 */
const CLAIM = {
  name: 'aries-claim',
  text: `WITH item AS (
    SELECT * FROM
      unnest(
        $1::text[], $2::text[], $3::bigint[], $4::text[], $5::bigint[], $6::bigint[], $7::bool[],
        $8::bigint[]
      ) WITH ORDINALITY
        AS t (class, key, epoch, node, incarnation, host, handover, class_version, item)
  ), last AS MATERIALIZED (
    SELECT value::bigint AS epoch FROM aries_meta
    WHERE EXISTS (SELECT FROM item WHERE epoch = 0) AND ${newestWith('name', `'${LAST_EPOCH}'`)}
    FOR SHARE
  ), claimer AS (
    SELECT n.id, i.incarnation
    FROM (SELECT DISTINCT node COLLATE "C", incarnation FROM item ORDER BY 1, 2) i,
      LATERAL (${activeNode('i.node', 'i.incarnation')} FOR KEY SHARE) n
    WHERE (SELECT count(*) FROM last) >= 0
  ), held AS (
    SELECT i.*, w.id, w.epoch AS current, w.node AS owner, w.incarnation AS owner_incarnation,
      w.version
    FROM (
        SELECT i.* FROM item i JOIN claimer c ON c.id = i.node AND c.incarnation = i.incarnation
        ORDER BY i.class, i.key
      ) i,
      ${LOCKED_WORKER}
  ), raised AS (
    UPDATE aries_workers w
    SET epoch = w.epoch + 1, node = h.node, incarnation = h.incarnation, host = h.host
    FROM held h
    WHERE w.id = h.id AND h.current = h.epoch AND h.version <= coalesce(h.class_version, h.version)
      AND (
      h.handover
      OR (h.owner = h.node AND h.owner_incarnation = h.incarnation)
      OR (${activeNode('h.owner', 'h.owner_incarnation')}) IS NULL
    )
    RETURNING h.item, w.epoch, w.seq
  ), made AS (
    INSERT INTO aries_workers (class, key, node, incarnation, host, epoch, seq)
    SELECT i.class, i.key, i.node, i.incarnation, i.host,
      1 + coalesce((SELECT epoch FROM last), 0), 0
    FROM item i
    JOIN claimer c ON c.id = i.node AND c.incarnation = i.incarnation
    WHERE i.epoch = 0
    ORDER BY i.class, i.key
    ON CONFLICT (class, key) DO NOTHING
    RETURNING class, key, epoch, seq
  )
  SELECT * FROM (
    SELECT item, epoch, seq FROM raised
    UNION ALL
    SELECT i.item, m.epoch, m.seq FROM made m JOIN item i ON i.class = m.class AND i.key = m.key
  ) claimed WHERE ${DURABLE}`,
}

/** Reads why claims were refused. */
const REFUSED_CLAIMS = `SELECT i.item, ${OWNER},
      (${activeNode('i.node', 'i.incarnation')}) IS NOT NULL AS claimer_active
    FROM unnest($1::text[], $2::text[], $3::text[], $4::bigint[])
      WITH ORDINALITY AS i (class, key, node, incarnation, item)
    LEFT JOIN ${WORKER} ON true`

/** Runs all claims. Claims for the same worker run in order. */
export async function claimAll(
  session: Session,
  requests: readonly ClaimRequest[],
): Promise<ClaimResult[]> {
  const results = new Map<ClaimRequest, ClaimResult>()
  let waiting = requests
  while (waiting.length > 0) {
    const round = new Map<string, ClaimRequest>()
    const next: ClaimRequest[] = []
    for (const request of waiting) {
      const name = formatWorkerId(request.id)
      if (round.has(name)) next.push(request)
      else round.set(name, request)
    }
    const unexplained = await claimRound(session, [...round.values()], results)
    // The worker may have got a new id while the claim waited for it; see `renumber.ts`.
    if (unexplained.length > 0) await claimRound(session, unexplained, results)
    waiting = next
  }
  return requests.map((request) => results.get(request)!)
}

/** Makes the connection parse and plan the statement. Claims nothing. */
export async function prepareClaim(client: PoolClient): Promise<void> {
  await client.query({ ...CLAIM, values: parameters([]) })
}

/** Takes at most one claim for each worker. Returns those that were refused, but would succeed by now. */
async function claimRound(
  session: Session,
  requests: readonly ClaimRequest[],
  results: Map<ClaimRequest, ClaimResult>,
): Promise<ClaimRequest[]> {
  const values = parameters(requests)
  const rows = await session.use(async (client, repeated) => {
    // After a lost answer, the store does not show which claim raised the epoch.
    if (repeated)
      throw new AriesError(
        'ARIES_E_STORE',
        'the connection was lost during a claim, so it is unknown whether this node has become the owner of the worker',
      )
    return (await client.query<Row>({ ...CLAIM, values })).rows
  })
  const lost = new Set(requests)
  for (const { item, epoch, seq } of rows) {
    const request = requests[Number(item) - 1]!
    lost.delete(request)
    results.set(request, { ok: true, epoch: Number(epoch), seq: Number(seq) })
  }
  return lost.size > 0 ? explain(session, [...lost], results) : []
}

function parameters(requests: readonly ClaimRequest[]): unknown[] {
  return [
    requests.map(({ id }) => id.class),
    requests.map(({ id }) => id.key),
    requests.map(({ fromEpoch }) => fromEpoch),
    requests.map(({ node }) => node),
    requests.map(({ incarnation }) => incarnation),
    requests.map(({ host }) => host),
    requests.map(({ mode }) => mode === 'handover'),
    requests.map(({ classVersion }) => classVersion ?? null),
  ]
}

async function explain(
  session: Session,
  requests: readonly ClaimRequest[],
  results: Map<ClaimRequest, ClaimResult>,
): Promise<ClaimRequest[]> {
  const unexplained: ClaimRequest[] = []
  const rows = await session.query({ text: REFUSED_CLAIMS }, [
    requests.map(({ id }) => id.class),
    requests.map(({ id }) => id.key),
    requests.map(({ node }) => node),
    requests.map(({ incarnation }) => incarnation),
  ])
  for (const row of rows) {
    const request = requests[Number(row['item']) - 1]!
    const owner = row['class'] === null ? undefined : toOwner(row)
    const reason = claimRefusal(request, owner, row['claimer_active'] === true)
    // No reason any more: the claim lost against a record that has changed since.
    if (reason === undefined) unexplained.push(request)
    results.set(request, refusedClaim(reason ?? 'conflict', owner))
  }
  return unexplained
}
