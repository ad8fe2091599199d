/** `aries proxy`: a front whose configuration is its command line. */
import { resolve } from 'node:path'
import { formatAddress, parseAddress } from '../../base/address.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import { isSuccessor } from '../../front/handover/successor.ts'
import { runFront } from '../../front/run-front.ts'
import { print } from '../terminal/output.ts'
import { freePorts } from './free-ports.ts'
import { runMember } from './member.ts'

export interface ProxyOptions {
  readonly health?: string
  readonly latencyTarget?: string
  readonly sticky?: boolean
  readonly upstreamHost?: string
  readonly cert?: string
  readonly key?: string
}

const ID = 'f1'
const HOST = '127.0.0.1'
/** There are no files. These names stand for them, also in messages. */
const SOURCE = { config: 'command line', map: 'map of the command line' }
/** Passes the ports for gossip and admin API to the process that replaces this one. */
const PORTS_ENV = 'ARIES_PROXY_PORTS'

export function proxy(
  listen: string,
  upstreams: readonly string[],
  options: ProxyOptions,
): Promise<number> {
  const isPortOnly = /^:\d+$/.test(listen)
  const address = isPortOnly ? `${HOST}${listen}` : listen
  const load = (): Promise<Config> => configOf(address, upstreams, options)
  return runMember('front', { id: ID, load }, async (run) => {
    const running = await runFront(run)
    if (!isSuccessor()) print(greeting(run.config, { address, isPortOnly }))
    return running
  })
}

async function configOf(
  address: string,
  upstreams: readonly string[],
  { health, latencyTarget, sticky, upstreamHost, cert, key }: ProxyOptions,
): Promise<Config> {
  if ((cert === undefined) !== (key === undefined)) {
    throw new AriesError(
      'ARIES_E_USAGE',
      '--cert and --key need each other: give both options, or neither',
    )
  }
  const [gossip, admin] = await portsOf(address)
  const config = {
    map: SOURCE.map,
    listeners: [{ http: address, ...(cert && { tls: { certificates: [{ cert, key }] } }) }],
    routes: [
      {
        path: '/*',
        upstreams,
        ...(upstreamHost !== undefined && { upstreamHost }),
        ...(health !== undefined && { health: { path: health } }),
        ...(latencyTarget !== undefined && {
          latencyTargetMs: Number(latencyTarget) || latencyTarget,
        }),
        ...(sticky && { sticky: { cookie: 'aries-upstream' } }),
      },
    ],
    log: { level: 'warn' },
  }
  const map = { cluster: 'proxy', epoch: 1, fronts: [{ id: ID, host: HOST, gossip, admin }] }
  const texts = new Map([
    [resolve(SOURCE.config), JSON.stringify(config)],
    [resolve(SOURCE.map), JSON.stringify(map)],
  ])
  try {
    return await loadConfig(SOURCE.config, { texts })
  } catch (thrown) {
    throw new AriesError('ARIES_E_USAGE', inArguments(toAriesError(thrown).message, upstreams))
  }
}

async function portsOf(address: string): Promise<number[]> {
  const inherited = isSuccessor() ? process.env[PORTS_ENV] : undefined
  if (inherited !== undefined) return inherited.split(',').map(Number)
  const ports = await freePorts(2, parseAddress(address)?.port)
  process.env[PORTS_ENV] = ports.join(',')
  return ports
}

/** Replaces positions and keys of the configuration with the arguments that they come from. */
function inArguments(message: string, upstreams: readonly string[]): string {
  const names = new Map([
    ['listeners[0].http', 'the address for clients'],
    ['routes[0].upstreamHost', '--upstream-host'],
    ['routes[0].latencyTargetMs', '--latency-target'],
    ['routes[0].health.path', '--health'],
    ...upstreams.map((_, i): [string, string] => [
      `routes[0].upstreams[${i}]`,
      `upstream ${i + 1}`,
    ]),
  ])
  // `command line:1:52: routes[0].health.path: …` becomes `--health: …`.
  const position = new RegExp(`^( *)\\S*${SOURCE.config}:\\d+:\\d+: (?:(\\S+): )?`, 'gm')
  return message.replace(position, (_, indent: string, key?: string) =>
    key === undefined ? indent : `${indent}${names.get(key) ?? key}: `,
  )
}

function greeting(
  { listeners, routes, map }: Config,
  { address, isPortOnly }: { readonly address: string; readonly isPortOnly: boolean },
): string {
  const listener = listeners[0]!
  const scheme = 'tls' in listener && listener.tls ? 'https' : 'http'
  const url = parseAddress(address) ? `${scheme}://${address}` : address
  const route = routes[0]!
  const upstreams = 'upstreams' in route ? route.upstreams.length : 0
  const admin = formatAddress(HOST, map.fronts[0]!.admin)
  return [
    `${url} forwards to ${upstreams} upstream${upstreams === 1 ? '' : 's'}; Ctrl-C stops it`,
    '  running responses may then finish, and a second Ctrl-C cuts them',
    ...(isPortOnly
      ? [
          `  only this machine can connect; for other machines, listen on 0.0.0.0${address.slice(HOST.length)}`,
        ]
      : []),
    `  admin API: http://${admin}/, for example \`aries upstreams --admin ${admin}\``,
  ].join('\n')
}
