/**
 * The end of a move from SQLite to PostgreSQL, which `aries move-store` has begun. It is a part of the node's start,
 * so that a restart by the service manager repairs whatever was cut off.
 */
import { rmSync } from 'node:fs'
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { moveMarkOf, movingFile } from '../../config/moving-store.ts'
import type { Config } from '../../config/schema.ts'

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
