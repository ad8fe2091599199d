import { crc32 } from 'node:zlib'
import type { ClientBase } from 'pg'
import { AriesError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { checkSchema, LAST_EPOCH } from '../../common.ts'
import { ALARM_SECTION } from '../../sections.ts'
import { revokeFromPublicRoles } from './public-roles.ts'
import type { Row } from './session.ts'
import { BEGIN } from './settings.ts'

/**
 * One step for each schema version. Released steps are never edited. Collation "C" compares bytes, as SQLite does.
 * With `fillfactor`, a commit updates its row in place. Compression would cost more CPU than it saves.
 */
export const MIGRATIONS: readonly string[] = [
  `CREATE TABLE aries_nodes (
     id text COLLATE "C" PRIMARY KEY,
     incarnation bigint NOT NULL,
     status text NOT NULL,
     lease_until_ms bigint NOT NULL
   );
   CREATE TABLE aries_workers (
     id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
     class text COLLATE "C" NOT NULL,
     key text COLLATE "C" NOT NULL,
     node text COLLATE "C" NOT NULL,
     incarnation bigint NOT NULL,
     epoch bigint NOT NULL,
     seq bigint NOT NULL,
     UNIQUE (class, key)
   ) WITH (fillfactor = 80);
   CREATE INDEX aries_workers_node ON aries_workers (node, class, key);
   CREATE TABLE aries_sections (
     worker bigint NOT NULL,
     name text COLLATE "C" NOT NULL,
     value bytea NOT NULL,
     PRIMARY KEY (worker, name)
   ) WITH (fillfactor = 80);
   ALTER TABLE aries_sections ALTER COLUMN value SET STORAGE EXTERNAL;`,
  `CREATE INDEX aries_alarms ON aries_sections (value) WHERE name = '${ALARM_SECTION}'`,
  `ALTER TABLE aries_workers ADD COLUMN version bigint NOT NULL DEFAULT 0;
   UPDATE aries_workers SET version = 1 WHERE seq > 0`,
  'ALTER TABLE aries_workers ADD COLUMN host bigint NOT NULL DEFAULT 0',
  `CREATE TABLE aries_jobs (
     id text COLLATE "C" PRIMARY KEY,
     version bigint NOT NULL,
     state text NOT NULL,
     node text COLLATE "C" NOT NULL,
     incarnation bigint NOT NULL,
     made_ms bigint NOT NULL,
     body text NOT NULL
   );
   CREATE INDEX aries_jobs_state ON aries_jobs (state, made_ms)`,
  "INSERT INTO aries_meta VALUES ('id', gen_random_uuid()::text)",
]

/** An arbitrary id for the advisory lock that serializes migrations. */
const MIGRATION_LOCK = 4_127_431_537
const SERVER_VERSION_MIN = 150_000

/** In a copied store the rows are the same, but the table has another oid. */
const ID = "SELECT value, 'aries_meta'::regclass::oid AS oid FROM aries_meta WHERE name = 'id'"
/** Claims lock this note, so it must exist. */
const HAS_LAST_EPOCH = `SELECT FROM aries_meta WHERE name = '${LAST_EPOCH}'`
const ADD_LAST_EPOCH = `INSERT INTO aries_meta VALUES ('${LAST_EPOCH}', '0') ON CONFLICT DO NOTHING`

/** The note of a database into which a store is being moved. */
export const ARRIVING = 'arriving'
const IS_ARRIVING = `SELECT FROM aries_meta WHERE name = '${ARRIVING}'`

/** Brings the schema up to date, also when several processes do. Resolves with the `id` of the store. */
export async function migrate(
  client: ClientBase,
  log: Logger,
  { mayBeArriving = false } = {},
): Promise<number> {
  await checkServer(client)
  await client.query(BEGIN)
  await client.query({ text: 'SELECT pg_advisory_xact_lock($1)', values: [MIGRATION_LOCK] })
  const version = await schemaVersion(client)
  checkSchema(version, MIGRATIONS.length)
  if (version < MIGRATIONS.length) {
    for (const step of MIGRATIONS.slice(version)) await client.query(step)
    await client.query({
      text: `INSERT INTO aries_meta VALUES ('schema', $1)
        ON CONFLICT (name) DO UPDATE SET value = excluded.value`,
      values: [String(MIGRATIONS.length)],
    })
  }
  if (!mayBeArriving && (await client.query(IS_ARRIVING)).rowCount)
    refuse('its data is still on the way from SQLite; if `aries setup` has ended, run it again')
  const { rowCount } = await client.query(HAS_LAST_EPOCH)
  if (rowCount === 0) await client.query(ADD_LAST_EPOCH)
  const id = await identify(client)
  const { roles, rest } = await revokeFromPublicRoles(client)
  await client.query('COMMIT')
  if (roles.length > 0) log.info({ roles }, 'public roles have lost their rights to the store')
  if (rest !== undefined) {
    log.warn(
      `a public role of the database has rights to all state, and this user cannot take them away; as the owner of the tables, run: ${rest}`,
    )
  }
  return id
}

/** Returns the `id` of the store that the connection leads to. */
export async function identify(client: ClientBase): Promise<number> {
  const { rows } = await client.query<Row>(ID)
  return crc32(`${rows[0]?.['value']} ${rows[0]?.['oid']}`)
}

async function schemaVersion(client: ClientBase): Promise<number> {
  const { rows: found } = await client.query<Row>("SELECT to_regclass('aries_meta') AS meta")
  if (found[0]?.['meta'] === null) {
    await client.query('CREATE TABLE aries_meta (name text PRIMARY KEY, value text NOT NULL)')
  }
  const { rows } = await client.query<Row>("SELECT value FROM aries_meta WHERE name = 'schema'")
  return Number(rows[0]?.['value'] ?? 0)
}

async function checkServer(client: ClientBase): Promise<void> {
  const { rows } = await client.query<Row>(
    `SELECT current_setting('server_encoding') AS encoding,
      current_setting('server_version_num')::int AS version`,
  )
  const { encoding, version } = rows[0] ?? {}
  if (Number(version) < SERVER_VERSION_MIN)
    refuse('the server is older than PostgreSQL 15; upgrade it')
  if (encoding !== 'UTF8') refuse(`the database has the encoding ${encoding}; Aries needs UTF8`)
}

function refuse(message: string): never {
  throw new AriesError('ARIES_E_STORE', message)
}
