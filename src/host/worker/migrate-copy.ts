/** Migrates a state that belongs to no open worker: one that a move brings, or a stored one that a deploy tries. */
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { closeSections } from '../../worker/sparse-sections.ts'
import { type Changes, SectionState } from '../../worker/state.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import { messageOf } from '../authors/author-errors.ts'
import type { ClassLoader } from './class-loader.ts'
import { isOutdated, migrate } from './migrate.ts'
import type { LoadedState } from './open-worker.ts'
import { runOutsideTurns } from './turns/turn.ts'

type Copy = Pick<LoadedState, 'version' | 'sections'>

export async function migrateCopy(
  classes: ClassLoader,
  id: WorkerId,
  workerClass: WorkerClass,
  { version, sections }: Copy,
): Promise<{ sections: SectionState['sections']; changes: Changes }> {
  const state = new SectionState(sections)
  const config = classes.configs.get(id.class)
  const sqlBytesMax = (): number => config?.sqlBytesMax ?? Number.POSITIVE_INFINITY
  const database = classes.sql?.openDatabase(state, workerClass, sqlBytesMax)
  try {
    await database?.prepare()
    state.beginTurn()
    await runOutsideTurns(formatWorkerId(id), () => migrate(state, version, workerClass, database))
    database?.commit()
    state.keepChanges()
    const changes = state.endTurn(config?.stateBytesMax)
    return { sections: state.sections, changes }
  } finally {
    database?.close()
  }
}

/** Throws `ARIES_E_MIGRATE_FAILED` if the code of this host cannot take the state over. Keeps nothing. */
export async function tryMigration(classes: ClassLoader, id: WorkerId, copy: Copy): Promise<void> {
  try {
    const workerClass = await classes.load(id.class)
    if (!isOutdated(copy.version, workerClass)) return
    closeSections((await migrateCopy(classes, id, workerClass, copy)).sections)
  } catch (cause) {
    throw new AriesError('ARIES_E_MIGRATE_FAILED', messageOf(cause), { cause })
  } finally {
    closeSections(copy.sections)
  }
}
