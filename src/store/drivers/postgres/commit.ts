import type { PoolClient } from 'pg'
import { AriesError } from '../../../base/errors.ts'
import { type Change, type Changes, changesOf } from '../../arguments.ts'
import { StoreRefusal, TEST_SECTION_BYTES } from '../../common.ts'
import type { CommitRecord, CommitResult, Incarnation } from '../../store.ts'
import { deleteWorkers } from './delete.ts'
import { DURABLE, waitForStandby } from './durable.ts'
import { LOCKED_WORKER } from './records.ts'
import type { Row, Session } from './session.ts'
import { BEGIN } from './settings.ts'

/**
 * One statement is one transaction and one round trip. A lock on the node's row keeps evictions
 * out. The workers' rows are locked in order of their names, which prevents deadlocks between
 * commits, and the locked rows decide which turns are accepted. Removed section names are grouped
 * into one array for each worker, because a join could read all sections of the worker for each
 * name.
 */
const COMMIT = {
  name: 'aries-commit',
  text: `WITH item AS (
    SELECT * FROM unnest(
      $3::text[], $4::text[], $5::bigint[], $6::bigint[], $7::bigint[], $15::bigint[]
    ) WITH ORDINALITY AS t (class, key, epoch, first_seq, last_seq, version, item)
  ), active AS (
    SELECT id FROM aries_nodes
    WHERE id = $1 AND incarnation = $2 AND status = 'active'
    FOR KEY SHARE
  ), held AS (
    SELECT i.item, i.last_seq, i.version, w.id,
      w.epoch = i.epoch AND w.seq = i.first_seq - 1 AND w.node = $1 AND w.incarnation = $2 AS ok
    FROM active, (SELECT * FROM item ORDER BY class, key) i,
      ${LOCKED_WORKER}
  ), done AS (
    UPDATE aries_workers w SET seq = h.last_seq, version = coalesce(h.version, w.version)
    FROM held h WHERE w.id = h.id AND h.ok
    RETURNING w.id, h.item
  ), removed AS (
    DELETE FROM aries_sections s
    USING (
        SELECT d.id, array_agg(r.name) AS names
        FROM done d JOIN unnest($13::int[], $14::text[]) AS r (item, name) ON r.item = d.item
        GROUP BY d.id
      ) r
    WHERE s.worker = r.id AND s.name = ANY (r.names)
  ), changed AS (
    INSERT INTO aries_sections (worker, name, value)
    SELECT d.id, s.name, substring($12::bytea FROM s.at + 1 FOR s.bytes)
    FROM done d
    JOIN unnest($8::int[], $9::text[], $10::int[], $11::int[]) AS s (item, name, at, bytes)
      ON s.item = d.item
    ON CONFLICT (worker, name) DO UPDATE SET value = excluded.value
  )
  SELECT item FROM done WHERE ${DURABLE}`,
}

/**
 * A write without effect, which tests whether the server accepts writes. It waits for the disk and the standby, so the
 * commits in doubt that are looked up after it are durable, too.
 */
const TOUCH = {
  text: `UPDATE aries_nodes SET lease_until_ms = lease_until_ms WHERE id = $1 AND ${DURABLE}`,
}

/** No worker has the id 0. The names differ for each connection, so that nodes do not wait for each other. */
const TEST_WRITE = `INSERT INTO aries_sections
  SELECT 0, pg_backend_pid() || ' ' || n, convert_to(repeat('0', bytes), 'UTF8')
  FROM unnest($1::int[]) WITH ORDINALITY AS s (bytes, n)`

/** Items that the store already holds, from an earlier attempt whose answer was lost. */
const COMMITTED = `SELECT i.item
    FROM unnest($3::text[], $4::text[], $5::bigint[], $6::bigint[])
      WITH ORDINALITY AS i (class, key, epoch, last_seq, item)
    JOIN aries_workers w ON w.class = i.class AND w.key = i.key
    WHERE w.epoch = i.epoch AND w.seq = i.last_seq AND w.node = $1 AND w.incarnation = $2`

/** See `Store.commit`. */
export async function commitRecords(
  session: Session,
  node: string,
  incarnation: Incarnation,
  records: readonly CommitRecord[],
): Promise<CommitResult[]> {
  const { changes, values, indexes: places } = changesOf(records)
  if (changes.length === 0) await session.query(TOUCH, [node])
  const turns = changes.filter(hasTurns)
  const done = await applyTurns(session, node, incarnation, { changes: turns, values })
  const ends = changes.filter((change) => change.ends && (done.has(change) || !hasTurns(change)))
  let ended: Change[] = []
  try {
    if (ends.length > 0) ended = await deleteWorkers(session, node, incarnation, ends)
  } catch (error) {
    // The turns are written, so the store has not refused the whole call.
    const isPart = done.size > 0 && error instanceof StoreRefusal
    throw isPart ? new AriesError(error.code, error.message, { cause: error }) : error
  }
  return places.map((place, i) => {
    const change = changes[place]
    const ok = change && (records[i]!.ends ? ended.includes(change) : done.has(change))
    return ok ? 'ok' : 'fenced'
  })
}

/** See `Store.testWrite`. */
export async function testWrite(client: PoolClient): Promise<void> {
  await client.query(BEGIN)
  await client.query({ text: TEST_WRITE, values: [TEST_SECTION_BYTES] })
  await client.query('ROLLBACK')
}

function hasTurns({ firstSeq, lastSeq }: Change): boolean {
  return lastSeq >= firstSeq
}

/** Makes the connection parse and plan the statement. Commits nothing. */
export async function prepareCommit(client: PoolClient): Promise<void> {
  await client.query({
    ...COMMIT,
    values: parameters('', 0, { changes: [], values: new Uint8Array() }),
  })
}

/** Returns the changes that were applied. */
async function applyTurns(
  session: Session,
  node: string,
  incarnation: Incarnation,
  turns: Changes,
): Promise<ReadonlySet<Change>> {
  const { changes } = turns
  if (changes.length === 0) return new Set()
  const values = parameters(node, incarnation, turns)
  return session.use(async (client, repeated) => {
    // What an earlier attempt has found does not count, because this one may be on another server.
    const done = new Set<Change>()
    const accept = (rows: readonly Row[]): void => {
      for (const { item } of rows) done.add(changes[Number(item) - 1]!)
    }
    if (repeated) {
      const [, , classes, keys, epochs] = values
      const lastSeqs = values[6]
      const sent = [node, incarnation, classes, keys, epochs, lastSeqs]
      accept((await client.query<Row>({ text: COMMITTED, values: sent })).rows)
      if (done.size > 0) await waitForStandby(client)
    }
    accept((await client.query<Row>({ ...COMMIT, values })).rows)
    if (repeated && done.size < changes.length) {
      throw new AriesError('ARIES_E_STORE', 'the connection was lost during a commit')
    }
    return done
  })
}

function parameters(
  node: string,
  incarnation: Incarnation,
  { changes, values }: Changes,
): unknown[] {
  const set = {
    item: [] as number[],
    name: [] as string[],
    at: [] as number[],
  }
  const removed = { item: [] as number[], name: [] as string[] }
  for (const [i, change] of changes.entries()) {
    let { at } = change
    for (const [j, name] of change.set.entries()) {
      set.item.push(i + 1)
      set.name.push(name)
      set.at.push(at)
      at += change.sizes[j]!
    }
    for (const name of change.remove) {
      removed.item.push(i + 1)
      removed.name.push(name)
    }
  }
  return [
    node,
    incarnation,
    changes.map(({ id }) => id.class),
    changes.map(({ id }) => id.key),
    changes.map(({ epoch }) => epoch),
    changes.map(({ firstSeq }) => firstSeq),
    changes.map(({ lastSeq }) => lastSeq),
    set.item,
    set.name,
    set.at,
    changes.flatMap(({ sizes }) => sizes),
    values,
    removed.item,
    removed.name,
    changes.map(({ version }) => version),
  ]
}
