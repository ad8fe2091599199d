import pg from 'pg'
import t from 'tap'
import { storeWarnings } from '../../src/config/store.ts'
import { poolerAdvice } from '../../src/store/drivers/postgres/pooler.ts'
import { lastingParts, parsePostgresUrl } from '../../src/store/drivers/postgres/url.ts'

const URL_ = 'postgres://aries:secret@db/aries'

function problem(url: string): string {
  try {
    parsePostgresUrl(url)
    return ''
  } catch (error) {
    return (error as Error).message
  }
}

t.test('a misspelt parameter is refused, with the one that was meant', async (t) => {
  const wrong: Record<string, RegExp> = {
    'sslMode=verify-full': /"sslMode"; did you mean sslmode\?/,
    'ssl_mode=require': /did you mean sslmode\?/,
    'conections=20': /did you mean connections\?/,
    'statementTimeout=500': /did you mean statementTimeoutMs\?/,
    'targetSessionAttr=any': /did you mean target_session_attrs\?/,
    'sslmode=require&sslmode=disable': /sslmode is set more than once/,
    'ssl=yes': /ssl must be true, false or no-verify/,
    'sslnegotiation=Direct': /sslnegotiation must be one of postgres, direct/,
  }
  for (const [query, words] of Object.entries(wrong)) t.match(problem(`${URL_}?${query}`), words)
})

t.test('parameters of other drivers are ignored with a warning', async (t) => {
  const names =
    'schema pgbouncer connection_limit pool_timeout socket_timeout sslaccept supa currentSchema binary'
  for (const name of names.split(' ')) {
    const url = `${URL_}?${name}=1`
    t.same(parsePostgresUrl(url).urls, [URL_], name)
    t.same(storeWarnings(url, {}), [`store has the unknown parameter "${name}", which is ignored`])
  }
  t.same(storeWarnings(`${URL_}?sslmode=require`, {}), [])
})

/** Of PostgreSQL 18: https://www.postgresql.org/docs/18/libpq-connect.html */
const OF_LIBPQ =
  'host hostaddr port dbname user password passfile require_auth channel_binding connect_timeout client_encoding options application_name fallback_application_name keepalives keepalives_idle keepalives_interval keepalives_count tcp_user_timeout replication gssencmode sslmode requiressl sslnegotiation sslcompression sslcert sslkey sslkeylogfile sslpassword sslcertmode sslrootcert sslcrl sslcrldir sslsni requirepeer ssl_min_protocol_version ssl_max_protocol_version min_protocol_version max_protocol_version krbsrvname gsslib gssdelegation scram_client_key scram_server_key service servicefile target_session_attrs load_balance_hosts oauth_issuer oauth_client_id oauth_client_secret oauth_scope'

t.test('supports each parameter of libpq, or refuses it with the reason', async (t) => {
  for (const name of OF_LIBPQ.split(' ')) {
    t.notMatch(problem(`postgres://db/aries?${name}=1`), /unknown/, name)
  }
  const reasons: Record<string, RegExp> = {
    'service=prod': /service is not supported: Aries does not read service files/,
    'target_session_attrs=standby': /standby is not supported: Aries always needs the primary/,
    'passfile=/x': /use passwordFile/,
    'channel_binding=require&sslmode=disable': /needs TLS/,
    'passwordFile=/x': /set only one of them/,
  }
  for (const [query, words] of Object.entries(reasons)) t.match(problem(`${URL_}?${query}`), words)
  const query = 'target_session_attrs=read-write&gssencmode=disable&keepalives=1&connect_timeout=5'
  t.match(parsePostgresUrl(`${URL_}?${query}&application_name=shop`), {
    urls: [`${URL_}?application_name=shop`],
    connectTimeoutMs: 5_000,
  })
})

t.test('each variable of libpq that Aries ignores gets a warning', async (t) => {
  const names =
    'PGHOSTADDR PGREQUIREAUTH PGSERVICE PGSERVICEFILE PGAPPNAME PGSSLCOMPRESSION PGSSLCERTMODE PGSSLCRLDIR PGSSLSNI PGREQUIREPEER PGGSSENCMODE PGKRBSRVNAME PGGSSLIB PGGSSDELEGATION PGCONNECT_TIMEOUT PGCLIENTENCODING PGTARGETSESSIONATTRS PGLOADBALANCEHOSTS PGMINPROTOCOLVERSION PGMAXPROTOCOLVERSION'
  for (const name of names.split(' ')) {
    const warnings = storeWarnings(URL_, { [name]: 'hidden' }).join()
    t.match(warnings, `store ignores the variable ${name}`)
    t.notMatch(warnings, 'hidden')
  }
  t.same(storeWarnings(URL_, { PGSSLMODE: 'require', PGTARGETSESSIONATTRS: 'read-write' }), [
    'store ignores the variable PGTARGETSESSIONATTRS; set target_session_attrs in the url',
  ])
  const harmless = { PGSSLMODE: 'disable', PGGSSENCMODE: 'disable', PGSSLKEY: '', PGPASSWORD: 'a' }
  t.same(storeWarnings(URL_, harmless), [])
  t.same(storeWarnings(`${URL_}?sslmode=require`, { PGSSLMODE: 'verify-full' }), [])
  t.same(storeWarnings('sqlite:a.db', { PGSSLMODE: 'require' }), [])
})

t.test('the variables for TLS count as for psql, and the URL wins', async (t) => {
  const file = (name: string): string => `${import.meta.dirname}/fixtures/${name}`
  const tlsOf = (variables: Record<string, string>, url = URL_): string => {
    const { ssl, isTlsOptional } = parsePostgresUrl(url, variables)
    if (ssl === false || isTlsOptional) return ssl ? 'optional' : 'none'
    return Object.keys(ssl).join()
  }
  const [unchecked, root] = ['rejectUnauthorized', { PGSSLROOTCERT: file('ca.pem') }]
  for (const PGSSLMODE of ['', 'allow', 'prefer'])
    t.equal(tlsOf({ PGSSLMODE, ...root }), 'optional')
  t.equal(tlsOf({ PGSSLMODE: 'disable', PGCHANNELBINDING: 'require' }), 'none')
  t.equal(tlsOf({ PGSSLMODE: 'require' }), unchecked)
  t.equal(tlsOf({ PGREQUIRESSL: '1' }), unchecked)
  t.equal(tlsOf({ PGCHANNELBINDING: 'require' }), unchecked)
  t.equal(tlsOf({ PGSSLMODE: 'require', PGSSLROOTCERT: '/no/such.pem' }), unchecked)
  t.equal(tlsOf({ PGSSLMODE: 'require', ...root }), 'checkServerIdentity,ca')
  t.equal(tlsOf({ PGSSLMODE: 'verify-full', ...root }), 'ca')
  t.equal(tlsOf({ PGSSLROOTCERT: 'system' }), '')
  const own = { PGSSLCERT: file('server.pem'), PGSSLKEY: file('server.key') }
  t.equal(tlsOf(own), `${unchecked},cert,key`)
  t.equal(tlsOf({ PGSSLMODE: 'require', ...own, ...root }, `${URL_}?sslmode=disable`), 'none')
  t.equal(tlsOf({ PGSSLMODE: 'disable' }, `${URL_}?ssl=no-verify`), unchecked)
  t.equal(tlsOf({ PGSSLMODE: 'require' }, 'postgres:///aries?host=/run/postgresql'), 'optional')
  t.throws(() => tlsOf({ PGSSLMODE: 'requires' }), /sslmode must be one of .*with PGSSLMODE/)
})

t.test('a URL that means something else for psql gets a warning', async (t) => {
  const HOME = t.testdir({ '.postgresql': { 'root.crt': '' } })
  const cases: [url: string, variables: Record<string, string>, words: RegExp][] = [
    [`${URL_}?sslmode=require`, { HOME }, /root\.crt, which psql uses; set sslrootcert/],
    ['postgres://db/aries?password=a+b', {}, /reads as a space/],
    [`${URL_}?options=-c%20statement_timeout%3D5`, {}, /in options; use statementTimeoutMs/],
    [URL_, { PGOPTIONS: '--enable-seqscan=on' }, /enable-seqscan in PGOPTIONS/],
    ['postgres:///aries', {}, /connects to localhost/],
    ['postgres:///aries', { PGHOST: 'db1,db2' }, /several hosts in the variable PGHOST/],
  ]
  for (const [url, variables, words] of cases) t.match(storeWarnings(url, variables), [words])
  t.same(storeWarnings('postgres:///aries', { PGHOST: 'db', PGOPTIONS: '-c search_path=a' }), [])
})

t.test('a URL may name several hosts, in both ways of libpq', async (t) => {
  const urlsOf = (text: string) => parsePostgresUrl(text).urls
  t.same(urlsOf('postgres://aries:secret@db1,db2:5433/aries?target_session_attrs=read-write'), [
    'postgres://aries:secret@db1/aries',
    'postgres://aries:secret@db2:5433/aries',
  ])
  const hosts = (text: string) => urlsOf(text).map((url) => new URL(url).search)
  t.same(hosts('postgres:///aries?host=db1,db2'), ['?host=db1', '?host=db2'])
  const both = ['?host=db1&port=5433', '?host=db2&port=5433']
  t.same(hosts('postgres:///aries?host=db1,db2&port=5433'), both)
  t.same(hosts('postgres:///aries?host=db1,db2&port=5433,5434')[1], '?host=db2&port=5434')
  t.match(problem('postgres:///aries?host=a,b,c&port=1,2'), /names 3 hosts and 2 ports/)
  t.match(problem('postgres://aries:secret@db1,/aries'), /is not a valid/)
  t.match(problem('postgres://aries:a,b/c@db/aries'), /in user and password write/)
  t.not(lastingParts('postgres://db1,db2/aries'), lastingParts('postgres://db1/aries'))
})

t.test('the driver gets from a URL what psql gets', async (t) => {
  const logins = (text: string): string[] =>
    parsePostgresUrl(text).urls.map((connectionString) => {
      const { user, password, host, port, database } = new pg.Client({ connectionString })
      return [user, password, host, port, database].join(' ')
    })
  const forms = {
    'postgres://a:p%40+%20s@/shop?host=/run/pg&port=1': ['a p@+ s /run/pg 1 shop'],
    'postgres://a:p@:1/shop?host=/run/pg': ['a p /run/pg 1 shop'],
    'postgres://:1/shop?host=db&user=a&password=p': ['a p db 1 shop'],
    'postgres://x:p@?host=/one,/two&port=1,2&dbname=shop&user=a': [
      'a p /one 1 shop',
      'a p /two 2 shop',
    ],
    'postgres://db1,db2/shop?port=1,2&user=a@b.iam&password=p@q': [
      'a@b.iam p@q db1 1 shop',
      'a@b.iam p@q db2 2 shop',
    ],
    'postgres://a:p@%2Frun%2Fpg:1/a%40b%24%20c': ['a p /run/pg 1 a@b$ c'],
    'postgres://a:p@[::1]:1?dbname=a@b/c': ['a p ::1 1 a@b/c'],
  }
  for (const [url, expected] of Object.entries(forms)) t.strictSame(logins(url), expected, url)
  for (const password of ['p@/secret', 'p@?secret', 'p,q?secret'])
    t.match(problem(`postgres://a:${password}@db/shop`), /in user and password write/)
})

t.test('no part of a password is shown as a parameter', async (t) => {
  const url = 'postgres://db/aries?user=a&password=top'
  t.match(storeWarnings(`${url}&secret=1`), [/^((?!secret).)*in a password write & as/])
  t.match(problem(`${url}&usr=1`), /^((?!usr).)*in a password write & as/)
  t.notMatch(problem('postgres://db/aries?user=a&password=top&secret=1'), /secret/)
})

t.test('finds URLs that differ only in settings of new connections', async (t) => {
  const same = ['postgres://other:new@db/aries', `${URL_}?sslmode=require`, `${URL_}?host=db`]
  for (const url of same) t.equal(lastingParts(url), lastingParts(URL_))
  const others = ['postgres://aries:secret@db2/aries', `${URL_}2`, `${URL_}?connections=9`]
  for (const url of others) t.not(lastingParts(url), lastingParts(URL_))
})

function errorOf(message: string, fields: Partial<pg.DatabaseError>): pg.DatabaseError {
  return Object.assign(new pg.DatabaseError(message, 0, 'error'), fields)
}

t.test('explains errors of a pooler with the setting to change', async (t) => {
  const errors: [string, Partial<pg.DatabaseError>, RegExp][] = [
    [
      'prepared statement "aries-owners" already exists',
      { code: '42P05', routine: 'StorePreparedStatement' },
      /pool_mode = session/,
    ],
    [
      'prepared statement "aries-owners" does not exist',
      { code: '26000', routine: 'FetchPreparedStatement' },
      /pool_mode = session/,
    ],
    [
      'transaction blocks not allowed in statement pooling mode',
      { code: '08P01' },
      /pool_mode = session/,
    ],
    ['unsupported startup parameter: options', { code: '08P01' }, /ignore_startup_parameters/],
    ['no such database: shop', { code: '08P01' }, /add it to the configuration/],
    ['no more connections allowed (max_client_conn)', { code: '08P01' }, /raise it/],
    ['query_wait_timeout', { code: '08P01' }, /default_pool_size/],
    ['server login has been failing', { code: '08P01' }, /see the log of the pooler/],
  ]
  for (const [message, fields, words] of errors) {
    t.match(poolerAdvice(errorOf(message, fields))?.message, words, message)
  }
  const own = errorOf('database "shop" does not exist', { code: '3D000', routine: 'InitPostgres' })
  t.equal(poolerAdvice(own), undefined, 'the server itself')
  t.equal(poolerAdvice(new Error('read ECONNRESET')), undefined)
})
