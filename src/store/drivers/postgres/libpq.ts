/** Warnings where Aries reads a URL or its surroundings otherwise than `psql` does. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  addVariables,
  FIXED_PARAMETERS,
  REFUSED_PARAMETERS,
  urlsOf,
  type Variables,
} from './url.ts'

/**
 * The variables of libpq that Aries ignores, each with its parameter, and the value that changes nothing. The driver
 * reads PGHOST, PGPORT, PGDATABASE, PGUSER, PGPASSWORD, PGPASSFILE and PGOPTIONS, and `url.ts` those for TLS.
 */
const IGNORED_VARIABLES: Readonly<Record<string, readonly [parameter: string, usual?: string]>> = {
  PGAPPNAME: ['application_name'],
  PGCLIENTENCODING: ['client_encoding'],
  PGCONNECT_TIMEOUT: ['connect_timeout'],
  PGGSSDELEGATION: ['gssdelegation', '0'],
  PGGSSENCMODE: ['gssencmode'],
  PGGSSLIB: ['gsslib'],
  PGHOSTADDR: ['hostaddr'],
  PGKRBSRVNAME: ['krbsrvname'],
  PGLOADBALANCEHOSTS: ['load_balance_hosts'],
  PGMAXPROTOCOLVERSION: ['max_protocol_version'],
  PGMINPROTOCOLVERSION: ['min_protocol_version'],
  PGREQUIREAUTH: ['require_auth'],
  PGREQUIREPEER: ['requirepeer'],
  PGSERVICE: ['service'],
  PGSERVICEFILE: ['servicefile'],
  PGSSLCERTMODE: ['sslcertmode'],
  PGSSLCOMPRESSION: ['sslcompression'],
  PGSSLCRLDIR: ['sslcrldir'],
  PGSSLSNI: ['sslsni'],
  PGTARGETSESSIONATTRS: ['target_session_attrs', 'any'],
}
/** The files in `~/.postgresql` that libpq uses for TLS without being told to. */
const DEFAULT_FILES = { sslrootcert: 'root.crt', sslcrl: 'root.crl', sslcert: 'postgresql.crt' }
/** The settings of `settings.ts` that an operator may want to set. */
const OWN_SETTINGS =
  /\b(statement|idle[-_]in[-_]transaction[-_]session)[-_]timeout|plan[-_]cache[-_]mode|enable[-_]seqscan|default[-_]transaction[-_]isolation/i

/** `text` is a valid URL. The warnings show no value, because a value may be a secret. */
export function libpqWarnings(text: string, variables: Variables): string[] {
  const url = urlsOf(text)[0]!
  addVariables(url, variables)
  const mode = url.searchParams.get('sslmode') ?? url.searchParams.get('ssl') ?? 'disable'
  const asksForTls = !['disable', 'false', '0'].includes(mode)
  return [
    ...variableWarnings(url, variables),
    ...(asksForTls ? fileWarnings(url, variables) : []),
    ...parameterWarnings(url, variables),
  ]
}

/** A parameter of the URL wins over its variable for `psql`, too. */
function variableWarnings(url: URL, variables: Variables): string[] {
  return Object.entries(IGNORED_VARIABLES).flatMap(([name, [parameter, usual]]) => {
    const value = variables[name]
    if (!value || value === usual || url.searchParams.has(parameter)) return []
    const [supported, why = REFUSED_PARAMETERS[parameter]] = FIXED_PARAMETERS[parameter] ?? []
    // Of the parameters with fixed values, only this one has an effect.
    const isChoice = parameter === 'target_session_attrs' && value === 'read-write'
    if (supported?.test(value) && !isChoice) return []
    const advice = why === undefined || isChoice ? `set ${parameter} in the url` : why
    return [`ignores the variable ${name}; ${advice}`]
  })
}

function fileWarnings(url: URL, { HOME }: Variables): string[] {
  if (!HOME) return []
  return Object.entries(DEFAULT_FILES)
    .map(([parameter, name]) => [parameter, join(HOME, '.postgresql', name)] as const)
    .filter(([parameter, file]) => !url.searchParams.has(parameter) && existsSync(file))
    .map(([parameter, file]) => `ignores ${file}, which psql uses; set ${parameter} in the url`)
}

function parameterWarnings(url: URL, variables: Variables): string[] {
  const { searchParams, search, hostname } = url
  const warnings: string[] = []
  if (search.includes('+')) {
    warnings.push('has a + in a parameter, which Aries reads as a space; write %2B or %20')
  }
  const options = searchParams.get('options') || variables['PGOPTIONS']
  const [setting] = OWN_SETTINGS.exec(options ?? '') ?? []
  if (setting !== undefined) {
    const place = searchParams.get('options') ? 'options' : 'PGOPTIONS'
    const advice = /timeout/i.test(setting)
      ? 'use statementTimeoutMs'
      : 'Aries needs its own value for that setting, so remove yours'
    warnings.push(`ignores ${setting} in ${place}; ${advice}`)
  }
  if (hostname === '' && !searchParams.get('host')) {
    if (!variables['PGHOST']) {
      warnings.push(
        'names no host, so Aries connects to localhost; for a socket, set host to its folder',
      )
    } else if (variables['PGHOST'].includes(',')) {
      warnings.push('cannot use several hosts in the variable PGHOST; name them in the url')
    }
  }
  return warnings
}
