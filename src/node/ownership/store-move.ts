/**
 * The end of a move from SQLite to PostgreSQL, which `aries move-store` has begun. It is a part of the node's start,
 * so that a restart by the service manager repairs whatever was cut off.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import { sqliteFile } from '../../config/store.ts'

/** Has the path of the SQLite file, from the first copy until the end of the move. */
export const moveMarkOf = ({ releases }: Config): string => join(releases!.folder, 'moving-store')

/** The file whose data has yet to arrive in the store of this configuration. */
export function movingFile(config: Config): string | undefined {
  if (!config.hasMachineStore || sqliteFile(config.store) !== undefined) return undefined
  const mark = moveMarkOf(config)
  return existsSync(mark) ? readFileSync(mark, 'utf8') : undefined
}

/** Does nothing without a move. Throws `ARIES_E_STORE` or `ARIES_E_STORE_OTHER`. */
export async function finishMove(config: Config, log: Logger): Promise<void> {
  const file = movingFile(config)
  if (file === undefined) return
  const { moveStore } = await import('../../store/drivers/transfer/move.ts')
  try {
    await moveStore(log, { file, url: config.store }, 'finish')
    rmSync(moveMarkOf(config), { force: true })
  } catch (error) {
    throw toAriesError(error, 'ARIES_E_STORE')
  }
  log.info({ file }, 'the store has moved to PostgreSQL; the file stays as a backup')
}

/** The store that has the data now. */
export async function storeInUse(config: Config): Promise<string> {
  const file = movingFile(config)
  if (file === undefined) return config.store
  const { isSealed } = await import('../../store/drivers/transfer/move.ts')
  return isSealed(file) ? config.store : `sqlite:${file}`
}
