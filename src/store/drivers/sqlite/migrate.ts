import { DatabaseSync } from 'node:sqlite'
import { AriesError } from '../../../base/errors.ts'
import { checkSchema } from '../../common.ts'
import { ALARM_SECTION } from '../../sections.ts'

/** One step for each schema version. Released steps are never edited. Names compare as bytes, as in PostgreSQL. */
export const MIGRATIONS: readonly string[] = [
  `CREATE TABLE aries_nodes (
     id TEXT PRIMARY KEY,
     incarnation INTEGER NOT NULL,
     status TEXT NOT NULL,
     lease_until_ms INTEGER NOT NULL
   ) STRICT, WITHOUT ROWID;
   CREATE TABLE aries_workers (
     id INTEGER PRIMARY KEY,
     class TEXT NOT NULL,
     key TEXT NOT NULL,
     node TEXT NOT NULL,
     incarnation INTEGER NOT NULL,
     epoch INTEGER NOT NULL,
     seq INTEGER NOT NULL,
     UNIQUE (class, key)
   ) STRICT;
   CREATE INDEX aries_workers_node ON aries_workers (node, class, key);
   CREATE TABLE aries_sections (
     worker INTEGER NOT NULL,
     name TEXT NOT NULL,
     value BLOB NOT NULL,
     PRIMARY KEY (worker, name)
   ) STRICT, WITHOUT ROWID;`,
  `CREATE INDEX aries_alarms ON aries_sections (value) WHERE name = '${ALARM_SECTION}'`,
  `ALTER TABLE aries_workers ADD COLUMN version INTEGER NOT NULL DEFAULT 0;
   UPDATE aries_workers SET version = 1 WHERE seq > 0`,
  'ALTER TABLE aries_workers ADD COLUMN host INTEGER NOT NULL DEFAULT 0',
  `CREATE TABLE aries_jobs (
     id TEXT PRIMARY KEY,
     version INTEGER NOT NULL,
     state TEXT NOT NULL,
     node TEXT NOT NULL,
     incarnation INTEGER NOT NULL,
     made_ms INTEGER NOT NULL,
     body TEXT NOT NULL
   ) STRICT;
   CREATE INDEX aries_jobs_state ON aries_jobs (state, made_ms)`,
]

/** Brings the schema up to date, within a transaction. */
export function migrate(db: DatabaseSync): void {
  db.exec('CREATE TABLE IF NOT EXISTS aries_meta (name TEXT PRIMARY KEY, value TEXT NOT NULL)')
  const version = knownSchemaOf(db)
  if (version === MIGRATIONS.length) return
  for (const step of MIGRATIONS.slice(version)) db.exec(step)
  db.prepare("INSERT OR REPLACE INTO aries_meta VALUES ('schema', ?)").run(
    String(MIGRATIONS.length),
  )
}

/** Throws `ARIES_E_STORE_NEWER` if this version could not open the file. A node finds its other faults. */
export function checkStoredSchema(file: string): void {
  try {
    using db = new DatabaseSync(file, { readOnly: true, timeout: 5_000 })
    knownSchemaOf(db)
  } catch (error) {
    if (error instanceof AriesError) throw error
  }
}

function knownSchemaOf(db: DatabaseSync): number {
  const row = db.prepare("SELECT value FROM aries_meta WHERE name = 'schema'").get()
  const version = Number(row?.['value'] ?? 0)
  checkSchema(version, MIGRATIONS.length)
  return version
}
