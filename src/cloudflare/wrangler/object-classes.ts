/** The Durable Object classes of a project, and the names under which the store has their data. */
import type { Wrangler } from './schema.ts'

/**
 * The name in the store, by the name of the export. A renamed class keeps its first name in the store, so that its
 * objects are found, and so that old and new code use the same objects during a deploy. A new class with the name of
 * an earlier one gets a number, because the data under that name is not its own.
 */
export type ObjectClasses = ReadonlyMap<string, string>

/** `project`: the name of the project. Bindings to its own objects may contain it. */
export function objectClasses(
  { migrations, exports, durable_objects }: Wrangler,
  project: string,
): ObjectClasses {
  // Build tools write both keys, one of them empty.
  const classes = migrations?.length
    ? classesFromMigrations(migrations)
    : classesFromExports(exports ?? {})
  for (const { class_name, script_name = project } of durable_objects?.bindings ?? []) {
    // As in `wrangler dev`, a class needs no migration.
    if (script_name === project && !classes.has(class_name)) classes.set(class_name, class_name)
  }
  return classes
}

function classesFromMigrations(
  migrations: NonNullable<Wrangler['migrations']>,
): Map<string, string> {
  const classes = new Map<string, string>()
  const taken = new Set<string>()
  const create = (name: string): void => {
    let stored = name
    for (let i = 2; taken.has(stored); i++) stored = `${name}-${i}`
    taken.add(stored)
    classes.set(name, stored)
  }
  for (const each of migrations) {
    for (const name of each.deleted_classes ?? []) {
      taken.add(classes.get(name) ?? name)
      classes.delete(name)
    }
    for (const { from, to } of each.renamed_classes ?? []) {
      // The migration that created the class may have been removed from the file.
      const stored = classes.get(from) ?? from
      taken.add(stored)
      classes.delete(from)
      classes.set(to, stored)
    }
    const made = [...(each.new_classes ?? []), ...(each.new_sqlite_classes ?? [])]
    for (const name of made) if (!classes.has(name)) create(name)
    for (const { to } of each.transferred_classes ?? []) create(to)
  }
  return classes
}

function classesFromExports(exports: NonNullable<Wrangler['exports']>): Map<string, string> {
  const classes = new Map<string, string>()
  const former = new Map<string, string>()
  for (const [name, { renamed_to }] of Object.entries(exports)) {
    if (renamed_to !== undefined) former.set(renamed_to, name)
  }
  for (const [name, { type, state = 'created' }] of Object.entries(exports)) {
    if (type !== 'durable-object') continue
    if (state !== 'created' && state !== 'expecting-transfer') continue
    const seen = new Set([name])
    let stored = name
    for (let next = former.get(name); next && !seen.has(next); next = former.get(next)) {
      seen.add(next)
      stored = next
    }
    classes.set(name, stored)
  }
  return classes
}
