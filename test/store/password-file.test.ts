import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { passwordOf } from '../../src/store/drivers/postgres/password-file.ts'

const lines = String.raw`# db:5432:shop:aries:commented
db:5432:shop:aries:a\:b\\c
\:\:1:*:*:aries:of IPv6
db:*:*:*:the first that matches
db:5433:shop:aries:too late
`
const file = join(t.testdir({ pgpass: lines.replaceAll('\n', '\r\n') }), 'pgpass')
process.env['PGPASSFILE'] = file
const passwordAt = (host: string, port: number) =>
  passwordOf({ host, port, database: 'shop', user: 'aries' })

t.test('the first matching line gives the password, without its escapes', async (t) => {
  chmodSync(file, 0o600)
  t.equal(await passwordAt('db', 5432), 'a:b\\c')
  t.equal(await passwordAt('::1', 5432), 'of IPv6')
  t.equal(await passwordAt('db', 5433), 'the first that matches')
  t.equal(await passwordAt('other', 5432), undefined)
})

t.test('a file that others can read is refused by its name', async (t) => {
  chmodSync(file, 0o640)
  await t.rejects(passwordAt('db', 5432), /pgpass is open to other users/)
})
