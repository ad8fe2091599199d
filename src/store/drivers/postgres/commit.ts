import type { PoolClient } from 'pg'
import { AriesError } from '../../../base/errors.ts'
import { type Change, type Changes, changesOf } from '../../arguments.ts'
import { StoreRefusal, TEST_SECTION_BYTES } from '../../common.ts'
import type { CommitRecord, CommitResult, NodeIncarnation } from '../../store.ts'
import { deleteWorkers } from './delete.ts'
import { DURABLE, waitForStandby } from './durable.ts'
import { activeNode, IS_UNCHANGED, WORKER } from './records.ts'
import type { Renumbering } from './renumber.ts'
import type { Row, Session } from './session.ts'
import { BEGIN } from './settings.ts'

/** How often a change is sent whose worker other transactions keep changing. */
const ROUNDS_MAX = 5
/** In place of a version. The server would have to search an array with NULL for each subscript. */
const UNCHANGED = -1

/**
 * One statement is one transaction and one round trip. A lock on the node's row keeps evictions out. The workers' rows
 * are updated in order of their names, which prevents deadlocks between commits. `held` are the items that follow their
 * workers' rows, and `done` those of them whose row no other transaction has changed meanwhile.
 *
 * The server sets up each step of the plan anew for each run, which is most of the cost of a small commit. So the statement
 * reads its arrays by subscripts instead of joins, and has the step `removed` only if it is needed. The names of the
 * sections are one parameter, because a subscript of an array of texts walks through the array.
 */
function commitText(removed = ''): string {
  return `WITH held AS MATERIALIZED (
    SELECT i.item, w.ctid, w.xmin
    FROM (
        SELECT unnest($3::text[]) AS class, unnest($4::text[]) AS key, generate_subscripts($3, 1) AS item
        ORDER BY class, key
      ) i, ${WORKER}
    WHERE (${activeNode('$1', '$2')} FOR KEY SHARE) IS NOT NULL
      AND w.epoch = ($5::bigint[])[item] AND w.seq = ($6::bigint[])[item] - 1
      AND w.node = $1 AND w.incarnation = $2
  ), done AS (
    UPDATE aries_workers w
    SET seq = ($7::bigint[])[item], version = coalesce(nullif(($8::bigint[])[item], ${UNCHANGED}), w.version)
    FROM held h WHERE ${IS_UNCHANGED}
    RETURNING w.id, item
  ), ${removed} changed AS (
    INSERT INTO aries_sections (worker, name, value)
    SELECT id,
      convert_from(substring($10::bytea FROM ($11::int[])[n] + 1 FOR $11[n + 1] - $11[n]), 'UTF8'),
      substring($12::bytea FROM ($13::int[])[n] + 1 FOR ($14::int[])[n])
    FROM (SELECT id, generate_series(($9::int[])[item] + 1, $9[item + 1]) AS n FROM done) s
    ON CONFLICT (worker, name) DO UPDATE SET value = excluded.value
  )
  SELECT to_json(ARRAY(SELECT item FROM done)) AS done, to_json(ARRAY(SELECT item FROM held)) AS held
  WHERE ${DURABLE}`
}

const COMMIT = { name: 'aries-commit', text: commitText() }
const COMMIT_REMOVING = {
  name: 'aries-commit-removing',
  text: commitText(`removed AS (
    DELETE FROM aries_sections s USING done d
    WHERE s.worker = d.id AND s.name = ANY (($16::text[])[($15::int[])[item] + 1:$15[item + 1]])
  ),`),
}

/** Numbers of items, from 1. */
interface Answer {
  readonly done: number[]
  readonly held: number[]
}

interface CommitDeps {
  readonly session: Session
  readonly renumbering: Renumbering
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
      WITH ORDINALITY AS i (class, key, epoch, last_seq, item), ${WORKER}
    WHERE w.epoch = i.epoch AND w.seq = i.last_seq AND w.node = $1 AND w.incarnation = $2`

/** See `Store.commit`. */
export async function commitRecords(
  deps: CommitDeps,
  by: NodeIncarnation,
  records: readonly CommitRecord[],
): Promise<CommitResult[]> {
  const { session } = deps
  const { changes, values, indexes: places } = changesOf(records)
  if (changes.length === 0) await session.query(TOUCH, [by.node])
  const done = new Set<Change>()
  let ended: Change[] = []
  try {
    let turns = changes.filter(hasTurns)
    for (let round = 0; turns.length > 0; round++) {
      if (round === ROUNDS_MAX) {
        throw new AriesError(
          'ARIES_E_STORE',
          'the commit failed, because another program keeps changing the table aries_workers; stop that program',
        )
      }
      const { applied, held } = await applyTurns(deps, by, { changes: turns, values })
      for (const change of applied) done.add(change)
      turns = held.filter((change) => !done.has(change))
    }
    const ends = changes.filter((change) => change.ends && (done.has(change) || !hasTurns(change)))
    if (ends.length > 0) ended = await deleteWorkers(session, by.node, by.incarnation, ends)
  } catch (error) {
    // Some turns are written, so the store has not refused the whole call.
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
  const values = parameters({ node: '', incarnation: 0 }, { changes: [], values: new Uint8Array() })
  await client.query({ ...COMMIT, values })
}

/** A change that is `held` but not `applied` has met another transaction, and must be sent again. */
function applyTurns(
  { session, renumbering }: CommitDeps,
  by: NodeIncarnation,
  turns: Changes,
): Promise<{ applied: Change[]; held: Change[] }> {
  const { changes } = turns
  const removed = changes.flatMap(({ remove }) => remove)
  const values = parameters(by, turns)
  const statement =
    removed.length === 0
      ? { ...COMMIT, values }
      : {
          ...COMMIT_REMOVING,
          values: [...values, bounds(changes.map(({ remove }) => remove.length)), removed],
        }
  const changesAt = (items: readonly number[]): Change[] => items.map((item) => changes[item - 1]!)
  return session.use(async (client, repeated) => {
    // What an earlier attempt has found does not count, because this one may be on another server.
    let found: Change[] = []
    if (repeated) {
      const [node, incarnation, classes, keys, epochs, , lastSeqs] = values
      const sent = [node, incarnation, classes, keys, epochs, lastSeqs]
      const { rows } = await client.query<Row>({ text: COMMITTED, values: sent })
      found = changesAt(rows.map(({ item }) => Number(item)))
      if (found.length > 0) await waitForStandby(client)
    } else await renumbering.beforeCommit(client, by, changes)
    const { done, held } = (await client.query<Answer>(statement)).rows[0]!
    const applied = [...found, ...changesAt(done)]
    if (repeated && new Set(applied).size < changes.length) {
      throw new AriesError(
        'ARIES_E_STORE',
        'the connection was lost during a commit, so it is unknown whether PostgreSQL has stored the change',
      )
    }
    return { applied, held: changesAt(held) }
  })
}

function parameters(
  { node, incarnation }: NodeIncarnation,
  { changes, values }: Changes,
): unknown[] {
  const names = changes.flatMap(({ set }) => set)
  const offsets: number[] = []
  for (const change of changes) {
    let { at } = change
    for (const bytes of change.sizes) {
      offsets.push(at)
      at += bytes
    }
  }
  return [
    node,
    incarnation,
    changes.map(({ id }) => id.class),
    changes.map(({ id }) => id.key),
    numbers(changes.map(({ epoch }) => epoch)),
    numbers(changes.map(({ firstSeq }) => firstSeq)),
    numbers(changes.map(({ lastSeq }) => lastSeq)),
    numbers(changes.map(({ version }) => version ?? UNCHANGED)),
    bounds(changes.map(({ set }) => set.length)),
    Buffer.from(names.join('')),
    bounds(names.map((name) => Buffer.byteLength(name))),
    values,
    numbers(offsets),
    numbers(changes.flatMap(({ sizes }) => sizes)),
  ]
}

/** Where parts of these lengths begin, and where the last one ends. */
function bounds(lengths: readonly number[]): string {
  const all = [0]
  for (const length of lengths) all.push(all.at(-1)! + length)
  return numbers(all)
}

/** The driver would quote and escape each element. */
function numbers(all: readonly number[]): string {
  return `{${all.join()}}`
}
