import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { openStore } from '../../src/store/drivers/open.ts'
import { log } from '../helpers/log.ts'
import { administer, adminOf, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { LEASE_MS } from './helpers.ts'

const fixture = (name: string): string =>
  fileURLToPath(new URL(`fixtures/${name}`, import.meta.url))
const text = (name: string): string => readFileSync(fixture(name), 'utf8')

const own = { sslcert: fixture('server.pem'), sslkey: fixture('server.key') }
// The certificate is for `localhost`, by an authority that nobody knows, until the year 2126.
const postgres = await startPostgres({
  tls: { certificate: text('server.pem'), key: text('server.key') },
})
t.teardown(() => postgres.stop())

function urlOf(host: string, parameters: Record<string, string>): string {
  const url = new URL(postgres.url)
  url.hostname = host
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value)
  return url.href
}

/** Of the connections of stores: how many there are, and how many with TLS. */
async function connections(): Promise<{ all: number; encrypted: number }> {
  const [counts] = await administer<{ all: number; encrypted: number }>(
    postgres,
    `SELECT count(*)::int AS all, (count(*) FILTER (WHERE ssl))::int AS encrypted
     FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE application_name = 'aries'`,
  )
  return counts!
}

t.test('uses TLS as the URL says', async (t) => {
  const root = { sslrootcert: fixture('ca.pem') }
  const works: [string, string, Record<string, string>, boolean][] = [
    ['no mode', '127.0.0.1', {}, true],
    ['disable', '127.0.0.1', { sslmode: 'disable' }, false],
    ['require looks at no name', '127.0.0.1', { sslmode: 'require' }, true],
    ['verify-full', 'localhost', { sslmode: 'verify-full', ...root }, true],
    ['verify-ca looks at no name', '127.0.0.1', { sslmode: 'verify-ca', ...root }, true],
    ['a certificate of its own', 'localhost', { sslmode: 'verify-full', ...root, ...own }, true],
    ['ssl as others say it', '127.0.0.1', { ssl: 'no-verify' }, true],
    ['ssl beside a mode', '127.0.0.1', { ssl: 'true', sslmode: 'require' }, true],
    ['not at all', '127.0.0.1', { ssl: '0' }, false],
  ]
  for (const [what, host, parameters, encrypted] of works) {
    const store = await openStore({ log }, urlOf(host, parameters))
    t.ok(await store.register('n1', LEASE_MS), what)
    const seen = await connections()
    t.ok(seen.all > 0)
    t.equal(seen.encrypted, encrypted ? seen.all : 0, what)
    await store.close()
    await until('the server has ended its side', async () => (await connections()).all === 0)
  }
})

t.test('refuses a server with the wrong certificate', async (t) => {
  const strict = { sslmode: 'verify-full' }
  const root = { sslrootcert: fixture('ca.pem') }
  const refuses = (url: string, message: RegExp) =>
    t.rejects(openStore({ log }, url), { code: 'ARIES_E_STORE', message })
  // Together, because each is tried again for seconds.
  await Promise.all([
    refuses(urlOf('localhost', strict), /certificate/),
    refuses(urlOf('127.0.0.1', { ...strict, ...root }), /does not match certificate/),
  ])
})

t.test('parameters that cannot be meant are faults of the configuration', async (t) => {
  const wrong: Record<string, Record<string, string>> = {
    'sslmode must be one of disable, require, verify-ca, verify-full': { sslmode: 'prefer' },
    'sslrootcert needs `sslmode=verify-full`': { sslmode: 'require', sslrootcert: '/x' },
    'ssl contradicts sslmode': { sslmode: 'verify-full', ssl: '0' },
    'sslcert and sslkey must be set together': { sslcert: fixture('server.pem') },
    'sslcert and sslkey cannot be used': { ssl: '1', ...own, sslkey: fixture('ca.pem') },
    'sslnegotiation=direct need TLS': { sslmode: 'disable', sslnegotiation: 'direct' },
    'sslrootcert must be an absolute path': { sslmode: 'verify-full', sslrootcert: 'ca.pem' },
    'sslrootcert cannot be read': { sslmode: 'verify-full', sslrootcert: '/no/such.pem' },
    'contains no certificate': { sslmode: 'verify-full', sslrootcert: fixture('server.key') },
    'connections must be a whole number from 2 to 100': { connections: '1' },
    'statementTimeoutMs must be a whole number': { statementTimeoutMs: '1e3' },
  }
  for (const [message, parameters] of Object.entries(wrong)) {
    const error: Error = await openStore({ log }, urlOf('localhost', parameters)).then(
      () => new Error('opened'),
      (thrown) => thrown,
    )
    t.match(error, { code: 'ARIES_E_CONFIG' }, message)
    t.ok(error.message.includes(message), error.message)
    t.notMatch(`${error.stack}`, new URL(postgres.url).password)
  }
})

t.test('connections and the time of statements have the limits of the url', async (t) => {
  const url = urlOf('127.0.0.1', { connections: '2', statementTimeoutMs: '2000' })
  const store = await storeOf(t, url)
  const admin = await adminOf(t, postgres)
  await admin.query('BEGIN; LOCK TABLE aries_nodes')
  const asked = Array.from({ length: 4 }, () => store.nodes())
  const results = await Promise.allSettled(asked)
  for (const result of results) {
    t.match(result, { status: 'rejected', reason: { code: 'ARIES_E_STORE' } })
    t.match((result as PromiseRejectedResult).reason.message, /statement timeout|connection/)
  }
  t.ok((await connections()).all <= 2)
  await admin.query('ROLLBACK')
  t.ok(await store.nodes(), 'it goes on')
})
