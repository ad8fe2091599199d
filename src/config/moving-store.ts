/** Whether the store of this machine is on its way from SQLite to PostgreSQL. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Config } from './schema.ts'
import { sqliteFile } from './store.ts'

/** Has the path of the SQLite file, from the first copy until the end of the move. */
export const moveMarkOf = ({ releases }: Config): string => join(releases!.folder, 'moving-store')

/** The file whose data has yet to arrive in the store of this configuration. */
export function movingFile(config: Config): string | undefined {
  if (!config.hasMachineStore || sqliteFile(config.store) !== undefined) return undefined
  const mark = moveMarkOf(config)
  return existsSync(mark) ? readFileSync(mark, 'utf8') : undefined
}
