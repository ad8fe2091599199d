/** The lock by which the nodes of an SQLite store show that they run. */
import { chmodSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { LockFile } from '../../src/store/drivers/sqlite/lock-file.ts'

const NOBODY = 65_534

t.test('a user who may only read the lock does not take it for free', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'aries-lock-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const store = join(folder, 'aries.db')
  writeFileSync(store, '')
  const lock = new LockFile(store)
  await lock.hold()
  t.equal(await lock.isFree(), false)
  lock.close()
  t.equal(await lock.isFree(), true)
  t.equal(statSync(`${store}-lock`).size, 0, 'the question leaves the file empty')

  chmodSync(folder, 0o755)
  chmodSync(`${store}-lock`, 0o444)
  const user = process.geteuid!()
  if (user === 0) process.seteuid!(NOBODY)
  const isFree = await lock.isFree()
  process.seteuid!(user)
  t.equal(isFree, false)
})
