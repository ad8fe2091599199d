import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createConnection, createServer } from 'node:net'
import { join } from 'node:path'
import { TLSSocket } from 'node:tls'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { openStore } from '../../src/store/drivers/open.ts'
import { log } from '../helpers/log.ts'
import { adminOf, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { ownedWorker, stateOf, turn } from './helpers.ts'

const fixture = (name: string): string =>
  fileURLToPath(new URL(`fixtures/${name}`, import.meta.url))
const tls = {
  certificate: readFileSync(fixture('server.pem'), 'utf8'),
  key: readFileSync(fixture('server.key'), 'utf8'),
}
const postgres = await startPostgres({ tls })
t.teardown(() => postgres.stop())

const admin = await adminOf(t, postgres)
await admin.query("CREATE ROLE shop LOGIN PASSWORD 'first'; GRANT ALL ON SCHEMA public TO shop")

function urlOf(password: string, query = ''): string {
  const url = new URL(postgres.url)
  url.username = 'shop'
  url.password = password
  return url.href + query
}

/** Changes the password in the server, which then closes all connections of the user. */
async function rotate(password: string): Promise<void> {
  await admin.query(`ALTER ROLE shop PASSWORD '${password}'`)
  await disconnect()
}

async function disconnect(): Promise<void> {
  await admin.query(
    "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'shop'",
  )
}

t.test('new connections use the password that was set last', async (t) => {
  const store = await storeOf(t, urlOf('first'))
  const { node, id } = await ownedWorker(store)
  await rotate('second')
  const commit = store.commit(node, 1, [turn(id, 1, 1, { v: '1' })])
  store.setUrl?.(urlOf('second'))
  t.same(await commit, ['ok'], 'a call waits while the password changes')
  t.same(await stateOf(store, id), { v: '1' })
})

t.test('reads the password file for each connection', async (t) => {
  const file = join(t.testdir({ password: 'second\n' }), 'password')
  const store = await storeOf(t, urlOf('', `?passwordFile=${file}`))
  // As `>` of PowerShell writes it.
  writeFileSync(file, '\ufeff100%:a@b/ c\r\n', 'utf16le')
  await rotate('100%:a@b/ c')
  t.ok(await store.nodes())
  const missing = openStore({ log }, urlOf('', '?passwordFile=/no/such'))
  await t.rejects(missing, {
    code: 'ARIES_E_STORE',
    message: /passwordFile cannot be read: ENOENT/,
  })
  await rotate('third')
})

t.test('a password file may have the next password, too', async (t) => {
  const file = join(t.testdir({ password: 'third\nfourth\n' }), 'password')
  const store = await storeOf(t, urlOf('', `?passwordFile=${file}`))
  await rotate('fourth')
  t.ok(await store.nodes())
  t.ok(await storeOf(t, urlOf('', `?passwordFile=${file}`)), 'also for a store that opens')
  await rotate('third')
})

t.test('reads the file of servers for each connection', async (t) => {
  const { host, hostname, port } = new URL(postgres.url)
  const relay = createServer((near) => {
    const far = createConnection(Number(port), hostname)
    for (const socket of [near, far]) socket.on('error', () => {})
    near.pipe(far).pipe(near)
  })
  await once(relay.listen(0, '127.0.0.1').unref(), 'listening')
  const servers = `127.0.0.1:${(relay.address() as AddressInfo).port}\n`
  const file = join(t.testdir({ servers }), 'servers')
  const url = urlOf('third', `?serversFile=${file}`).replace(host, 'store')
  const store = await storeOf(t, url)
  writeFileSync(file, host)
  relay.close()
  await disconnect()
  t.ok(await store.nodes())
  writeFileSync(file, '\n')
  await t.rejects(openStore({ log }, url), { message: /serversFile must list servers/ })
})

t.test('channel binding is used, and required if the url says so', async (t) => {
  const query = '?sslmode=require&channel_binding=require'
  const store = await openStore({ log }, urlOf('third', query))
  t.ok(await store.nodes())
  await store.close()
  const url = new URL(urlOf('third', query))
  url.port = String(await startMiddle(t))
  await t.rejects(openStore({ log }, url.href), {
    code: 'ARIES_E_STORE',
    message: /does not support channel binding/,
  })
  url.searchParams.delete('channel_binding')
  await (await openStore({ log }, url.href)).close()
})

t.test('a store that has moved to another server gets its new id', async (t) => {
  const store = await storeOf(t, urlOf('third'))
  const before = store.id
  const moved = new Promise<void>((resolve) => store.onMoved?.(resolve))
  // As in a copy, the rows are the same and the table is another.
  await admin.query(`BEGIN;
    CREATE TABLE copy (LIKE aries_meta INCLUDING ALL);
    INSERT INTO copy SELECT * FROM aries_meta;
    DROP TABLE aries_meta;
    ALTER TABLE copy RENAME TO aries_meta;
    ALTER TABLE aries_meta OWNER TO shop;
    COMMIT`)
  t.ok(await store.nodes())
  t.equal(store.id, before, 'the connections still lead to the old one')
  await store.checkMoved?.()
  await moved
  t.not(store.id, before)
  const other = await openStore({ log }, urlOf('third'))
  t.equal(other.id, store.id)
  await other.close()
})

/** Ends TLS with a certificate of its own, and passes the bytes on. Returns its port. */
async function startMiddle(t: Test): Promise<number> {
  const { port, hostname } = new URL(postgres.url)
  const server = createServer((client) => {
    client.on('error', () => undefined)
    client.once('data', () => {
      client.write('S')
      const secure = new TLSSocket(client, {
        isServer: true,
        cert: tls.certificate,
        key: tls.key,
      })
      const upstream = createConnection(Number(port), hostname)
      for (const socket of [secure, upstream]) socket.on('error', () => undefined)
      secure.pipe(upstream).pipe(secure)
    })
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => void server.close())
  return (server.address() as AddressInfo).port
}
