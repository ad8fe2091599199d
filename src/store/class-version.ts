/**
 * The version that a class gives to the states that it writes, as one number. For a class with a `schema` it has the
 * author's `version` and the length of the `schema`. Both only grow, so the store can compare two versions
 * as numbers. A class without a database is older than one with it.
 */

/** SQLite stores numbers above 2^51 as floating point. */
const WITH_SCHEMA = 2 ** 50
const STEP = 2 ** 40

/** Instead of the author's `version`: there is a database, and no state that could be migrated. */
export const NO_STATE = 0

/** Limits for a class with a schema. */
export const VERSION_MAX = STEP - 1
export const SCHEMA_LENGTH_MAX = 1_000

interface ClassVersion {
  readonly version: number
  /** Undefined: the class has no database. */
  readonly schemaLength: number | undefined
}

export function joinVersion({ version, schemaLength }: ClassVersion): number {
  return schemaLength === undefined ? version : WITH_SCHEMA + schemaLength * STEP + version
}

export function splitVersion(joined: number): ClassVersion {
  if (joined < WITH_SCHEMA) return { version: joined, schemaLength: undefined }
  const schemaLength = Math.floor((joined - WITH_SCHEMA) / STEP)
  return { version: joined % STEP, schemaLength }
}

/** Whether the class cannot read a state of version `state`. */
export function isOlder(joined: number, state: number): boolean {
  const [own, other] = [splitVersion(joined), splitVersion(state)]
  return joined < state || own.version < other.version
}

/** For people. */
export function versionText(joined: number): string {
  const { version, schemaLength } = splitVersion(joined)
  return schemaLength === undefined ? `${version}` : `${version} (schema: ${schemaLength})`
}

export interface ClassAtVersion {
  readonly class: string
  readonly version: number
}

/**
 * Adds code that may migrate states to the code that states may need. Code of the same version is replaced only if workers
 * have started with the added code, so that a broken fix takes no working code away.
 */
export function withMigrations<T extends ClassAtVersion>(
  known: readonly T[],
  added: readonly T[],
  hasStarted: boolean,
): T[] {
  const byVersion = new Map(known.map((each) => [`${each.class} ${each.version}`, each]))
  for (const each of added) {
    const key = `${each.class} ${each.version}`
    if (hasStarted || !byVersion.has(key)) byVersion.set(key, each)
  }
  return [...byVersion.values()]
}
