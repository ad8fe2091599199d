import { AriesError, toAriesError } from '../../base/errors.ts'
import {
  isOlder,
  joinVersion,
  NO_STATE,
  splitVersion,
  versionText,
} from '../../store/class-version.ts'
import type { SectionState, State } from '../../worker/state.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import type { WorkerDatabase } from './sql/worker-database.ts'
import { isPromise } from './turns/turn.ts'

const VERSION_DEFAULT = 1

/** See `src/store/class-version.ts`. */
export function versionOf(workerClass: WorkerClass): number {
  const { version = VERSION_DEFAULT } = workerClass
  return joinVersion({ version, schemaLength: workerClass.schema?.length })
}

/** Whether a state of that version must be migrated before the class can use it. */
export function isOutdated(version: number, workerClass: WorkerClass): boolean {
  return version > 0 && version < versionOf(workerClass)
}

/** Throws `ARIES_E_CLASS_OLDER` when a newer version of the class wrote the state. */
export function checkClassVersion(name: string, version: number, workerClass: WorkerClass): void {
  const classVersion = versionOf(workerClass)
  if (!isOlder(classVersion, version)) return
  throw new AriesError(
    'ARIES_E_CLASS_OLDER',
    `${name}: the state has version ${versionText(version)}, but the class here has version ${versionText(classVersion)}`,
  )
}

/** Runs new entries of the schema and `migrate` within a turn. Throws `ARIES_E_MIGRATE_FAILED`; then undo the turn. */
export function migrate(
  state: SectionState,
  from: number,
  workerClass: WorkerClass,
  database: WorkerDatabase | undefined,
): void | Promise<void> {
  const failed = (thrown: unknown): never => {
    throw new AriesError(
      'ARIES_E_MIGRATE_FAILED',
      `migrating its state from version ${versionText(from)} to ${versionText(versionOf(workerClass))} of its class failed: ${toAriesError(thrown).message}`,
      { cause: thrown },
    )
  }
  try {
    database?.upgrade()
    const { version } = splitVersion(from)
    if ([NO_STATE, workerClass.version ?? VERSION_DEFAULT].includes(version)) return undefined
    if (!workerClass.migrate) throw new Error('the class has no `static migrate(state, from)`')
    const migrating = workerClass.migrate(state as State<Record<string, unknown>>, version)
    return isPromise(migrating) ? migrating.then(() => undefined, failed) : undefined
  } catch (thrown) {
    return failed(thrown)
  }
}
