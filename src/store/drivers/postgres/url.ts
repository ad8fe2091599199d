/** Parses the parameters in the URL of a PostgreSQL store. */

import { existsSync, readFileSync } from 'node:fs'
import { isAbsolute } from 'node:path'
import type { ConnectionOptions } from 'node:tls'
import { ownEnvironment } from '../../../base/project-variables.ts'
import { suggest } from '../../../base/suggest.ts'
import { decodeText } from '../../../base/text.ts'

/**
 * Connections that a process opens at its start, and keeps while idle: all that it has by default. A call waits for the connection
 * that is opened for that call, even if another becomes free, and an opening takes seconds on a busy machine.
 */
export const CONNECTIONS_KEPT = 4

/** Whole numbers, with the units of libpq. */
const NUMBERS = {
  connect_timeout: { byDefault: 2, min: 1, max: 60 },
  keepalives_idle: { byDefault: 10, min: 1, max: 3_600 },
  /** For each process: one for commits, one for claims, the rest for reads and leases. */
  connections: { byDefault: CONNECTIONS_KEPT, min: 2, max: 100 },
  /** The server cancels a statement after this time. */
  statementTimeoutMs: { byDefault: 10_000, min: 100, max: 600_000 },
}

const SSL_MODES = ['disable', 'require', 'verify-ca', 'verify-full'] as const
type SslMode = (typeof SSL_MODES)[number]
const TLS_VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const
const CHANNEL_BINDINGS = ['disable', 'prefer', 'require'] as const
type ChannelBinding = (typeof CHANNEL_BINDINGS)[number]
const SSL_NEGOTIATIONS = ['postgres', 'direct'] as const

const NOT_VALID =
  'is not a valid `postgres://user:password@host/db`; in user and password write @ : / ? # % as %40 %3A %2F %3F %23 %25'
/** Parameters whose values may contain an unencoded @. */
const FREE_TEXTS = [
  'sslrootcert',
  'sslcert',
  'sslkey',
  'sslcrl',
  'sslpassword',
  'application_name',
  'fallback_application_name',
  'options',
  'user',
  'dbname',
  'password',
  'passwordFile',
  'serversFile',
]

/** Parameters that the driver handles. */
const DRIVER_PARAMETERS = [
  'host',
  'port',
  'user',
  'password',
  'application_name',
  'fallback_application_name',
  'options',
  'lock_timeout',
  'query_timeout',
]
/** Parameters that are parsed in this file. */
const OWN_PARAMETERS = [
  ...Object.keys(NUMBERS),
  'dbname',
  'passwordFile',
  'serversFile',
  'sslmode',
  'ssl',
  'sslnegotiation',
  'sslrootcert',
  'sslcert',
  'sslkey',
  'sslpassword',
  'sslcrl',
  'ssl_min_protocol_version',
  'ssl_max_protocol_version',
  'channel_binding',
]
/** Parameters that are accepted only with the values that fit what Aries does. */
export const FIXED_PARAMETERS: Readonly<Record<string, readonly [values: RegExp, why: string]>> = {
  client_encoding: [/^(utf-?8|unicode|auto)$/i, 'Aries needs UTF8'],
  gssencmode: [/^(disable|prefer)$/, 'Aries encrypts with TLS only; see sslmode'],
  keepalives: [/^1$/, 'Aries always uses TCP keepalive to test idle connections'],
  load_balance_hosts: [/^(disable|random)$/, 'Aries uses the primary server'],
  max_protocol_version: [/^(3\.\d|latest)$/, 'Aries speaks version 3.0'],
  min_protocol_version: [/^3\.0$/, 'Aries speaks version 3.0'],
  replication: [
    /^(0|false|off|no)$/,
    'Aries needs an ordinary connection, not one for replication',
  ],
  requiressl: [/^0$/, 'write sslmode=require'],
  sslcertmode: [/^allow$/, 'a client certificate is sent if sslcert is set'],
  sslcompression: [/^0$/, 'compressed TLS is not safe'],
  sslsni: [/^1$/, 'Aries always sends the host name (SNI)'],
  target_session_attrs: [/^(any|read-write|primary)$/, 'Aries always needs the primary server'],
  uselibpqcompat: [/^(true|false)$/, 'it has no effect here'],
}
const NO_KERBEROS = 'Aries does not support Kerberos'
const NO_OAUTH = 'Aries does not support OAuth'
const NO_SERVICE = 'Aries does not read service files; write the settings in the url'
const NOT_IN_NODE = 'Node.js cannot set it; see keepalives_idle'
const BY_STATEMENT_TIMEOUT = 'use statementTimeoutMs'
/** Parameters of libpq, and some of the driver, that are refused. */
export const REFUSED_PARAMETERS: Readonly<Record<string, string>> = {
  gssdelegation: NO_KERBEROS,
  gsslib: NO_KERBEROS,
  hostaddr: 'write the address in place of the host',
  idle_in_transaction_session_timeout: BY_STATEMENT_TIMEOUT,
  keepalives_count: NOT_IN_NODE,
  keepalives_interval: NOT_IN_NODE,
  krbsrvname: NO_KERBEROS,
  oauth_client_id: NO_OAUTH,
  oauth_client_secret: NO_OAUTH,
  oauth_issuer: NO_OAUTH,
  oauth_scope: NO_OAUTH,
  passfile: 'use passwordFile, a file that contains only the password',
  require_auth: 'use channel_binding=require, or sslmode=verify-full',
  requirepeer: 'Aries cannot check the user of the server',
  scram_client_key: 'Aries needs the password',
  scram_server_key: 'Aries needs the password',
  service: NO_SERVICE,
  servicefile: NO_SERVICE,
  sslcrldir: 'use sslcrl',
  sslkeylogfile: 'Aries does not write keys to a file',
  statement_timeout: BY_STATEMENT_TIMEOUT,
  tcp_user_timeout: NOT_IN_NODE,
}
const ALL_PARAMETERS = [
  ...OWN_PARAMETERS,
  ...DRIVER_PARAMETERS,
  ...Object.keys(FIXED_PARAMETERS),
  ...Object.keys(REFUSED_PARAMETERS),
]
/** More would take `connection_limit` of Prisma for `connections`. */
const MISSPELT_LETTERS_MAX = 2

/** A URL with several hosts. With an @ in the path, the comma is part of a password that has an unencoded slash. */
const SEVERAL_HOSTS = /^(\w+:\/\/(?:[^/?#]*@)?)([^@/?#]*,[^@/?#]*)((?:\/[^@?#]*)?(?:[?#].*)?)$/
/** A URL with a user or a port, but no host, which `URL` does not parse: `postgres://user@/db?host=/folder`. */
const NO_HOST = /^(\w+:\/\/(?!\/|\?|$)(?:[^/?#]*@)?)((?::\d*)?(?:[/?].*)?)$/
/** The characters that the driver does not decode in the name of a database, and that a path may contain. */
const RESERVED = /%(?:2[46BCF]|3[ABD]|40)/gi

export type Variables = Readonly<Record<string, string | undefined>>

/** The variables of libpq for TLS, by the parameter for which each stands in. */
const TLS_VARIABLES = {
  sslmode: 'PGSSLMODE',
  sslnegotiation: 'PGSSLNEGOTIATION',
  sslrootcert: 'PGSSLROOTCERT',
  sslcrl: 'PGSSLCRL',
  sslcert: 'PGSSLCERT',
  sslkey: 'PGSSLKEY',
  ssl_min_protocol_version: 'PGSSLMINPROTOCOLVERSION',
  ssl_max_protocol_version: 'PGSSLMAXPROTOCOLVERSION',
  channel_binding: 'PGCHANNELBINDING',
}

export interface PostgresOptions {
  /** A URL for each host, with the parameters for the driver only. One of the hosts is the primary server. */
  readonly urls: readonly string[]
  /** Absolute path of a file with the password. It is read for each connection. */
  readonly passwordFile: string | undefined
  /** False: no TLS. */
  readonly ssl: ConnectionOptions | false
  /** Nothing asks for TLS, so a server that offers none is used without. */
  readonly isTlsOptional: boolean
  /** Whether TLS starts directly or is negotiated first. */
  readonly sslnegotiation: (typeof SSL_NEGOTIATIONS)[number]
  readonly channelBinding: ChannelBinding
  /** Whether a primary server that is set to read-only is passed over, like a standby. */
  readonly needsReadWrite: boolean
  readonly connectTimeoutMs: number
  /** Idle time after which the system tests a connection. */
  readonly keepAliveMs: number
  readonly connections: number
  /** The URL sets that number. */
  readonly hasConnections: boolean
  readonly statementTimeoutMs: number
}

/**
 * Parses the URL of a store. Every parameter of libpq is either supported or refused with the
 * reason, and so is one that resembles a real one: a misspelt `sslmode` would otherwise turn
 * encryption off. Others are ignored, see `urlWarnings`. Throws an `Error` with the reason, without the password.
 */
export function parsePostgresUrl(
  text: string,
  variables: Variables = ownEnvironment(),
): PostgresOptions {
  const hosts = withServersFile(urlsOf(text)).map((url) => {
    const names = addVariables(url, variables)
    try {
      return optionsOf(url)
    } catch (error) {
      if (names.length === 0) throw error
      throw new Error(`${(error as Error).message} (with ${names.join(', ')})`, { cause: error })
    }
  })
  // The variables do not count for a Unix socket, so its options must not stand for the other hosts.
  const first = hosts.find(({ isTlsOptional }) => !isTlsOptional) ?? hosts[0]!
  return { ...first, urls: hosts.flatMap(({ urls }) => urls) }
}

/** The host of the URL then only names the store, so a server can be exchanged while nodes run. */
function withServersFile(urls: URL[]): URL[] {
  const file = urls[0]!.searchParams.get('serversFile')
  if (file === null) return urls
  const servers = textOf('serversFile', file).match(/[^\s,]+/g) ?? ['']
  return servers.map((server) => {
    const host = URL.parse(`postgres://${server}`)?.host
    if (!host) throw new Error('serversFile must list servers, as in `db1,db2:5433`')
    const url = Object.assign(new URL(urls[0]!), { port: '', host })
    url.searchParams.delete('serversFile')
    return url
  })
}

/** Adds the variables for TLS where `psql` would follow them. Returns their names. */
export function addVariables(url: URL, variables: Variables): string[] {
  const { searchParams, hostname } = url
  const host = searchParams.get('host') || hostname || variables['PGHOST'] || ''
  if (/^(\/|%2F)/i.test(host)) return []
  const names: string[] = []
  const has = (parameter: string): boolean => searchParams.has(parameter)
  const given = (parameter: keyof typeof TLS_VARIABLES): string =>
    searchParams.get(parameter) ?? variables[TLS_VARIABLES[parameter]] ?? ''
  const add = (parameter: keyof typeof TLS_VARIABLES, value = given(parameter)): void => {
    if (value === '' || has(parameter)) return
    searchParams.set(parameter, value)
    if (variables[TLS_VARIABLES[parameter]]) names.push(TLS_VARIABLES[parameter])
  }
  const root = given('sslrootcert')
  if (!has('ssl')) {
    // `no-verify` is the word of Node's driver.
    const asked = given('sslmode').replace('no-verify', 'require')
    if (asked !== 'allow' && asked !== 'prefer') add('sslmode', asked)
    if (variables['PGREQUIRESSL'] === '1' && asked === '') add('sslmode', 'require')
    if (root === SYSTEM) add('sslmode', 'verify-full')
  }
  const mode = sslMode(
    (searchParams.get('sslmode') ?? undefined) as SslMode | undefined,
    searchParams.get('ssl') ?? undefined,
  )
  if (mode === 'disable') return names
  const checksAuthority = mode === 'require' && !has('sslrootcert') && existsSync(root)
  if (checksAuthority) searchParams.set('sslmode', 'verify-ca')
  if (checksAuthority || mode?.startsWith('verify')) {
    add('sslrootcert')
    if (existsSync(given('sslcrl'))) add('sslcrl')
  }
  if (existsSync(given('sslcert'))) {
    // A certificate in the URL means `verify-full`, but `psql` checks nothing for that of a variable.
    if (mode === undefined && !has('sslcert')) add('sslmode', 'require')
    add('sslcert')
    add('sslkey')
  }
  add('sslnegotiation')
  add('ssl_min_protocol_version')
  add('ssl_max_protocol_version')
  add('channel_binding')
  return names
}

function optionsOf(url: URL): PostgresOptions {
  for (const name of unknownNames(url)) {
    refuseMisspelt(url, name)
    // The driver would take any name for one of its settings.
    url.searchParams.delete(name)
  }
  for (const name of new Set(url.searchParams.keys())) checkParameter(url, name)
  const take = (name: string): string | undefined => {
    const value = url.searchParams.get(name) ?? undefined
    url.searchParams.delete(name)
    return value
  }
  const number = (name: keyof typeof NUMBERS): number => wholeNumber(name, take(name))
  const choice = <T extends string>(name: string, values: readonly T[]): T | undefined =>
    oneOf(name, take(name), values)
  const database = take('dbname')
  if (database !== undefined) url.pathname = `/${encodeURIComponent(database)}`
  url.pathname = url.pathname.replaceAll(RESERVED, (code) => decodeURIComponent(code))
  const passwordFile = take('passwordFile')
  if (passwordFile !== undefined && !isAbsolute(passwordFile)) {
    throw new Error('passwordFile must be an absolute path')
  }
  if (passwordFile !== undefined && (url.password !== '' || url.searchParams.has('password'))) {
    throw new Error('has a password and a passwordFile; set only one of them')
  }
  const sslnegotiation = choice('sslnegotiation', SSL_NEGOTIATIONS)
  const mode = sslMode(choice('sslmode', SSL_MODES), take('ssl'))
  const impliesTls = url.searchParams.has('sslcert') || sslnegotiation === 'direct'
  const ssl = sslOptions({
    mode: mode ?? (impliesTls ? 'verify-full' : 'require'),
    rootFile: take('sslrootcert'),
    certificateFile: take('sslcert'),
    keyFile: take('sslkey'),
    passphrase: take('sslpassword'),
    revokedFile: take('sslcrl'),
    minVersion: choice('ssl_min_protocol_version', TLS_VERSIONS),
    maxVersion: choice('ssl_max_protocol_version', TLS_VERSIONS),
    isDirect: sslnegotiation === 'direct',
  })
  const binding = choice('channel_binding', CHANNEL_BINDINGS)
  if (binding === 'require' && ssl === false) {
    throw new Error('channel_binding=require needs TLS; remove sslmode=disable')
  }
  const options = {
    passwordFile,
    ssl,
    isTlsOptional: mode === undefined && !impliesTls && binding !== 'require',
    sslnegotiation: sslnegotiation ?? 'postgres',
    channelBinding: binding ?? 'disable',
    needsReadWrite: take('target_session_attrs') === 'read-write',
    connectTimeoutMs: number('connect_timeout') * 1_000,
    keepAliveMs: number('keepalives_idle') * 1_000,
    hasConnections: url.searchParams.has('connections'),
    connections: number('connections'),
    statementTimeoutMs: number('statementTimeoutMs'),
  } as const
  for (const name of Object.keys(FIXED_PARAMETERS)) take(name)
  return { ...options, urls: [url.href] }
}

/**
 * The parts of a valid URL that cannot change while the store is open: the address of the database and
 * the limits for all connections. Changes of the other parts apply to new connections.
 */
export function lastingParts(text: string): string {
  return JSON.stringify(
    urlsOf(text).map(({ hostname, port, pathname, searchParams }) => {
      const {
        host = hostname,
        dbname = pathname.slice(1),
        ...others
      } = Object.fromEntries(searchParams)
      const { connections, statementTimeoutMs } = others
      return [host, others['port'] ?? (port || '5432'), dbname, connections, statementTimeoutMs]
    }),
  )
}

/** User, hosts and database only, because the query may contain a password. */
export function postgresDescription(text: string): string {
  const urls = urlsOf(text)
  const { username, pathname } = urls[0]!
  const hosts = urls.map(({ host }) => host).join()
  return `postgres://${username === '' ? '' : `${username}@`}${hosts}${pathname}`
}

export function isPostgres(text: string): boolean {
  return /^postgres(ql)?:\/\//.test(text)
}

/** Warnings about the parameters of a valid URL that Aries ignores, such as those for Prisma or JDBC. */
export function urlWarnings(text: string): string[] {
  const url = urlsOf(text)[0]!
  const names = unknownNames(url)
  if (names.length === 0) return []
  if (hasPassword(url))
    return ['has an unknown parameter, which is ignored; in a password write & as %26']
  return names.map((name) => `has the unknown parameter ${quoted(name)}, which is ignored`)
}

function unknownNames({ searchParams }: URL): string[] {
  return [...new Set(searchParams.keys())].filter((name) => !ALL_PARAMETERS.includes(name))
}

/** An unknown name may then be the part of a password after an unencoded &, so it is not shown. */
function hasPassword({ searchParams }: URL): boolean {
  return searchParams.has('password') || searchParams.has('sslpassword')
}

function quoted(name: string): string {
  return JSON.stringify(name.slice(0, 40))
}

function refuseMisspelt(url: URL, name: string): void {
  const bare = (each: string): string => each.replaceAll(/[-_]/g, '')
  const among = (names: string[]): string | undefined =>
    suggest(bare(name), names.map(bare), MISSPELT_LETTERS_MAX)
  const similar = among([...OWN_PARAMETERS, ...DRIVER_PARAMETERS]) ?? among(ALL_PARAMETERS)
  if (similar === undefined) return
  if (hasPassword(url)) throw new Error('has a misspelt parameter; in a password write & as %26')
  const meant = ALL_PARAMETERS.find((each) => bare(each) === similar)
  throw new Error(`has the unknown parameter ${quoted(name)}; did you mean ${meant}?`)
}

function checkParameter({ searchParams }: URL, name: string): void {
  const [value = '', ...more] = searchParams.getAll(name)
  if (more.length > 0) throw new Error(`${name} is set more than once`)
  const refused = REFUSED_PARAMETERS[name]
  if (refused !== undefined) throw new Error(`${name} is not supported: ${refused}`)
  const [values, why] = FIXED_PARAMETERS[name] ?? []
  if (values && !values.test(value)) throw new Error(`${name}=${value} is not supported: ${why}`)
}

function oneOf<T extends string>(
  name: string,
  value: string | undefined,
  values: readonly T[],
): T | undefined {
  if (value === undefined || values.includes(value as T)) return value as T | undefined
  throw new Error(`${name} must be one of ${values.join(', ')}`)
}

/** The URL for each host, as libpq reads them: `db1:5432,db2:5433`, or `?host=db1,db2&port=5432,5433`. */
export function urlsOf(text: string): URL[] {
  const urls = hostUrlsOf(text)
  const ports = urls[0]!.searchParams.get('port')?.split(',') ?? []
  if (ports.length < 2 || urls.length < 2) return urls
  if (ports.length !== urls.length) {
    throw new Error(
      `names ${urls.length} hosts and ${ports.length} ports; give one port for all hosts, or one for each host`,
    )
  }
  for (const [i, url] of urls.entries()) url.searchParams.set('port', ports[i]!)
  return urls
}

function hostUrlsOf(text: string): URL[] {
  const [, before = '', hosts, after = ''] = SEVERAL_HOSTS.exec(text) ?? []
  if (hosts !== undefined) return hosts.split(',').map((host) => urlOf(before + host + after))
  const url = hostlessUrlOf(text) ?? urlOf(text)
  const names = url.searchParams.get('host')?.split(',') ?? []
  if (names.length < 2) return [url]
  return names.map((name) => {
    const hostUrl = new URL(url)
    hostUrl.searchParams.set('host', name)
    return hostUrl
  })
}

/** Turns the user, the password and the port into parameters. Undefined: the text has a host, or none of the three. */
function hostlessUrlOf(text: string): URL | undefined {
  const [, before, after] = NO_HOST.exec(text) ?? []
  if (before === undefined) return undefined
  const { protocol, username, password, port, pathname, search, searchParams } = urlOf(
    `${before}host${after}`,
  )
  const moved = Object.entries({ user: username, password, port })
    .filter(([name, value]) => value !== '' && !searchParams.has(name))
    .map(([name, value]) => `${name}=${encodeURIComponent(decodeURIComponent(value))}`)
  return new URL(
    `${protocol}//${pathname}?${[search.slice(1), ...moved].filter(Boolean).join('&')}`,
  )
}

/** With an unencoded password, parts of it could appear as host or database. */
function urlOf(text: string): URL {
  const encoded = text.replace(/%(?![0-9a-f]{2})/gi, '%25')
  if (!URL.canParse(encoded)) throw new Error(NOT_VALID)
  const url = new URL(encoded)
  const isCutOff =
    url.hash !== '' ||
    url.pathname.includes('@') ||
    url.search
      .slice(1)
      .split('&')
      .some((part) => part.includes('@') && !FREE_TEXTS.includes(part.split('=')[0]!))
  if (isCutOff || !isText(`${url.username} ${url.password}`)) throw new Error(NOT_VALID)
  return url
}

function isText(encoded: string): boolean {
  try {
    decodeURIComponent(encoded)
    return true
  } catch {
    return false
  }
}

/** `ssl` is the parameter that other Node.js programs use. */
function sslMode(mode: SslMode | undefined, ssl: string | undefined): SslMode | undefined {
  if (ssl === undefined) return mode
  const isOff = ssl === '0' || ssl === 'false'
  if (!isOff && !['1', 'true', 'no-verify'].includes(ssl)) {
    throw new Error('ssl must be true, false or no-verify')
  }
  if (mode === undefined) {
    if (isOff) return 'disable'
    return ssl === 'no-verify' ? 'require' : 'verify-full'
  }
  if (isOff !== (mode === 'disable')) throw new Error('ssl contradicts sslmode; omit ssl')
  return mode
}

interface SslInit {
  readonly mode: SslMode
  readonly rootFile: string | undefined
  readonly certificateFile: string | undefined
  readonly keyFile: string | undefined
  readonly passphrase: string | undefined
  readonly revokedFile: string | undefined
  readonly minVersion: (typeof TLS_VERSIONS)[number] | undefined
  readonly maxVersion: (typeof TLS_VERSIONS)[number] | undefined
  readonly isDirect: boolean
}

function sslOptions(init: SslInit): PostgresOptions['ssl'] {
  const { mode, rootFile, certificateFile, keyFile, passphrase, revokedFile } = init
  const verifies = mode === 'verify-ca' || mode === 'verify-full'
  if ((rootFile !== undefined || revokedFile !== undefined) && !verifies) {
    throw new Error(
      `${rootFile === undefined ? 'sslcrl' : 'sslrootcert'} needs \`sslmode=verify-full\``,
    )
  }
  if ((certificateFile === undefined) !== (keyFile === undefined)) {
    throw new Error('sslcert and sslkey must be set together')
  }
  if (mode === 'verify-ca' && (rootFile === undefined || rootFile === SYSTEM)) {
    throw new Error(
      'sslmode=verify-ca needs the file of your own certificate authority in sslrootcert',
    )
  }
  const needsTls = certificateFile !== undefined || init.isDirect
  if (mode === 'disable' && needsTls) {
    throw new Error(
      'sslcert, sslkey and sslnegotiation=direct need TLS; remove them, or set sslmode=verify-full',
    )
  }
  if (mode === 'disable') return false
  return {
    ...(mode === 'require' && { rejectUnauthorized: false }),
    ...(mode === 'verify-ca' && { checkServerIdentity: () => undefined }),
    ...(rootFile !== undefined && rootFile !== SYSTEM && { ca: rootCertificate(rootFile) }),
    ...(certificateFile !== undefined && {
      cert: textOf('sslcert', certificateFile),
      key: textOf('sslkey', keyFile!),
    }),
    ...(passphrase !== undefined && { passphrase }),
    ...(revokedFile !== undefined && { crl: textOf('sslcrl', revokedFile) }),
    ...(init.minVersion !== undefined && { minVersion: init.minVersion }),
    ...(init.maxVersion !== undefined && { maxVersion: init.maxVersion }),
  }
}

/** Value of `sslrootcert` for the authorities that Node.js trusts, which are the default. */
const SYSTEM = 'system'

function rootCertificate(file: string): string {
  const text = textOf('sslrootcert', file)
  if (text.includes('-----BEGIN CERTIFICATE-----')) return text
  throw new Error(`sslrootcert: ${file} contains no certificate in PEM format`)
}

function textOf(name: string, file: string): string {
  // An absolute path, because processes with other working directories read the file, too.
  if (!isAbsolute(file)) throw new Error(`${name} must be an absolute path`)
  try {
    return decodeText(readFileSync(file))
  } catch (error) {
    throw new Error(`${name} cannot be read: ${(error as Error).message}`, { cause: error })
  }
}

function wholeNumber(name: keyof typeof NUMBERS, text: string | undefined): number {
  const { byDefault, min, max } = NUMBERS[name]
  if (text === undefined) return byDefault
  const value = Number(text)
  if (/^\d+$/.test(text) && value >= min && value <= max) return value
  throw new Error(`${name} must be a whole number from ${min} to ${max}`)
}
