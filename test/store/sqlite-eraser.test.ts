import { statSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { openDatabase } from '../../src/store/drivers/sqlite/database.ts'
import { Eraser } from '../../src/store/drivers/sqlite/eraser.ts'
import { until } from '../helpers/until.ts'

t.test('does not wait for a backup, and empties the log after it', async (t) => {
  const path = join(t.testdir(), 'aries.db')
  const [db, backup] = [openDatabase(path, 'rwc'), openDatabase(path, 'ro')]
  backup.exec('BEGIN; SELECT count(*) FROM aries_meta')
  db.exec("INSERT INTO aries_meta VALUES ('a', 'b')")
  const prepared = t.capture(db, 'prepare', db.prepare.bind(db))
  const eraser = new Eraser(db)
  t.teardown(() => {
    eraser.close()
    for (const each of [backup, db]) each.close()
  })
  eraser.eraseSoon()
  await until('it has tried', () => prepared.calls.length > 0)
  t.notMatch(JSON.stringify(prepared.args()), /TRUNCATE/)
  backup.exec('COMMIT')
  await until('the log is empty', () => statSync(`${path}-wal`).size === 0)
})
