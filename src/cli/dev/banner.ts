/** The summary that `aries dev` prints when the cluster is ready: processes, example requests, commands. */
import { describeRoutes } from '../../admin/describe-routes.ts'
import { bold, columnsOf, table } from '../../admin/text.ts'
import { type Address, formatAddress, isWildcard, parseAddress } from '../../base/address.ts'
import { devNodeOf } from '../../config/command-line.ts'
import { findConfig } from '../../config/find.ts'
import type { Config } from '../../config/schema.ts'
import { isRegexPath } from '../../config/text/key-parts.ts'
import { formatFile } from '../../config/text/problems.ts'
import { ADMIN_DEFAULT } from '../terminal/options.ts'

interface BannerInit {
  readonly config: Config
  readonly pids: ReadonlyMap<string, number | undefined>
  /** Demo upstreams that were started. */
  readonly upstreams: readonly Address[]
  /** Upstreams whose servers were already running. */
  readonly taken: readonly Address[]
  readonly logFolder: string
  readonly readyMs: number
  /** Commands go to the servers of the project unless they name this cluster. */
  readonly hasServers?: boolean
}

export function bannerText(init: BannerInit): string {
  const { config, logFolder, readyMs } = init
  const url = listenerUrl(config)
  const admin = config.map.fronts[0] ?? config.map.nodes[0]!
  const flag = formatAddress(admin.host, admin.admin)
  const found = findConfig(process.cwd())
  const isDefault =
    found === undefined ? flag === ADMIN_DEFAULT : found === config.file && !init.hasServers
  const option = isDefault ? '' : ` --admin ${flag}`
  return [
    `cluster ${config.map.cluster} serves${url ? ` at ${url}` : ''}, ready after ${(readyMs / 1000).toFixed(1)} s`,
    '',
    membersTable(init),
    ...takenLine(init.taken),
    '',
    bold('TRY'),
    ...(url ? [examplesTable(config, url)] : []),
    '',
    bold('LOOK'),
    `  http://${flag}/ in a browser`,
    `  ${ariesCommand()} status${option}`,
    `  ${ariesCommand()} ps${option}`,
    `  logs in ${formatFile(logFolder)}; Ctrl-C ends everything`,
    ...reloadLines(config, option),
  ].join('\n')
}

/** Where npm has not installed Aries, `npx aries` would ask the registry, which could have a stranger's package. */
export function ariesCommand(): string {
  return process.env['npm_config_user_agent'] ? 'npx aries' : 'aries'
}

function reloadLines({ tasks, classes, commands, dev }: Config, option: string): string[] {
  const ofModules = '  a changed module of a task or a worker is deployed when it is saved'
  if (!commands) return [ofModules]
  const ofCommands = dev.restartCommands
    ? '  the commands restart when you save a source file'
    : `  ${ariesCommand()} deploy${option} restarts a command; a saved file does not`
  return tasks.size + classes.size > 0 ? [ofModules, ofCommands] : [ofCommands]
}

function membersTable({ config, pids, upstreams }: BannerInit): string {
  const { map, listeners } = config
  const clients = listeners.map((each) => ('http' in each ? each.http : each.tcp)).join(' ')
  const pid = (id: string): string => String(pids.get(id) ?? '-')
  const rows = [
    ...map.fronts.map(({ id, host, admin }) => [
      id,
      'front',
      pid(id),
      `clients ${clients}, admin ${formatAddress(host, admin)}`,
    ]),
    ...map.nodes.map(({ id, host, data, admin }) => [
      id,
      'node',
      pid(id),
      `data ${formatAddress(host, data)}, admin ${formatAddress(host, admin)}`,
    ]),
    ...Array.from(config.commands?.values() ?? [], (command) => [
      command.name,
      'command',
      '-',
      command.count === 0 ? 'no copy' : `one copy on ${devNodeOf(command, map)}`,
    ]),
    ...(upstreams.length === 0
      ? []
      : [[UPSTREAMS_ID, 'upstreams', pid(UPSTREAMS_ID), `http ${addressList(upstreams)}`]]),
  ]
  return table(columnsOf(['ID', 'ROLE', 'PID', 'ADDRESSES']), rows)
}

function takenLine(taken: readonly Address[]): string[] {
  if (taken.length === 0) return []
  return [
    '',
    `no demo upstream started at ${addressList(taken)}: another server already listens there and is used`,
  ]
}

function addressList(addresses: readonly Address[]): string {
  return addresses.map(({ host, port }) => formatAddress(host, port)).join(', ')
}

/** Id of the process with the demo upstreams, also the name of its log. */
export const UPSTREAMS_ID = 'legacy'

function listenerUrl(config: Config): string | undefined {
  for (const listener of config.listeners) {
    const address = 'http' in listener ? parseAddress(listener.http) : undefined
    if (address === undefined) continue
    const host = isWildcard(address.host) ? '127.0.0.1' : address.host
    const scheme = 'tls' in listener && listener.tls ? 'https' : 'http'
    return `${scheme}://${formatAddress(host, address.port)}`
  }
  return undefined
}

const QUERIES: Readonly<Record<string, string>> = { primes: '?limit=1000000' }
const METHODS: Readonly<Record<string, string>> = { counter: '-X POST ' }

function examplesTable(config: Config, url: string): string {
  // The certificate may be for another name.
  const insecure = url.startsWith('https:') ? '-k ' : ''
  const rows = describeRoutes(config).map(({ path, kind, targets }, i) => {
    if (isRegexPath(path)) return [`  ${path}`, '']
    const host = config.routes[i]!.host?.replace('*', 'a')
    const header = host === undefined ? '' : `-H 'Host: ${host}' `
    const name = kind === 'upstreams' || kind === 'command' ? '' : (targets[0] ?? '')
    const sample = path.replace(/:[^/]+/g, 'a').replace(/\*$/, '')
    const example = `${url}${sample}${QUERIES[name] ?? ''}`
    const quoted = example.includes('?') ? `'${example}'` : example
    return [`  ${path}`, `curl ${insecure}${METHODS[name] ?? ''}${header}${quoted}`]
  })
  return table(columnsOf(['', '']), rows)
}
